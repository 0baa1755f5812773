package clustertest_test

import (
	"fmt"
	"net/http"
	"slices"
	"time"
	_ "time/tzdata" // for machines without a database of time zones
)

// This file has the rules of docs/sell for one customer. It uses none of Sluice's packages.

// billingDay is when a customer's months begin.
type billingDay struct {
	day  int
	zone *time.Location
}

// monthOf returns the billing month that contains a time.
func (b billingDay) monthOf(at time.Time) billingMonth {
	begin := func(month time.Month) time.Time {
		days := time.Date(at.Year(), month+1, 0, 0, 0, 0, 0, time.UTC).Day()
		return time.Date(at.Year(), month, min(b.day, days), 0, 0, 0, 0, b.zone)
	}
	month := at.Month() + 1
	for begin(month).After(at) {
		month--
	}
	return billingMonth{from: begin(month), until: begin(month + 1), due: begin(month + 1), last: begin(month + 1)}
}

// midnight returns when the date that a time has in its own zone begins in b's zone.
func (b billingDay) midnight(date time.Time) time.Time {
	return time.Date(date.Year(), date.Month(), date.Day(), 0, 0, 0, 0, b.zone)
}

type billingMonth struct {
	from, until time.Time
	due, last   time.Time // the dates of its original end and of its present end
}

// move changes the end of a month that is in use.
func (m *billingMonth) move(old, b billingDay, now time.Time) {
	if old.day != b.day {
		m.last = b.monthOf(slices.MaxFunc([]time.Time{b.midnight(m.due).Add(-time.Second), now}, time.Time.Compare)).until
	}
	if end := b.midnight(m.last); end.After(now) {
		m.until = end
	}
}

func (m *billingMonth) next(b billingDay) billingMonth {
	next := b.monthOf(b.midnight(m.last))
	next.from = m.until
	return next
}

type modelInvoice struct {
	billingMonth
	plan         string
	limit, spent int64
	noticed      [][2]int64 // percentages, each with its limit
}

type modelGrant struct {
	id      string
	left    int64
	expires time.Time
	end     string // "", "expired" or "revoked"
}

type modelHold struct {
	id, route string
	units     int64
	expires   time.Time
	zone      *time.Location
	// first and later are the grants that can pay. New ones join first until units are taken from the balance.
	first, later []*modelGrant
	sealed       bool
}

// modelCharge is a request or a settlement, as a usage report counts it.
type modelCharge struct {
	at    time.Time
	zone  *time.Location
	route string
	units int64
}

const lifeLowAt = 20 // less than a request costs

type modelCustomer struct {
	now      time.Time
	billing  billingDay
	plan     string
	override int64           // 0 for none
	invoices []*modelInvoice // the last one is running
	holds    []*modelHold
	charges  []modelCharge
	notices  []string

	grants                         []*modelGrant // in the order of spending
	granted, spent, owed, refunded int64
	above, warned                  bool
	refill, refilled               int64 // for each month, and in this one
	refillMonth                    billingMonth
	refillGrant                    *modelGrant
}

func (c *modelCustomer) running() *modelInvoice { return c.invoices[len(c.invoices)-1] }

// advance moves the time by less than a month.
func (c *modelCustomer) advance(now time.Time) {
	c.now = now
	if last := c.running(); now.After(last.until) {
		c.invoices = append(c.invoices, &modelInvoice{billingMonth: last.next(c.billing), plan: last.plan, limit: last.limit})
	}
	c.holds = slices.DeleteFunc(c.holds, func(h *modelHold) bool { return now.After(h.expires) })
	for _, g := range c.open() {
		if now.After(g.expires) {
			c.endGrant(g, "expired")
		}
	}
	if c.refill > 0 && now.After(c.refillMonth.until) {
		c.refillMonth, c.refilled = c.refillMonth.next(c.billing), 0
		c.setRefill(c.refill)
	}
	c.noticeLow(false)
}

func (c *modelCustomer) setBilling(b billingDay) {
	month := b.monthOf(c.now)
	if slices.ContainsFunc(c.invoices, func(v *modelInvoice) bool { return v.spent > 0 && v.until.After(month.from) }) {
		c.running().move(c.billing, b, c.now)
	} else {
		c.running().billingMonth = month
	}
	if c.refill > 0 {
		c.refillMonth.move(c.billing, b, c.now)
		c.refillGrant.expires = c.refillMonth.until
		c.sortGrants()
	}
	c.billing = b
}

func (c *modelCustomer) setPlan(plan string, limits map[string]int64) {
	if limits[c.plan] < c.override && c.override < limits[plan] {
		c.override = 0
	}
	c.plan = plan
}

// admit returns the status of a request that needs so many units. The route "data" has the quota, and "chat" the balance.
func (c *modelCustomer) admit(route string, units, limit int64) int {
	c.charges = append(c.charges, modelCharge{at: c.now, zone: c.billing.zone})
	switch {
	case route == "data":
		return c.admitToQuota(units, limit)
	case units > c.left():
		c.noticeLow(true)
		return http.StatusPaymentRequired
	case units > c.statement().Remaining:
		return http.StatusTooManyRequests
	}
	return http.StatusOK
}

// admitToQuota is admit for the route "data". Only an admitted request puts its plan and its limit on the invoice.
func (c *modelCustomer) admitToQuota(units, limit int64) int {
	v := c.running()
	free := limit - v.spent
	if units > free && units <= limit {
		c.noticeQuota(limit, true)
	}
	for _, h := range c.holds {
		if h.route == "data" {
			free -= h.units
		}
	}
	if units > free {
		return http.StatusTooManyRequests
	}
	v.plan = c.plan
	v.limit = limit
	c.noticeQuota(limit, false)
	return http.StatusOK
}

