package policy

import (
	"context"
	"slices"
	"sync"
	"time"

	"sluice/authapi/policy/price"
	"sluice/authapi/usage/meter"
	"sluice/limiter"
)

// Admission owns the charges, the slots and the usage row of one request. Callers only say how the request has ended.
// The first ending that decides a charge makes it final, and the limiter and the row get the same number. Later endings
// change nothing.
//
// A request that was not admitted has an Admission without charges. An Admission ends with its Decision, unless it is
// kept. A kept one is safe for concurrent use.
type Admission struct {
	limits Limits
	lease  context.Context // nil unless the request has slots on this node
	kept   bool

	mu      sync.Mutex       // guards what follows, if the Admission is kept
	items   []item           // in the order of the Decision's policies
	charges []limiter.Charge // for each item
	units   int64            // see meter.Request.Units
	ended   bool             // units is final
	undone  bool
	row     *openRow       // nil unless the row waits for an upstream's answer
	buffer  []meter.Charge // for a row's charges
}

// item is what one policy charges.
type item struct {
	tariff
	policy   string
	shadow   bool
	reported bool // the row shows it
	deferred bool // a shadow policy has not taken its advance
	open     bool
	paid     int64 // once it is no longer open
	paidAt   int64 // in Unix milliseconds; set only for an openRow
}

// openRow is the usage of a request that the gateway passes on. It is counted once its outcome, its charges and its tag
// are known. Until then, the meter has a draft.
type openRow struct {
	meter.Request
	draft                    meter.Draft
	clock                    func() time.Time
	awaitsOutcome, awaitsTag bool
}

// reset empties an Admission that is not kept.
func (a *Admission) reset() {
	a.limits, a.lease, a.items, a.charges = nil, nil, a.items[:0], nil
	a.units, a.ended, a.undone = 0, false, false
}

// keep lets the Admission outlive its Decision.
func (a *Admission) keep() { a.kept, a.charges = true, slices.Clone(a.charges) }

// AwaitUpstream prepares for a request that the gateway passes on. If the request has money, slots or a tag at stake,
// the Admission is kept, and row counts even if the process is killed. Its organization is empty if no customer is billed.
func (a *Admission) AwaitUpstream(m *meter.Meter, row *meter.Request, tagged bool, clock func() time.Time) {
	atStake := func(it item) bool { return it.open && (it.sold || it.slots || it.prices != nil) }
	if !tagged && !slices.ContainsFunc(a.items, atStake) {
		return
	}
	a.keep()
	if row.Organization != "" {
		a.row = &openRow{Request: *row, draft: m.NewDraft(clock()), clock: clock, awaitsOutcome: true, awaitsTag: tagged}
		a.report(true)
	}
}

// Kept reports whether the Admission may be used after its call has ended.
func (a *Admission) Kept() bool { return a.kept }

// Lease returns a context that is cancelled when this node may no longer use the request's slots. The request must then
// be cancelled too. Lease returns nil for a request without slots.
func (a *Admission) Lease() context.Context { return a.lease }

// Finders returns the finders of the policies that still await a cost from the answer.
func (a *Admission) Finders() (finders []*price.Finder) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range a.items {
		if it := &a.items[i]; it.open && it.prices != nil {
			finders = append(finders, it.prices.AllFields)
		}
	}
	return finders
}

// Finish makes the charges final, and frees the slots. It returns how many policies have charged their default cost.
func (a *Admission) Finish(e Ending) (unpriced uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.settle(&e, true)
}

// Charge is Finish while the upstream may still work, so the request keeps its slots. It makes only the charges final
// that e decides. They then show in the limit headers.
func (a *Admission) Charge(e Ending) (unpriced uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.settle(&e, false)
}

// settle makes the charges final that e decides.
func (a *Admission) settle(e *Ending, freeSlots bool) (unpriced uint64) {
	changed := false // since the draft was written
	if !a.ended {
		a.ended, a.undone = true, e.Kind == Undone
		if e.Kind != Passed && !countsUnits(a.items, e) {
			a.units, changed = 0, true
		}
	}
	for i := range a.items {
		it := &a.items[i]
		if !it.open || it.slots && !freeSlots {
			continue
		}
		units, basis := it.pays(e)
		if basis == notYet {
			continue
		}
		if basis == byDefault {
			unpriced++
		}
		if a.row != nil {
			changed, it.paidAt = changed || units != it.counted(), a.row.clock().UnixMilli()
		}
		it.open, it.paid = false, units
		a.tellLimiter(i)
	}
	if row := a.row; row != nil {
		if row.awaitsTag && e.Kind != Passed && e.Kind != Answering {
			row.Tag, row.awaitsTag = e.Tag, false
		}
		a.report(changed)
	}
	return unpriced
}

