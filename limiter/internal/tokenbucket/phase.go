package tokenbucket

import (
	"sync/atomic"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

const (
	// maxPhases is the number of phases that a node remembers. A phase is a period with unchanged rosters. The node does not know
	// its shares before the oldest remembered phase. So it assumes that its buckets were empty when that phase began, unless the
	// phase's field Full is set.
	maxPhases = 12
	// stepBack is how far the wall clock may go back, in milliseconds, before the node checks again which rosters are in force.
	// Small backward steps are normal, because one goroutine may use an older clock reading than another has just used.
	stepBack = int64(500)
)

// timeline tracks which rosters determine this node's share of the token buckets, and when the node has no share.
type timeline struct {
	tb *table.Table
	// EmptyUntil is the monotonic time, in nanoseconds, before which a restarted node holds no tokens. The node waits because
	// peers may still hold leases that it gave before the restart.
	EmptyUntil int64
	// Phases lists this node's recent phases. A phase is a period in which the same rosters determine the node's share of the
	// token buckets.
	Phases atomic.Pointer[roster.Phases]
	// switched is the outcome of the latest attempt to end a roster's pause early (see switch.go), or nil.
	switched atomic.Pointer[switchOutcome]
}

// unused returns the summary of the latest switch to a new roster, or nil.
func (tl *timeline) unused() *roster.SpendSummary {
	if done := tl.switched.Load(); done != nil {
		return done.summary
	}
	return nil
}

// Load initializes bs when the node starts. After a restart, peers may still hold tokens that the previous process lent them.
// So the node's buckets stay empty until those leases have ended. Then each bucket gets only the tokens that are provably
// unspent, according to the file in which the node records its token buckets.
func (bs *Buckets) Load(tb *table.Table, c *table.Config) {
	bs.Table = tb
	bs.timeline.tb = tb
	bs.Evidence.tb = tb
	bs.Evidence.timeline = &bs.timeline
	bs.Evidence.TokenFile = c.Tokens
	mono := c.StartMono
	if f := bs.Evidence.TokenFile; f != nil && f.Continued {
		bs.EmptyUntil = f.Lent.Load() - f.Ahead
	} else if bs.RanBefore {
		bs.EmptyUntil = mono + rule.LeaseNanos + rule.GraceNanos
	}
	bs.startedEmpty = bs.RanBefore && (c.Tokens == nil || c.Tokens.Since > -rule.Forever)
	bs.Phases.Store(&roster.Phases{List: []roster.Phase{{Mono: mono}}, HeirMono: rule.Forever, UntilMono: rule.Forever})
}

// PauseMillis returns the length of the transition after a roster change, in milliseconds. During the transition, both the old
// and the new roster are in force, and a node holds the smaller of its two shares. The length is the allowed difference between
// clocks plus the duration of a lease.
//
// Proof that the limit holds: each node looks back by this length on its own clock, and keeps within its share under every roster
// of that period. The clocks differ by less than this length, so the periods of all nodes overlap. For example, with a length of
// 3 s, a node whose clock shows 10 looks back to 7, and a node at 11 looks back to 8. Both obey the roster of second 9. The
// length includes a lease's duration, so the overlap also holds for the moments at which the active leases were given. So all
// nodes obey one common roster, whose shares add up to the limit.
//
// A node cannot miss a roster: an unknown roster starts at or after the node's horizon, and the node decides nothing beyond its
// horizon. Unlike the proof for windows, this proof fails if clocks differ by more than limits.max_clock_skew.
func (tl *timeline) PauseMillis() int64 {
	if !tl.tb.Disabled.Keeps(rule.RostersOverlap) {
		return 0
	}
	return tl.tb.SlackMillis + (rule.LeaseNanos+rule.GraceNanos)/1e6
}

// Governing returns this node's phases (the periods with unchanged rosters) up to t, or nil if the node may not spend or lend
// tokens at t. To spend or lend, the node must know the roster for t. Also, t must lie before the horizon, unless
// limits.on_isolation is "available".
func (tl *timeline) Governing(v *roster.View, t rule.Instant) *roster.Phases {
	if v.Governing(t.Millis) == nil {
		return nil
	}
	if t.Millis >= v.Horizon && !tl.tb.Available {
		return nil // A roster that this node does not know may have given its share to others.
	}
	return tl.observe(v, t)
}

// observe returns this node's phases (the periods with unchanged rosters) up to t. If the rosters in force have changed, it first
// adds a new phase. It is safe for concurrent use.
func (tl *timeline) observe(v *roster.View, t rule.Instant) *roster.Phases {
	for {
		p := tl.Phases.Load()
		if t.Mono < tl.EmptyUntil {
			return p // The first phase has no roster, and so no share. It lasts until the earlier leases have ended.
		}
		unexpired := t.Millis >= p.From && t.Millis < p.Until && t.Mono < p.UntilMono
		if p.View == v && unexpired && p.AwayUntil == tl.awayUntil() && p.Unused == tl.unused() {
			return p
		}
		q := tl.nextPhase(p, v, t)
		if q == p || tl.Phases.CompareAndSwap(p, q) {
			return q
		}
	}
}

// nextPhase returns a copy of p that is up to date at the time t. The parameter p lists the node's phases, the periods with
// unchanged rosters. The copy gets a new phase if the rosters in force have changed, or the shares that the node has inherited
// from removed nodes.
func (tl *timeline) nextPhase(p *roster.Phases, v *roster.View, t rule.Instant) *roster.Phases {
	newest := v.IndexAt(t.Millis)
	for newest+1 < len(v.Rosters) && v.Rosters[newest+1].Index < p.Last {
		newest++ // A clock that stepped back must not bring an old roster back.
	}
	oldest := v.IndexAt(t.Millis - tl.PauseMillis())
	q := &roster.Phases{
		List: p.List, View: v, From: t.Millis - stepBack, Until: rule.Forever, Wall: t.Millis - t.Mono/1e6,
	}
	if newest+1 < len(v.Rosters) {
		q.Until = v.Rosters[newest+1].From
	}
	if oldest+1 < len(v.Rosters) && oldest < newest {
		q.Until = min(q.Until, v.Rosters[oldest+1].From+tl.PauseMillis())
	}
	var rosters []roster.Version
	if oldest >= 0 {
		rosters = v.Rosters[oldest : newest+1]
		q.Newest = &rosters[len(rosters)-1]
		q.First = rosters[0].Index + 1
		q.Last = rosters[len(rosters)-1].Index + 1
	}

	last := &p.List[len(p.List)-1]
	wasHeir := last.Inherits
	q.Leave = p.Leave
	q.HeirMono = p.HeirMono
	q.UntilMono = rule.Forever
	if v.Leave != p.Leave {
		// A node that was removed without a handoff may still run, and refill its share until its last roster has ended.
		running := max(v.UnlistedUntil+tl.tb.SlackMillis-t.Millis, 0) * 1e6
		q.Leave = v.Leave
		// The heir also waits for the leaver's leases to end. Otherwise heir and borrower would hold the same capacity.
		q.HeirMono = t.Mono + running + rule.LeaseNanos + rule.GraceNanos
		wasHeir = false
	}
	heir := inherits(rosters) && t.Mono >= q.HeirMono
	if inherits(rosters) && !heir {
		q.UntilMono = q.HeirMono
	}
	refill := tl.takeRefillOrder(p, q, t)
	q.AwayUntil = tl.awayUntil()
	away := t.Millis < q.AwayUntil
	if away {
		q.Until = min(q.Until, q.AwayUntil)
	}
	// A summary begins only one series of phases, because its tokens must be taken over only once.
	q.Unused = tl.unused()
	unused := q.Unused
	firstOrOngoing := unused != p.Unused || unused == last.Unused
	if unused != nil && (!firstOrOngoing || len(rosters) != 2 || rosters[1].Index != unused.Roster) {
		unused = nil
	}
	if q.First == p.First && q.Last == p.Last && heir == last.Inherits && away == last.Away && unused == last.Unused && !refill {
		return q
	}

	list := append(make([]roster.Phase, 0, len(p.List)+2), p.List...)
	mono := max(t.Mono, last.Mono)
	firstShare := p.Last == 0 && len(list) == 1
	// A restarted node that started full would spend again what its earlier process has spent.
	unspent := !tl.tb.RanBefore || !tl.tb.Disabled.Keeps(rule.RestartEmpty)
	knowsAllRosters := newest >= 0 && v.Rosters[0].From == 0
	switch {
	case firstShare && unspent && knowsAllRosters:
		// The node has never run before, and it knows every roster since the cluster began. No tokens of its share can have been
		// spent, so its buckets start full.
		list[0] = roster.Phase{Mono: list[0].Mono, Full: true, Rosters: v.Rosters[:newest+1]}
	case p.Last != 0:
		// Rosters may have come and gone since the node last checked. To be safe, first add a phase (a period with fixed shares)
		// that gives the node its smallest share under any roster since that check. If some of those rosters are no longer known,
		// that phase gives it no share.
		before := indexOfRoster(v, p.First-1)
		if before < 0 {
			list = append(list, roster.Phase{Mono: mono})
		} else if before < oldest {
			since := roster.Phase{Mono: mono, Rosters: v.Rosters[before : newest+1], Inherits: heir && wasHeir}
			if q.Last == p.Last {
				since.Unused = last.Unused // only the pause has ended
			}
			list = append(list, since)
		}
	}
	list = append(list, roster.Phase{Mono: mono, Full: refill, Rosters: rosters, Inherits: heir, Away: away, Unused: unused})
	q.List = list[max(len(list)-maxPhases, 0):]
	return q
}

// inherits reports whether any of the rosters gives this node the share of a removed node.
func inherits(rosters []roster.Version) bool {
	for i := range rosters {
		r := &rosters[i]
		if r.Holds == nil || r.Self < 0 {
			continue
		}
		ownShares := int(rule.Bit(r.Self < r.Size))
		if len(r.Holds[r.Self]) > ownShares {
			return true
		}
	}
	return false
}

// indexOfRoster returns the position in v.Rosters of the roster with the given Raft log index. It returns -1 if v no longer has
// that roster.
func indexOfRoster(v *roster.View, index uint64) int {
	for i := range v.Rosters {
		if v.Rosters[i].Index == index {
			return i
		}
	}
	return -1
}
