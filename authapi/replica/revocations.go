package replica

import "sluice/raftfsm/state"

// Revocations is the part of a [State] with which revocations are undone.
type Revocations interface {
	// Revocation returns the record of a key's revocation, or nil.
	Revocation(organizationID, keyID string) (*state.Revocation, error)
	// Revocations lists these records by the key's id, after the id `after` ("" for the first page).
	Revocations(organizationID, after string, limit int) ([]state.Revocation, error)
	// RevocationRuns lists the recorded revocations of all keys of an organization, oldest first.
	RevocationRuns(organizationID string) ([]state.RevocationRun, error)
	// UndoableCause returns why a key that has ended may still come back, or 0 if it cannot. That is the cause of the key's own
	// revocation, or state.CauseMaker.
	UndoableCause(keyID string) (state.Cause, error)
	// HasUndoableKeys reports whether an owner has a revoked key that may still come back.
	HasUndoableKeys(organizationID, owner string) (bool, error)
	// RevokedByDeletion reports whether nothing but a deletion has revoked a key, so that it could return from a backup.
	RevokedByDeletion(key *state.APIKey) (bool, error)
}

// UndoableCause returns why a revoked key may still come back. It returns 0 if the key cannot, or is not revoked.
func UndoableCause(s State, key *state.APIKey) (state.Cause, error) {
	if key.RevokedAt == 0 {
		return 0, nil
	}
	return s.UndoableCause(key.ID)
}

// Revocable reports whether revoking a key singly has an effect. It has one on a revoked key that would come back together with others,
// or from a backup. In the latter case deleted is true, and only state.RevokeDeletedKey revokes the key.
func Revocable(s State, key *state.APIKey) (revocable, deleted bool, err error) {
	if key.RevokedAt == 0 {
		return true, false, nil
	}
	if deleted, err = s.RevokedByDeletion(key); deleted || err != nil {
		return deleted, deleted, err
	}
	cause, err := UndoableCause(s, key)
	return cause == state.CauseAllKeys || cause == state.CauseMaker, false, err
}
