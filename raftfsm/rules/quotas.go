package rules

import (
	"sync"

	"sluice/limiter/quota"
	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// decodedSyncs keeps the memory of a Sync for the next one, to spare the garbage collector. Decoding overwrites all of it.
var decodedSyncs = sync.Pool{New: func() any { return new(quota.Sync) }}

func syncQuotas(b *batch.Batch, c state.SyncQuotas) state.Result {
	s := decodedSyncs.Get().(*quota.Sync)
	defer decodedSyncs.Put(s)
	err := quota.DecodeInto(s, c.Sync)
	if err != nil || !batch.ValidID(c.Node) {
		return batch.Refuse(state.CodeInvalid)
	}
	if wasRemoved(b, c.Node) {
		return batch.Refuse(state.CodeConflict)
	}
	b.Expect(len(s.Items) + 1) // the records and the Book
	if withQuotas(b, func(rules *quota.Rules) { err = rules.Sync(c.Node, s) }); err != nil {
		return batch.Refuse(state.CodeInvalid)
	}
	return state.Result{}
}

func pruneQuotas(b *batch.Batch, c state.PruneQuotas) (result state.Result) {
	prune, err := quota.Decode[quota.Prune](c.Prune)
	if err != nil {
		return batch.Refuse(state.CodeInvalid)
	}
	if withQuotas(b, func(rules *quota.Rules) { result.Count, err = rules.Prune(prune) }); err != nil {
		return batch.Refuse(state.CodeInvalid)
	}
	return result
}

func wasRemoved(b *batch.Batch, id string) bool {
	if node := batch.Load[state.NodeInfo](b, record.Node.Key(id)); node != nil {
		return node.RemovedAt != 0
	}
	return b.Has(record.Gone.Key(id))
}

// loseAllowances counts the allowances of a removed node as spent.
func loseAllowances(b *batch.Batch, node string) {
	withQuotas(b, func(rules *quota.Rules) { rules.Remove(node) })
}
