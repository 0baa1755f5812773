package limiter

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"sluice/limiter/calendar"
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
	unpledged = 8 * grains
	// A pledge reaches ahead by a pledgeSteps-th of the share. That doubles while pledges follow each other within pledgeHurry.
	pledgeSteps = 200
	pledgeHurry = int64(100e6)
	// A loan reaches ahead by a pledgedLoans-th of the limit.
	pledgedLoans = 1000
	// pledgePatience is how long requests wait for a pledge. Then they are undecided.
	pledgePatience = int64(400e6)
	dayMillis      = 86_400_000
)

// Pledge is a node's promise to take no more than Units from its share of a bucket in one window.
type Pledge struct {
	Bucket BucketID
	Window int64 // as in Rule
	Number int64 // of the window
	Units  int64
}

// UntilMillis returns the horizon up to which the log must keep p.
func (p Pledge) UntilMillis() int64 { return pledgedUntil(spanOf(p.Window), p.Number) }

// pledgedUntil is the same under every time-zone table.
func pledgedUntil(w span, n int64) int64 { return w.begin(n+1) + w.length() + 2*dayMillis }

func (p Pledge) valid() bool { return validWindow(p.Window) && spanOf(p.Window).pledged() }

// pledged reports whether windows of w need pledges.
func (w span) pledged() bool { return w >= calendar.Least*1000 && w.length() > dayMillis }

type pledgeKey struct {
	id   BucketID
	span span
	n    int64
}

// pledge is in grains. If wanted is above held, it has been queued or under way since at.
type pledge struct{ held, wanted, step, at int64 }

// pledgeBook is what the shards' pledges have in common.
type pledgeBook struct {
	on   bool
	used atomic.Bool // a request has named a window that needs pledges
	// resumed is not 0 once the pledges of earlier processes are known. It is the horizon up to which some may be missing.
	resumed atomic.Int64
	ready   chan struct{} // buffered 1: the queue has grown

	mu      sync.Mutex
	queue   []pledgeKey
	sweptAt int64 // by the horizon; guarded by mu
}

func (l *windows) pledges(b *bucket) bool { return b.span.pledged() && l.book.on }

// pledgedRoom returns how many grains the node may take from window n of b by its pledge. It asks for a higher pledge if need
// grains come close to that. room is what the rule allows. late is true if a pledge has been awaited for too long.
func (l *windows) pledgedRoom(sh *shard, b *bucket, n, need int64, s *standing, t instant) (room int64, late bool) {
	var net int64
	if w := b.find(n); w != nil {
		net = w.net()
	}
	key := pledgeKey{b.id, b.span, n}
	p := sh.pledges[key]
	held, all := max(p.held, unpledged), net+s.room
	if p.wanted <= p.held && held < all && net+need > held-max(p.step, unpledged)/2 {
		if t.mono-p.at >= pledgeHurry {
			p.step = 0
		}
		p.step = max(min(2*p.step, all), s.base/pledgeSteps, unpledged)
		p.wanted, p.at = ceilUnits(min(max(net+need+p.step, held+grains), all))*grains, t.mono
		sh.setPledge(key, p)
		l.book.enqueue(key)
	}
	if l.off&keepPledges != 0 || l.available && t.ms >= l.view.Load().horizon {
		return s.room, false
	}
	return held - net, p.wanted > p.held && t.mono-p.at >= pledgePatience
}

func (sh *shard) setPledge(key pledgeKey, p pledge) {
	if sh.pledges == nil {
		sh.pledges = map[pledgeKey]pledge{}
	}
	sh.pledges[key] = p
}

func (k *pledgeBook) enqueue(key pledgeKey) {
	k.mu.Lock()
	k.queue = append(k.queue, key)
	k.mu.Unlock()
	select {
	case k.ready <- struct{}{}:
	default:
	}
}

