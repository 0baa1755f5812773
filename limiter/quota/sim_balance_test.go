package quota_test

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"sluice/limiter/allowance"
	"sluice/limiter/calendar"
	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

const (
	simLease     = 800 * time.Millisecond
	simDeadAfter = simLease * 3 / 2
	simRoom      = 1000
	yearLimit    = 150
)

var (
	creditsName = quota.BalanceName{Organization: "seller", Policy: "credits", By: quota.ByOwner, Subject: "customer"}
	credits     = creditsName.ID()
	slots       = rule.NewQuotaID("seller", "parallel", rule.Rule{Algorithm: quota.SlotsAlgorithm}, nil)
	yearly      = rule.NewQuotaID("seller", "yearly", rule.Rule{Algorithm: rule.FixedWindow, Window: int64(calendar.Year)}, nil)
)

// shop is a schedule with one balance, one limit of slots and one quota. It has the same log, nodes and faults as any other schedule.
// sim_balance_truth_test.go has its checks.
type shop struct {
	*world
	slotLimit, mostSlots  int64
	refill                quota.Refill
	watch                 quota.LeaseWatch
	calls                 []*call
	references            []string
	yearLimit, mostYearly int64
	terms                 rule.Terms // of the quota

	// The truth.
	granted   map[string]int64   // by reference or period
	spent     map[quota.ID]int64 // all costs
	covered   map[quota.ID]int64 // the costs up to their holds
	refusedAt map[*process]int64 // the last 402 that the log has confirmed

	slotRefusedAt int64 // by the monotonic clock
	refilledUntil int64 // when granted last got the refills
}

// call is a client's call. It holds units of one or more records: on a node, or through the log if process is nil.
type call struct {
	parts      []*charge
	hold, cost int64
	state      int
	reason     rule.Reason // why it was not admitted

	process       *process
	wake          chan struct{}
	arrivedAt     int // the last entry of the log
	admittedAt    int // the last entry that the node had applied when the balance admitted the call
	runFor, since int // ticks

	id         quota.HoldID
	price      int64 // fixed, of the first part
	validUntil int64 // the true time until which the client relies on its hold
}

func newShop(w *world) *shop {
	return &shop{
		world: w, slotLimit: 1 + w.Int64N(4), granted: map[string]int64{}, spent: map[quota.ID]int64{}, covered: map[quota.ID]int64{},
		refusedAt: map[*process]int64{}, yearLimit: yearLimit,
	}
}

func runShop(w *world) {
	s := newShop(w)
	w.onPoll, w.onCommit = append(w.onPoll, s.poll), append(w.onCommit, s.checkEntry)
	if w.one(3) {
		s.refill = quota.Refill{Amount: 5 + w.Int64N(40), Window: 2}
	}
	s.commitChange(&quota.BalanceChange{Create: true, Refill: &s.refill})
	if w.one(8) {
		s.fillDisk(oneOf(w, w.nodes...))
	}
	s.grant()
	for harmEvery, callEvery := 3+w.IntN(12), 1+w.IntN(3); w.ticks < 2*faultyTicks; s.step() {
		if w.now += tickMillis; w.one(6) {
			w.leaderSkew = w.skew(w.wildLeader)
		}
		if w.one(callEvery) {
			s.act()
		}
		if w.one(harmEvery) {
			w.harm(oneOf(w, w.nodes...), w.subjects[0])
		}
	}
	s.checkCalm()
	if w.one(3) {
		s.checkRestore()
	}
}

// fillDisk restarts a node with a file that often cannot grow.
func (s *shop) fillDisk(n *node) {
	grow := n.file.Grow
	n.file.Grow = func() (allowance.Page, error) {
		if !s.calm && !s.one(4) {
			return allowance.Page{}, errors.New("the disk is full")
		}
		return grow()
	}
	s.kill(n)
	s.start(n)
}

// step is one tick, with the leader's work.
func (s *shop) step() {
	for _, n := range s.nodes {
		if n.process != nil {
			s.poll(n) // a lease may have ended
		}
	}
	c := &quota.Sweep{Lapses: s.watch.Overdue(s.book(), time.Duration(s.mono), simDeadAfter), Margin: 2 * maxSkew}
	s.calls = slices.DeleteFunc(s.calls, func(c *call) bool { return c.state == ended })
	for _, h := range s.calls {
		if h.process == nil && h.state == running && s.now >= h.validUntil-4*maxSkew { // the state machine must check the time
			c.Holds = append(c.Holds, h.id)
		}
	}
	if c.Len() > 0 {
		succeed(s.proposer(s.leaderSkew).DateSweep(c))
		s.propose(func(rules *quota.Rules) { succeed(rules.Sweep(c)) })
	}
	s.tick()
}

