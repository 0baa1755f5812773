package policy

import (
	"context"
	"slices"
	"sync"
	"time"

	"sluice/authapi/policy/price"
	"sluice/authapi/traffic/meter"
	"sluice/authapi/traffic/requestlog"
	"sluice/limiter"
	"sluice/raftfsm/state"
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
	kept   bool            // it outlives its Decision
	// advances is set if an item has a running advance.
	advances *runningAdvances
	// undelivered is that of the Request.
	undelivered *Undelivered

	mu      sync.Mutex       // guards what follows, if the Admission is kept
	items   []item           // in the order of the Decision's policies
	charges []limiter.Charge // for each item
	units   int64            // see meter.Request.Units
	ended   bool             // units is final
	undone  bool             // the first ending was Undone
	row     *openRow         // nil unless the row waits for an upstream's answer
	buffer  []meter.Charge   // for a row's charges
	miss    TagMiss          // only a kept Admission has one
}

// TagMiss describes a paid response that has matched no row with tags; see [price.List.Misses]. The zero value is none.
type TagMiss struct {
	Policy, Tag, Listed string
	Units               int64
	HasSheet            bool // the policy has token prices
	ByModel             bool // the model would have been the tag
}

// item is what one policy charges.
type item struct {
	tariff
	policy   string // the stored name
	name     string // as the settings have it now
	shadow   bool
	reported bool        // the usage row shows it
	deferred bool        // a shadow policy has not taken its advance
	open     bool        // no ending has decided the charge yet
	paid     int64       // the final charge, once the item is no longer open
	basis    basis       // of paid; notYet if the item has charged nothing
	cause    price.Cause // set only for the basis byDefault
	unstated bool        // the answer should have stated a final cost, and has not
	paidAt   int64       // in Unix milliseconds; set only for an openRow

	running runningAdvance // zero unless a rate has taken an advance
	// finishedStream means that the response was a stream, and that the upstream has finished it.
	finishedStream bool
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
	a.limits = nil
	a.lease = nil
	a.undelivered = nil
	a.items = a.items[:0]
	a.charges = nil
	a.units = 0
	a.ended = false
	a.undone = false
	a.miss = TagMiss{}
}

// keep lets the Admission outlive its Decision.
func (a *Admission) keep() {
	a.kept = true
	// The next request overwrites the Decision's array. Without a copy, this request would settle that one's charges.
	a.charges = slices.Clone(a.charges)
}

// AwaitUpstream prepares for a request that the gateway passes on. If the request has money, slots or a tag at stake,
// the Admission is kept, and row counts even if the process is killed. Its organization is empty if no customer is billed.
func (a *Admission) AwaitUpstream(m *meter.Meter, row *meter.Request, tagged bool, clock func() time.Time) {
	atStake := func(it item) bool {
		moneyOrSlot := it.sold || it.prices != nil || it.slots
		return it.open && moneyOrSlot
	}
	tagged = tagged || slices.ContainsFunc(a.items, func(it item) bool { return it.labelsUsage() })
	if !tagged && !slices.ContainsFunc(a.items, atStake) {
		return
	}
	a.keep()
	if row.Organization != "" {
		draft := m.NewDraft(limiter.AdmittedAt(a.charges, clock()))
		a.row = &openRow{Request: *row, draft: draft, clock: clock, awaitsOutcome: true, awaitsTag: tagged}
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
		it := &a.items[i]
		if it.open && it.prices != nil {
			finders = append(finders, it.prices.AllFields)
		}
	}
	return finders
}

// Priced returns how many policies read their cost from the answer.
func (a *Admission) Priced() (policies uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range a.items {
		if a.items[i].prices != nil {
			policies++
		}
	}
	return policies
}

// AwaitsCost reports whether an enforced policy still awaits a cost from the answer.
func (a *Admission) AwaitsCost() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.ContainsFunc(a.items, func(it item) bool { return it.open && it.prices != nil && !it.shadow })
}

