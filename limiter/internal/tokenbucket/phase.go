package tokenbucket

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

const (
	// maxPhases is how many phases are remembered; before the oldest all buckets count as empty.
	maxPhases = 8
	// stepBack is how far a wall clock may step back without a new phase: readings that are acted on late do.
	stepBack = int64(500)
)

// Restore is the history of a node that starts. One that ran before holds nothing until all that it may have lent is
// over, and then only what the token file proves.
func (bs *Buckets) Restore(tb *table.Table, c *table.Config) {
	bs.Table, bs.TokenFile = tb, c.Tokens
	mono := c.StartMono
	if f := bs.TokenFile; f != nil && f.Continued {
		bs.HeldUntil = f.Lent.Load() - f.Ahead
	} else if bs.RanBefore {
		bs.HeldUntil = mono + rule.LeaseNanos + rule.GraceNanos
	}
	bs.Phases.Store(&roster.Phases{List: []roster.Phase{{Mono: mono}}, HeirMono: rule.Forever, UntilMono: rule.Forever})
}

// pauseMillis is how long a node obeys both the old and the new roster: as clocks may differ, and as long as loans run.
//
// Proof: the last pauses of any two nodes have a moment in common, and they had one when the running loans were given. So all
// parts together are at most those of that moment's roster. A node that does not know a roster has a horizon at or below its
// beginning, and decides nothing after it. Unlike the bound for windows, this one fails if clocks differ by more than the skew
// bound.
func (bs *Buckets) pauseMillis() int64 {
	if bs.Disabled&rule.RostersOverlap != 0 {
		return 0
	}
	return bs.SlackMillis + (rule.LeaseNanos+rule.GraceNanos)/1e6
}

// Governing returns the history up to t if the node may spend or lend tokens at t, otherwise nil. The node must know a governing
// roster, and its horizon must not have passed.
func (bs *Buckets) Governing(v *roster.View, t rule.Instant) *roster.Phases {
	if v.Governing(t.Millis) == nil || t.Millis >= v.Horizon && !bs.Available {
		return nil
	}
	return bs.observe(v, t)
}

// observe notes a phase that has begun. From any number of goroutines.
func (bs *Buckets) observe(v *roster.View, t rule.Instant) *roster.Phases {
	for {
		p := bs.Phases.Load()
		if t.Mono < bs.HeldUntil || p.View == v && t.Millis >= p.From && t.Millis < p.Until && t.Mono < p.UntilMono {
			return p
		}
		q := bs.nextPhase(p, v, t)
		if q == p || bs.Phases.CompareAndSwap(p, q) {
			return q
		}
	}
}

func (bs *Buckets) nextPhase(p *roster.Phases, v *roster.View, t rule.Instant) *roster.Phases {
	newest := v.IndexAt(t.Millis)
	for newest+1 < len(v.Rosters) && v.Rosters[newest+1].Index < p.Last {
		newest++ // a clock that stepped back does not bring an old roster back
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
		// It never acted, and every roster there ever was is known.
		list[0] = roster.Phase{Mono: list[0].Mono, Full: true, Rosters: v.Rosters[:newest+1]}
	case p.Last != 0:
		// In between, every roster from the last phase's to the present one may have governed.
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

// inherits reports whether one of the rosters gives this node what another left.
func inherits(rosters []roster.Version) bool {
	for i := range rosters {
		if r := &rosters[i]; r.Holds != nil && r.Self >= 0 && len(r.Holds[r.Self]) > 0 && (r.Self >= r.Size || len(r.Holds[r.Self]) > 1) {
			return true
		}
	}
	return false
}

// indexOfRoster is if the roster of a log index stands, -1 if it is not known any more.
func indexOfRoster(v *roster.View, index uint64) int {
	for i := range v.Rosters {
		if v.Rosters[i].Index == index {
			return i
		}
	}
	return -1
}