// act does one thing that a client or the seller may do.
func (s *shop) act() {
	switch x, up := s.IntN(100), s.up(); {
	case x < 8:
		s.grant()
	case x < 11:
		s.change(&quota.BalanceChange{Revoke: new(quota.GrantIDOf(credits, oneOf(s.world, s.references...)))})
	case x < 12:
		s.change(&quota.BalanceChange{Clear: true})
	case x < 13:
		s.slotLimit = 1 + s.Int64N(4)
	case x < 25:
		s.openHold(s.randomCall())
	case x < 40 && len(s.calls) > 0:
		if c := oneOf(s.world, s.calls...); c.process == nil {
			s.changeHold(c, &quota.HoldChange{Cost: c.cost, TTL: pick[int64](s.one(4), 500, 0)})
		}
	case len(up) > 0:
		s.call(oneOf(s.world, up...), s.randomCall())
	}
}

func (s *shop) grant() {
	g := &quota.NewGrant{Reference: fmt.Sprint(len(s.references)), Amount: 1 + s.Int64N(80), ExpiresAt: pick(s.one(3), s.now+s.Int64N(3000), 0)}
	s.references = append(s.references, g.Reference)
	s.change(&quota.BalanceChange{Grant: g})
}

// proposer returns the dates of a node whose clock has this error.
func (s *shop) proposer(skew int64) quota.Proposer {
	read := func(key []byte) ([]byte, error) { return s.log.Get(key), nil }
	return must(quota.NewProposer(read, s.now+skew, false))
}

// dated completes a change of the balance, as a node would.
func (s *shop) dated(c *quota.BalanceChange) *quota.BalanceChange {
	b := cmp.Or(s.record(s.log.last(), credits).Balance, &quota.Balance{Name: creditsName})
	s.proposer(oneOf(s.world, s.nodes...).skew).DateBalance(c, b)
	return c
}

// commitChange changes the balance without any fault of the network.
func (s *shop) commitChange(c *quota.BalanceChange) {
	s.dated(c)
	s.commit(func(rules *quota.Rules) { rules.ChangeBalance(c, simRoom) })
}

func (s *shop) change(c *quota.BalanceChange) {
	s.dated(c)
	s.propose(func(rules *quota.Rules) {
		if rules.ChangeBalance(c, simRoom) == quota.Done && c.Grant != nil {
			s.granted[c.Grant.Reference] = c.Grant.Amount
		}
	})
}

func (s *shop) randomCall() *call {
	ids := oneOf(s.world, []quota.ID{credits}, []quota.ID{credits}, []quota.ID{slots}, []quota.ID{slots, credits}, []quota.ID{yearly, slots, credits})
	c := s.newCall(1+s.Int64N(pick[int64](s.one(6), 30, 4)), ids...)
	if s.one(2) {
		c.runFor, c.cost = s.IntN(60), s.Int64N(1+pick(s.overages, 3*c.hold, c.hold))
	}
	return c
}

func (s *shop) newCall(hold int64, ids ...quota.ID) *call {
	c := &call{hold: hold, cost: hold, wake: make(chan struct{}, 1), arrivedAt: s.log.last()}
	s.mostSlots, s.mostYearly = max(s.mostSlots, s.slotLimit), max(s.mostYearly, s.yearLimit)
	for _, id := range ids {
		limit := map[quota.ID]int64{slots: s.slotLimit, yearly: s.yearLimit}[id]
		part := rule.Charge{Quota: id, Rule: id.Rule(limit), Cost: pick(id == slots, 1, hold), Terms: s.terms}
		part.Estimate = s.estimates()
		c.parts = append(c.parts, &charge{Request: allowance.Request{Charge: part, Wake: c.wake}})
	}
	s.calls = append(s.calls, c)
	return c
}

// estimates reports whether the schedule's calls tell the quota that their holds are estimates.
func (s *shop) estimates() bool { return s.loss%4 != 0 }

func (c *call) has(id quota.ID) bool {
	return slices.ContainsFunc(c.parts, func(p *charge) bool { return p.Charge.Quota == id })
}

