package quota_test

// A bill must not depend on how busy the cluster was. So each history in this file runs twice: once with long idle gaps, and once
// with a free request in every period, even while the other cluster is down. The two must show the same books after every event.
// sim_quiet_cluster_test.go has the cluster.

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"sluice/limiter/calendar"
	"sluice/limiter/quota"
)

const (
	minute = 60 * 1000
	hour   = 60 * minute
	day    = 24 * hour

	// quietSkew bounds the error of each clock.
	quietSkew = 1000
	// calmAfter is how long after the end of a period all clocks agree that it has ended.
	calmAfter = 2*quietSkew + 1000
	// longestOutage is below the number of ended refills that an account keeps for a silent node.
	longestOutage = 60 * day
)

// Histories begin shortly before daylight saving time begins or ends, before February, a leap day or the end of a year.
var (
	quietStarts = []string{"2027-03-25", "2027-10-28", "2027-01-27", "2028-02-25", "2027-12-28", "2027-04-01"}
	quietZones  = []string{"Europe/Berlin", "Europe/Berlin", "", "America/Los_Angeles", "Pacific/Auckland"}
)

func runQuiet(w *world) { compareQuiet(w, quota.NewestLevel) }

func compareQuiet(w *world, level uint64) {
	seed := w.Uint64()
	idle, busy := newCustomer(w, seed, level, false), newCustomer(w, seed, level, true)
	for range 30 {
		mayChangeLimit := !idle.mayDiffer() && !busy.mayDiffer()
		idle.act(mayChangeLimit)
		busy.act(mayChangeLimit)
		w.check(idle.now == busy.now, "the histories are at the times %d and %d", idle.now, busy.now)
		got, want := idle.books(), busy.books()
		w.check(reflect.DeepEqual(got, want), "a bill depends on the traffic:\nidle: %+v\nbusy: %+v", got, want)
	}
}

func TestSimulator_QuietClusterNeedsEachRule(t *testing.T) {
	for name, off := range map[string]quota.Safeguards{
		"idle periods pay a debt": quota.IdleRefillsPay, "commands wait for the refill": quota.AwaitRefill,
		"a settlement has dates": quota.SettlementHasDates,
	} {
		if seed, _ := search(2000, runQuiet, off); seed == 0 {
			t.Errorf("no history needs the rule that %s", name)
		}
	}
	if seed, _ := search(200, func(w *world) { compareQuiet(w, quota.NoticesLevel-1) }, 0); seed == 0 {
		t.Error("no history differs under the rules that 0.14.0 has for notices")
	}
}

// customer is one run of a history. It has a balance with a refill, and a calendar quota.
type customer struct {
	*quietCluster
	random *rand.Rand // gives both runs the same events
	busy   bool
	period string // of the quota, and usually of the refill

	grants   []string // references
	holds    []quota.HoldID
	expiries []int64 // of the grants
	nextFree int64   // when the next free request is due

	planLimit int64 // the limit without an override
	// charged is the part of the quota in which the customer's latest cost has counted, or 0 after a change of the limit.
	charged int64

	closedUntil int64
	closed      map[string]int64
}

func choose[T any](c *customer, list ...T) T { return list[c.random.IntN(len(list))] }

func (c *customer) one(n int) bool { return c.random.IntN(n) == 0 }

func newCustomer(w *world, seed, level uint64, busy bool) *customer {
	c := &customer{random: rand.New(rand.NewPCG(seed, 2)), busy: busy, planLimit: quietLimit}
	c.period = choose(c, "day", "day", "day", "day", "week", "month", "year")
	start := must(time.Parse(time.DateOnly, choose(c, quietStarts...))).UnixMilli()
	skews := make([]int64, 3)
	for i := range skews {
		skews[i] = choose[int64](c, -quietSkew, 0, quietSkew)
	}
	c.quietCluster = newQuietCluster(w, pick(busy, "busy", "idle"), level, start+c.random.Int64N(day), c.window(c.period), skews)
	c.changeBalance(0, quota.BalanceChange{Create: true}, nil)
	c.subscribe(c.period)
	return c
}

func (c *customer) window(period string) calendar.Window {
	anchor := map[string]int64{"week": 1 + c.random.Int64N(7), "month": choose[int64](c, 0, 15, 29, 31)}[period]
	w, _ := calendar.New(period, choose(c, quietZones...), anchor)
	return w
}

