package window

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"maps"
	"slices"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// If a node loses its counters, it normally loses its share until the window ends. In a calendar week, month or year, that would
// cost too much. So before a node spends, it pledges in the cluster's log how much of its share it may take. Only the first 8
// units (the constant unpledged) need no pledge:
//
//	used + given − received ≤ max(unpledged, the node's highest committed pledge)
//
// If the node loses its counters, it continues as if it had taken the pledged amount. If the node is removed, an heir gets the
// rest of its share: 940 units of a share of 1,000, if 60 were pledged. That is safe even if the removed node is still running,
// because the log accepts no more pledges from it.

const (
	// unpledged is rule.Unpledged in milliunits.
	unpledged = rule.Unpledged * rule.Unit
	// pledgeSteps sets how far a node pledges ahead of its need: by at least 1/pledgeSteps of its share, which is 0.5 %.
	pledgeSteps = 200
	// pledgeHurry is a duration in nanoseconds. If a node needs a new pledge within this time after the last one, it doubles the
	// step by which it pledges ahead.
	pledgeHurry = int64(100e6)
	// pledgeTimeout is the longest time, in nanoseconds, that requests wait for a pledge to be committed. After this time, their
	// outcome is Undecided.
	pledgeTimeout = int64(400e6)
)

// needsPledge reports whether this node must pledge before it spends from b.
func (k *PledgeBook) needsPledge(b *table.Bucket) bool { return b.Span.Pledged() && k.On }

// pledgedAvailable returns how many more milliunits this node may take from window n of b under its committed pledge. The second
// result, late, is true if the node has requested a higher pledge and the log has not committed it within pledgeTimeout.
//
// The caller wants to take the milliunits in the parameter need. If that would nearly use up the pledge, pledgedAvailable queues
// a higher one. A node never pledges more than it could take: what it has taken so far, plus s.available.
func (k *PledgeBook) pledgedAvailable(
	sh *table.Shard, b *table.Bucket, n, need int64, s *spendable, t rule.Instant,
) (available int64, late bool) {
	var net int64
	if w := b.Find(n); w != nil {
		net = w.Net()
	}
	key := table.PledgeKey{ID: b.ID, Span: b.Span, N: n}
	p := sh.Pledges[key]
	held, all := max(p.Held, unpledged), net+s.available
	pending := p.Wanted > p.Held
	nearlyUsed := net+need > held-max(p.Step, unpledged)/2
	if !pending && held < all && nearlyUsed {
		if t.Mono-p.At >= pledgeHurry {
			p.Step = 0
		}
		p.Step = max(min(2*p.Step, all), s.base/pledgeSteps, unpledged)
		wanted := max(net+need+p.Step, held+rule.Unit)
		p.Wanted = rule.CeilUnits(min(wanted, all)) * rule.Unit
		p.At = t.Mono
		setPledge(sh, key, p)
		k.Enqueue(key)
	}
	// A node that is cut off can commit no pledge. With limits.on_isolation = "available", it spends without one.
	isolated := k.tb.Available && t.Millis >= k.tb.View.Load().Horizon
	if !k.tb.Disabled.Keeps(rule.KeepPledges) || isolated {
		return s.available, false
	}
	return held - net, p.Wanted > p.Held && t.Mono-p.At >= pledgeTimeout
}

func setPledge(sh *table.Shard, key table.PledgeKey, p table.Pledge) {
	if sh.Pledges == nil {
		sh.Pledges = map[table.PledgeKey]table.Pledge{}
	}
	sh.Pledges[key] = p
}

// tryPledged checks a cost, in milliunits, against this node's committed pledge. The caller has already checked the cost against
// the node's share. If the pledge is too low, the outcome is Refused, and the request may wait for a higher pledge. If the higher
// pledge is overdue or the request cannot wait, the outcome is Undecided.
func (k *PledgeBook) tryPledged(
	sh *table.Shard, b *table.Bucket, n, cost int64, s *spendable, t rule.Instant,
) rule.Outcome {
	available, late := k.pledgedAvailable(sh, b, n, cost, s, t)
	switch {
	case cost <= available:
		return rule.Admitted
	case late || b.Overflow: // requests cannot wait on an overflow bucket
		return rule.Undecided
	}
	return rule.Refused
}

