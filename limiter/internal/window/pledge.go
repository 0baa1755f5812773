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

// A calendar week, month or year lasts too long to lose a share with a machine. So a node pledges, in the cluster's log and ahead
// of use, how much of its share it may take:
//
//	used + given − received ≤ max(unpledged, its highest committed pledge)
//
// If the node loses its counters, it goes on as if it had taken that much. If it is removed, the log takes no more pledges
// from it, and an heir has the rest of its share, even if the node still runs.
const (
	// unpledged grains are pledged in every bucket without a log entry. All versions must agree on it.
	unpledged = 8 * rule.Unit
	// A pledge reaches ahead by a pledgeSteps-th of the share. That doubles while pledges follow each other within pledgeHurry.
	pledgeSteps = 200
	pledgeHurry = int64(100e6)
	// A loan reaches ahead by a pledgedLoans-th of the limit.
	pledgedLoans = 1000
	// pledgeTimeout is how long requests wait for a pledge. Then they are undecided.
	pledgeTimeout = int64(400e6)
)

func (ws *Windows) needsPledge(b *table.Bucket) bool { return b.Span.Pledged() && ws.Book.On }

// pledgedAvailable returns how many grains the node may take from window n of b by its pledge. It asks for a higher pledge if need
// grains come close to that. room is what the rule allows. late is true if a pledge has been awaited for too long.
func (ws *Windows) pledgedAvailable(sh *table.Shard, b *table.Bucket, n, need int64, s *allowance, t rule.Instant) (room int64, late bool) {
	var net int64
	if w := b.Find(n); w != nil {
		net = w.Net()
	}
	key := table.PledgeKey{ID: b.ID, Span: b.Span, N: n}
	p := sh.Pledges[key]
	held, all := max(p.Held, unpledged), net+s.available
	if p.Wanted <= p.Held && held < all && net+need > held-max(p.Step, unpledged)/2 {
		if t.Mono-p.At >= pledgeHurry {
			p.Step = 0
		}
		p.Step = max(min(2*p.Step, all), s.base/pledgeSteps, unpledged)
		p.Wanted, p.At = rule.CeilUnits(min(max(net+need+p.Step, held+rule.Unit), all))*rule.Unit, t.Mono
		setPledge(sh, key, p)
		ws.Book.Enqueue(key)
	}
	if ws.Disabled&rule.KeepPledges != 0 || ws.Available && t.Millis >= ws.View.Load().Horizon {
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

// tryPledged decides a cost that the rule allows.
func (ws *Windows) tryPledged(sh *table.Shard, b *table.Bucket, n, cost int64, s *allowance, t rule.Instant) rule.Outcome {
	switch room, late := ws.pledgedAvailable(sh, b, n, cost, s, t); {
	case cost <= room:
		return rule.Admitted
	case late || b.Overflow: // nothing waits at a cell
		return rule.Undecided
	}
	return rule.Refused
}

// awaitsPledge reports whether this node and those that answer have need grains, so that only a pledge can be missing.
func (ws *Windows) awaitsPledge(v *roster.View, b *table.Bucket, r *roster.Version, s *allowance, n, limit, need int64, t rule.Instant) bool {
	need -= s.available
	for pos, peer := range r.Peers {
		if need > 0 && pos != r.Self && !r.Left(pos) && !ws.Peers.At(peer).Suspect(t.Mono) {
			k := peerState(b, peer)
			o := peerShareOf(v, b, r, pos, k, n, limit)
			need -= o.spare(b.Grid(), k, n)
		}
	}
	return need <= 0
}

// recoverable returns the most grains that this node can have taken from a lost window, if its share covers them.
func (ws *Windows) recoverable(sh *table.Shard, v *roster.View, b *table.Bucket, n, limit int64) (taken int64, ok bool) {
	if known := ws.Book.Resumed.Load(); !ws.needsPledge(b) || b.Overflow || known == 0 && ws.Disabled&rule.ResumePledges == 0 || rule.PledgedUntil(b.Span, n) <= known {
		return 0, false
	}
	taken = max(unpledged, sh.Pledges[table.PledgeKey{ID: b.ID, Span: b.Span, N: n}].Held, sh.Pledges[table.PledgeKey{ID: rule.OverflowID(&b.ID, b.Span, b.Alg), Span: b.Span, N: n}].Held)
	return taken, taken <= ws.share(b, v.Governing(b.Span.Begin(n)), limit)
}

// recoverLost makes a lost window count again. It must precede a spend or gift.
func (ws *Windows) recoverLost(sh *table.Shard, v *roster.View, b *table.Bucket, n, limit int64, t rule.Instant) {
	if !ws.needsPledge(b) {
		return
	}
	if !ws.Book.Used.Load() {
		ws.Book.Used.Store(true)
	}
	if ws.LostFor(v, b, n) == 0 || ws.blockedBy(sh, v, b, n, t) != 0 {
		return
	}
	if taken, ok := ws.recoverable(sh, v, b, n, limit); ok {
		if w := ws.Subwindow(b, n); w != nil {
			w.Used, w.Lost, w.Inexact = w.Used+taken, false, true
			ws.Persist(b, w)
			sh.MarkDirty(b, limit, w)
		}
	}
}

// NextPledges takes up to most pledges from the queue.
func (ws *Windows) NextPledges(most int) (list []rule.Pledge) {
	k, horizon := &ws.Book, ws.View.Load().Horizon
	k.Mu.Lock()
	keys := k.Queue[:min(len(k.Queue), most)]
	k.Queue = k.Queue[len(keys):]
	sweep := horizon > k.SweptAt+rule.DayMillis && k.Resumed.Load() != 0
	if sweep {
		k.SweptAt = horizon
		k.Resumed.Store(max(horizon, k.Resumed.Load()))
	}
	k.Mu.Unlock()
	for _, key := range keys {
		sh := &ws.Shards[rule.ShardOf(&key.ID)]
		sh.Mu.Lock()
		list = append(list, rule.Pledge{Bucket: key.ID, Window: key.Span.Window(), Number: key.N, Units: sh.Pledges[key].Wanted / rule.Unit})
		sh.Mu.Unlock()
	}
	for i := 0; sweep && i < rule.ShardCount; i++ {
		sh := &ws.Shards[i]
		sh.Mu.Lock()
		maps.DeleteFunc(sh.Pledges, func(key table.PledgeKey, _ table.Pledge) bool { return rule.PledgedUntil(key.Span, key.N) < horizon })
		sh.Mu.Unlock()
	}
	return list
}

// Pledged takes over committed pledges, and wakes the requests that wait for them.
func (ws *Windows) Pledged(t rule.Instant, list []rule.Pledge) {
	for _, c := range list {
		if !rule.ValidPledge(c) {
			continue
		}
		key, sh := table.PledgeKey{ID: c.Bucket, Span: rule.SpanOf(c.Window), N: c.Number}, &ws.Shards[rule.ShardOf(&c.Bucket)]
		sh.Mu.Lock()
		p := sh.Pledges[key]
		p.Held = max(p.Held, c.Units*rule.Unit)
		if p.Wanted > 0 && !sh.Closed {
			p.At = t.Mono
			if b := sh.Get(&key.ID); b != nil {
				b.Wake()
			}
			ws.Trim(sh, t.Mono)
		}
		setPledge(sh, key, p)
		sh.Mu.Unlock()
	}
}

func (ws *Windows) ResumePledges(t rule.Instant, list []rule.Pledge, horizon int64) {
	ws.Pledged(t, list)
	ws.Book.Resumed.Store(max(horizon, 1))
	if ws.Book.Used.Load() {
		ws.MarkAllDirty() // the peers may have heard that windows are lost
	}
}

// taken returns the most grains that the node of a list of pledges can have taken.
func taken(i *roster.HandoffList, b *table.Bucket, n int64) int64 {
	most := int64(unpledged)
	for _, id := range [...]rule.BucketID{b.ID, rule.OverflowID(&b.ID, b.Span, b.Alg)} {
		for _, e := range i.Of(id) {
			if e.N == n {
				most = max(most, e.Net)
			}
		}
	}
	return most
}

// PledgeList writes pledges as a leaver's list. Its bytes stay the same for a day, so that repeated attempts store one file.
func PledgeList(node string, list []rule.Pledge, horizon int64) ([]byte, error) {
	var b bytes.Buffer
	out := roster.ListWriter{W: bufio.NewWriter(&b), Digest: sha256.New()}
	out.Bytes([]byte(roster.HandoffMagic + "\x01\x00"))
	out.Head(&roster.HandoffList{Leaver: node, Ended: horizon - horizon%rule.DayMillis + rule.DayMillis})
	var entries []roster.HandoffEntry
	for _, p := range list {
		if !rule.ValidPledge(p) {
			return nil, rule.ErrBequest // of a later version
		}
		entries = append(entries, roster.HandoffEntry{ID: p.Bucket, N: p.Number, Net: p.Units * rule.Unit, Span: rule.SpanOf(p.Window), Alg: rule.FixedWindow})
	}
	slices.SortFunc(entries, func(a, b roster.HandoffEntry) int { return a.Compare(&b.ID, b.N) })
	out.Entries(entries)
	out.End()
	err := out.W.Flush()
	return b.Bytes(), err
}