// act waits, and then does one thing that the customer, the seller or the operator may do.
func (c *customer) act(mayChangeLimit bool) {
	c.wait(c.nextMoment(), true)
	if mayChangeLimit {
		c.changeLimit()
	}
	switch x := c.random.IntN(100); {
	case x < 15:
		c.avoidEnds()
		cost := c.cost()
		c.request(c.random.IntN(2), cost, credits, c.quota)()
		if cost > 0 && c.admitted {
			c.charged = c.parts().At(c.now)
		}
	case x < 20:
		c.streamAcrossEnd()
	case x < 25:
		c.longHold()
	case x < 30:
		c.outage()
	case x < 33:
		c.restoreLater()
	case x < 38:
		c.avoidEnds()
		c.changeBillingDay()
	case x < 41:
		c.prune()
	case x < 44:
		c.avoidEnds()
		c.rest(false)
		before := len(c.notices)
		c.restart(c.random.IntN(2))
		c.check(len(c.notices) == before, "a restart causes a notice: %+v", c.notices[before:])
	default:
		c.command()
	}
	c.rest(c.one(2))
}

// mayDiffer reports whether a new limit could make the quota's debt depend on the traffic. A hold is settled under the record's limit.
func (c *customer) mayDiffer() bool {
	r := c.record(c.quota)
	return (r.Owed > 0 && !c.book().Strict) || len(r.Holds) > 0
}

// changeLimit sometimes changes the plan, or begins or ends an override. None of these is a command for the quota.
func (c *customer) changeLimit() {
	before := c.limit
	switch other := choose[int64](c, 400, quietLimit, 3000); {
	case !c.one(3):
	case c.limit != c.planLimit:
		c.limit = c.planLimit
	case c.one(2):
		c.limit = other
	default:
		c.limit, c.planLimit, c.plan = other, other, fmt.Sprint("plan ", other)
	}
	if c.limit != before {
		c.trace("the limit becomes %d", c.limit)
		c.charged = 0
		c.avoidEnds()
		for n := range c.nodes {
			c.restart(n) // when it returns an allowance later, a node pays a debt at the limit that it has last seen
		}
		c.prune()
	}
}

// settle settles a hold, and notes if the quota has counted the cost.
func (c *customer) settle(n int, id quota.HoldID) {
	h, cost := must(quota.Decode[quota.Hold](c.state[string(quota.HoldKey(id))])), c.cost()
	c.changeHold(n, quota.HoldChange{ID: id, Cost: cost})
	if cost > 0 && slices.ContainsFunc(h.Parts, func(p quota.HoldPart) bool { return p.Item.Quota == c.quota }) {
		c.charged = c.parts().At(c.logClock())
	}
}

// command does one thing that is a command of the log.
func (c *customer) command() {
	n := c.random.IntN(2)
	switch x := c.random.IntN(100); {
	case x < 25:
		c.hold(choose[int64](c, 5*minute, 3*hour, day, day))
	case x < 50 && len(c.holds) > 0:
		c.settle(n, c.holds[len(c.holds)-1])
	case x < 55 && len(c.holds) > 0:
		c.changeHold(n, quota.HoldChange{ID: choose(c, c.holds...), TTL: day})
	case x < 70:
		g := &quota.NewGrant{Reference: fmt.Sprint("payment ", len(c.grants)), Amount: 1 + c.random.Int64N(3000)}
		if c.one(2) {
			g.ExpiresAt = c.now + hour + c.random.Int64N(3*c.length())
			c.expiries = append(c.expiries, g.ExpiresAt)
		}
		c.grants = append(c.grants, g.Reference)
		c.changeBalance(n, quota.BalanceChange{Grant: g}, nil)
	case x < 83:
		g := &quota.NewGrant{Reference: fmt.Sprint("refund at ", c.now), Amount: -1 - c.random.Int64N(4000)}
		c.changeBalance(n, quota.BalanceChange{Grant: g}, nil)
	case x < 86 && len(c.grants) > 0:
		c.changeBalance(n, quota.BalanceChange{Revoke: new(quota.GrantIDOf(credits, choose(c, c.grants...)))}, nil)
	case x < 88:
		c.changeBalance(n, quota.BalanceChange{Clear: true}, nil)
	case x < 91:
		c.changeBalance(n, quota.BalanceChange{}, new(quota.Refill))
	default:
		c.subscribe(pick(c.one(5), choose(c, "week", "month", "year"), c.period))
	}
}