// awaitsPledge reports whether a request should wait for a pledge. It should if this node and its responsive peers together have
// enough free units, because then only a missing pledge can be holding it back. The parameter need is the milliunits required.
func (ws *Windows) awaitsPledge(
	v *roster.View, b *table.Bucket, r *roster.Version, s *spendable, n, limit, need int64, t rule.Instant,
) bool {
	need -= s.available
	for pos, peer := range r.Peers {
		if need > 0 && pos != r.Self && !r.Left(pos) && !ws.Peers.At(peer).Suspect(t.Mono) {
			k := peerState(b, peer)
			o := PeerShareOf(v, b, r, pos, k, n, limit)
			need -= o.spare(b.Grid(), k, n)
		}
	}
	return need <= 0
}

// recoverable returns the most milliunits that this node can have taken from window n before it lost its counters. The node's
// pledges give this bound. The second result is false if the pledges are not known, or if the bound exceeds the node's share.
func (k *PledgeBook) recoverable(
	sh *table.Shard, v *roster.View, b *table.Bucket, n, limit int64,
) (taken int64, ok bool) {
	known := k.Resumed.Load()
	if !k.needsPledge(b) || b.Overflow {
		return 0, false
	}
	// A pledge that is missing would count as no spending, so its units would be spent again.
	if known == 0 && k.tb.Disabled.Keeps(rule.ResumePledges) {
		return 0, false // the node has not read its earlier pledges yet
	}
	if rule.PledgedUntil(b.Span, n) <= known {
		return 0, false // the pledge may have been deleted
	}
	own := sh.Pledges[table.PledgeKey{ID: b.ID, Span: b.Span, N: n}]
	overflow := sh.Pledges[table.PledgeKey{ID: rule.OverflowID(&b.ID, b.Span, b.Alg), Span: b.Span, N: n}]
	taken = max(unpledged, own.Held, overflow.Held)
	return taken, taken <= ownShare(b, v.Governing(b.Span.Begin(n)), limit)
}

// recoverLost gives this node its share of window n back after it has lost the window's counters. It assumes the worst case, and
// counts everything that the node had pledged as used. It does nothing for a window without pledges. Call it before spending or
// lending.
func (ws *Windows) recoverLost(sh *table.Shard, v *roster.View, b *table.Bucket, n, limit int64, t rule.Instant) {
	if !ws.Book.needsPledge(b) {
		return
	}
	if !ws.Book.Used.Load() {
		ws.Book.Used.Store(true)
	}
	if ws.LostFor(v, b, n) == 0 || ws.blockedBy(sh, v, b, n, t) != 0 {
		return
	}
	taken, ok := ws.Book.recoverable(sh, v, b, n, limit)
	if !ok {
		return
	}
	w := ws.Subwindow(b, n)
	if w == nil {
		return
	}
	w.Used += taken
	w.Lost = false
	w.Inexact = true // the node may have spent less than it pledged
	ws.Persist(b, w)
	sh.MarkDirty(b, limit, w)
}

// NextPledges removes a limited number of pledges from the queue and returns them, so that the caller can propose them to the
// log. About once a day, it also forgets the pledges of windows that are long over.
func (k *PledgeBook) NextPledges(most int) (list []rule.Pledge) {
	horizon := k.tb.View.Load().Horizon
	k.Mu.Lock()
	keys := k.Queue[:min(len(k.Queue), most)]
	k.Queue = k.Queue[len(keys):]
	sweep := horizon > k.SweptAt+rule.DayMillis && k.Resumed.Load() != 0
	if sweep {
		k.SweptAt = horizon
		// Raise Resumed before any pledge is deleted, so that recoverable never takes a deleted pledge for no spending.
		k.Resumed.Store(max(horizon, k.Resumed.Load()))
	}
	k.Mu.Unlock()
	for _, key := range keys {
		sh := &k.tb.Shards[rule.ShardOf(&key.ID)]
		sh.Mu.Lock()
		list = append(list, rule.Pledge{
			Bucket: key.ID, Window: key.Span.Window(), Number: key.N, Units: sh.Pledges[key].Wanted / rule.Unit,
		})
		sh.Mu.Unlock()
	}
	for i := 0; sweep && i < rule.ShardCount; i++ {
		sh := &k.tb.Shards[i]
		sh.Mu.Lock()
		maps.DeleteFunc(sh.Pledges, func(key table.PledgeKey, _ table.Pledge) bool {
			return rule.PledgedUntil(key.Span, key.N) < horizon
		})
		sh.Mu.Unlock()
	}
	return list
}