// holdsAdvance reports whether the i-th policy still awaits a cost from the response.
func (a *Admission) holdsAdvance(i int) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return i < len(a.items) && a.items[i].open && a.items[i].prices != nil
}

// statedCost returns what the response has stated for the i-th policy. ok is false if it has stated nothing so far.
func (a *Admission) statedCost(i int) (cost int64, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if i >= len(a.items) {
		return 0, false
	}
	return a.items[i].paid, a.items[i].basis == asStated
}

// Finish makes the charges final, and frees the slots. It returns how many policies have found no final cost in the answer.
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

// settle makes the charges final that e decides. It returns how many policies have found no final cost in the answer. Slots
// stay taken unless freeSlots is true. If the Admission is kept, the caller must hold a.mu.
func (a *Admission) settle(e *Ending, freeSlots bool) (unpriced uint64) {
	changed := false // since the draft was written
	if !a.ended {
		a.ended = true
		a.undone = e.Kind == Undone
		if e.Kind != Passed && !countsUnits(a.items, e) {
			// Otherwise the usage report would bill the route's cost for a request that spends no quota.
			a.units = 0
			changed = true
		}
	}
	for i := range a.items {
		it := &a.items[i]
		if !it.open {
			continue // a second ending must neither charge nor refund again
		}
		if it.slots && !freeSlots {
			continue
		}
		units, basis := it.pays(e)
		if basis == notYet {
			continue
		}
		// A status in the refund list is an ordinary answer, such as a 429.
		it.unstated = it.prices != nil && basis.unstated() && !it.refund.has(e.Status)
		if it.unstated {
			unpriced++
		}
		if a.row != nil {
			changed = changed || units != it.keptIfKilled()
			it.paidAt = a.row.clock().UnixMilli()
		}
		it.open = false
		it.paid, it.basis = units, basis
		if basis == byDefault {
			it.cause = e.Answer.Cause()
		}
		it.finishedStream = it.prices != nil && price.FinishedStream(e.Answer)
		a.noteTag(it, e)
		a.tellLimiter(i)
		if it.running.units > 0 {
			a.advances.remove(&a.charges[i].Bucket, it.running)
		}
	}
	if a.row != nil {
		tagIsFinal := e.Kind != Passed && e.Kind != Answering // until then, the answer's body may still bring it
		if a.row.awaitsTag && tagIsFinal {
			a.row.Tag = a.usageTag(e)
			a.row.awaitsTag = false
		}
		a.report(changed)
	}
	return unpriced
}

// labelsUsage reports whether the response's model is the usage row's tag, if the route finds none.
func (it *item) labelsUsage() bool { return it.byModel && !it.shadow }

// usageTag returns the tag of the usage row. If an enforced policy has chosen another one than the route, the row shows that.
func (a *Admission) usageTag(e *Ending) string {
	for i := range a.items {
		it := &a.items[i]
		tag := it.tag(e)
		if tag != e.Tag && !it.shadow {
			return tag
		}
	}
	return e.Tag
}

// noteTag notes whether an item has paid the price for other tags by mistake. An error or half a response may well lack its tag.
func (a *Admission) noteTag(it *item, e *Ending) {
	if !it.byTag || it.shadow || it.paid == 0 || !price.Succeeded(e.Answer) {
		return
	}
	tag := it.tag(e)
	if listed, ok := it.prices.Misses(tag); ok {
		a.miss = TagMiss{Policy: it.name, Tag: tag, Listed: listed, Units: it.paid, HasSheet: price.ByModel(it.prices), ByModel: it.byModel}
	}
}

// MissedTag returns the TagMiss of a request whose charges are final.
func MissedTag(a *Admission) TagMiss {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.miss
}

