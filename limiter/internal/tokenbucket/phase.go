package tokenbucket

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

const (
	// maxPhases is the number of phases that a node remembers. All buckets count as empty at the start of the oldest phase,
	// unless that phase is marked as full.
	maxPhases = 8
	// stepBack is how many milliseconds a wall-clock reading may go back before the phases are recomputed. Small steps back are
	// normal, because a goroutine may act on its reading late.
	stepBack = int64(500)
)

// Restore initializes bs when the node starts. A node that has run before holds no tokens until every lease that it may have
// given has ended. After that, it starts with only the tokens that the token file proves.
func (bs *Buckets) Restore(tb *table.Table, c *table.Config) {
	bs.Table, bs.TokenFile = tb, c.Tokens
	mono := c.StartMono
	if f := bs.TokenFile; f != nil && f.Continued {
		bs.EmptyUntil = f.Lent.Load() - f.Ahead
	} else if bs.RanBefore {
		bs.EmptyUntil = mono + rule.LeaseNanos + rule.GraceNanos
	}
	bs.Phases.Store(&roster.Phases{List: []roster.Phase{{Mono: mono}}, HeirMono: rule.Forever, UntilMono: rule.Forever})
}

// pauseMillis returns how many milliseconds a node obeys both the old and the new roster after a roster change. The pause covers
// the allowed difference between clocks plus the duration of a lease.
//
// Proof that the limit holds: each node obeys all rosters that governed during its last pauseMillis. These periods of any two
// nodes have a moment in common, and they also had one when the active leases were given. So the nodes' shares add up to at most
// the shares of the roster of that moment. If a node does not know a roster, its horizon is at or before that roster's start, and
// it decides nothing beyond the horizon. Unlike the proof for windows, this proof fails if clocks differ by more than the skew
// bound.
func (bs *Buckets) pauseMillis() int64 {
	if bs.Disabled&rule.RostersOverlap != 0 {
		return 0
	}
	return bs.SlackMillis + (rule.LeaseNanos+rule.GraceNanos)/1e6
}

// Governing returns the phases up to t if the node may spend or lend tokens at t, and nil otherwise. The node must know the
// roster that governs t. Its horizon must not have passed, unless the node is configured to stay available in isolation.
func (bs *Buckets) Governing(v *roster.View, t rule.Instant) *roster.Phases {
	if v.Governing(t.Millis) == nil || t.Millis >= v.Horizon && !bs.Available {
		return nil
	}
	return bs.observe(v, t)
}

// observe returns the phases up to t. If a new phase has begun, observe adds it first. It is safe for concurrent use.
func (bs *Buckets) observe(v *roster.View, t rule.Instant) *roster.Phases {
	for {
		p := bs.Phases.Load()
		if t.Mono < bs.EmptyUntil || p.View == v && t.Millis >= p.From && t.Millis < p.Until && t.Mono < p.UntilMono {
			return p
		}
		q := bs.nextPhase(p, v, t)
		if q == p || bs.Phases.CompareAndSwap(p, q) {
			return q
		}
	}
}

// nextPhase returns a copy of p that is up to date for the view v at t. The copy has a new phase if the governing rosters or the
// inherited shares have changed. nextPhase does not modify p.
func (bs *Buckets) nextPhase(p *roster.Phases, v *roster.View, t rule.Instant) *roster.Phases {
	newest := v.IndexAt(t.Millis)
	for newest+1 < len(v.Rosters) && v.Rosters[newest+1].Index < p.Last {
		newest++ // A clock that stepped back must not bring an old roster back.
	}
	oldest := v.IndexAt(t.Millis - bs.pauseMillis())
	q := &roster.Phases{List: p.List, View: v, From: t.Millis - stepBack, Until: rule.Forever, Wall: t.Millis - t.Mono/1e6}
	if newest+1 < len(v.Rosters) {
		q.Until = v.Rosters[newest+1].From
	}
	if oldest+1 < len(v.Rosters) && oldest < newest {
		q.Until = min(q.Until, v.Rosters[oldest+1].From+bs.pauseMillis())
	}
	var rosters []roster.Version
	if oldest >= 0 {
		rosters = v.Rosters[oldest : newest+1]
		q.Newest = &rosters[len(rosters)-1]
		q.First, q.Last = rosters[0].Index+1, rosters[len(rosters)-1].Index+1
	}
	was := p.List[len(p.List)-1].Inherits
	q.Leave, q.HeirMono, q.UntilMono = p.Leave, p.HeirMono, rule.Forever
	if v.Leave != p.Leave {
		q.Leave, q.HeirMono, was = v.Leave, t.Mono+rule.LeaseNanos+rule.GraceNanos, false
	}
	heir := inherits(rosters) && t.Mono >= q.HeirMono
	if inherits(rosters) && !heir {
		q.UntilMono = q.HeirMono
	}
	if q.First == p.First && q.Last == p.Last && heir == p.List[len(p.List)-1].Inherits {
		return q
	}
	list := append(make([]roster.Phase, 0, len(p.List)+2), p.List...)
	mono := max(t.Mono, list[len(list)-1].Mono)
	switch {
	case p.Last == 0 && len(list) == 1 && (!bs.RanBefore || bs.Disabled&rule.RestartEmpty != 0) && newest >= 0 && v.Rosters[0].From == 0:
		// The node has never acted, and it knows every roster since the cluster began. Its buckets therefore start full.
		list[0] = roster.Phase{Mono: list[0].Mono, Full: true, Rosters: v.Rosters[:newest+1]}
	case p.Last != 0:
		// Since the previous phase was noted, any roster from that phase's oldest to the present one may have governed.
		before := indexOfRoster(v, p.First-1)
		if before < 0 {
			list = append(list, roster.Phase{Mono: mono})
		} else if before < oldest {
			list = append(list, roster.Phase{Mono: mono, Rosters: v.Rosters[before : newest+1], Inherits: heir && was})
		}
	}
	list = append(list, roster.Phase{Mono: mono, Rosters: rosters, Inherits: heir})
	q.List = list[max(len(list)-maxPhases, 0):]
	return q
}

// inherits reports whether any of the rosters gives this node the share of a removed node.
func inherits(rosters []roster.Version) bool {
	for i := range rosters {
		if r := &rosters[i]; r.Holds != nil && r.Self >= 0 && len(r.Holds[r.Self]) > 0 && (r.Self >= r.Size || len(r.Holds[r.Self]) > 1) {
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
