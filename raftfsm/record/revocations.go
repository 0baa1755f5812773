package record

import (
	"errors"
	"fmt"

	"sluice/raftfsm/state"
)

// RevocationKey returns the key of an API key's state.Revocation.
func RevocationKey(org, id string) []byte { return Revocation.Pair("k"+org, id) }

// UndoableKey returns the key that lists an API key among those of its owner that can be reinstated.
func UndoableKey(org, owner, id string) []byte { return Revocation.Pair("o"+org, owner+"\x00"+id) }

// RunsKey returns the key of the [Ending] that lists an organization's runs. It is a tombstone, so it expires after the last change.
func RunsKey(org string) []byte { return TombstoneKey(Revocation.Pair("r"+org, "")) }

// checkRevocation decodes a record of the kind Revocation.
func checkRevocation(key, value []byte) error {
	switch string(key[1:min(len(key), 2)]) {
	case "k":
		return state.Unmarshal(value, new(state.Revocation))
	case "o":
		return nil
	}
	return errors.New("not a revocation")
}

// Revocation returns the record of a key's revocation, or nil.
func (v *View) Revocation(organizationID, keyID string) (*state.Revocation, error) {
	return one[state.Revocation](v, RevocationKey(organizationID, keyID))
}

// Revocations lists the records of an organization's revocations, by the key's id, after the id `after` ("" for the first page).
func (v *View) Revocations(organizationID, after string, limit int) (list []state.Revocation, err error) {
	err = v.read(func(r Reading) error {
		return r.Ascend(RevocationKey(organizationID, ""), RevocationKey(organizationID, after+"\x00"), func(_, value []byte) (bool, error) {
			var revocation state.Revocation
			if err := state.Unmarshal(value, &revocation); err != nil {
				return false, fmt.Errorf("decode revocation: %w", err)
			}
			list = append(list, revocation)
			return len(list) < limit, nil
		})
	})
	return list, err
}

// RevocationRuns lists the recorded revocations of all keys of an organization, oldest first.
func (v *View) RevocationRuns(organizationID string) ([]state.RevocationRun, error) {
	ending, err := one[Ending](v, RunsKey(organizationID))
	if ending == nil {
		return nil, err
	}
	return ending.Runs, err
}

// UndoableCause returns why a key that has ended may still come back, or 0 if it cannot. That is the cause of the key's own
// revocation, or state.CauseMaker if it has none and one of its makers can be reinstated.
func (v *View) UndoableCause(keyID string) (cause state.Cause, err error) {
	err = v.read(func(r Reading) error {
		id := keyID
		for range 1 + state.MaxKeyChain {
			key, err := find[state.APIKey](r, APIKey.Key(id))
			if key == nil || err != nil {
				return err
			}
			revocation, err := find[state.Revocation](r, RevocationKey(key.OrganizationID, id))
			undoable := revocation != nil && revocation.Cause.Undoable()
			switch {
			case err != nil:
				return err
			case undoable && id == keyID:
				cause = revocation.Cause
				return nil
			case undoable:
				cause = state.CauseMaker
				return nil
			case id == keyID && key.RevokedAt != 0:
				return nil
			}
			id = key.CreatedBy
		}
		return nil
	})
	return cause, err
}
