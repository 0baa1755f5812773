package rules

import (
	"slices"
	"strconv"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// This file records why keys are revoked, and undoes revocations.
//
// Whatever would end a live key must also keep a revoked one from coming back. So the rules that end keys load them with [unendedKey],
// and then only replace the cause. A recovery and the deletion of an organization cannot visit the revoked keys, so
// [reinstate] looks for those two.

// These bounds of one ReinstateKeys are part of the rules.
const (
	maxReinstatedKeys = 100
	reinstatedBytes   = 512 << 10 // an entry that has written this much takes no more keys; each key rewrites its makers
)

// revocationOf returns the record of a key's revocation, or nil.
func revocationOf(b *batch.Batch, key *state.APIKey) *state.Revocation {
	return batch.Load[state.Revocation](b, record.RevocationKey(key.OrganizationID, key.ID))
}

func saveRevocation(b *batch.Batch, key *state.APIKey, r *state.Revocation) {
	b.Store(record.RevocationKey(key.OrganizationID, key.ID), r)
	switch listed := record.UndoableKey(key.OrganizationID, key.Owner, key.ID); {
	case key.Owner == "":
	case r.Cause.Undoable():
		b.Put(listed, nil)
	case b.Has(listed):
		b.Delete(listed)
	}
}

// changeCause replaces the cause of a revoked key from unendedKey.
func changeCause(b *batch.Batch, key *state.APIKey, cause state.Cause) {
	r := revocationOf(b, key)
	r.Cause = cause
	saveRevocation(b, key, r)
}

// dropRevocation removes the record of a key's revocation, if there is one.
func dropRevocation(b *batch.Batch, key *state.APIKey) {
	if at := record.RevocationKey(key.OrganizationID, key.ID); b.Has(at) {
		b.Delete(at)
		b.Delete(record.UndoableKey(key.OrganizationID, key.Owner, key.ID))
	}
}

// unendedKey loads a key that is not revoked, or whose revocation can be undone.
func unendedKey(b *batch.Batch, id string) *state.APIKey {
	key := batch.Load[state.APIKey](b, record.APIKey.Key(id))
	if key == nil || key.RevokedAt == 0 {
		return key
	}
	if r := revocationOf(b, key); r == nil || !r.Cause.Undoable() {
		return nil
	}
	return key
}

// undoableKeys returns the ids of an owner's first keys whose revocation can be undone.
func undoableKeys(b *batch.Batch, org, owner string, limit int) []string {
	return idsUnder(b, record.UndoableKey(org, owner, ""), limit)
}

// recoveries returns the present value of state.Revocation.Recoveries.
//
// A recovery revokes the keys that descend from the user. It only lists those that the user has rotated, so that somebody replaces
// their secrets. It cannot list a revoked key, so such a key must not come back either.
func recoveries(b *batch.Batch, key *state.APIKey) (sum int64) {
	for _, id := range []string{lineageOf(b, key).UserID, key.RotatedBy} {
		if id != "" {
			sum += batch.LoadOrZero[state.User](b, record.User.Key(id)).KeysRevokedAt
		}
	}
	return sum
}

func reinstateKeys(b *batch.Batch, c state.ReinstateKeys) state.Result {
	if len(c.KeyIDs) > maxReinstatedKeys {
		return batch.Refuse(state.CodeInvalid)
	}
	var rows []byte
	var done []string
	for _, id := range c.KeyIDs {
		if b.Written() > reinstatedBytes {
			break
		}
		row := reinstate(b, id, &c)
		rows = append(rows, row)
		if row == state.RowDone {
			done = append(done, id)
		}
	}
	batch.Audit(b, slices.DeleteFunc(slices.Clone(c.Audit), func(e state.AuditEvent) bool { return !slices.Contains(done, e.SubjectID) }))
	return state.Result{Count: len(done), Rows: string(rows)}
}

// reinstate undoes one revocation. It returns state.RowDone, or the cause that forbids it.
func reinstate(b *batch.Batch, id string, c *state.ReinstateKeys) byte {
	key := batch.Load[state.APIKey](b, record.APIKey.Key(id))
	if key == nil {
		return byte(state.CauseNone)
	}
	r := revocationOf(b, key)
	if cause := obstacle(b, key, r, c); cause != 0 {
		return byte(cause)
	}
	dropRevocation(b, key)
	key.Binds &^= state.BindsLife | state.BindsSuspension
	key.InterruptedAt = min(key.RevokedAt, b.At.Time)
	renewSuspensionID(b, key)
	key.RevokedAt, key.RevocableFrom = 0, r.RevocableFrom
	key.EndGrace()
	key.Made += r.Stopped

	// The organization's bound does not apply, as with an import: new keys must not keep the customers' keys from returning.
	org := liveOrg(b, key.OrganizationID)
	addKeys(b, org, key, 1+r.Stopped)
	org.Keys = max(org.Keys-r.Unplaced, 0)
	b.Store(record.Org.Key(org.ID), org)

	saveKey(b, key)
	indexOwner(b, key)
	b.Put(record.OrgKey.Pair(key.OrganizationID, key.ID), nil)
	b.Touch(state.OnRecord(key.ID))
	return state.RowDone
}

// renewSuspensionID keeps the keys that were restored from a key's last revocation from escaping its next one.
func renewSuspensionID(b *batch.Batch, key *state.APIKey) {
	key.SuspensionID = key.ID + "@" + strconv.FormatUint(b.At.Index, 10)
}

// obstacle returns the cause that keeps a key from being reinstated, or 0. r is the record of its revocation, or nil.
func obstacle(b *batch.Batch, key *state.APIKey, r *state.Revocation, c *state.ReinstateKeys) state.Cause {
	makers, alive := lineageOf(b, key), *key
	alive.RevokedAt = 0
	makers.Bind(&alive)
	owner := storedOwner(b, key.OrganizationID, key.Owner)
	switch {
	case liveOrg(b, key.OrganizationID) == nil:
		return state.CauseOrganization
	case owner != nil && owner.Revoking:
		return state.CauseOwner
	case key.RevokedAt == 0 && alive.RevokedAt == 0:
		return state.CauseNone
	case key.RevokedAt == 0:
		return state.CauseMaker
	case r == nil:
		return state.CauseAge
	case !r.Cause.Undoable(), c.OnlyAllKeys && r.Cause != state.CauseAllKeys, c.OnlyAllKeys && r.Run != c.Run:
		return r.Cause
	case b.At.Time-r.At > state.UndoMillis:
		return state.CauseAge
	case recoveries(b, key) != r.Recoveries:
		return state.CauseRecovery
	case alive.ExpiresAt != 0 && alive.ExpiresAt <= b.At.Time:
		return state.CauseExpiry
	case alive.RevokedAt != 0 && !c.OnlyAllKeys:
		return state.CauseMaker
	}
	return 0
}
