package quotas

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"time"

	"sluice/authapi/base/tick"
	"sluice/limiter/calendar"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

const (
	// sweepEvery is how often the leader looks for overdue leases and holds.
	sweepEvery = 250 * time.Millisecond
	// rescanEvery is how often it looks at all times, because a restore can bring holds that were due long ago.
	rescanEvery = 30 * time.Second
	// leaderGrace is how long a new leader waits before it ends a lease. No node could renew its lease without a leader.
	leaderGrace = time.Second
)

// sweep ends overdue leases and holds while the node leads, until ctx ends. Other nodes watch the leases too, so that a change
// of leader does not start the wait again. It needs no confirmed clock: holds end by the log's time, and leases by the monotonic clock.
func (p *Pruner) sweep(ctx context.Context) {
	var watch quota.LeaseWatch
	start := time.Now()
	followedAt, rescanAt := start, start
	for pause := sweepEvery; tick.Pause(ctx, pause); {
		pause = sweepEvery - time.Duration(time.Now().UnixNano())%sweepEvery // wake together with the node's other timers
		book, err := quota.Read[quota.Book](p.View, quota.BookKey())
		if err != nil {
			continue // the state machine reports a damaged store
		}
		lapses := watch.Overdue(book, time.Since(start), p.DeadAfter)
		if !p.Leads() {
			followedAt = time.Now()
			continue
		}
		if time.Since(followedAt) < leaderGrace {
			lapses = nil
		}
		if time.Now().After(rescanAt) {
			p.sweptUntil = 0
			rescanAt = time.Now().Add(rescanEvery)
		}
		more, err := p.Sweep(ctx, lapses)
		if err != nil && ctx.Err() == nil {
			p.Log.Warn("overdue holds and leases not ended", "error", err)
		} else if more {
			pause = sweepEvery / 25
		}
	}
}

// Sweep proposes the lapses, and to end or forget the holds that are due. It reports whether more holds may be due.
func (p *Pruner) Sweep(ctx context.Context, lapses []quota.Lapse) (more bool, err error) {
	c := quota.Sweep{Lapses: lapses, Margin: 2 * p.MaxClockSkew.Milliseconds()}
	until := p.Clock().UnixMilli() - c.Margin
	prefixes := quota.DuePrefixes(p.sweptUntil, until)
	p.sweptUntil = until
	visit := func(key, _ []byte) (bool, error) {
		due, id := quota.ParseDueKey(key)
		more = c.Len() >= quota.MaxItems
		if more || due > until {
			return false, nil
		}
		c.Holds = append(c.Holds, id)
		p.sweptUntil = min(p.sweptUntil, due) // the command may fail, so the next sweep must find this hold again
		return true, nil
	}
	for i := 0; i < len(prefixes) && err == nil && !more; i++ {
		err = p.View.EachQuota(prefixes[i], nil, visit)
	}
	if err != nil || c.Len() == 0 {
		return more, err
	}
	proposer, err := p.proposer()
	if err == nil {
		err = proposer.DateSweep(&c)
	}
	if err == nil {
		err = p.commit(ctx, state.SweepBalances{Sweep: quota.Encode(c)})
	}
	return more, err
}

// proposer returns the dates for a command. If they turn out to be wrong, the next sweep or pass repeats the command.
func (p *Pruner) proposer() (quota.Proposer, error) {
	return quota.NewProposer(p.View.Quota, p.Clock().UnixMilli(), false)
}

// BalancePage is like Page, for the list of balances and for their entries. It deletes a balance if its key or organization has been
// gone for the retention, and an entry if its balance is gone. It also brings idle balances up to date.
func (p *Pruner) BalancePage(ctx context.Context, prefix byte, from []byte) (next []byte, err error) {
	var page []quota.Change
	err = p.View.EachQuota([]byte{prefix}, from, func(key, value []byte) (bool, error) {
		if len(page) == quota.MaxItems {
			next = bytes.Clone(key)
			return false, nil
		}
		page = append(page, quota.Change{Key: bytes.Clone(key), Value: bytes.Clone(value)})
		return true, nil
	})
	var c quota.Sweep
	for i := 0; err == nil && i < len(page); i++ {
		if prefix == quota.ListPrefix {
			err = p.considerBalance(ctx, &c, page[i].Value)
		} else {
			err = p.considerEntry(&c, page[i].Key, page[i].Value)
		}
	}
	if err == nil && c.Len() > 0 {
		err = p.commit(ctx, state.SweepBalances{Sweep: quota.Encode(c)})
	}
	return next, err
}

