package quota_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"sluice/limiter/allowance"
	"sluice/limiter/calendar"
	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// Times in milliseconds. Windows last only for seconds, so that a short schedule sees several.
const (
	epoch       = 1_774_600_000_000 // two days before Berlin's clocks change
	tickMillis  = 50
	maxSkew     = 100
	horizonLead = 400
)

const faultyTicks = 70

// world is one schedule.
type world struct {
	*rand.Rand
	hooks
	isShop bool // see shop
	off    quota.Safeguards
	logf   func(string, ...any) // nil unless the schedule is printed
	config allowance.Config

	ticks     int
	now, mono int64 // the true time in milliseconds, and every node's monotonic clock in nanoseconds
	log       *history
	network   []proposal
	nodes     []*node
	files     uint64
	subjects  []*subject // the first one gets most requests

	// What can go wrong in this schedule.
	loss, delay       int  // of proposals, in percent and in ticks
	lossy             bool // files get lost
	wild, wildLeader  bool // clocks are off by more than maxSkew
	fooled            bool // and the check of the leader's clock fails too
	overages          bool
	twoLimits         bool
	cramped           bool   // the nodes have room only for the customers
	inventor          bool   // another tenant goes beyond its bounds
	level             uint64 // of the cluster
	horizonStuckUntil int    // the tick until which the leader does not raise the horizon
	uncheckedUntil    int    // the tick until which the leader does not trust its clock, and leaves the log's time as it is

	leaderSkew      int64
	noMajorityUntil int
	calm            bool
	renewed         bool // a node has reported a renewal
	upgrading       bool // the ledgers have counted before, and not all records have their reports

	// All that the log has written.
	notices []quota.Notice
	lows    []quota.Low
}

func pick[T any](first bool, a, b T) T {
	if first {
		return a
	}
	return b
}

func shuffle[T any](w *world, list []T) []T {
	w.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return list
}

func oneOf[T any](w *world, list ...T) T { return list[w.IntN(len(list))] }

// one is true once in n times.
func (w *world) one(n int) bool { return w.IntN(n) == 0 }

func (w *world) trace(format string, args ...any) {
	if w.logf != nil {
		w.logf("tick %d, time %d: %s", w.ticks, w.now, fmt.Sprintf(format, args...))
	}
}

func (w *world) skew(wild bool) int64 {
	return pick(wild && w.one(2), w.Int64N(8001)-4000, (w.Int64N(3)-1)*maxSkew)
}

func (w *world) newLimit() int64 { return 4 + w.Int64N(60) }

func newWorld(random *rand.Rand, isShop bool, off quota.Safeguards, logf func(string, ...any)) *world {
	w := &world{Rand: random, isShop: isShop, off: off, logf: logf, now: epoch, log: newHistory()}
	w.log.horizon = epoch + horizonLead
	w.loss, w.delay, w.lossy, w.wild, w.overages, w.twoLimits = w.IntN(30), 2+w.IntN(30), w.one(2), w.one(4), w.one(2), w.one(6)
	w.wildLeader = w.wild && w.one(2)
	w.fooled = w.wildLeader && w.one(2)
	// Most allowances are far above the real 1 %, so that faults show.
	w.config = allowance.Config{
		DrawWait: allowance.DefaultDrawWait, Allowance: oneOf(w, 0.01, 0.1, 0.25, 0.25), MaxAllowances: 16, MaxQuotas: 4, Available: w.one(6), Off: off,
		Lease: simLease,
	}
	w.config.Many = w.loss % 2 // half of the schedules have offers and gathered refills
	w.level = quota.NoticesLevel
	if !w.config.Available {
		w.level = w.highestLevel()
	}
	for range pick(w.one(4), 2, 1) {
		w.addSubject("customer")
	}
	for i := range 1 + w.IntN(2) + w.IntN(3) {
		w.nodes = append(w.nodes, &node{name: fmt.Sprint("n", i), file: w.newFile(), skew: w.skew(w.wild)})
	}
	for _, f := range features {
		if !isShop {
			f(w)
		}
	}
	for _, n := range w.nodes {
		w.start(n)
	}
	return w
}

// highestLevel returns the level that the cluster has or reaches. Some schedules stay with the rules of the previous release.
func (w *world) highestLevel() uint64 {
	if w.delay%2 == 1 {
		return quota.NoticesLevel
	}
	return quota.NewestLevel
}

func (w *world) addSubject(tenant string) *subject {
	day, _ := calendar.New("day", "Europe/Berlin", 0)
	rl := oneOf(w, rule.Rule{Algorithm: rule.FixedWindow, Window: 2}, rule.Rule{Algorithm: rule.SlidingWindow, Window: 5},
		rule.Rule{Algorithm: rule.FixedWindow, Window: int64(day)})
	q := &subject{name: fmt.Sprint("q", len(w.subjects)), grid: rule.GridOf(&rl), limit: w.newLimit(), level: &w.level}
	q.id, w.subjects = rule.NewQuotaID(tenant, "policy", rl, []byte(q.name)), append(w.subjects, q)
	w.trace("%s (%x) has the limit %d in %d parts of %d ms", q.name, q.id[18:21], q.limit, q.grid.Subwindows, q.grid.Length()/q.grid.Subwindows)
	return q
}

func (w *world) subject(id quota.ID) *subject {
	return w.subjects[slices.IndexFunc(w.subjects, func(q *subject) bool { return q.id == id })]
}

// customers returns the subjects of the tenant that keeps within its bounds.
func (w *world) customers() []*subject {
	return slices.DeleteFunc(slices.Clone(w.subjects), func(q *subject) bool { return q.invented })
}

