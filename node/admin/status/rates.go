package status

import (
	"context"
	"slices"

	"sluice/node/adminapi"
	"sluice/node/cluster/problem"
	"sluice/node/datadir"
)

// addShortfalls adds the missing shares of the rates to a status. The status must already list the nodes.
func (a *Collector) addShortfalls(ctx context.Context, v survey, members []datadir.Member) {
	answering := slices.DeleteFunc(slices.Clone(members), func(m datadir.Member) bool { return v.seen[m.ID].Err != nil })
	account := a.rates.Survey(ctx, answering)
	// A share counts as out of reach only together with its node's problem, which comes with advice.
	account.Silent = func(id string, _ bool) bool {
		absent := v.seen[id].Err != nil && !v.seen[id].heard
		return absent || v.problems[a.self].HasAbout(problem.Gossip, id)
	}
	v.Shortfalls, v.IdleShares, v.Warnings = account.Shortfalls(), account.IdleShares(), []string{}
	for _, n := range v.Nodes {
		if doubt := v.seen[n.ID].Reply.Doubt; doubt != "" {
			v.Warnings = append(v.Warnings, title(&n)+" "+doubt)
		}
	}
	for _, f := range v.Shortfalls {
		switch {
		case f.Cause == adminapi.CauseBrief, f.Cause == adminapi.CauseDoubt:
			v.Warnings = append(v.Warnings, f.Detail)
		case f.Cause == adminapi.CauseLost:
			v.report(wholeCluster, codeSharesLost, f.Detail, f.Nodes...)
		case slices.ContainsFunc(f.Nodes, account.Returning):
			v.report(wholeCluster, codeSharesStandIn, f.Detail, f.Nodes...)
		default:
			v.report(wholeCluster, codeSharesSilent, f.Detail, f.Nodes...)
		}
	}
	v.Warnings = append(v.Warnings, slices.Concat(account.Outlook(), account.Exceeded(), account.Uneven())...)
}