// tellLimiter replaces the advance of the i-th item with what it has paid.
func (a *Admission) tellLimiter(i int) {
	it, charge := &a.items[i], &a.charges[i]
	switch {
	case it.deferred:
		// No advance was taken. A refund or a settlement would give back units that the request never spent.
		if it.paid != 0 {
			charge.Cost = it.paid
			a.limits.Spend(*charge)
		}
	case it.paid == 0:
		a.limits.Refund(a.charges[i : i+1])
	case charge.Certain:
		a.undelivered.Add(charge)
	case it.paid != it.advance:
		a.limits.Settle(charge, it.paid)
	case it.balance, charge.Provisional, charge.Estimate:
		// The advance was right, but these need a settlement all the same. Without one, a balance or an estimate would
		// only hold the units, and a provisional charge would keep its period from being closed.
		a.limits.Settle(charge, it.paid)
	}
	if limiter.Overdue(charge) && !charge.Estimate {
		it.paid, it.basis = it.advance, fixed // its period may be closed, and has refunded nothing
	}
}

// keptIfKilled returns what the item would pay if the process died now. A draft has this amount, so that the usage report
// agrees with the quotas and balances after a crash.
func (it *item) keptIfKilled() int64 {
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
		it := &a.items[i]
		if it.reported {
			charge := meter.Charge{Policy: it.policy, Units: it.keptIfKilled(), Unstated: it.unstated, At: it.paidAt}
			charge.Overdue = a.charges[i].Estimate && limiter.Overdue(&a.charges[i])
			a.buffer = append(a.buffer, charge)
		}
	}
	row.Units = a.units
	row.Charges = a.buffer
}

// AppendCosts appends what each enforced policy has charged, for the request's record. A charge of 0 is left out, unless it has a
// reason. So are slots, and charges that a hold's settlement will decide.
func (a *Admission) AppendCosts(costs []requestlog.Cost) []requestlog.Cost {
	if a.kept {
		a.mu.Lock()
		defer a.mu.Unlock()
	}
	for i := range a.items {
		it := &a.items[i]
		free := it.paid == 0 && it.basis == fixed
		if it.basis != notYet && !free && !it.shadow && !it.held {
			costs = append(costs, requestlog.Cost{Policy: it.name, Units: it.paid, Basis: it.basisName()})
		}
	}
	return costs
}

func (it *item) basisName() string {
	if it.cause == price.Unasked {
		return requestlog.BasisUnreadableRequest
	}
	return basisNames[it.basis]
}

// PaidDefault reports whether an enforced policy has charged its default cost, and why.
func (a *Admission) PaidDefault() (cause price.Cause, paid bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range a.items {
		if it := &a.items[i]; it.basis == byDefault && !it.shadow {
			return it.cause, true
		}
	}
	return 0, false
}

// FinishedStream reports whether an enforced policy has looked for a cost in a stream that the upstream has finished. unstated means
// that it has found no final cost there.
func FinishedStream(a *Admission) (finished, unstated bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range a.items {
		if it := &a.items[i]; it.finishedStream && !it.shadow {
			finished = true
			unstated = unstated || it.unstated
		}
	}
	return finished, unstated
}

