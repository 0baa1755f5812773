package status

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"sluice/limiter/quota"
	"sluice/node/adminapi"
	"sluice/node/wait"
	"sluice/raftfsm/state"
)

const (
	lossEvent = "balance.in_doubt"
	// balancesNamed is how many balances a text names. The audit log has all.
	balancesNamed = 5
	// bookingWait is how long a removal waits until the leader has gone through all balances.
	bookingWait = 10 * time.Second
)

// prepaidLoss returns what a lost node has taken of balances, or nil if it has taken nothing.
func (a *Collector) prepaidLoss(h quota.LostHolder) *adminapi.PrepaidLoss {
	if h.Balances == 0 {
		return nil
	}
	sum := fmt.Sprint(h.Prepaid)
	if h.BookedAt == 0 {
		sum = "at least " + sum
	}
	named := a.lostBalances(h)
	if rest := h.Balances - int64(len(named)); rest > 0 {
		named = append(named, fmt.Sprintf("%d further balances", rest))
	}
	return &adminapi.PrepaidLoss{Balances: h.Balances, Units: h.Prepaid, Detail: fmt.Sprintf(
		"Customers have lost %s prepaid units: %s. `sluice audit --event %s` lists all; give them back with `sluice balance grant` "+
			"(docs/operate/runbook.md#allowances-are-lost)", sum, strings.Join(named, ", "), lossEvent)}
}

// lostBalances describes some of the balances that have lost units with h.
func (a *Collector) lostBalances(h quota.LostHolder) (named []string) {
	margin := time.Minute.Milliseconds() // events have the leader's time, which the Book follows only up to the horizon
	filter := state.AuditFilter{Event: lossEvent, Since: h.At - margin}
	if h.BookedAt != 0 {
		filter.Until = h.BookedAt + margin
	}
	events, _, err := a.fsm.View().Audit(filter, "", 200)
	if err != nil {
		a.log.Warn("events of lost balances not read", "error", err)
	}
	for _, e := range events {
		amount := slices.IndexFunc(e.Detail, func(p state.Pair) bool { return p.Name == "amount" })
		if amount >= 0 && slices.Contains(e.Detail, state.Pair{Name: "node", Value: h.Node}) {
			named = append(named, e.Detail[amount].Value+" of "+e.SubjectID)
		}
	}
	return named[:min(len(named), balancesNamed, int(h.Balances))]
}

// AwaitPrepaidLoss returns what a node that has just been removed has taken of balances, or nil if it has taken nothing.
func (a *Collector) AwaitPrepaidLoss(ctx context.Context, node string) *adminapi.PrepaidLoss {
	q := a.settings.Quotas()
	if q == nil || a.fsm.Level() < quota.LossesLevel {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, bookingWait)
	defer cancel()
	var removed quota.LostHolder
	for removed.BookedAt == 0 && wait.Pause(ctx, 50*time.Millisecond) {
		for _, h := range q.Book().Lost {
			if h.Node == node && h.Cause == quota.CauseRemoved {
				removed = h
			}
		}
	}
	return a.prepaidLoss(removed)
}
