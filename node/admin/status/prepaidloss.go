package status

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"sluice/authapi/base/tick"
	"sluice/limiter/quota"
	"sluice/node/adminapi"
	"sluice/raftfsm/state"
)

// This file finds the prepaid units that lost nodes have taken, and that customers have not got back. Its advice has the references of
// the manual's refunds, so that following both pays once.

const (
	lossEvent = "balance.in_doubt"
	// restoredPrefix begins the reference of a refund for units that a restore has lost. Such a loss has no event.
	restoredPrefix = "restored_"
	// balancesNamed is how many balances a text names. The audit log has all.
	balancesNamed = 5
	// maxSearched bounds the events or balances that are read for one loss, and the entries of one balance.
	maxSearched = 10_000
	// bookingWait is how long a removal waits until the leader has gone through all balances.
	bookingWait = 10 * time.Second
)

// refund is a grant that is still due.
type refund struct {
	balance, reference string
	units              int64
}

// prepaidLoss returns what a lost node has taken of balances, or nil if it has taken nothing.
func (a *Collector) prepaidLoss(h quota.LostHolder) *adminapi.PrepaidLoss {
	if h.Balances == 0 {
		return nil
	}
	loss := &adminapi.PrepaidLoss{Balances: h.Balances, Units: h.Prepaid}
	due, settled, repaid := a.refundsOf(h)
	if settled >= h.Balances && h.BookedAt != 0 {
		loss.Detail = fmt.Sprintf("Customers have got their %d prepaid units back", h.Prepaid)
		return loss
	}
	sum := fmt.Sprint(h.Prepaid - repaid)
	if h.BookedAt == 0 {
		sum = "at least " + sum
	}
	loss.Detail = fmt.Sprintf("Customers have lost %s prepaid units%s. `sluice audit --event %s` lists all losses, and the command in "+
		"docs/sell/balances.md#what-a-failure-costs refunds each once", sum, refundsText(due, h.Balances-settled), lossEvent)
	return loss
}

// refundsText names the first of so many refunds, with their commands. It begins with a colon, unless it names none.
func refundsText(due []refund, count int64) string {
	var amounts, commands []string
	for _, r := range due[:min(len(due), balancesNamed)] {
		amounts = append(amounts, fmt.Sprintf("%d of %s", r.units, r.balance))
		commands = append(commands, fmt.Sprintf("`sluice balance grant %s %d --reference %s`", r.balance, r.units, r.reference))
	}
	if amounts == nil {
		return ""
	}
	if rest := count - int64(len(amounts)); rest > 0 {
		amounts = append(amounts, fmt.Sprintf("%d further balances", rest))
	}
	return ": " + strings.Join(amounts, ", ") + ". Give them back with " + strings.Join(commands, ", ")
}

// refundsOf reads the events of h's losses. settled is the number of those that were repaid in full, and repaid has all units that were.
func (a *Collector) refundsOf(h quota.LostHolder) (due []refund, settled, repaid int64) {
	margin := time.Minute.Milliseconds() // events have the leader's time, which the Book follows only up to the horizon
	filter := state.AuditFilter{Event: lossEvent, Since: h.At - margin}
	if h.BookedAt != 0 {
		filter.Until = h.BookedAt + margin
	}
	view := a.fsm.View()
	events, _, err := view.Audit(filter, "", maxSearched)
	if err != nil {
		a.log.Warn("events of lost balances not read", "error", err)
	}
	for _, e := range events {
		amount := slices.IndexFunc(e.Detail, func(p state.Pair) bool { return p.Name == "amount" })
		if amount < 0 || !slices.Contains(e.Detail, state.Pair{Name: "node", Value: h.Node}) {
			continue
		}
		lost, _ := strconv.ParseInt(e.Detail[amount].Value, 10, 64) // the rules have written it
		rest := restOf(view, refund{e.SubjectID, e.ID, lost})
		repaid += lost - rest.units
		if rest.units == 0 {
			settled++
		} else {
			due = append(due, rest)
		}
	}
	return due, settled, repaid
}

// restOf returns what is left of a refund. A reference pays only once, so the rest of a partial refund gets a new one.
func restOf(records quota.Reader, r refund) refund {
	id, _ := quota.ParseBalanceID(r.balance)
	record, err := quota.Read[quota.Record](records, quota.RecordKey(id))
	if err != nil || record.Balance == nil {
		return r
	}
	first := r.reference
	for part := 2; r.units > 0; part++ {
		paid, err := record.Balance.Grant(records, quota.GrantIDOf(id, r.reference))
		if err != nil || paid == nil {
			break
		}
		r.units -= min(max(paid.Amount, 0), r.units)
		r.reference = fmt.Sprint(first, "_", part)
	}
	return r
}

// restoredLoss returns the advice about units that a restore has lost, or "" if all balances have got them back.
func (a *Collector) restoredLoss() string {
	view := a.fsm.View()
	var ids []quota.ID
	err := quota.EachBalance(view, "", quota.ID{}, func(name quota.BalanceName) bool {
		ids = append(ids, name.ID())
		return len(ids) < maxSearched
	})
	var due []refund
	for _, id := range ids {
		if r := restoredRefund(view, id); r.units > 0 {
			due = append(due, r)
		}
	}
	if err == nil && due == nil && len(ids) < maxSearched {
		return ""
	}
	return "Balances lose such units permanently" + refundsText(due, int64(len(due))) +
		". The command in docs/reference/billing.md#refunds-after-a-restore refunds each once"
}

// restoredRefund returns what a balance has in doubt beyond its recorded losses, and has not got back.
func restoredRefund(records quota.Reader, id quota.ID) refund {
	record, err := quota.Read[quota.Record](records, quota.RecordKey(id))
	if err != nil || record.Balance == nil || record.Balance.Account.InDoubt == 0 {
		return refund{}
	}
	inDoubt := record.Balance.Account.InDoubt
	due := inDoubt
	entries, err := record.Balance.Entries(records, 0, maxSearched)
	if err != nil || len(entries) == maxSearched {
		return refund{} // the amount could be too high
	}
	for _, e := range entries {
		repaid := e.Kind == quota.EntryGranted && strings.HasPrefix(e.Grant.Reference, restoredPrefix)
		if repaid || e.Kind == quota.EntryInDoubt {
			due -= e.Amount
		}
	}
	// With both numbers, the rest of a partial refund and a later restore's loss each get a new reference.
	return refund{quota.FormatBalanceID(id), fmt.Sprint(restoredPrefix, inDoubt, "_", due), due}
}

// AwaitPrepaidLoss returns what a node that has just been removed has taken of balances, or nil if it has taken nothing.
func (a *Collector) AwaitPrepaidLoss(ctx context.Context, node string) *adminapi.PrepaidLoss {
	q := a.settings.Quotas()
	if q == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, bookingWait)
	defer cancel()
	var removed quota.LostHolder
	for removed.BookedAt == 0 && tick.Pause(ctx, 50*time.Millisecond) {
		for _, h := range q.Book().Lost {
			if h.Node == node && h.Cause == quota.CauseRemoved {
				removed = h
			}
		}
	}
	return a.prepaidLoss(removed)
}