// Pledged stores pledges that the log has committed, and wakes the requests that wait for them.
func (k *PledgeBook) Pledged(t rule.Instant, list []rule.Pledge) {
	for _, c := range list {
		if !rule.ValidPledge(c) {
			continue
		}
		key := table.PledgeKey{ID: c.Bucket, Span: rule.SpanOf(c.Window), N: c.Number}
		sh := &k.tb.Shards[rule.ShardOf(&c.Bucket)]
		sh.Mu.Lock()
		p := sh.Pledges[key]
		p.Held = max(p.Held, c.Units*rule.Unit)
		if p.Wanted > 0 && !sh.Closed {
			p.At = t.Mono
			b := sh.Get(&key.ID)
			if b != nil {
				b.Wake()
			}
			k.tb.Trim(sh, t.Mono)
		}
		setPledge(sh, key, p)
		sh.Mu.Unlock()
	}
}

// ResumePledges stores the pledges that this node committed before it restarted. With them, the node can spend again in windows
// whose counters it has lost.
//
// The log drops a pledge once the horizon has passed the pledge's expiry. So the parameter horizon, in Unix milliseconds, tells
// which pledges may be missing from the list. The caller must read the list first and the horizon second. Otherwise a pledge that
// the log drops between the two reads would seem never to have existed.
func (k *PledgeBook) ResumePledges(t rule.Instant, list []rule.Pledge, horizon int64) {
	k.Pledged(t, list)
	k.Resumed.Store(max(horizon, 1))
	if k.Used.Load() {
		k.tb.MarkAllDirty() // gossip again, because peers may have been told that this node has no share
	}
}

// taken returns an upper bound on the milliunits that a removed node has spent or lent in window n of b. It finds the bound in
// the given list of that node's pledges.
func taken(list *roster.HandoffList, b *table.Bucket, n int64) int64 {
	most := int64(unpledged)
	for _, id := range [...]rule.BucketID{b.ID, rule.OverflowID(&b.ID, b.Span, b.Alg)} {
		for _, e := range list.Of(id) {
			if e.N == n {
				most = max(most, e.Net)
			}
		}
	}
	return most
}

// PledgeList encodes the pledges of a removed node as a handoff for its heir. The handoff includes the given horizon, which tells
// the heir which old pledges the log may have dropped. The horizon is rounded up to the next day, so that repeated calls on one
// day produce the same bytes and the heir stores only one file.
func PledgeList(node string, list []rule.Pledge, horizon int64) ([]byte, error) {
	var b bytes.Buffer
	out := roster.ListWriter{W: bufio.NewWriter(&b), Digest: sha256.New()}
	out.Bytes([]byte(roster.HandoffMagic + "\x01\x00")) // one list follows
	out.Head(&roster.HandoffList{Leaver: node, Ended: horizon - horizon%rule.DayMillis + rule.DayMillis})
	var entries []roster.HandoffEntry
	for _, p := range list {
		if !rule.ValidPledge(p) {
			return nil, rule.ErrHandoff // the pledge is for a kind of window that only a newer version of Sluice knows
		}
		entries = append(entries, roster.HandoffEntry{
			ID: p.Bucket, N: p.Number, Net: p.Units * rule.Unit, Span: rule.SpanOf(p.Window), Alg: rule.FixedWindow,
		})
	}
	slices.SortFunc(entries, func(a, b roster.HandoffEntry) int { return a.Compare(&b.ID, b.N) })
	out.Entries(entries)
	out.End()
	err := out.W.Flush()
	return b.Bytes(), err
}
