package node

import (
	"context"
	"time"

	"sluice/authapi/base/tick"
	"sluice/authapi/traffic/callers"
	"sluice/node/cluster/peer"
	"sluice/raftfsm/state"
)

// This file shares the table of callers with the other members, and keeps it over a restart. Every node judges from the reports that it
// gets. So the alerts need no leader, and a scrape never waits for a peer.

const (
	pathCallers  = "/v1/callers"
	judgeCallers = 10 * time.Second
)

// callerCounts is the last result of [callers.Table.Judge].
type callerCounts struct{ cluster, node callers.Counts }

func (n *Node) serveCallers(_ context.Context, asker string, _ struct{}) (callers.Report, error) {
	api := n.runningAPI()
	switch {
	case api == nil:
		return callers.Report{}, state.ErrUnavailable
	case asker == n.data.NodeID: // the table adds its own report
		return callers.Report{}, nil
	}
	return api.Edge.CallerTable().Report(n.opts.clock()), nil
}

// watchCallers judges the callers until ctx ends.
func (n *Node) watchCallers(ctx context.Context) {
	for {
		var reports []callers.Report
		members := n.membership.Members()
		for _, reply := range peer.AskAllWithin(ctx, judgeCallers/2, n.network.Client(), members, pathCallers, struct{}{}, callers.MaxReportBytes, n.serveCallers) {
			if reply.Err == nil {
				reports = append(reports, reply.Value)
			}
		}
		cluster, node := n.api.Edge.CallerTable().Judge(reports, n.opts.clock())
		n.callers.Store(&callerCounts{cluster, node})
		if !tick.Wait(ctx, judgeCallers) {
			return
		}
	}
}

// callerCounts returns zeros until the node has judged once.
func (n *Node) callerCounts() callerCounts {
	if counts := n.callers.Load(); counts != nil {
		return *counts
	}
	return callerCounts{}
}

// restoreCallers reads the table of the last clean stop. Only alerts depend on it, so the node starts without it too.
func (n *Node) restoreCallers() {
	var report callers.Report
	if err := n.data.ReadCallers(&report); err != nil {
		n.log.Warn("the callers from before this start are not known", "component", "storage", "error", err)
	}
	n.api.Edge.CallerTable().Restore(report, n.opts.clock())
}

func (n *Node) storeCallers() {
	report := n.api.Edge.CallerTable().Report(n.opts.clock())
	if report.Empty() {
		return
	}
	if err := n.data.WriteCallers(report); err != nil {
		n.log.Warn("the recent callers are not stored for the next start", "component", "storage", "error", err)
	}
}
