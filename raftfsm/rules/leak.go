package rules

import (
	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// This file has the rules for the earlier secrets of keys that rotate themselves.
//
// A thief can rotate such a key any number of times. So the hashes of all its replaced secrets are kept, and the report of any one
// disables the key. A rotation while the key is disabled cannot be the thief's. It begins a new series, so that the thief cannot
// disable the key again with the secrets that the thief knows.

// noteEarlierSecret records that the present secret of a key is about to be replaced.
func noteEarlierSecret(b *batch.Batch, key *state.APIKey) {
	at := record.SeriesOfKey(key.ID)
	if !key.RotatesItself && !b.Has(at) {
		return
	}
	series := batch.LoadOrZero[record.SecretSeries](b, at)
	series.KeyID = key.ID
	if key.RotatesItself && key.DisabledBy == "" {
		b.Store(record.SeriesOfSecret(key.Hash), series)
	} else {
		series.Number++
	}
	b.Store(at, series)
}

// disableLeakedKey applies the report of an earlier secret. Each secret disables its key only once, because scanners repeat their reports.
func disableLeakedKey(b *batch.Batch, c state.DisableLeakedKey) state.Result {
	series := batch.Load[record.SecretSeries](b, record.SeriesOfSecret(c.Hash))
	if series == nil || *series != *batch.LoadOrZero[record.SecretSeries](b, record.SeriesOfKey(series.KeyID)) {
		return batch.Refuse(state.CodeNotFound)
	}
	key := batch.Load[state.APIKey](b, record.APIKey.Key(series.KeyID))
	if key == nil || key.RevokedAt != 0 {
		return batch.Refuse(state.CodeNotFound)
	}
	if key.DisabledBy != state.ByOperator {
		key.DisabledBy = state.ByLeak
	}
	key.PreviousUntil = 0
	b.Store(record.APIKey.Key(key.ID), key)
	b.Delete(record.SeriesOfSecret(c.Hash))
	b.Touch(state.OnRecord(key.ID))
	batch.Audit(b, c.Audit)
	return state.Result{}
}