// cost is sometimes several times the refill, and the quota's limit.
func (c *customer) cost() int64 { return c.random.Int64N(choose[int64](c, 300, 1500, 5000)) }

func (c *customer) length() int64 { return calendar.Window(c.quota.Rule(0).Window).Seconds() * 1000 }

func (c *customer) subscribe(period string) {
	f := quota.Refill{Amount: choose[int64](c, 400, 1000, 1000), Window: int64(c.window(period)), OfOwner: c.one(2)}
	c.changeBalance(c.random.IntN(2), quota.BalanceChange{}, &f)
}

func (c *customer) hold(ttl int64) {
	c.holds = append(c.holds, quota.NewHoldID("seller", [16]byte{byte(len(c.holds))}))
	units := 1 + c.random.Int64N(400)
	ids := choose(c, []quota.ID{credits}, []quota.ID{c.quota}, []quota.ID{credits, c.quota})
	chargesOnExpiry := c.one(2) && ids[len(ids)-1] == credits // as with the API's holds of one balance
	c.openHold(c.random.IntN(2), c.holds[len(c.holds)-1], ids, units, ttl, pick(chargesOnExpiry, units, 0))
}

// longHold renews a hold for up to four days, and settles it.
func (c *customer) longHold() {
	c.hold(day)
	id := c.holds[len(c.holds)-1]
	for range c.random.IntN(5) {
		c.wait(c.now+day-1-c.random.Int64N(2*hour), true)
		c.changeHold(c.random.IntN(2), quota.HoldChange{ID: id, TTL: day})
	}
	c.wait(min(c.nextMoment(), c.now+day-minute), true)
	c.settle(c.random.IntN(2), id)
}

// streamAcrossEnd sends a request that learns its cost in the next period.
func (c *customer) streamAcrossEnd() {
	end := c.nextEnd(c.now + 2*minute)
	c.wait(end-minute, true)
	c.avoidEnds()
	finish := c.request(c.random.IntN(2), c.cost(), credits, c.quota)
	c.wait(c.now+2*minute, true)
	c.avoidEnds()
	finish()
}

// outage stops the cluster. Either a node has not reported its last cost, or the horizon holds the log's time back afterwards.
func (c *customer) outage() {
	c.avoidEnds()
	unreported, until := c.one(2), min(c.nextMoment(), c.now+longestOutage)+10*minute
	// A record keeps only one ended window. So if a cost is two windows late, its debt depends on the size of its allowance.
	twoEnds := c.parts().At(until+minute) > c.parts().At(c.now)+1
	if unreported {
		c.request(0, c.cost(), pick(twoEnds, []quota.ID{credits}, []quota.ID{credits, c.quota})...)()
	}
	c.nodes[0].Node = nil
	c.wait(until, false)
	c.avoidEnds()
	if !unreported {
		// The busy cluster's last request may have come just now. The horizon holds both back by more than a minute.
		c.horizon = c.book().Time
		c.now += 10 * minute
		c.avoidEnds()
	}
	c.start(0)
	c.start(1)
	c.pump()
	switch {
	case unreported:
	case c.one(4):
		c.request(0, c.cost(), credits, c.quota)()
	default:
		c.command()
	}
	c.horizon = 0
}

// restoreLater takes a backup, and restores it into a new cluster after a while.
func (c *customer) restoreLater() {
	c.avoidEnds()
	backup := c.backUp()
	c.wait(min(c.nextMoment(), c.now+longestOutage), false)
	if !c.busy {
		c.restore(backup)
	}
}

// changeBillingDay moves the quota's periods, and lets the refill follow.
func (c *customer) changeBillingDay() {
	next, _ := calendar.NewBilling(choose[int64](c, 0, 3, 17, 31), choose(c, quietZones...))
	c.reschedule(next)
	if refill := c.balance().Refill; refill.OfOwner {
		c.changeBalance(0, quota.BalanceChange{}, &refill)
	}
}

// nextEnd returns the first end of a period after a time, of the quota or of the refill.
func (c *customer) nextEnd(after int64) int64 {
	end := c.parts().Dates(after).End
	b := c.balance()
	switch {
	case after < b.RefilledUntil && b.Refill.Amount > 0:
		return min(end, b.RefilledUntil)
	case b.Refill.Amount > 0:
		return min(end, b.Refill.Dates(after).Until)
	}
	return end
}

