package quotas

import (
	"bytes"
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"sluice/authapi/base/tick"
	"sluice/authapi/policy"
	"sluice/limiter/quota"
	"sluice/node/cluster/consensus"
	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

// The leader reads up to pageKeys records after each pagePause, and waits for passPause when it has read them all. It does the same
// with the periods and with the index.
const (
	pageKeys  = 1024
	pagePause = time.Second
	passPause = 10 * time.Minute
)

// Pruner deletes the records of quotas that hold nothing, and the periods that are older than the retention. It also ends overdue
// holds and leases, and tells idle debtors of changed limits. Its position is not replicated: each leader has its own. All exported fields are required.
type Pruner struct {
	View    *raftfsm.View
	Propose func(context.Context, [16]byte, state.Command) (state.Result, error)
	// Leads reports whether this node is the leader.
	Leads func() bool
	// ClockConfirmed reports whether Clock is reliable enough to delete records by age.
	ClockConfirmed func() bool
	Clock          func() time.Time
	// Subject returns the buckets of a subject, as an operator names it.
	Subject   func(text string) (policy.Subject, error)
	Retention time.Duration
	Log       *slog.Logger
	// DeadAfter and MaxClockSkew are the settings with these names in [limits].
	DeadAfter, MaxClockSkew time.Duration

	sweptUntil int64 // no hold was due before this time at the last Sweep
}

// Run prunes slowly while the node leads, until ctx ends. It scans periods and records separately, because there can be many
// more periods than records.
func (p *Pruner) Run(ctx context.Context) {
	var scans sync.WaitGroup
	for _, prefix := range []byte{quota.RecordPrefix, quota.PeriodPrefix, quota.IndexPrefix} {
		scans.Go(func() { p.passes(ctx, prefix, p.Page) })
	}
	for _, prefix := range []byte{quota.ListPrefix, quota.EntryPrefix, quota.GrantPrefix} {
		scans.Go(func() { p.passes(ctx, prefix, p.BalancePage) })
	}
	scans.Go(func() { p.watchLosses(ctx) })
	p.sweep(ctx)
	scans.Wait()
}

// passes reads the keys with a prefix page by page, again and again, until ctx ends. A page that fails is repeated after passPause.
func (p *Pruner) passes(ctx context.Context, prefix byte, page func(context.Context, byte, []byte) ([]byte, error)) {
	var from []byte
	for pause := passPause; tick.Pause(ctx, pause); {
		pause = passPause
		if !p.Leads() || !p.ClockConfirmed() { // a clock that is far ahead would delete periods that are not yet invoiced
			continue
		}
		next, err := page(ctx, prefix, from)
		if err != nil {
			if ctx.Err() == nil {
				p.Log.Warn("unused quotas not deleted", "error", err)
			}
			continue
		}
		from = next
		if next != nil {
			pause = pagePause
		}
	}
}

// Page reads some keys with a prefix, starting at the key from, and proposes to delete the obsolete ones. It returns the first key of
// the next page, or nil after the last page.
func (p *Pruner) Page(ctx context.Context, prefix byte, from []byte) (next []byte, err error) {
	book, err := quota.Read[quota.Book](p.View, quota.BookKey())
	if err != nil {
		return nil, err
	}
	now := p.Clock()
	c := quota.Prune{At: now.UnixMilli()}
	keepFrom := now.Add(-p.Retention).UnixMilli()
	read := 0
	var indexed [][]byte
	err = p.View.EachQuota([]byte{prefix}, from, func(key, value []byte) (bool, error) {
		read++
		if read > pageKeys || c.Len() == quota.MaxItems {
			next = bytes.Clone(key)
			return false, nil
		}
		if prefix == quota.IndexPrefix {
			indexed = append(indexed, bytes.Clone(key))
		}
		before := c.Len()
		err := c.Consider(book, key, value, keepFrom)
		if err == nil && prefix == quota.RecordPrefix && c.Len() == before {
			err = c.Relimit(book, key, value, p.limitOf)
		}
		return true, err
	})
	if err == nil {
		indexed, err = p.considerIndexed(&c, indexed)
		if len(indexed) > 0 { // the command is full, so the next page begins with the keys that had no room
			next = indexed[0]
		}
	}
	if err == nil && c.Len() > 0 {
		err = p.commit(ctx, state.PruneQuotas{Prune: quota.Encode(c)})
	}
	return next, err
}

// limitOf returns the limit that a request would have now. ok is false if the quota's customer or policy is gone.
func (p *Pruner) limitOf(id quota.ID, l *quota.Label) (limit int64, ok bool) {
	text := cmp.Or(l.Subject.Key, l.Subject.User, l.Subject.Organization)
	if l.Subject.Key == "" && l.Subject.Owner != "" {
		text = "owner:" + l.Subject.Organization + ":" + l.Subject.Owner
	}
	subject, err := p.Subject(text)
	i := slices.IndexFunc(subject.Buckets, func(b policy.SubjectBucket) bool { return b.Quota == id })
	if err != nil || i < 0 {
		return 0, false
	}
	return subject.Buckets[i].Rule.Limit, true
}

// commit proposes a command, and returns a refusal as an error.
func (p *Pruner) commit(ctx context.Context, c state.Command) error {
	ctx, cancel := context.WithTimeout(ctx, consensus.ProposeTimeout)
	defer cancel()
	result, err := p.Propose(ctx, [16]byte{}, c)
	return cmp.Or(err, result.Err())
}

// considerIndexed adds those keys of the index to c whose quotas have nothing left. If c gets full, it returns the remaining keys.
func (p *Pruner) considerIndexed(c *quota.Prune, keys [][]byte) ([][]byte, error) {
	for ; len(keys) > 0 && c.Len() < quota.MaxItems; keys = keys[1:] {
		id := quota.IndexedQuota(keys[0])
		hasPeriods := false
		record, err := p.View.Quota(quota.RecordKey(id))
		if err == nil && record == nil {
			err = p.View.EachQuota(quota.PeriodsOf(id), nil, func(_, _ []byte) (bool, error) {
				hasPeriods = true
				return false, nil
			})
		}
		if err != nil {
			return nil, err
		}
		if record == nil && !hasPeriods { // invoices find a quota's periods only through the index
			c.Index = append(c.Index, keys[0])
		}
	}
	return keys, nil
}