func (s *shop) openHold(c *call) {
	var parts []allowance.Request
	for _, p := range c.parts {
		parts = append(parts, p.Request)
	}
	var h *quota.Hold
	outcome := rule.Undecided
	if n := oneOf(s.world, s.nodes...); n.process != nil {
		h, outcome = n.NewHold(s.clock(n), parts)
	}
	if outcome == rule.Undecided {
		c.state = ended
		return
	}
	h.ExpiryCost = pick(s.one(2), c.hold, 0)
	if s.ticks%3 == 0 && len(h.Parts) > 0 {
		c.price = h.Parts[0].Item.Need
		h.Parts[0].Least = c.price
	}
	c.id = quota.NewHoldID("seller", [16]byte{byte(s.ticks)})
	s.changeHold(c, &quota.HoldChange{Open: h, TTL: 200 + s.Int64N(1000)})
}

func (s *shop) changeHold(c *call, change *quota.HoldChange) {
	change.ID, change.Organization = c.id, "seller"
	if change.Open == nil {
		h := decoded[quota.Hold](s.log, s.log.last(), quota.HoldKey(c.id))
		succeed(s.proposer(oneOf(s.world, s.nodes...).skew).DateHold(change, h))
	}
	s.propose(func(rules *quota.Rules) {
		if change.Open != nil && c.state == ended { // no proposal is late by the hour for which a hold is remembered
			return
		}
		before := decoded[quota.Hold](s.log, s.log.last(), quota.HoldKey(c.id))
		outcome, _ := rules.ChangeHold(change, simRoom)
		s.trace("hold %x: %+v gives %q", c.id[8], *change, outcome)
		switch {
		case outcome != quota.Done:
		case change.Open != nil:
			c.validUntil = s.now + change.TTL
			s.begin(c)
		case before.End == quota.HoldExpired:
			s.check(change.TTL == 0 && before.Cost == 0, "an expired hold is renewed, or charged twice")
			c.state, c.hold = running, 0 // nothing covers a late cost
			s.end(c, change.Cost)
		case change.TTL == 0:
			s.end(c, change.Cost)
		case s.now < c.validUntil:
			c.validUntil = max(c.validUntil, s.now+change.TTL)
		}
	})
}

// call gives a call to a node.
func (s *shop) call(n *node, c *call) *call {
	s.trace("%s gets a call for %d, slots %t, credits %t", n.name, c.hold, c.has(slots), c.has(credits))
	c.process = n.process
	for _, p := range c.parts {
		if p.waits = n.Hold(s.clock(n), &p.Request, true); !p.waits {
			s.checkVerdict(n, c, p, false)
		}
	}
	s.poll(n)
	return c
}

// poll moves a node's calls on as far as possible.
func (s *shop) poll(n *node) {
	for slices.ContainsFunc(s.calls, func(c *call) bool { return c.process == n.process && c.state != ended && s.move(n, c) }) {
	}
}

// move takes a call to its next state, and reports whether that was due.
func (s *shop) move(n *node, c *call) bool {
	t, waits := s.clock(n), false
	for _, p := range c.parts {
		if p.waits {
			if p.waits, _ = n.Poll(t, &p.Request); !p.waits {
				s.checkVerdict(n, c, p, true)
			}
		}
		waits, c.reason = waits || p.waits, max(c.reason, p.Verdict.Reason)
	}
	switch {
	case c.reason != 0:
		for _, p := range c.parts {
			n.Release(t, &p.Request)
		}
		c.state = ended
	case c.state == waiting && !waits:
		s.commitCall(n, c)
	case c.state == running && (s.ticks >= c.since+c.runFor || c.has(slots) && t.Mono >= n.LeaseEnd() && !s.off.Lacks(quota.CancelAtLeaseEnd)):
		s.trace("%s settles a hold of %d at %d", n.name, c.hold, c.cost)
		for _, p := range c.parts {
			n.Settle(t, &p.Charge, c.cost)
		}
		s.end(c, c.cost)
	default:
		return false
	}
	return true
}

// commitCall starts a call whose parts all hold their units. Like the limiter, it undoes them all if one fails.
func (s *shop) commitCall(n *node, c *call) {
	for _, p := range c.parts {
		if !n.Commit(s.clock(n), &p.Request) {
			c.state, c.reason = ended, rule.ReasonDraw
		}
	}
	if c.state != ended {
		s.begin(c)
		return
	}
	for _, p := range c.parts {
		n.Settle(s.clock(n), &p.Charge, 0)
	}
}
