package record

import (
	"bytes"

	"sluice/raftfsm/state"
)

// Owner finds the record of an organization's owner, even a deleted one.
func (v *View) Owner(organizationID, id string) (owner *state.Owner, err error) {
	err = v.read(func(r Reading) error {
		if owner, err = find[state.Owner](r, Owner.Pair(organizationID, id)); err == nil && owner != nil {
			owner.Metadata, err = ReadMetadata(r, OwnerID(organizationID, id))
		}
		return err
	})
	return owner, err
}

// ownerStep is how many entries of each index View.Owners reads at a time.
const ownerStep = 1000

// Owners lists up to limit owners that match, by id, after the id `after` ("" for the first page). An owner exists if it has a key or
// a record that is not deleted. match sees no metadata. Owners looks at about `most` owners. next is the `after` to go on with, or ""
// if the list ends.
func (v *View) Owners(organizationID, after string, limit, most int, match func(*state.Owner) bool) (found []state.Owner, next string, err error) {
	err = v.read(func(r Reading) error {
		for looked := 0; looked < most; looked += ownerStep {
			owners, last, err := nextOwners(r, organizationID, after)
			if err != nil {
				return err
			}
			for i := range owners {
				o := &owners[i]
				if !match(o) {
					after = o.ID
					continue
				}
				if len(found) == limit {
					next = after
					return nil
				}
				if o.Metadata, err = ReadMetadata(r, OwnerID(organizationID, o.ID)); err != nil {
					return err
				}
				found, after = append(found, *o), o.ID
			}
			if after = last; last == "" {
				break
			}
		}
		next = after
		return nil
	})
	return found, next, err
}

// nextOwners returns the owners after an id, up to the id last. last is "" if no others follow.
func nextOwners(r Reader, org, after string) (owners []state.Owner, last string, err error) {
	keyed, last, err := ownersOnKeys(r, org, after)
	if err != nil {
		return nil, "", err
	}
	owners = make([]state.Owner, 0, len(keyed))
	takeKeyed := func() { owners, keyed = append(owners, state.Owner{OrganizationID: org, ID: keyed[0]}), keyed[1:] }
	records := 0
	var o state.Owner
	err = r.Ascend(Owner.Pair(org, ""), Owner.Pair(org, after+"\x00"), func(_, value []byte) (bool, error) {
		o = state.Owner{}
		if err := state.Unmarshal(value, &o); err != nil || last != "" && o.ID > last {
			return false, err
		}
		for len(keyed) > 0 && keyed[0] < o.ID {
			takeKeyed()
		}
		if len(keyed) > 0 && keyed[0] == o.ID {
			keyed = keyed[1:]
		}
		if !o.Deleted() {
			owners = append(owners, o)
		}
		if records++; records == ownerStep {
			keyed, last = nil, o.ID
		}
		return records < ownerStep, nil
	})
	for len(keyed) > 0 {
		takeKeyed()
	}
	return owners, last, err
}

// ownersOnKeys is nextOwners for the ids on keys. It begins after all keys of the owner `after`, however many they are.
func ownersOnKeys(r Reader, org, after string) (ids []string, last string, err error) {
	prefix, keys := OwnerKey.Pair(org, ""), 0
	err = r.Ascend(prefix, OwnerKey.Pair(org, after+"\x01"), func(key, _ []byte) (bool, error) {
		id, _, _ := bytes.Cut(key[len(prefix):], []byte{0})
		if len(ids) == 0 || ids[len(ids)-1] != string(id) {
			ids = append(ids, string(id))
		}
		if keys++; keys == ownerStep {
			last = string(id)
		}
		return keys < ownerStep, nil
	})
	return ids, last, err
}

// HasUndoableKeys reports whether an owner has revoked keys that an operator can still reinstate.
func (v *View) HasUndoableKeys(organizationID, owner string) (found bool, err error) {
	prefix := UndoableKey(organizationID, owner, "")
	err = v.read(func(r Reading) error {
		return r.Ascend(prefix, prefix, func(_, _ []byte) (bool, error) {
			found = true
			return false, nil
		})
	})
	return found, err
}
