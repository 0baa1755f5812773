package rule

import (
	"cmp"
	"math"
	"slices"
)

// This file computes which shares the ledger cannot use. A share is lost if its node may have spent it, but has
// no counters that say how much. It is out of reach if its node does not answer. Losses are part of the replicated state, so every
// node computes the same result.

// RecordedMillis is one minute. Windows of this length or longer keep their counters in the records file, so they survive a
// restart. In shorter windows, a restarted node has no share until a window begins after its old high-water mark. That takes some
// seconds.
const RecordedMillis = int64(60_000)

// Loss says which counters of a node are missing. A node reports its own Loss after each start. An heir reports the Loss of each
// node whose shares it has inherited. Times are Unix milliseconds, and 0 means that nothing is lost.
type Loss struct {
	Node string
	// RecordedMillis applies to windows of a minute or more. The node's share is lost in those that began by this time. If it is
	// not one of the Marks, the records of later processes are incomplete too, in the whole windows that began by this time.
	RecordedMillis int64
	// ShortMillis is the same for shorter windows.
	ShortMillis int64
	// MinuteMillis is the same for windows of exactly a minute, which a stand-in can lose alone.
	MinuteMillis int64
	// EmptyMillis is when the node's share of all token buckets was assumed to be empty. The share refills from that time on, and
	// may not be full yet. For a node that has left, the time is its high-water mark, which can be in the future.
	EmptyMillis int64
	// Marks has the high-water mark of each of the node's earlier processes. A node that has left has one mark, that of its Leave.
	Marks []Mark
	// Jumps says which counters the node has dropped while its clock was ahead. The restored ones come first. They stay listed,
	// because the node still lacks their transfer counters.
	Jumps []Jump
}

// Mark stands for an ended process of a node, in a [Loss].
type Mark struct {
	// Millis is the process's high-water mark. It acted in no window that begins later.
	Millis int64
	// Index is the index of the log entry that first reported the mark, or 0 in a report.
	Index uint64
	// Restored is true if an operator has given the process's share back. What its missing counters showed may be spent again.
	Restored bool
}

// Waives reports whether the missing counters of the process with this high-water mark may be treated as 0. That is so if an
// operator has restored its share. It is also so for a bucket that was reset after the process had ended, because the process
// cannot have spent under the new ID. The parameter generation is the log index of that reset, or 0. l may be nil.
func (l *Loss) Waives(markMillis int64, generation uint64) bool {
	return l != nil && slices.ContainsFunc(l.Marks, func(m Mark) bool {
		waived := m.Restored || generation > m.Index
		return m.Millis == markMillis && waived
	})
}

// hasMark reports whether l has a mark with the time ms. l may be nil.
func (l *Loss) hasMark(ms int64) bool {
	return l != nil && slices.ContainsFunc(l.Marks, func(m Mark) bool { return m.Millis == ms })
}

// Reports reports whether l already says all that the given report says. l may be nil.
func (l *Loss) Reports(report *Loss) bool {
	return l != nil && l.RecordedMillis == report.RecordedMillis && l.ShortMillis == report.ShortMillis &&
		l.MinuteMillis == report.MinuteMillis && l.EmptyMillis == report.EmptyMillis &&
		slices.EqualFunc(l.Marks, report.Marks, func(a, b Mark) bool { return a.Millis == b.Millis }) &&
		slices.EqualFunc(l.Jumps, report.Jumps, Jump.Same)
}

// LossOf returns the Loss of a node, or nil if none was reported.
func (s *State) LossOf(node string) *Loss {
	for i := range s.Losses {
		if s.Losses[i].Node == node {
			return &s.Losses[i]
		}
	}
	return nil
}

// AwaitedLosses returns the loss of each node that was removed without a handoff, if its heir has not reported that loss yet.
// Until then, s has no loss of the node, or only what the node itself reported after its last start.
func (s *State) AwaitedLosses() (list []Loss) {
	for _, l := range s.Leaves {
		ms, mark := l.MarkMillis, l.MarkMillis+1 // as an heir without a list reports them
		if l.List == [32]byte{} && !s.LossOf(l.Leaver).hasMark(mark) {
			list = append(list, Loss{
				Node: l.Leaver, RecordedMillis: ms, ShortMillis: ms, EmptyMillis: ms, Marks: []Mark{{Millis: mark}},
			})
		}
	}
	return list
}

// leaveOf returns the Leave of a node, or nil if the node has not left.
func (s *State) leaveOf(node string) *Leave {
	for i := range s.Leaves {
		if s.Leaves[i].Leaver == node {
			return &s.Leaves[i]
		}
	}
	return nil
}

// NoneLost is below the number of every subwindow.
const NoneLost = math.MinInt64 / 4