// nextMoment returns a later time. It is often so close to the end of a period that the clocks disagree about that end.
func (c *customer) nextMoment() int64 {
	at := c.now + 1 + c.random.Int64N(choose(c, hour, c.length()/2, c.length(), 4*c.length()))
	if c.one(2) {
		return at
	}
	return c.nextEnd(at+2*quietSkew) + choose[int64](c, -quietSkew-1, -1, 0, 20, quietSkew-1, 10*minute, 59*minute)
}

// avoidEnds waits until the clocks agree on the periods and the grants. A node's own clock decides where a request counts.
func (c *customer) avoidEnds() {
	for {
		end := c.nextEnd(c.now - calmAfter)
		nearby := func(at int64) bool { return max(at-c.now, c.now-at) < calmAfter }
		// The refill that has just begun hides the previous end.
		b := c.balance()
		began := b.Refill.Amount > 0 && nearby(b.Refill.Dates(c.now+calmAfter).From)
		if !nearby(end) && !began && !slices.ContainsFunc(c.expiries, nearby) {
			return
		}
		c.wait(c.now+2*calmAfter, true)
	}
}

// wait lets time pass. If the cluster is up, its leader ends the holds that expire.
func (c *customer) wait(until int64, up bool) {
	for {
		// A free request comes at any time within the first hour of a period.
		next := c.nextEnd(c.now) + calmAfter + c.world.Int64N(pick[int64](c.world.one(2), minute, hour))
		if c.nextFree == 0 || next < c.nextFree {
			c.nextFree = next
		}
		at, expiry := min(until, c.nextFree), c.nextExpiry()
		if up && expiry < at {
			c.moveClock(max(expiry, c.now))
			c.sweep()
			continue
		}
		c.moveClock(at)
		if at < c.nextFree {
			return
		}
		c.nextFree = 0
		if c.busy {
			c.request(1, 0, credits, c.quota)()
			c.rest(false)
		}
	}
}

// books are what the seller's API would show.
type books struct {
	Remaining, Owed, Held, Spent, Withdrawn, InDoubt int64
	Grants                                           []string
	QuotaUsed                                        int64    // with the debt
	Invoices                                         []string // also the running period
	// Notices are the percentages that the customer has reached and was told of, if a cost has counted in the running period.
	// A free request is a request too, so the busy customer learns of a debt or a new limit sooner.
	Notices []int64
}

// books reads the state without changing it. It also checks that no closed period has changed.
func (c *customer) books() books {
	now := c.logClock()
	s, _ := c.record(credits).BalanceStatement(c.book(), now, nil)
	b := books{Remaining: s.Remaining, Owed: s.Owed, Held: s.Held, Spent: s.Spent, Withdrawn: s.Withdrawn, InDoubt: s.InDoubt}
	for _, g := range s.Grants {
		b.Grants = append(b.Grants, fmt.Sprint(g.Reference, ": ", g.Left))
	}
	t := c.record(c.quota).Tally(c.quota, c.book(), 0)
	t.Roll(c.parts().At(now), c.record(c.quota).PastLimit(c.book(), c.limit))
	b.QuotaUsed = t.Used()
	for _, percent := range quietPolicy.NotifyAt {
		if c.charged == t.Part && 100*b.QuotaUsed >= percent*c.limit {
			c.check(slices.Contains(c.notices, quietNotice{t.Part, percent, c.limit}), "%d of %d have no notice at %d %%", b.QuotaUsed, c.limit, percent)
			b.Notices = append(b.Notices, percent)
		}
	}

	closed := map[string]int64{}
	for _, p := range c.statements() {
		if p.Served+p.InDoubt == 0 {
			continue
		}
		from, until := p.Bounds()
		name := timeText(from) + " to " + timeText(until)
		b.Invoices = append(b.Invoices, fmt.Sprint(name, ": ", p.Served, ", in doubt ", p.InDoubt))
		if until <= c.closedUntil {
			c.check(p.Served == c.closed[name], "a closed period changes: %s had %d, and has %d", name, c.closed[name], p.Served)
		}
		closed[name] = p.Served
	}
	c.closed, c.closedUntil = closed, now
	c.trace("%+v", b)
	return b
}

func timeText(at int64) string { return time.UnixMilli(at).UTC().Format("2006-01-02 15:04:05.000") }
