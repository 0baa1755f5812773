package node

import (
	"fmt"
	"time"

	"sluice/authapi/traffic/callers"
	"sluice/node/adminapi"
	"sluice/node/base/logging"
	"sluice/node/cluster/problem"
	"sluice/node/datadir"
)

// This file finds the likely outages that no health check shows. The status and the alerts both read this one list.

const (
	// A node keeps restarting if it has started manyStarts times within startsWindow without having been asked to stop. The window is
	// long enough for Kubernetes, which waits up to five minutes between restarts.
	manyStarts   = 5
	startsWindow = 30 * time.Minute
	// Operators stop nodes on request, but so does a liveness probe. So such starts count too, if there are more of them.
	manyOrderlyStarts   = 10
	orderlyStartsWindow = 90 * time.Minute
	// routesGoneFor is how long the loss of all routes is reported. The operator may have meant it.
	routesGoneFor = 24 * time.Hour
)

// refusals names the outage in which most callers no longer pass, by their most frequent refusal.
var refusals = []struct {
	outcome callers.Outcome
	code    problem.Code
	text    string
}{
	{callers.Unauthorized, problem.Unauthorized,
		"had a credential refused (401). Look for revoked, disabled or expired keys with `sluice audit`, and for changed `credentials` in a route"},
	{callers.NoRoute, problem.NoRoute, "asked for a path that no route covers (404, or 403 in a check). Look for a change in `sluice settings history`"},
	{callers.Limited, problem.Limited, "were refused by a limit (429). `sluice why KEY` names the limit"},
	{callers.Unavailable, problem.Unavailable, "got a 503 from Sluice itself. `sluice why KEY` gives the reason"},
	{callers.Refused, problem.Refused, "were refused, for example by a rule's scopes, plans or methods. `sluice why KEY` gives the reason"},
}

// callerStatus returns the cluster's callers for the status.
func (n *Node) callerStatus() *adminapi.CallerCounts {
	counts := n.callerCounts().cluster
	return &adminapi.CallerCounts{Recent: counts.Recent, Refused: counts.Refused(), Ended: counts.Ended}
}

// noteStart records this start in the data directory.
func (n *Node) noteStart() {
	var err error
	if n.starts, err = n.data.NoteStart(n.opts.clock(), manyOrderlyStarts); err != nil {
		n.log.Warn("this start is not recorded", "component", "storage", "error", err)
	}
}

// noteStop records that the node was asked to stop.
func (n *Node) noteStop() {
	if err := n.data.NoteStop(); err != nil {
		n.log.Warn("this stop is not recorded", "component", "storage", "error", err)
	}
}

// restartLoop describes the loop that the last starts show, or returns "".
func restartLoop(starts []datadir.Start, now time.Time) string {
	var recent, unasked, all int
	for _, s := range starts {
		age := now.Sub(s.At).Abs()
		if age <= orderlyStartsWindow {
			all++
		}
		if age <= startsWindow {
			recent++
			if !s.Orderly {
				unasked++
			}
		}
	}
	switch {
	case unasked >= manyStarts:
		return fmt.Sprintf("it has started at least %d times in %.0f minutes. Read its log from before the last start", manyStarts, startsWindow.Minutes())
	case all >= manyOrderlyStarts && recent > 0:
		return fmt.Sprintf("it has started at least %d times in %.0f minutes, mostly after it was asked to stop. "+
			"Unless you did that, check its supervisor's liveness probe", manyOrderlyStarts, orderlyStartsWindow.Minutes())
	}
	return ""
}

// outages returns the outages that this node sees now. Call it only after the API was made.
func (n *Node) outages() (list problem.List) {
	now := n.opts.clock()
	add := func(code problem.Code, format string, args ...any) {
		list = append(list, problem.Problem{Code: code, Text: fmt.Sprintf(format, args...)})
	}
	if had, gone := n.settings.LastRoutes(); !gone.IsZero() && now.Sub(gone) < routesGoneFor {
		add(problem.RoutesGone, "the settings in force have no routes. If that is a mistake, run `sluice settings rollback %d`", had)
	}
	judged := n.callerCounts()
	for _, r := range refusals {
		counts := judged.node
		if r.code.OfCluster() {
			counts = judged.cluster
		}
		explained := r.code == problem.NoRoute && list.Has(problem.RoutesGone)
		if counts.Outage(r.outcome) && !explained {
			add(r.code, "%d of %d recent callers no longer pass. Of these, %d %s",
				counts.Refused(), counts.Recent, counts.Had[r.outcome], r.text)
		}
	}
	if loop := restartLoop(n.starts, now); loop != "" {
		add(problem.Restarting, "the node keeps restarting: %s", loop)
	}
	if err := n.backups.Failure(); err != nil {
		add(problem.BackupFailing, "the last scheduled backup failed: %s", logging.Clip(err.Error(), 300))
	}
	if trouble := n.accessLog.Trouble(); trouble != "" {
		add(problem.LinesDropped, "%s", logging.Clip(trouble, 300))
	}
	if mail := n.api.Mail.Status(); mail.Failure != "" {
		add(problem.MailFailing, "the mail server %s fails: %s. Check the server and [mail], then run `sluice mail test ADDRESS` on that node",
			mail.Server, logging.Clip(mail.Failure, 400))
	}
	if err := n.settings.FileFailure(); err != nil {
		add(problem.NotApplied, "settings_file is not applied: %s", logging.Clip(err.Error(), 300))
	}
	if q := n.settings.Quotas(); q != nil {
		// The leader's clock ends a period, and two clocks can be off in opposite directions.
		if end := time.UnixMilli(q.Book().PeriodEnded); end.Sub(now) > 2*n.cfg.Limits.MaxClockSkew.D() {
			add(problem.EarlyPeriod, "a clock that was ahead has begun the next period of some quotas early. It really begins at %s",
				end.UTC().Format(time.RFC3339))
		}
	}
	return list
}
