package rules

import (
	"slices"

	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

func raisePledges(b *Batch, c state.RaisePledges) state.Result {
	invalid := func(p state.Pledge) bool { return len(p.Bucket) != bucketSize || p.Units < 0 || p.Until < 0 }
	if !validID(c.Node) || len(c.Pledges) > state.MaxPledges || slices.ContainsFunc(c.Pledges, invalid) {
		return refuse(state.CodeInvalid)
	}
	if wasRemoved(b, c.Node) || b.level() >= quotaLevel {
		return refuse(state.CodeConflict)
	}
	// More old pledges go than new ones come.
	horizon := record.TimeOf(b.get(record.AtHorizon))
	for _, r := range b.scan(record.Pledge.Prefix(), nil, len(c.Pledges)+1) {
		if record.TimeOf(r.key[1:9]) < horizon {
			b.delete(r.key)
		}
	}
	for _, p := range c.Pledges {
		key := record.PledgeKey(c.Node, &p)
		if old := load[state.Pledge](b, key); old == nil || old.Units < p.Units {
			b.store(key, p)
		}
	}
	return state.Result{}
}