func (w *world) runWithFaults() {
	harmEvery, requestEvery, quiet := 2+w.IntN(8), 1+w.IntN(4), false
	w.inventor = w.one(16) && !w.upgrading && !w.cramped
	for ; w.ticks < faultyTicks; w.tick() {
		w.now += w.Int64N(2 * tickMillis)
		if w.one(6) {
			w.leaderSkew = w.skew(w.wildLeader)
		}
		quiet = quiet != w.one(pick(quiet, 15, 30))
		if up := w.up(); len(up) > 0 && !quiet && w.one(requestEvery) {
			w.randomRequest(oneOf(w, up...))
		} else if len(up) > 0 && w.inventor && w.one(4) {
			w.invent(up[0])
		}
		if w.one(harmEvery) {
			w.harm(oneOf(w, w.nodes...), oneOf(w, w.customers()...))
		}
		w.chargeWhileClosing()
		for _, f := range w.onTick {
			f()
		}
	}
}

// randomRequest sends a request with one charge or several. Sometimes it only charges a cost, as Limiter.Spend does.
func (w *world) randomRequest(n *node) {
	r := &request{holdFor: pick(w.one(4), w.IntN(12), 0), runFor: w.IntN(2) * w.IntN(25), refusedByRate: w.one(8)}
	for len(r.charges) == 0 || w.one(8) {
		q, units := pick(w.one(2), w.subjects[0], oneOf(w, w.customers()...)), 1+w.Int64N(pick[int64](w.one(8), 20, 3))
		limit, old := n.limits[q]
		if limit = pick(old, limit, q.limit); w.one(4) {
			delete(n.limits, q)
		}
		cost := pick(w.one(2), units, pick(w.overages && w.one(2), units+w.Int64N(1+w.Int64N(50)), w.Int64N(units+1)))
		c := w.newCharge(q, pick(w.twoLimits && w.one(2), limit/2, limit), units, cost)
		c.Charge.Estimate = w.ticks%3 < w.loss%4 // a schedule has no estimates, some, or only those
		r.charges = append(r.charges, c)
	}
	if w.overages && w.one(10) && n.visible == n.applied {
		w.settle(n, r.charges[0])
		w.poll(n)
		return
	}
	w.send(n, r)
}

// chargeWhileClosing sometimes charges a cost while an item is under way that deletes the allowance. By chance, that is too rare.
func (w *world) chargeWhileClosing() {
	for _, n := range w.up() {
		if n.pending != nil && w.overages && len(n.pending.Items) > 0 && n.pending.Items[0].Close && w.one(3) {
			q := w.subject(n.pending.Items[0].Quota)
			w.settle(n, w.newCharge(q, q.limit, 1, 1))
			w.poll(n)
		}
	}
}

// invent sends a request for a new subject of a tenant that does not keep within its bounds.
func (w *world) invent(n *node) {
	q := w.addSubject("inventor")
	q.invented = true
	records := decoded[quota.Tenant](w.log, n.applied, quota.TenantKey(q.id.Tenant())).Records
	c := w.newCharge(q, q.limit, 1, 1)
	w.send(n, &request{charges: []*charge{c}})
	w.check(records < int64(w.config.MaxQuotas) || c.Verdict.Reason == rule.ReasonRoom, "a tenant with %d records gets another", records)
	w.check(n.Len() <= w.config.MaxAllowances, "%s has %d quotas in memory", n.name, n.Len())
}

// harm causes one fault.
func (w *world) harm(n *node, q *subject) {
	switch x := w.IntN(100); {
	case n.process == nil:
		w.start(n)
	case x < 26: // kill -9, or a power cut
		if w.kill(n); x < 10 && w.lossy {
			w.cutPower(n)
		}
		if !w.one(3) {
			w.start(n)
		}
	case x < 29 && w.lossy && n != w.nodes[0]:
		w.propose(w.removal(n))
	case x < 33:
		n.leaving = true
	case x < 41:
		n.cut = !n.cut
	case x < 49:
		n.lagsUntil = w.ticks + w.IntN(30)
	case x < 52:
		w.noMajorityUntil = w.ticks + w.IntN(40)
	case x < 64: // each node learns the new limit in its own time
		for _, n := range w.up() {
			n.limits[q] = q.limit
		}
		q.limit = w.newLimit()
	case x < 71:
		w.reset(q)
	case x < 74:
		n.Recount()
	case x < 86:
		w.wait(q.grid.End(q.grid.At(w.now)+w.Int64N(q.grid.Subwindows*3/2+1)) - w.now - w.Int64N(10*tickMillis))
	case x < 89: // allowances become idle
		w.mono += int64(time.Hour)
	default:
		n.skew = w.skew(w.wild)
	}
}

// removal returns the command that takes a node out of the cluster. The node may still run.
func (w *world) removal(n *node) func(*quota.Rules) {
	return func(rules *quota.Rules) {
		w.trace("%s is removed", n.name)
		w.log.removed[n.name] = true
		rules.Remove(n.name)
	}
}

// wait lets some milliseconds pass at once. Sometimes only the wall clocks move.
func (w *world) wait(millis int64) {
	if w.now += max(millis, 0); w.one(2) {
		w.mono += max(millis, 0) * int64(time.Millisecond)
	}
}

func (w *world) reset(q *subject) {
	w.propose(func(rules *quota.Rules) {
		w.trace("%s is reset", q.name)
		rules.Reset(q.id)
		if r := w.log.record(w.log.last(), q); r.Since != 0 {
			w.check(used(r) == 0 && len(r.Allowances) == 0, "a reset leaves %+v", r)
			q.resets = append(q.resets, w.log.last())
		}
	})
}