// tryPledged decides a cost that the rule allows.
func (l *windows) tryPledged(sh *shard, b *bucket, n, cost int64, s *standing, t instant) Outcome {
	switch room, late := l.pledgedRoom(sh, b, n, cost, s, t); {
	case cost <= room:
		return Admitted
	case late || b.cell: // nothing waits at a cell
		return Undecided
	}
	return Refused
}

// awaitsPledge reports whether this node and those that answer have need grains, so that only a pledge can be missing.
func (l *windows) awaitsPledge(v *view, b *bucket, r *rosterView, s *standing, n, limit, need int64, t instant) bool {
	need -= s.room
	for pos, peer := range r.peers {
		if need > 0 && pos != r.self && !r.left(pos) && !l.peers.at(peer).suspect(t.mono) {
			k := b.knowledge(peer)
			o := outlookOf(v, b, r, pos, k, n, limit)
			need -= o.spare(b.grid(), k, n)
		}
	}
	return need <= 0
}

// redeemable returns the most grains that this node can have taken from a lost window, if its share covers them.
func (l *windows) redeemable(sh *shard, v *view, b *bucket, n, limit int64) (taken int64, ok bool) {
	if known := l.book.resumed.Load(); !l.pledges(b) || b.cell || known == 0 && l.off&resumePledges == 0 || pledgedUntil(b.span, n) <= known {
		return 0, false
	}
	taken = max(unpledged, sh.pledges[pledgeKey{b.id, b.span, n}].held, sh.pledges[pledgeKey{overflowID(&b.id, b.span, b.alg), b.span, n}].held)
	return taken, taken <= l.share(b, v.governing(b.span.begin(n)), limit)
}

// redeem makes a lost window count again. It must precede a spend or gift.
func (l *windows) redeem(sh *shard, v *view, b *bucket, n, limit int64, t instant) {
	if !l.pledges(b) {
		return
	}
	if !l.book.used.Load() {
		l.book.used.Store(true)
	}
	if l.lostFor(v, b, n) == 0 || l.barred(sh, v, b, n, t) != 0 {
		return
	}
	if taken, ok := l.redeemable(sh, v, b, n, limit); ok {
		if w := l.window(b, n); w != nil {
			w.used, w.lost, w.vague = w.used+taken, false, true
			l.record(b, w)
			sh.touch(b, limit, w)
		}
	}
}

// nextPledges takes up to most pledges from the queue.
func (l *windows) nextPledges(most int) (list []Pledge) {
	k, horizon := &l.book, l.view.Load().horizon
	k.mu.Lock()
	keys := k.queue[:min(len(k.queue), most)]
	k.queue = k.queue[len(keys):]
	sweep := horizon > k.sweptAt+dayMillis && k.resumed.Load() != 0
	if sweep {
		k.sweptAt = horizon
		k.resumed.Store(max(horizon, k.resumed.Load()))
	}
	k.mu.Unlock()
	for _, key := range keys {
		sh := &l.shards[shardOf(&key.id)]
		sh.mu.Lock()
		list = append(list, Pledge{key.id, key.span.window(), key.n, sh.pledges[key].wanted / grains})
		sh.mu.Unlock()
	}
	for i := 0; sweep && i < shardCount; i++ {
		sh := &l.shards[i]
		sh.mu.Lock()
		maps.DeleteFunc(sh.pledges, func(key pledgeKey, _ pledge) bool { return pledgedUntil(key.span, key.n) < horizon })
		sh.mu.Unlock()
	}
	return list
}

// pledged takes over committed pledges, and wakes the requests that wait for them.
func (l *windows) pledged(t instant, list []Pledge) {
	for _, c := range list {
		if !c.valid() {
			continue
		}
		key, sh := pledgeKey{c.Bucket, spanOf(c.Window), c.Number}, &l.shards[shardOf(&c.Bucket)]
		sh.mu.Lock()
		p := sh.pledges[key]
		p.held = max(p.held, c.Units*grains)
		if p.wanted > 0 && !sh.closed {
			p.at = t.mono
			if b := sh.get(&key.id); b != nil {
				b.wake()
			}
			l.trim(sh, t.mono)
		}
		sh.setPledge(key, p)
		sh.mu.Unlock()
	}
}

