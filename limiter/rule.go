package limiter

// The rule. A window is divided into parts (window.go). A run is as many consecutive parts as make one window. For every run,
// each node keeps
//
//	Σ max(0, used + given − received) ≤ its share under the roster of the run's first part
//
// Summed over the nodes, loans cancel out, and the shares make the limit. So no run admits more than the limit. A run lasts
// exactly one window, so a client that keeps its limit never overfills one. The maximum binds a loan to its part: what is left
// of it makes no room in other parts.

// standing is what the rule says of one part, in grains.
type standing struct {
	base int64 // this node's share, as far as it can use it
	room int64 // what may be spent or given now; if negative, so much must be borrowed first
	// wait is after how many parts the node has its full share, if a restart or a change of the roster holds some back.
	wait int64
	// undecided: the node cannot tell without risking the limit. room is 0 then.
	undecided   bool
	undecidedBy Reason
	lost        bool // the base is 0 because the node cannot prove what it did
}

func undecided(why Reason) standing { return standing{undecided: true, undecidedBy: why} }

// barred returns why this node may not act in part n, or 0.
func (l *windows) barred(sh *shard, v *view, b *bucket, n int64, t instant) Reason {
	begin, h := b.grid().begin(n), l.times.Load()
	switch {
	case sh.left:
		return ReasonLeft
	case !h.allows(t.ms) || begin > h.mark:
		return ReasonMark
	case v.governing(begin) == nil:
		return ReasonRoster
	case begin >= v.horizon && !l.available:
		return ReasonHorizon
	case begin > h.list[0].to:
		return ReasonMark
	case b.find(n) == nil && l.gone(b, n):
		return ReasonGone
	}
	return 0
}

// stand evaluates the rule at limit for all runs that hold part n of b.
func (l *windows) stand(sh *shard, v *view, b *bucket, n, limit int64, t instant) standing {
	if why := l.barred(sh, v, b, n, t); why != 0 {
		return undecided(why)
	}
	g := b.grid()
	if wait := l.lostFor(v, b, n); wait > 0 && (l.off&inheritWithCounters == 0 || len(v.legacies) == 0) {
		// An heir does not know either how much of its inheritance it has spent.
		s := standing{lost: true, wait: wait}
		if w := b.find(n); w != nil {
			s.room = -w.net()
		}
		if taken, ok := l.redeemable(sh, v, b, n, limit); ok {
			base := l.share(b, v.governing(g.begin(n)), limit) - taken
			s = standing{base: base, room: s.room + base}
		}
		return s
	}
	r := v.governing(g.begin(n))
	if r.from > g.begin(g.first(n)) || !v.plain(b) || len(b.wins) > 0 && b.wins[len(b.wins)-1].n > n {
		return l.standRuns(sh, v, b, n, limit)
	}
	// With one roster and no later part, the run that ends with n is the tightest.
	s := standing{base: l.share(b, r, limit)}
	free := s.base
	for i := len(b.wins) - 1; i >= 0 && b.wins[i].n >= g.first(n); i-- {
		if w := &b.wins[i]; w.n == n {
			s.room = -w.net()
		} else if w.net() > 0 || l.off&loanInItsPart != 0 {
			free -= w.net()
		}
	}
	s.room += max(free, 0)
	return s
}

// plain reports whether only b's own counters count for it.
func (v *view) plain(b *bucket) bool {
	_, renamed := v.twin(b)
	return !renamed && len(v.legacies) == 0
}

// standRuns is stand in general.
func (l *windows) standRuns(sh *shard, v *view, b *bucket, n, limit int64) (s standing) {
	g := b.grid()
	var sheet sheet
	l.fill(&sheet, sh, v, b, n)
	free := l.runs(&sheet, v, b, limit)
	least := free[0]
	for i := int64(1); i < g.parts; i++ {
		least = min(least, free[i])
		if a := g.first(n) + i; v.place(g.begin(a)) != v.place(g.begin(a-1)) {
			s.wait = i
		}
	}
	s.room = max(least, 0) - sheet.net[g.parts-1]
	for _, net := range sheet.net[:g.parts-1] {
		least += max(net, 0)
	}
	s.base = max(least, 0)
	return s
}

// sheet holds all that this node answers for in the runs around one part, in grains. Index 0 is the part first.
type sheet struct {
	first     int64
	used, net [2*slidingParts - 1]int64
	foreign   bool // some of it was counted by a leaver, or under another name
}

// fill makes the sheet around part n.
func (l *windows) fill(s *sheet, sh *shard, v *view, b *bucket, n int64) {
	g := b.grid()
	s.first = g.first(n)
	last := g.last(n)
	if l.off&countPartsAhead != 0 {
		last = n
	}
	for i := range b.wins {
		if w := &b.wins[i]; w.n >= s.first && w.n <= last {
			s.used[w.n-s.first], s.net[w.n-s.first] = w.used, w.net()
		}
	}
	l.addEstates(s, v, b, n)
	l.addTwin(s, sh, v, b, n)
}

// runs returns what each run of the sheet leaves for the sheet's middle part, the earliest run first.
func (l *windows) runs(s *sheet, v *view, b *bucket, limit int64) (free [slidingParts]int64) {
	g := b.grid()
	n := g.last(s.first)
	var load, share int64
	var by *rosterView
	for _, net := range s.net[:g.parts-1] {
		load += max(net, 0)
	}
	for i := range g.parts {
		r := v.governing(g.begin(s.first + i))
		if l.off&shareOfEachRun != 0 {
			r = v.governing(g.begin(n))
		}
		if r != by {
			by, share = r, l.share(b, r, limit)+l.inheritedShare(v, r, b, n, limit)
		}
		if i > 0 {
			load += max(s.net[g.parts-1+i], 0) - max(s.net[i-1], 0)
		}
		free[i] = share - load
	}
	for i := range b.wins {
		w := &b.wins[i]
		for _, c := range w.cells {
			if c.kind != cellGrant || c.out || w.n >= n || n < w.n+int64(c.after) && l.off&grantFromItsPart == 0 {
				continue
			}
			for a := s.first; a <= w.n; a++ {
				free[a-s.first] += c.value
			}
		}
	}
	return free
}

// share is this node's base share of limit under r, in grains.
func (l *windows) share(b *bucket, r *rosterView, limit int64) int64 {
	if r == nil || r.self < 0 || r.self >= r.size {
		return 0
	}
	n := int64(r.size)
	q, rest := limit/n, limit%n
	// An overflow cell stands for many buckets, each with its own order: only what is certain counts.
	if rest == 0 || b.cell {
		return q * grains
	}
	if int64(l.order(b, r)) < rest {
		q++
	}
	return q * grains
}

// order is this node's place in the bucket's rendezvous order, which must have one.
func (l *bucketTable) order(b *bucket, r *rosterView) int32 {
	memo := &b.rank[r.index&1]
	if memo.roster != r.index+1 {
		*memo = rankMemo{roster: r.index + 1, rank: int32(r.rank(b.id.low(), r.self))}
	}
	return memo.rank
}