// begin returns the hold of a request that is admitted now.
func (c *modelCustomer) begin(route string, units int64) *modelHold {
	h := &modelHold{route: route, units: units, zone: c.billing.zone, first: c.open()}
	c.holds = append(c.holds, h)
	return h
}

// settle charges a cost. Under the quota, the cost must not exceed the hold, and so it never becomes a debt.
func (c *modelCustomer) settle(h *modelHold, cost int64) {
	c.holds = slices.DeleteFunc(c.holds, func(other *modelHold) bool { return other == h })
	c.charges = append(c.charges, modelCharge{c.now, h.zone, h.route, cost})
	if h.route == "data" {
		c.running().spent += cost
		c.noticeQuota(c.running().limit, false)
		return
	}
	c.spent += cost
	c.owed += takeFrom(c.payers(h), cost)
	c.noticeLow(false)
}

func (c *modelCustomer) noticeQuota(limit int64, refused bool) {
	v := c.running()
	for _, percent := range []int64{80, 100} {
		if n := [2]int64{percent, limit}; (refused || v.spent*100 >= percent*limit) && !slices.Contains(v.noticed, n) {
			v.noticed = append(v.noticed, n)
			c.notices = append(c.notices, fmt.Sprintf("%d%% of %d from %s", percent, limit, utcText(v.from)))
		}
	}
}

func (c *modelCustomer) noticeLow(refused bool) {
	left := c.left()
	if c.above && left <= lifeLowAt || (refused || left == 0) && !c.warned {
		c.notices, c.warned = append(c.notices, "low"), true
	}
	c.above = left > lifeLowAt
}

func (c *modelCustomer) open() []*modelGrant {
	return slices.DeleteFunc(slices.Clone(c.grants), func(g *modelGrant) bool { return g.end != "" || g.left == 0 })
}

func (c *modelCustomer) left() (units int64) {
	for _, g := range c.open() {
		units += g.left
	}
	return units
}

func (c *modelCustomer) sortGrants() {
	slices.SortStableFunc(c.grants, func(a, b *modelGrant) int { return a.expires.Compare(b.expires) })
}

// payers returns the grants that pay a hold's cost, in their order.
func (c *modelCustomer) payers(h *modelHold) []*modelGrant {
	var first, later []*modelGrant
	for _, g := range c.grants {
		if slices.Contains(h.first, g) {
			first = append(first, g)
		} else if slices.Contains(h.later, g) {
			later = append(later, g)
		}
	}
	return append(first, later...)
}

func takeFrom(grants []*modelGrant, units int64) (missing int64) {
	for _, g := range grants {
		part := min(g.left, units)
		g.left, units = g.left-part, units-part
	}
	return units
}

func (c *modelCustomer) newGrant(id string, expires time.Time) *modelGrant {
	g := &modelGrant{id: id, expires: expires}
	c.grants = append(c.grants, g)
	c.sortGrants()
	for _, h := range c.holds {
		if h.sealed {
			h.later = append(h.later, g)
		} else {
			h.first = append(h.first, g)
		}
	}
	return g
}

// fill adds units to a grant. They first pay what is owed.
func (c *modelCustomer) fill(g *modelGrant, units int64) {
	g.left, c.granted, c.warned = g.left+units, c.granted+units, false
	c.owed = takeFrom([]*modelGrant{g}, c.owed)
	c.noticeLow(false)
}

func (c *modelCustomer) setRefill(amount int64) {
	c.refill = amount
	if amount <= c.refilled {
		return
	}
	if !slices.Contains(c.open(), c.refillGrant) {
		c.refillGrant = c.newGrant("", c.refillMonth.until)
	}
	c.fill(c.refillGrant, amount-c.refilled)
	c.refilled = amount
}

func (c *modelCustomer) sealHolds() {
	for _, h := range c.holds {
		h.sealed = true
	}
}

func (c *modelCustomer) endGrant(g *modelGrant, how string) {
	g.end = how
	c.sealHolds()
}

func (c *modelCustomer) refund(units int64) {
	grants := c.open()
	slices.Reverse(grants)
	c.refunded += units
	c.owed += takeFrom(grants, units)
	c.sealHolds()
	c.noticeLow(false)
}

type modelStatement struct{ Granted, Owed, Spent, Held, Expired, Withdrawn, Remaining int64 }

func (c *modelCustomer) statement() modelStatement {
	before := map[*modelGrant]int64{}
	for _, g := range c.grants {
		before[g] = g.left
	}
	var held int64
	for _, h := range c.holds {
		if h.route == "chat" {
			held += h.units - takeFrom(c.payers(h), h.units)
		}
	}
	rest := map[string]int64{}
	for _, g := range c.grants {
		rest[g.end] += g.left
		g.left = before[g]
	}
	return modelStatement{c.granted, c.owed, c.spent, held, rest["expired"], rest["revoked"] + c.refunded, rest[""]}
}

// usage returns a route's units in a month. A report may have a gap if a request near the month's start or end had another time zone.
func (c *modelCustomer) usage(route string, m billingMonth) (units int64, mayHaveGap bool) {
	for _, charge := range c.charges {
		if charge.route == route && charge.at.After(m.from) && charge.at.Before(m.until) {
			units += charge.units
		}
		for _, bound := range []time.Time{m.from, m.until} {
			if charge.at.Sub(bound).Abs() < 24*time.Hour && bound.In(charge.zone).Format("15:04") != "00:00" {
				mayHaveGap = true
			}
		}
	}
	return units, mayHaveGap
}

func utcText(at time.Time) string { return at.UTC().Format(time.RFC3339) }
