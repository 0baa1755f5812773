package rules

import (
	"fmt"

	"sluice/limiter/quota"
	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/rules/notice"
	"sluice/raftfsm/state"
)

// This file runs the rules of package quota on the replicated state, and turns their notices into audit events.

// quotaStore adapts a Batch to quota.Store.
type quotaStore struct{ *batch.Batch }

func (s quotaStore) Get(key []byte) []byte { return s.Batch.Get(record.QuotaKey(key)) }
func (s quotaStore) Put(key, value []byte) { s.Batch.Put(record.QuotaKey(key), value) }
func (s quotaStore) Delete(key []byte)     { s.Batch.Delete(record.QuotaKey(key)) }

// openQuotas opens the rules of quotas, and advances their time to that of the log entry. It writes nothing.
func openQuotas(b *batch.Batch) *quota.Rules {
	rules := quota.Open(quotaStore{b}, 0)
	rules.SetLevel(b.Level())
	horizon := record.TimeOf(b.Get(record.AtHorizon))
	if horizon == 0 {
		horizon = batch.LoadOrZero[state.LimiterState](b, record.AtLimiter).Horizon
	}
	rules.Advance(b.At.Time, horizon)
	if b.Unstamped {
		rules.NoteUnstamped()
	}
	return rules
}

// withQuotas opens the rules of quotas, and calls change. It writes the notices that the change has caused to the audit log.
func withQuotas(b *batch.Batch, change func(*quota.Rules)) {
	rules := openQuotas(b)
	change(rules)
	batch.Audit(b, notice.Events(b, rules.Notices()))
	batch.Audit(b, balanceEvents(b, rules))
	if err := rules.Close(); err != nil {
		b.Fail(fmt.Errorf("decode state: quotas: %w", err))
	}
}

var _ quota.Pledges = quotaStore{}

func (s quotaStore) Pledge(node string, bucket [16]byte, number, until int64) int64 {
	if p := batch.Load[state.Pledge](s.Batch, record.PledgeKey(node, &state.Pledge{Bucket: bucket[:], Number: number, Until: until})); p != nil {
		return p.Units
	}
	return 0
}

func (s quotaStore) LastReset(bucket [16]byte) (generation uint64, returns bool) {
	if r := batch.Load[state.Reset](s.Batch, record.Reset.Key(string(bucket[:]))); r != nil {
		return r.Generation, r.Until != 0
	}
	return 0, false
}

// importSpent applies the command of that name.
func importSpent(b *batch.Batch, c state.ImportSpent) state.Result {
	spent, err := quota.Decode[quota.Import](c.Import)
	if err == nil {
		withQuotas(b, func(rules *quota.Rules) { err = rules.Import(spent) })
	}
	if err != nil {
		return batch.Refuse(state.CodeInvalid)
	}
	return state.Result{}
}