// tellLimiter replaces the advance of the i-th item with what it has paid.
func (a *Admission) tellLimiter(i int) {
	it, charge := &a.items[i], &a.charges[i]
	switch {
	case it.deferred && it.paid == 0:
	case it.deferred:
		charge.Cost = it.paid
		Spend(a.limits, *charge)
	case it.paid == 0:
		a.limits.Refund(a.charges[i : i+1])
	case it.paid != it.advance, it.balance, charge.Provisional:
		Settle(a.limits, charge, it.paid)
	}
}

// counted returns what the limiter would keep of the item if the process died now.
func (it *item) counted() int64 {
	if !it.open {
		return it.paid
	}
	units, _ := it.pays(&Ending{Kind: Killed})
	return units
}

// fill puts the units and the charges into a row. The charges are valid until the next call.
func (a *Admission) fill(row *meter.Request) {
	a.buffer = a.buffer[:0]
	for i := range a.items {
		if it := &a.items[i]; it.reported {
			a.buffer = append(a.buffer, meter.Charge{Policy: it.policy, Units: it.counted(), Advance: it.advance, At: it.paidAt})
		}
	}
	row.Units, row.Charges = a.units, a.buffer
}

// report counts the open row if it is complete. Otherwise it brings the draft up to date.
func (a *Admission) report(changed bool) {
	row := a.row
	awaitsCost := slices.ContainsFunc(a.items, func(it item) bool { return it.open && it.reported })
	a.fill(&row.Request)
	switch {
	case !awaitsCost && !row.awaitsOutcome && !row.awaitsTag:
		row.draft.Commit(&row.Request, row.clock())
		a.row = nil
	case changed:
		row.draft.Write(&row.Request)
	}
}

// Admission returns the owner of what the request has taken. Begin starts a new one.
func (d *Decision) Admission() *Admission {
	if d.admission == nil {
		d.admission = new(Admission)
	}
	return d.admission
}

// admit hands what the enforced policies have taken to the Admission.
func (d *Decision) admit() {
	a := d.Admission()
	a.limits = d.limits
	if d.sold && !d.Denied && (d.Hold == nil || d.priced) { // otherwise the settlement counts the units
		a.units = d.cost
	}
	for range d.n {
		d.addItem()
	}
	if d.Hold == nil && d.windows < d.n && d.policies[d.windows].isSlots() {
		a.lease = context.Background()
		if l := LimiterOf(d.limits); l != nil {
			a.lease = l.QuotaLog().Lease()
		}
	}
}

// addItem hands the next charge to the Admission.
func (d *Decision) addItem() *item {
	a := d.admission
	i := len(a.items)
	a.items, a.charges = append(a.items, item{}), d.charges[:i+1]
	it, p, charge := &a.items[i], d.policies[i], &d.charges[i]
	it.policy, it.shadow, it.refund = p.Stored, p.Shadow, p.refund
	it.sold, it.balance, it.slots, it.signIn = d.isSold(i), p.IsBalance(), p.isSlots(), p == d.live.policies.signIn
	if d.spares(i) || d.inLog(i) {
		return it
	}
	it.open, it.advance, it.route, it.held = true, charge.Cost, charge.Cost, d.holds(p, charge)
	if d.readsAnswer(p) {
		it.prices, it.route = d.pricesOf(p), d.cost
		it.byTag = d.awaitsTag(it.prices)
	}
	if it.held {
		it.least = d.fixedPrice(p, 0)
	}
	configured := p.by != nil
	it.reported = (configured || !charge.Quota.IsZero()) && !it.shadow && !it.slots && !it.held
	return it
}

// End ends Sluice's own part in the request. Charges that await neither an answer nor a settlement become final, and
// the limit headers show the final ones. row gets the request's units and is counted, unless it has no organization.
func (d *Decision) End(m *meter.Meter, row *meter.Request, now time.Time) {
	a := d.Admission()
	if a.kept {
		a.mu.Lock()
		defer a.mu.Unlock()
	}
	waits := a.row != nil
	if waits {
		a.row.Outcome, a.row.awaitsOutcome = row.Outcome, false
	}
	a.settle(&Ending{Kind: Passed}, false)
	if !waits && row.Organization != "" {
		a.fill(row)
		m.Record(row, now)
	}
	for i := range a.items {
		if it := &a.items[i]; !it.open && it.paid != it.advance && !it.shadow {
			d.showPaid(i, it)
		}
	}
}

// showPaid updates the limit headers of the i-th policy.
func (d *Decision) showPaid(i int, it *item) {
	shown := &d.verdicts[i]
	if it.prices == nil {
		shown.Remaining += it.advance - it.paid
		return
	}
	c := d.charges[i]
	c.Cost = 1 // the reset of a refusal depends on the cost
	v := d.limits.Peek(c)
	shown.Remaining, shown.ResetAt, shown.ResetAtMillis = v.Remaining, v.ResetAt, v.ResetAtMillis
}

// Charged reports whether the request was admitted, and was not undone. Call it after End.
func (d *Decision) Charged() bool { return len(d.Admission().items) > 0 && !d.admission.undone }