// LastLost returns the last subwindow of g in which the share of the given node is lost, or NoneLost. The share is unusable in
// every window that contains a lost subwindow. If the node has left, the losses of its heirs count too. The parameter generation
// is as for [Loss.Waives].
func (s *State) LastLost(node string, g Grid, generation uint64) int64 {
	last := int64(NoneLost)
	for range len(s.Leaves) + 1 { // follow the chain of heirs, with a bound as in FinalHeir
		leave := s.leaveOf(node)
		if l := s.LossOf(node); l != nil {
			through := l.RecordedMillis
			if g.Length() < RecordedMillis {
				through = l.ShortMillis
			} else if g.Span.Short() {
				through = max(through, l.MinuteMillis)
			}
			n := g.At(through)
			endOfWindow := n | (g.Subwindows - 1) // the last subwindow of the whole window that contains n
			if leave != nil {
				// A handoff says in whole windows which counters it lacks.
				n = min(endOfWindow, g.At(leave.MarkMillis))
			} else if through != 0 && !l.hasMark(through) {
				// A process ran on after records were lost, so the rest of the whole window is incomplete too.
				through = max(through, l.ShortMillis)
				n = min(endOfWindow, g.At(through))
			}
			if through != 0 && !l.waivesFrom(through, generation) {
				last = max(last, n)
			}
		}
		if leave == nil {
			break
		}
		node = leave.Heir
	}
	return last
}

// waivesFrom reports whether the first mark at or after the time ms is waived for the generation.
func (l *Loss) waivesFrom(ms int64, generation uint64) bool {
	first := int64(math.MaxInt64)
	for _, m := range l.Marks {
		if m.Millis >= ms {
			first = min(first, m.Millis)
		}
	}
	return l.Waives(first, generation)
}

// Shortfall is a part of a limit that clients cannot use now.
type Shortfall struct {
	// Node is the node to which a roster gave this part.
	Node string
	// Holder is the node that holds the part now: Node itself, or its heir.
	Holder string
	// Reason is ReasonLost if the part stays unusable until UntilMillis, unless an operator restores it. It is ReasonSilent if
	// Holder does not answer. What Holder has not spent is usable again as soon as Holder answers.
	Reason Reason
	// Jumped is true if the part is lost because a clock has jumped.
	Jumped bool
	// Nodes is the size of the roster, so the part is 1/Nodes of the limit on average. For a token bucket, it is that part of the
	// burst at most.
	Nodes int
	// Whole is the roster's field Whole.
	Whole bool
	// Percent is the part as a percentage, rounded down, but at least 1.
	Percent int
	// UntilMillis is when the shortfall ends by itself, in Unix milliseconds. It is 0 if that is not known yet, because a silent
	// node is still in the newest roster.
	UntilMillis int64
}

// Units returns the most units that the part can be in one bucket with the given limit or burst.
func (f Shortfall) Units(limit int64) int64 {
	return Divide(limit, Reserved(limit, f.Nodes, f.Whole), f.Nodes, 0)
}

// Shortfalls returns the parts of a limit that clients cannot use at the time ms, in Unix milliseconds. It has at most one element
// for each node, in the order of their IDs. The function silent reports whether a node does not answer.
//
// Restoring lets each bucket admit at most the lost parts once more. So their sum bounds the excess.
func (s *State) Shortfalls(rl Rule, ms int64, silent func(node string) bool) (list []Shortfall) {
	s.eachGoverning(&rl, ms, func(r *Roster, first, untilMillis int64) {
		for _, node := range r.Nodes {
			f := Shortfall{
				Node: node, Holder: FinalHeir(s.Leaves, node), Nodes: len(r.Nodes), Whole: r.Whole, Percent: max(100/len(r.Nodes), 1),
			}
			droppedUntil := s.droppedUntil(node, &rl, first, ms)
			if lostUntil := max(s.lostUntil(r, node, &rl, first), droppedUntil); lostUntil > ms {
				f.Reason = ReasonLost
				f.Jumped = droppedUntil > ms
				f.UntilMillis = min(lostUntil, cmp.Or(untilMillis, lostUntil))
			} else if s.outOfReach(node, f.Holder, &rl, silent) {
				f.Reason = ReasonSilent
				f.UntilMillis = untilMillis
			} else {
				continue
			}
			i := slices.IndexFunc(list, func(o Shortfall) bool { return o.Node == node })
			switch {
			case i < 0:
				list = append(list, f)
			case list[i].Reason == f.Reason: // the rosters come oldest first, so f ends later
				list[i].Nodes = min(list[i].Nodes, f.Nodes)
				list[i].Whole = list[i].Whole || f.Whole
				list[i].Jumped = list[i].Jumped || f.Jumped
				list[i].Percent = max(list[i].Percent, f.Percent)
				list[i].UntilMillis = f.UntilMillis
			}
		}
	})
	slices.SortFunc(list, func(a, b Shortfall) int { return cmp.Compare(a.Node, b.Node) })
	return list
}