// report counts the open row if it is complete. Otherwise it writes the draft again, if its amounts have changed.
func (a *Admission) report(changed bool) {
	row := a.row
	awaitsCost := slices.ContainsFunc(a.items, func(it item) bool { return it.open && it.reported })
	a.fill(&row.Request)
	switch {
	case !awaitsCost && !row.awaitsOutcome && !row.awaitsTag:
		row.draft.Commit(&row.Request, row.clock())
		a.row = nil // a later ending must not count the request again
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
	a.limits, a.undelivered = d.limits, d.Undelivered
	// A hold without a priced policy reports its settled cost as the units. The route's cost must not come on top.
	settlementCountsUnits := d.Hold != nil && !d.priced
	if d.sold && !d.Denied && !settlementCountsUnits {
		a.units = d.cost
	}
	for range d.n {
		d.addItem()
	}
	// Slots come right after the windows. Those of a hold are in the log, so they do not depend on this node's lease.
	hasSlots := d.windows < d.n && d.policies[d.windows].isSlots()
	if hasSlots && d.Hold == nil {
		a.lease = context.Background()
		l := LimiterOf(d.limits)
		if l != nil {
			a.lease = l.QuotaLog().Lease()
		}
	}
}

// addItem hands the next charge to the Admission. The result is valid until the next call.
func (d *Decision) addItem() *item {
	a := d.admission
	i := len(a.items)
	a.items = append(a.items, item{})
	a.charges = d.charges[:i+1]

	it, p, charge := &a.items[i], d.policies[i], &d.charges[i]
	it.policy, it.name = p.Stored, p.Name
	it.shadow = p.Shadow
	it.refund = p.refund
	it.sold = d.isSold(i)
	it.balance = p.IsBalance()
	it.slots = p.isSlots()
	it.signIn = p == d.live.policies.signIn
	if d.spares(i) || d.inLog(i) {
		// The item stays closed. An ending would refund what was never taken, or charge what the log charges too.
		return it
	}

	it.open = true
	it.estimated = charge.Estimate
	it.advance = charge.Cost
	it.routeCost = charge.Cost
	it.stated = d.Stated > 0 && charge.Cost == d.Stated
	if d.readsAnswer(p) {
		it.prices = d.pricesOf(p)
		it.byTag, it.byModel = d.awaitsTag(it.prices), d.tagsByModel(it.prices)
		it.routeCost = d.cost // charge.Cost is only an estimate, and an error without a stated cost must not pay it
	}
	it.held = d.holds(p, charge)
	if it.held {
		it.least = d.fixedPrice(p, 0)
	}
	if it.prices != nil || it.held {
		d.noteAdvance(i, it)
	}
	configuredOrQuota := p.by != nil || !charge.Quota.IsZero()
	// The settlement reports a held charge, so this row would put it on the invoice twice.
	it.reported = configuredOrQuota && !it.shadow && !it.slots && !it.held
	return it
}

// End ends Sluice's own part in the request. Charges that await neither an answer nor a settlement become final, and
// the limit headers show the final ones. row gets the request's units and is counted, unless it has no organization.
// An admitted check is counted by [Undelivered.Finish].
func (d *Decision) End(m *meter.Meter, row *meter.Request, now time.Time) {
	a := d.Admission()
	if a.kept {
		a.mu.Lock()
		defer a.mu.Unlock()
	}
	// The Admission counts an open row itself, perhaps in the call of settle below. Record would count it a second time.
	hasOpenRow := a.row != nil
	if hasOpenRow {
		a.row.Outcome = row.Outcome
		a.row.awaitsOutcome = false
	}
	a.settle(&Ending{Kind: Passed}, false)
	if !hasOpenRow && row.Organization != "" {
		a.fill(row)
		if row.Outcome == state.UsageAdmitted && d.paysOnDelivery() {
			d.Undelivered.addRow(row, now)
		} else {
			m.Record(row, now)
		}
	}
	for i := range a.items {
		it := &a.items[i]
		corrected := !it.open && it.paid != it.advance
		if corrected && !it.shadow {
			d.showPaid(i, it)
		}
	}
}

// showPaid updates the i-th verdict, so that the limit headers count what the item has paid in place of its advance.
func (d *Decision) showPaid(i int, it *item) {
	shown := &d.verdicts[i]
	if it.prices == nil {
		shown.Remaining += it.advance - it.paid
		return
	}
	c := d.charges[i]
	c.Cost = 1 // the reset of a refusal depends on the cost
	v := d.limits.Peek(c)
	shown.Remaining = v.Remaining
	shown.ResetAt = v.ResetAt
	shown.ResetAtMillis = v.ResetAtMillis
}

// Charged reports whether the request was admitted, and was not undone. Call it after End.
func (d *Decision) Charged() bool { return len(d.Admission().items) > 0 && !d.admission.undone }
