package rules

import (
	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// This file records what the thief of a secret can have learned.
//
// A thief can rotate a key any number of times: with the key itself, or with another key whose secret it has fetched. So the hashes
// of the replaced secrets are kept as a series, and the report of any one disables the key. A rotation that cannot be the thief's
// begins a new series, so that the thief cannot disable the key again with the secrets that the thief knows.

// noteEarlierSecret records that c is about to replace the present secret of a key.
func noteEarlierSecret(b *batch.Batch, key *state.APIKey, c *state.RotateKey) {
	// The holder of the key may hold the actor too.
	byHolder := b.Level() >= state.RecoveryLevel && c.Actor.KeyID != "" && (key.GotSecrets || key.Made > 0) &&
		key.DisabledBy != state.ByLeak && key.DisabledBy != state.ByOperator
	at := record.SeriesOfKey(key.ID)
	if !key.RotatesItself && !byHolder && !b.Has(at) {
		return
	}
	series := batch.LoadOrZero[record.SecretSeries](b, at)
	series.KeyID = key.ID
	switch {
	case byHolder && key.PreviousUntil != 0: // the previous secret may have fetched the actor's during its grace period
		b.Store(record.SeriesOfSecret(key.PreviousHash), series)
		fallthrough
	case byHolder, key.RotatesItself && key.DisabledBy == "" && !disabledByMaker(b, key):
		b.Store(record.SeriesOfSecret(key.Hash), series)
	case key.GotSecrets && c.PreviousUntil != 0: // the last secret of the series goes on working
	default:
		series.Number++
	}
	b.Store(at, series)
}

// disabledByMaker reports whether a key's makers disable it. That counts only from state.RecoveryLevel on.
func disabledByMaker(b *batch.Batch, key *state.APIKey) bool {
	bound, _ := boundKey(b, key.ID)
	return b.Level() >= state.RecoveryLevel && bound != nil && bound.DisabledBy != ""
}

// noteRecipient records that the actor gets a secret of key. It changes key only if that is the actor; the caller saves it.
func noteRecipient(b *batch.Batch, actor state.Actor, key *state.APIKey) {
	if actor.UserID != "" && b.Level() >= notedRecipientsLevel {
		noteUserAsRecipient(b, actor.UserID, key.OrganizationID)
	}
	if actor.KeyID == "" || b.Level() < state.RecoveryLevel {
		return
	}
	if actor.KeyID == key.ID {
		key.GotSecrets = true
	} else if caller := liveKey(b, actor.KeyID); caller != nil && !caller.GotSecrets {
		caller.GotSecrets = true
		saveKey(b, caller)
	}
}

// noteUserAsRecipient lets a recovery find an organization's keys after a thief has made the user leave it. Users cannot leave their
// personal organizations.
func noteUserAsRecipient(b *batch.Batch, userID, org string) {
	at := record.Recipient.Pair(userID, org)
	if user := activeUser(b, userID); user != nil && user.PersonalOrg != org && !b.Has(at) {
		b.Put(at, nil)
	}
}

// noteChange records that a key, which the caller saves, was shown or changed by this entry.
func noteChange(b *batch.Batch, key *state.APIKey) {
	if b.Level() >= state.RecoveryLevel {
		key.ChangedAt = max(key.ChangedAt, b.At.Time)
		noteInMakers(b, key.CreatedBy, b.At.Time)
	}
}

// noteInMakers tells a chain of makers that one of their descendants was shown or changed. Enabling a suspended key enables its
// descendants too, so whoever restores keys after a leak must know whether the thief may have reached one.
func noteInMakers(b *batch.Batch, maker string, at int64) {
	for range state.MaxKeyChain {
		k := batch.Load[state.APIKey](b, record.APIKey.Key(maker))
		if maker == "" || k == nil {
			return
		}
		k.DescendantRotatedAt = max(k.DescendantRotatedAt, at)
		saveKey(b, k)
		maker = k.CreatedBy
	}
}

func repeatSecret(b *batch.Batch, c state.RepeatSecret) state.Result {
	key := liveKey(b, c.KeyID)
	if key == nil || endedWithMaker(b, key) {
		return batch.Refuse(state.CodeNotFound)
	}
	if _, ok := mayAct(b, c.Actor, key.OrganizationID); !ok {
		return batch.Refuse(state.CodeForbidden)
	}
	noteRecipient(b, c.Actor, key)
	noteChange(b, key)
	saveKey(b, key)
	batch.Audit(b, c.Audit)
	return state.Result{}
}

// disableLeakedKey applies the report of an earlier secret. Each secret disables its key only once, because scanners repeat their reports.
func disableLeakedKey(b *batch.Batch, c state.DisableLeakedKey) state.Result {
	series := batch.Load[record.SecretSeries](b, record.SeriesOfSecret(c.Hash))
	if series == nil || *series != *batch.LoadOrZero[record.SecretSeries](b, record.SeriesOfKey(series.KeyID)) {
		return batch.Refuse(state.CodeNotFound)
	}
	key := unendedKey(b, series.KeyID)
	if key == nil {
		return batch.Refuse(state.CodeNotFound)
	}
	if key.RevokedAt != 0 {
		changeCause(b, key, state.CauseSecret)
	}
	if key.DisabledBy != state.ByOperator {
		key.DisabledBy = state.ByLeak
	}
	key.PreviousUntil = 0
	noteChange(b, key)
	b.Store(record.APIKey.Key(key.ID), key)
	b.Delete(record.SeriesOfSecret(c.Hash))
	b.Touch(state.OnRecord(key.ID))
	batch.Audit(b, c.Audit)
	return state.Result{}
}
