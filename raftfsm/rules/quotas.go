package rules

import (
	"fmt"

	"sluice/limiter/quota"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// quotaStore adapts a Batch to quota.Store.
type quotaStore struct{ *Batch }

func (s quotaStore) Get(key []byte) []byte { return s.get(record.QuotaKey(key)) }
func (s quotaStore) Put(key, value []byte) { s.put(record.QuotaKey(key), value) }
func (s quotaStore) Delete(key []byte)     { s.delete(record.QuotaKey(key)) }

// withQuotas opens the rules of quotas, advances their time to that of the log entry, and calls change.
func withQuotas(b *Batch, change func(*quota.Rules)) {
	rules := quota.Open(quotaStore{b}, 0)
	horizon := record.TimeOf(b.get(record.AtHorizon))
	if horizon == 0 {
		horizon = loadLimiter(b).Horizon
	}
	rules.Advance(b.at.Time, horizon)
	change(rules)
	if err := rules.Close(); err != nil {
		b.fail(fmt.Errorf("decode state: quotas: %w", err))
	}
}

func syncQuotas(b *Batch, c state.SyncQuotas) state.Result {
	sync, err := quota.Decode[quota.Sync](c.Sync)
	if err != nil || !validID(c.Node) {
		return refuse(state.CodeInvalid)
	}
	if wasRemoved(b, c.Node) {
		return refuse(state.CodeConflict)
	}
	if withQuotas(b, func(rules *quota.Rules) { err = rules.Sync(c.Node, sync) }); err != nil {
		return refuse(state.CodeInvalid)
	}
	return state.Result{}
}

func pruneQuotas(b *Batch, c state.PruneQuotas) (result state.Result) {
	prune, err := quota.Decode[quota.Prune](c.Prune)
	if err != nil {
		return refuse(state.CodeInvalid)
	}
	if withQuotas(b, func(rules *quota.Rules) { result.Count, err = rules.Prune(prune) }); err != nil {
		return refuse(state.CodeInvalid)
	}
	return result
}

func wasRemoved(b *Batch, id string) bool {
	if node := load[state.NodeInfo](b, record.Node.Key(id)); node != nil {
		return node.RemovedAt != 0
	}
	return b.has(record.Gone.Key(id))
}

// loseAllowances counts the allowances of a removed node as spent.
func loseAllowances(b *Batch, node string) {
	withQuotas(b, func(rules *quota.Rules) { rules.Remove(node) })
}