// lostUntil returns when the share of a node of r is usable again, in Unix milliseconds. It returns 0 if the share is not lost in the
// subwindow first or a later one.
func (s *State) lostUntil(r *Roster, node string, rl *Rule, first int64) int64 {
	g := s.Grid(rl)
	if rl.Algorithm != TokenBucket {
		if last := s.LastLost(node, g, 0); last >= first {
			return g.End(g.Last(last))
		}
		return 0
	}
	since := s.EmptySince(node, rl)
	if since == 0 {
		return 0
	}
	slowest := *rl
	slowest.Burst = SlowestBurst(rl.Burst, len(r.Nodes), r.Whole)
	return since + FillMillis(&slowest)
}

// EmptySince returns when the node's share of the rule's token buckets was last assumed to be empty, in Unix milliseconds, or 0.
// The time can be in the future. Unlike Loss.EmptyMillis, it includes the losses that affect only windows of up to a minute.
func (s *State) EmptySince(node string, rl *Rule) int64 {
	l, g := s.LossOf(node), s.Grid(rl)
	if l == nil {
		return 0
	}
	since := l.EmptyMillis
	if g.Length() < RecordedMillis {
		since = max(since, l.ShortMillis)
	} else if g.Span.Short() {
		since = max(since, l.MinuteMillis)
	}
	return since
}

// FillMillis returns how long an empty token bucket takes to fill.
func FillMillis(rl *Rule) int64 {
	return min(MulFloor(rl.Burst, rl.Window*1000, max(rl.Limit, 1)), MaxRefill/1e6)
}

// eachGoverning calls visit for each roster that divides the rule's limit at the time ms, oldest first. A sliding window may reach
// back into several rosters. A token bucket depends on a roster until it has refilled under the next one.
//
// visit gets the first subwindow of the open window that the roster governs, and when the roster stops mattering. That time is 0
// for the newest roster. Times are Unix milliseconds.
func (s *State) eachGoverning(rl *Rule, ms int64, visit func(r *Roster, first, untilMillis int64)) {
	if !ValidRule(rl) {
		return
	}
	g := s.Grid(rl)
	// firstUnder returns the first subwindow that begins at or after the start of r.
	firstUnder := func(r *Roster) int64 {
		n := g.At(r.FromMillis)
		return n + int64(Bit(g.Begin(n) < r.FromMillis))
	}
	for i := range s.Rosters {
		r := &s.Rosters[i]
		first, last, until := g.First(g.At(ms)), g.At(ms), int64(0)
		if r.FromMillis != 0 {
			first = max(first, firstUnder(r))
		}
		governs := r.FromMillis <= ms
		if i+1 < len(s.Rosters) {
			next := &s.Rosters[i+1]
			lastUnder := firstUnder(next) - 1
			last = min(last, lastUnder)
			until = g.End(g.Last(lastUnder))
			if rl.Algorithm == TokenBucket {
				until = next.FromMillis + FillMillis(rl)
				governs = governs && until > ms && next.FromMillis > r.FromMillis
			}
		}
		if rl.Algorithm != TokenBucket {
			governs = first <= last
		}
		if governs {
			visit(r, first, until)
		}
	}
}

// Holding is the part of a limit that one node holds, with the shares that it has inherited.
type Holding struct {
	Node    string
	Percent int // rounded down
	// UntilMillis is when the roster that gives the node this part stops mattering, in Unix milliseconds. It is 0 for the newest
	// roster.
	UntilMillis int64
}

// Held returns what each node holds of a limit at the time ms, in Unix milliseconds. If the open window reaches into several
// rosters, a node's greatest part counts. That is what clients lack while the node is down. The result is in the order of the
// nodes' IDs.
func (s *State) Held(rl Rule, ms int64) (list []Holding) {
	s.eachGoverning(&rl, ms, func(r *Roster, _, untilMillis int64) {
		if rl.Algorithm == TokenBucket && untilMillis != 0 && untilMillis-FillMillis(&rl) <= ms {
			return // a token bucket's shares follow the roster in force
		}
		holders := make([]string, len(r.Nodes))
		for i, node := range r.Nodes {
			holders[i] = FinalHeir(s.Leaves, node)
		}
		for _, holder := range holders {
			shares := len(slices.DeleteFunc(slices.Clone(holders), func(o string) bool { return o != holder }))
			h := Holding{Node: holder, Percent: 100 * shares / len(holders), UntilMillis: untilMillis}
			if i := slices.IndexFunc(list, func(o Holding) bool { return o.Node == holder }); i < 0 {
				list = append(list, h)
			} else if h.Percent >= list[i].Percent {
				list[i] = h
			}
		}
	})
	slices.SortFunc(list, func(a, b Holding) int { return cmp.Compare(a.Node, b.Node) })
	return list
}