func (l *windows) resumePledges(t instant, list []Pledge, horizon int64) {
	l.pledged(t, list)
	l.book.resumed.Store(max(horizon, 1))
	if l.book.used.Load() {
		l.retell() // the peers may have heard that windows are lost
	}
}

// ofPledges reports whether the list was made of a removed node's pledges. A node's own list always has slack.
func (i *inheritance) ofPledges() bool { return i != nil && i.slack == 0 }

// taken returns the most grains that the node of a list of pledges can have taken.
func (i *inheritance) taken(b *bucket, n int64) int64 {
	most := int64(unpledged)
	for _, id := range [...]BucketID{b.id, overflowID(&b.id, b.span, b.alg)} {
		for _, e := range i.of(id) {
			if e.n == n {
				most = max(most, e.net)
			}
		}
	}
	return most
}

// pledgeList writes pledges as a leaver's list. Its bytes stay the same for a day, so that repeated attempts store one file.
func pledgeList(node string, list []Pledge, horizon int64) ([]byte, error) {
	var b bytes.Buffer
	out := listWriter{w: bufio.NewWriter(&b), digest: sha256.New()}
	out.bytes([]byte(bequestMagic + "\x01\x00"))
	out.head(&inheritance{leaver: node, ended: horizon - horizon%dayMillis + dayMillis})
	var entries []inherited
	for _, p := range list {
		if !p.valid() {
			return nil, ErrBequest // of a later version
		}
		entries = append(entries, inherited{id: p.Bucket, n: p.Number, net: p.Units * grains, span: spanOf(p.Window), alg: FixedWindow})
	}
	slices.SortFunc(entries, func(a, b inherited) int { return a.compare(&b.id, b.n) })
	out.entries(entries)
	out.end()
	err := out.w.Flush()
	return b.Bytes(), err
}

// ResumePledges passes all pledges of this node's earlier processes to the limiter. horizonMillis must have been read after
// them. Until then, lost windows stay lost.
func (l *Limiter) ResumePledges(list []Pledge, horizonMillis int64) {
	l.ledger.windows.resumePledges(l.instant(), list, horizonMillis)
	l.stir()
}

// NextPledges waits for pledges to commit, and returns up to most of them, or nil if ctx ends. The caller must commit them and
// then call Pledged.
func (l *Limiter) NextPledges(ctx context.Context, most int) []Pledge {
	for {
		if list := l.ledger.windows.nextPledges(most); list != nil {
			return list
		}
		select {
		case <-l.ledger.windows.book.ready:
		case <-ctx.Done():
			return nil
		}
	}
}

// Pledged lets the node spend up to pledges that are committed.
func (l *Limiter) Pledged(list []Pledge) { l.ledger.windows.pledged(l.instant(), list) }

// MayInherit reports whether this node has a use for StorePledges now. That takes windows with pledges, and a settled roster
// that names this node: otherwise the heir's token buckets would gain beside those of a removed node that still runs.
func (l *Limiter) MayInherit() bool {
	v := l.ledger.view.Load()
	if !l.ledger.windows.book.used.Load() || l.Leaving() {
		return false
	}
	ps := l.ledger.tokens.entitled(v, l.instant())
	return ps != nil && ps.first == v.newest()+1 && ps.newest.self >= 0
}

// StorePledges is StoreBequest for a node that has left no list and can pledge no more. It returns the list's name for a Leave,
// whose mark is the end of the last roster with that node. horizonMillis must have been read after the pledges.
func (l *Limiter) StorePledges(node string, list []Pledge, horizonMillis int64) ([32]byte, error) {
	b, err := pledgeList(node, list, horizonMillis)
	if err != nil {
		return [32]byte{}, err
	}
	name := sha256.Sum256(b)
	return name, l.StoreBequest(node, name, bytes.NewReader(b))
}
