package rules

import (
	"maps"
	"math"
	"slices"

	"sluice/limiter/quota"
	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/shares"
	"sluice/raftfsm/state"
)

// beginUpgrade makes the log await each member's counts of quotas. Before the first horizon, no node has counted anything.
func beginUpgrade(b *batch.Batch) {
	limiter := loadLimiter(b)
	if limiter.Horizon == 0 {
		return
	}
	var members []string
	for _, r := range b.Scan(record.Node.Prefix(), nil, math.MaxInt) {
		members = append(members, string(r.Key[1:]))
	}
	members = slices.AppendSeq(members, maps.Keys(shares.Named(limiter))) // these may not have described themselves yet
	slices.Sort(members)
	members = slices.DeleteFunc(slices.Compact(members), func(id string) bool { return wasRemoved(b, id) })
	rosters, heirs := record.QuotaShares(limiter)
	withQuotas(b, func(rules *quota.Rules) { rules.BeginUpgrade(limiter.Horizon, rosters, members, heirs) })
}

func reportLedger(b *batch.Batch, c state.ReportLedger) state.Result {
	report, err := quota.Decode[quota.Report](c.Report)
	if err == nil {
		withQuotas(b, func(rules *quota.Rules) { err = rules.Report(c.Node, report) })
	}
	if err != nil {
		return batch.Refuse(state.CodeInvalid)
	}
	return state.Result{}
}
