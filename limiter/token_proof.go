package limiter

// Phases know only this process, and begin empty. The token file and the rosters prove more: what a bucket held at its last
// record, and what it has gained since. Both are lower bounds of what the node may hold, so the greater one counts.

// maxReplayed bounds the rosters that one proof goes through.
const maxReplayed = 32

// proof is what a bucket held at a monotonic time, which may lie before this process.
type proof struct {
	content, at  int64
	limit, burst int64
	roster       int // the place of a roster that had begun by then
	// A roster that took effect between these times cost no content.
	quietFrom, quietTo int64
}

// monoAt converts a roster's beginning. The first roster of a cluster has always governed.
func (ps *phases) monoAt(ms int64) int64 {
	if ms == 0 {
		return -forever
	}
	return min(max(ms-ps.wall, -forever/1e6), forever/1e6) * 1e6
}

// lift raises b, which has just run, to what is proven.
func (l *tokenBuckets) lift(b *bucket, ps *phases, limit, burst int64) {
	tk := b.tok
	if !l.recordsTokens(b) || tk.room == 0 || b.cell || limit == 0 || ps.newest == nil || tk.trading() {
		return
	}
	if gens := ps.view.gens; gens != nil {
		if _, reset := gens.names[b.id]; reset {
			return // it has spent under another name
		}
	}
	const loan = leaseNanos + graceNanos // a bucket gains nothing in room that it has lent
	f, tag := l.tokenFile, tokenTag(&b.id)
	fill := nanosUntil(burst*grains, 0, limit*grains, b.span.nanos())
	p := proof{at: max(tk.at-2*fill, f.since-f.ahead+loan), limit: limit, burst: burst, roster: len(ps.view.rosters) - 1}
	if set, r := f.find(tag); r != nil && r.within(2, tk.at+f.ahead) {
		p.content, p.at, p.roster = r.content.Load(), r.at.Load()-f.ahead+loan, ps.view.placeOf(uint64(r.roster.Load())-1)
		p.limit, p.burst = min(limit, r.limit.Load()), min(burst, r.burst.Load())
	} else if set.rest.within(2, tk.at+f.ahead) && l.off&recordCrowdedTokens == 0 {
		p.at = max(p.at, set.rest.at.Load()-f.ahead+loan)
	}
	content := l.replay(b, ps, p)
	for _, c := range l.censuses() {
		if p.at > c.at || c.at > tk.at {
			continue
		}
		q := p
		if quiet, untouched := c.quiet(tag); untouched && quiet >= fill || l.off&censusOfSpending != 0 {
			q.content, q.at, q.roster = burst*grains, c.at, ps.view.placeOf(c.roster)
		} else {
			q.quietFrom, q.quietTo = c.at-quiet+l.pauseMillis()*1e6, c.at
		}
		content = max(content, l.replay(b, ps, q))
	}
	if most := tk.content + tk.room; content > tk.content {
		tk.content, tk.frac = content, 0
		tk.note(most)
	}
}

// replay returns what b holds now if it has only gained since p. Rosters overlap as they do in phases.
func (l *tokenBuckets) replay(b *bucket, ps *phases, p proof) int64 {
	rosters, now, pause := ps.view.rosters, b.tok.at, l.pauseMillis()*1e6
	begins := func(i int) int64 { return ps.monoAt(rosters[i].from) }
	oldest := max(len(rosters)-maxReplayed, 0)
	lo := p.roster
	for lo >= oldest && begins(lo)+pause > min(p.at, now) && l.off&replayRosters == 0 {
		lo--
	}
	if lo < oldest {
		lo, p.content, p.at = oldest, 0, max(p.at, begins(oldest)+pause)
	}
	tk := tokens{content: p.content}
	for hi, from := lo, -forever; ; {
		part := phase{rosters: rosters[lo : hi+1]}
		to := forever
		switch {
		case hi+1 < len(rosters) && (lo == hi || begins(hi+1) <= begins(lo+1)+pause):
			hi++
			to = begins(hi)
		case lo < hi:
			lo++
			to = begins(lo) + pause
		}
		most := l.least(b, &part, p.burst)
		if tk.content < most || from < p.quietFrom || from >= p.quietTo {
			tk.accrue(min(to, now)-max(from, p.at), l.least(b, &part, p.limit), b.span.nanos(), most)
		}
		if from = to; to > now {
			return min(tk.content, most)
		}
	}
}

// provesMore reports whether a phase began or a census ended after from, up to now.
func (l *tokenBuckets) provesMore(ps *phases, from, now int64) bool {
	if list := l.censuses(); len(list) > 0 && from < list[0].ended && list[0].ended <= now {
		return true
	}
	return from < ps.at(now).mono
}

// recall makes the peers hear of a new bucket that an earlier process has spent from. They would believe that it is full.
func (l *tokenBuckets) recall(b *bucket) {
	if !l.recordsTokens(b) || b.tok.room == 0 || b.cell || !b.live {
		return
	}
	sh := &l.shards[shardOf(&b.id)]
	if _, r := l.tokenFile.find(tokenTag(&b.id)); r != nil && b != sh.lent {
		b.tok.missing()
		sh.touchTokens(b)
	}
}
