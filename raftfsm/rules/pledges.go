package rules

import (
	"slices"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

func raisePledges(b *batch.Batch, c state.RaisePledges) state.Result {
	invalid := func(p state.Pledge) bool { return len(p.Bucket) != bucketSize || p.Units < 0 || p.Until < 0 }
	if !batch.ValidID(c.Node) || len(c.Pledges) > state.MaxPledges || slices.ContainsFunc(c.Pledges, invalid) {
		return batch.Refuse(state.CodeInvalid)
	}
	if wasRemoved(b, c.Node) || b.Level() >= state.Level5 { // the log keeps the quotas from that level on
		return batch.Refuse(state.CodeConflict)
	}
	// More old pledges go than new ones come.
	horizon := record.TimeOf(b.Get(record.AtHorizon))
	for _, r := range b.Scan(record.Pledge.Prefix(), nil, len(c.Pledges)+1) {
		if record.TimeOf(r.Key[1:9]) < horizon {
			b.Delete(r.Key)
		}
	}
	for _, p := range c.Pledges {
		key := record.PledgeKey(c.Node, &p)
		if old := batch.Load[state.Pledge](b, key); old == nil || old.Units < p.Units {
			b.Store(key, p)
		}
	}
	return state.Result{}
}