// considerBalance adds a balance to c if it is to be deleted. If its key and organization exist, it keeps the balance up to date.
func (p *Pruner) considerBalance(ctx context.Context, c *quota.Sweep, value []byte) error {
	name, err := quota.Decode[quota.BalanceName](value)
	if err != nil {
		return err
	}
	goneAt, err := p.goneAt(name)
	if err != nil {
		return err
	}
	if goneAt == 0 {
		return p.keepUp(ctx, name)
	}
	if goneAt < p.Clock().Add(-p.Retention).UnixMilli() {
		c.Balances = append(c.Balances, name.ID())
	}
	return nil
}

// keepUp proposes a balance's quota.Balance.Upkeep. An import or a restore changes billing days, but no refills.
func (p *Pruner) keepUp(ctx context.Context, name *quota.BalanceName) error {
	r, err := quota.Read[quota.Record](p.View, quota.RecordKey(name.ID()))
	if err != nil || r.Balance == nil {
		return err
	}
	var owner *state.Owner
	if r.Balance.Refill.OfOwner {
		owner, err = p.View.Owner(name.Organization, name.Subject)
		if err != nil {
			return err
		}
	}
	proposer, err := p.proposer()
	if err != nil {
		return err
	}
	c := r.Balance.Upkeep(calendar.Billing(cmp.Or(owner, new(state.Owner)).Billing), proposer.At)
	if c == nil {
		return nil
	}
	proposer.DateBalance(c, r.Balance)
	err = p.commit(ctx, state.ChangeBalance{Actor: state.Actor{Operator: true}, Change: quota.Encode(c)})
	if errors.As(err, new(*state.Refusal)) {
		return nil // the balance has just changed, and the next pass sees that
	}
	return err
}

// goneAt returns when a balance's organization was deleted or its key revoked for good, or 0.
func (p *Pruner) goneAt(name *quota.BalanceName) (int64, error) {
	org, err := p.View.Organization(name.Organization)
	if err != nil {
		return 0, err
	}
	if org == nil {
		return p.lastUse(name)
	}
	if org.DeletedAt != 0 || name.By != quota.ByKey {
		return org.DeletedAt, nil
	}
	key, err := p.View.Key(name.Subject)
	if err != nil {
		return 0, err
	}
	if key == nil {
		return p.lastUse(name)
	}
	if key.RevokedAt == 0 {
		return 0, nil
	}
	if cause, err := p.View.UndoableCause(key.ID); cause != 0 || err != nil {
		return 0, err
	}
	return key.RevokedAt, nil
}

// lastUse stands in for the end of a key or an organization that has no record. A restore may have dropped it, and an import from a
// newer backup may bring it back.
func (p *Pruner) lastUse(name *quota.BalanceName) (int64, error) {
	r, err := quota.Read[quota.Record](p.View, quota.RecordKey(name.ID()))
	if err != nil || r.Balance == nil {
		return 1, err
	}
	return max(r.At, r.Balance.CreatedAt, 1), nil
}

// considerEntry adds an entry of a history to c if its balance no longer has it.
func (p *Pruner) considerEntry(c *quota.Sweep, key, value []byte) error {
	entry, err := quota.Decode[quota.Entry](value)
	if err != nil {
		return err
	}
	r, err := quota.Read[quota.Record](p.View, quota.RecordKey(quota.ID(key[1:])))
	if err == nil && !r.Balance.Has(entry) {
		c.Entries = append(c.Entries, key)
	}
	return err
}
