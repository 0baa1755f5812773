package rates

import (
	"context"
	"errors"
	"slices"
	"time"

	"sluice/authapi/base/tick"
	"sluice/limiter"
	"sluice/node/adminapi"
	"sluice/node/base/tomlfile"
	"sluice/raftfsm/state"
)

// This file restores lost shares after restore_shares_after.
//
// No node keeps a timer. The time of a restore follows from the replicated state, so a restart or an election does not move it.
// Each node proposes the restore when it is due, and the log accepts only the first proposal.

// restoreSlack is how long after its time a restore has reached all nodes.
const restoreSlack = 2 * watchEvery

// maxAhead is how far in the future the time of a loss or a restore can lie. A later one comes from a clock that was ahead.
const maxAhead = 10 * time.Minute

// KeepRestoring restores the shares that have been lost for Config.RestoreDelay. It removes no member, so the share of a member
// that is down stays out of reach. It returns when ctx ends, or at once if the delay is 0.
func (s *Service) KeepRestoring(ctx context.Context) {
	if s.c.RestoreDelay == 0 {
		return
	}
	s.expect(s.Account())
	for failing := false; tick.Pause(ctx, watchEvery); {
		err := s.restoreIfDue(ctx)
		if err != nil && !failing && ctx.Err() == nil {
			s.c.Log.Warn("lost shares are not restored yet", "error", err)
		}
		failing = err != nil
	}
}

func (s *Service) restoreIfDue(ctx context.Context) error {
	a := s.Account()
	if !a.restoreAt().IsZero() {
		// The other nodes may want a longer delay, or have more losses. Once there is a leader, most of them answer.
		if err := s.c.Replica.UpToDate(ctx); err != nil {
			return err
		}
		a = s.Settled(ctx, "")
	}
	s.expect(a)
	if at := a.restoreAt(); at.IsZero() || at.After(a.now) {
		return nil
	}
	preview := a.preview()
	err := s.commit(ctx, a, &preview, "system", "after", tomlfile.Duration(a.delay()).String())
	if errors.Is(err, errOutdated) { // another node came first, or the next round sees the new loss
		return nil
	}
	return err
}

// expect tells refused clients when to retry.
func (s *Service) expect(a *Account) {
	in := a.delay() // for a loss that the account lacks yet
	if at := a.restoreAt(); !at.IsZero() {
		in = max(at.Sub(a.now), 0)
	}
	if a.delay() > 0 {
		in += restoreSlack
	}
	s.c.Limits.ExpectRestore(int64(in / time.Second))
}

// delay returns how long shares stay lost, or 0 if they are not restored. The most careful node that answers decides, so that a
// new node's file does not end what the older files promise.
func (a *Account) delay() time.Duration {
	if len(a.delays) == 0 || slices.Contains(a.delays, 0) {
		return 0
	}
	return slices.Max(a.delays)
}

// restoreAt returns when the lost shares are due, or the zero time. The oldest loss counts, so that a node which keeps failing does
// not hold up the others. Restores are at least the delay apart, because each one allows another excess.
func (a *Account) restoreAt() time.Time {
	if a.delay() == 0 {
		return time.Time{}
	}
	var times []int64
	for _, f := range a.missing() {
		if f.Cause != adminapi.CauseLost {
			continue
		}
		for _, node := range f.Nodes {
			if ms := a.lostAt(node); ms != 0 {
				times = append(times, ms)
			}
		}
	}
	if len(times) == 0 {
		return time.Time{}
	}
	since := slices.Min(times)
	if a.fromTheFuture(since) {
		since = a.now.Add(-a.delay()).UnixMilli() // its real time is unknown, and a time that follows the clock would never come
	}
	for _, e := range a.shares.Excesses {
		if !a.fromTheFuture(e.At) {
			since = max(since, e.At)
		}
	}
	return time.UnixMilli(since).Add(a.delay())
}

// announceRestore marks the lost parts that the cluster will restore before their windows end.
func (a *Account) announceRestore(list []adminapi.Shortfall) {
	if a.delay() == 0 || len(list) == 0 {
		return
	}
	due := a.restoreAt()
	if due.IsZero() { // the log lacks the loss yet
		due = a.now.Add(a.delay())
	}
	for i := range list {
		f := &list[i]
		endsLater := f.Until.IsZero() || f.Until.After(due)
		if f.Cause == adminapi.CauseLost && endsLater {
			f.RestoredWithinSeconds = int64((a.delay() + time.Second - 1) / time.Second)
		}
	}
}

func (a *Account) fromTheFuture(ms int64) bool { return ms > a.now.Add(maxAhead).UnixMilli() }

// lostAt returns when a node's share of long windows was last lost, in Unix milliseconds, or 0. That is the end of the process
// which took the counters with it, or the report of a clock's jump. A crash keeps these counters, so it does not move the time.
// Losses that the log lacks are left out, because a restore would not give them back.
func (a *Account) lostAt(node string) (ms int64) {
	for _, l := range a.lossesOf(node) {
		if slices.ContainsFunc(l.Marks, func(m limiter.Mark) bool { return m.Index != 0 }) {
			ms = max(ms, l.RecordedMillis, l.MinuteMillis, l.EmptyMillis)
		}
		if i := slices.IndexFunc(a.shares.Losses, func(o state.Loss) bool { return o.Node == l.Node }); i >= 0 {
			for _, j := range a.shares.Losses[i].Jumps {
				if !j.Restored {
					ms = max(ms, j.AtMillis)
				}
			}
		}
	}
	return ms
}

// Outlook returns warnings that say when lost shares will be restored, and whether the nodes disagree about that.
func (a *Account) Outlook() (warnings []string) {
	if at := a.restoreAt(); !at.IsZero() {
		warnings = append(warnings, "the lost shares return automatically at "+second(at.UnixMilli()).Format(time.RFC3339)+" (restore_shares_after)")
	}
	if slices.ContainsFunc(a.delays, func(d time.Duration) bool { return d != a.delays[0] }) {
		warnings = append(warnings, `the nodes differ in restore_shares_after or on_failure, so the cluster acts as with restore_shares_after = "`+
			tomlfile.Duration(a.delay()).String()+`": give all nodes the same values`)
	}
	return warnings
}
