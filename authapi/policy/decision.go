package policy

import (
	"errors"
	"math/bits"
	"net/netip"
	"slices"
	"strconv"

	"github.com/valyala/fasthttp"

	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// mostCharges is MaxCharges with room for a key's ceiling, for a narrower limit of each further key in its chain of makers, and for
// the limit of guardUnpaid.
const mostCharges = MaxCharges + state.MaxKeyChain + 1

// Request is what a Decision has to know of a request, apart from who pays.
type Request struct {
	Route *route.CompiledRoute // nil if no configured route covers the request
	Sent  *route.CompiledRoute // of the path as it came; Route may be that of another reading
	From  netip.Addr
	// Claimed means that the address is only the word of the payer's organization. A policy by address then has a separate
	// bucket for it, or anybody could use up the limit of any address.
	Claimed bool
	// NoDraw makes Take return ErrWouldWait if the request has a quota and would have to wait.
	NoDraw bool
	// Proxied means that the gateway will see the answer. Only then does a policy take its advance.
	Proxied bool
	// Denied means that the request lacks a permission, so that it spends no quota and no limit that others share.
	Denied bool
	// Serves means that the request is for an application, and not for Sluice's own API. Only then does it take slots and spend
	// balances.
	Serves  bool
	Methods route.Methods
	// Now is the request's time, and Expires is when its key expires, or 0. Both are in Unix milliseconds.
	Now, Expires int64
	// BodyBytes is the most that the body of a proxied request can have.
	BodyBytes int64
	// Stated is the cost that a service states, or 0. The policies with a price charge it. If there are none, all do.
	Stated int64
	// Tag is the tag that a service states, or "".
	Tag string
	// Hold is nil unless a service will state the cost later. A request that is Denied has none.
	Hold *Hold
	// Trust says which buckets take Stated and Hold.
	Trust Trust
}

// Decision holds the charges and verdicts of one request. The layer's policy comes first, then the enforced configured
// policies, then the shadow policies that were charged. What an admitted request has taken belongs to its [Admission].
type Decision struct {
	Request

	limits Limits
	live   *Set
	payer  *Payer // nil without a good credential

	n         int // enforced
	windows   int // how many of them are neither slots nor balances
	shadows   int
	policies  [mostCharges]*Limit
	charges   [mostCharges]limiter.Charge
	verdicts  [mostCharges]limiter.Verdict
	rates     subset     // the buffer of takeRates
	admission *Admission // reused, unless it is kept

	cost   int64 // of the route
	sold   bool  // the request is for something that quotas pay for
	priced bool  // a service states the cost, and a policy with a price selects the request
	guard  int   // the position of the limit of guardUnpaid, or 0
	// waived is a limit that the request does not spend even if it is in policies, or nil; see GatherService and addAddress.
	waived *Limit
	// routeCost is the cost before a service has raised it. Only GatherPayer sets it.
	routeCost int64

	set        *policySet  // nil: the layer's policy is alone
	made       packedLimit // a limit that exists only for this request
	key        keyLimits
	overridden [mostCharges]packedLimit // by the position in policies
	// Buffers for a bucket's subject. Local variables would escape to the heap.
	subject []byte
	address [16]byte
	text    []byte // room for the value of a header
}

// Reset empties the decision, so that it keeps neither settings nor a credential alive.
func (d *Decision) Reset() { d.Begin(nil, nil, &Request{}) }

// Begin starts the decision about a request. One of the Gather methods comes next.
func (d *Decision) Begin(limits Limits, set *Set, r *Request) {
	d.Request, d.limits, d.live, d.payer, d.set = *r, limits, set, nil, nil
	d.n, d.windows, d.shadows, d.guard = 0, 0, 0, 0
	d.cost, d.sold, d.priced, d.waived = 0, false, false, nil
	if d.admission != nil && !d.admission.kept {
		d.admission.reset()
	} else {
		d.admission = nil
	}
}

// Len returns the number of enforced policies that count the request.
func (d *Decision) Len() int { return d.n }

// At returns the name, the charge and the outcome of the i-th enforced policy. The caller must not change the charge.
func (d *Decision) At(i int) (name string, charge *limiter.Charge, outcome limiter.Outcome) {
	return d.policies[i].Name, &d.charges[i], d.verdicts[i].Outcome
}

// add appends an enforced policy. Compile ensures that there is room.
func (d *Decision) add(p *Limit, charge limiter.Charge) {
	if !windowless(p.Rule) {
		charge.Provisional = d.Proxied && !charge.Quota.IsZero()
		d.windows++
	}
	charge.Cost = d.advance(p, &charge)
	d.policies[d.n] = p
	d.charges[d.n] = charge
	d.verdicts[d.n] = limiter.Verdict{}
	d.n++
}

// counted returns what the request can be counted by.
func (d *Decision) counted() subjectOf {
	s := subjectOf{address: web.AddressKey(d.From, &d.address), claimed: d.Claimed, buf: d.subject}
	if d.Route != nil {
		s.route = d.Route.Name
	}
	if p := d.payer; p != nil {
		s.key, s.self, s.user, s.organization, s.owner = p.key, p.self, p.user, p.organization, p.owner
		s.userTenant, s.organizationTenant, s.billing = p.userTenant, p.organizationTenant, p.terms.billing
		s.plan, s.organizationPlan = d.live.StoredPlan(p.terms.plan), d.live.StoredPlan(p.terms.organizationPlan)
	}
	return s
}

// addID appends p, which is a layer's policy, and counts by an id.
func (d *Decision) addID(p *Limit, id string, of Tenant, cost int64) {
	d.subject = append(d.subject[:0], id...)
	d.add(p, NewCharge(d.limits, p.Space, p.Rule, d.subject, of, cost))
}

// applied returns a configured policy with the limit that it has for this request, or nil if it does not count the request.
// The result is valid for the next free position.
func (d *Decision) applied(p *Limit) *Limit {
	switch {
	case !d.selects(p), d.skips(p), d.costsNothing(p), d.protects(p):
		return nil
	case d.payer == nil:
		return p
	}
	return d.payer.terms.apply(p, d.Now, &d.overridden[d.n+d.shadows])
}

// gatherSet adds the configured policies of a set.
func (d *Decision) gatherSet(set *policySet, cost int64) {
	if len(set.enforced) == 0 && len(set.shadow) == 0 {
		return
	}
	d.set = set
	s := d.counted()
	for _, p := range set.enforced {
		if p = d.applied(p); p == nil {
			continue
		}
		if c := p.charge(d.limits, &s, max(cost, 1)); c.Quota.IsZero() || p.isSlots() || !d.free() {
			d.add(p, c)
		}
	}
	d.subject = s.buf[:0]
}

// GatherOwn names the limit of a credential's layer, plan or key with its ceiling and its makers' limits, and no configured policy.
func (d *Decision) GatherOwn(p *Payer, cost int64) {
	d.payer = p
	limit, ceiling := d.key.of(p, d.Now)
	d.addOwn(limit, p.subject(), cost)
	if ceiling != nil {
		d.addOwn(ceiling, p.key, cost)
	}
	for i := range p.narrower {
		child := d.key.child(d.live, p, i)
		d.addOwn(child, p.narrower[i].KeyID, cost)
	}
}

// KeyQuota is the policy under which the periods of a key's own, basic and plan limits are listed.
const KeyQuota = policyAPIKey

var keyQuota = &limiter.QuotaPolicy{Name: KeyQuota}

// addOwn appends one of the payer's own limits. A key's calendar quota gets terms, so that its periods are listed. They name no owner,
// because an owner's billing day does not move these periods.
func (d *Decision) addOwn(limit *Limit, id string, cost int64) {
	p := d.payer
	d.addID(limit, id, p.tenant(), max(cost, 1))
	if c := &d.charges[d.n-1]; p.key != "" && !c.Quota.IsZero() {
		if _, ok := c.Rule.Calendar(); ok {
			c.Terms = limiter.Terms{Policy: keyQuota, Subject: limiter.QuotaSubject{Organization: p.organization, Key: id}}
			c.Terms.Plan = d.live.StoredPlan(p.terms.plan)
		}
	}
}

// GatherPayer names every limit that selects a request with a good credential. A cost of 0 spends no quota, and one unit of each rate.
func (d *Decision) GatherPayer(p *Payer, cost int64) {
	d.routeCost = cost
	set := p.group.routes[d.Route.Slot()]
	if d.Stated > 0 || d.Hold != nil {
		d.priced = slices.ContainsFunc(set.enforced, func(l *Limit) bool { return l.hasPrice() && d.selects(l) })
		cost = max(cost, 1) // the service asks for a charge, even on a free route
	}
	if !d.priced {
		cost = max(cost, d.Stated)
	}
	d.sold, d.cost = true, cost
	d.GatherOwn(p, cost)
	if d.Denied || d.free() {
		d.guardUnpaid(p)
	}
	d.gatherSet(set, cost)
}

// GatherAddress names what a request without a good credential spends from. open means that the request may pass without one.
// Otherwise only policies by address count it, so that it cannot use up a limit that others share.
func (d *Decision) GatherAddress(open bool, cost int64) {
	p := d.addressLimits().anonymous
	if !open && Never(p.Rule, cost) {
		cost = 1 // or the client would always get a 429 in place of its 401
	}
	d.gatherAddress(p, open, cost)
}

// GatherSignIn is GatherAddress with the policy for sign-ins.
func (d *Decision) GatherSignIn(open bool, cost int64) {
	d.gatherAddress(d.live.policies.signIn, open, cost)
}

// GatherDocument names the address's limit for documents, and no other policy.
func (d *Decision) GatherDocument() {
	d.addAddress(d.live.policies.documents, 1)
}

// GatherUnreadable names the address's anonymous limit, and no other policy. It is for a request that could not be parsed.
func (d *Decision) GatherUnreadable() {
	d.addAddress(d.live.policies.anonymous, 1)
}

// gatherAddress names the address's bucket under p, and the configured policies of anonymous requests.
func (d *Decision) gatherAddress(p *Limit, open bool, cost int64) {
	group := d.live.policies.failed
	if open {
		group = d.live.policies.open
	}
	d.Proxied, d.sold, d.cost = d.Proxied && open, open && d.Route != nil, cost
	d.addAddress(p, max(cost, 1))
	d.gatherSet(group.routes[d.Route.Slot()], cost)
}

// addAddress appends p, which is a layer's policy, and counts by the client's address.
func (d *Decision) addAddress(p *Limit, cost int64) {
	if d.exempt() {
		d.waived = p // every answer has the headers of a limit
	}
	d.add(p, NewCharge(d.limits, p.Space, p.Rule, web.AddressKey(d.From, &d.address), Tenant{}, cost))
}

// Take spends from all buckets that were gathered, or from none. Errors: ErrRefused; ErrMoved if other settings have come into force;
// state.ErrUnavailable if the limiter cannot decide; ErrWouldWait; a *web.Problem from a balance or slots. Call End afterwards.
func (d *Decision) Take(settings InForce, shadowed *Shadows) error {
	outcome, err := d.take(settings)
	if err != nil {
		return err
	}
	if outcome == limiter.Admitted {
		d.admit()
	}
	// The node tells the limiter of a horizon only after all earlier settings are in force. So if the limiter has opened a
	// window in which the old limits apply nowhere any more, the change is visible here.
	if outcome == limiter.Admitted && d.Hold == nil && settings.Live() != d.live {
		d.admission.Finish(Ending{Kind: Undone})
		return ErrMoved
	}
	d.count(outcome)
	switch outcome {
	case limiter.Admitted:
		if d.set != nil && len(d.set.shadow) > 0 {
			d.takeShadow(shadowed)
		}
		if d.Hold != nil {
			d.awaitSettlement()
		}
		return nil
	case limiter.Refused:
		return d.refusal()
	default:
		return state.ErrUnavailable
	}
}

// ErrWouldWait means that a Decision with NoDraw has spent and counted nothing, because it would have had to wait.
var ErrWouldWait = errors.New("the decision has to wait")

// take asks the limiter.
func (d *Decision) take(settings InForce) (limiter.Outcome, error) {
	if d.Hold != nil {
		return d.takeHold(settings)
	}
	if d.Denied || d.free() || d.Waived() {
		return d.takeRates(), nil
	}
	charges, verdicts := d.charges[:d.n], d.verdicts[:d.n]
	if d.NoDraw && slices.ContainsFunc(charges, func(c limiter.Charge) bool { return !c.Quota.IsZero() }) {
		if outcome, wouldWait := d.limits.TryTake(charges, verdicts); !wouldWait {
			return outcome, nil
		}
		return 0, ErrWouldWait
	}
	return d.limits.Take(charges, verdicts), nil
}

// Peek fills in the verdicts for the limit headers without spending. It reports whether a policy would refuse.
func (d *Decision) Peek() (refused bool) {
	for i := range d.n {
		refused = d.peekAt(i) || refused
	}
	return refused
}

// tightest returns the policy that the X-RateLimit headers show; see Tighter.
func (d *Decision) tightest() int {
	if i := d.never(); i >= 0 {
		return i
	}
	best := 0
	for i := 1; i < d.windows; i++ {
		if d.tighter(i, best) && (i != d.guard || d.verdicts[i].Outcome == limiter.Refused) {
			best = i
		}
	}
	return best
}

func (d *Decision) tighter(i, j int) bool {
	return Tighter(d.policies[i], &d.verdicts[i], d.policies[j], &d.verdicts[j])
}

// Tighter reports whether the headers should show pa rather than pb. A refusal comes first, and of two refusals the one with
// the longer wait. Otherwise the smaller remaining fraction of the limit wins. The longer window breaks a tie.
func Tighter(pa *Limit, a *limiter.Verdict, pb *Limit, b *limiter.Verdict) bool {
	longer := pa.Rule.Length() > pb.Rule.Length()
	switch refusedA, refusedB := a.Outcome == limiter.Refused, b.Outcome == limiter.Refused; {
	case refusedA != refusedB:
		return refusedA
	case refusedA && a.RetryAfter != b.RetryAfter:
		return a.RetryAfter > b.RetryAfter
	case (refusedA || a.Remaining <= 0 && b.Remaining <= 0) && a.ResetAt != b.ResetAt:
		return a.ResetAt > b.ResetAt // the next request has to wait for both
	case refusedA:
		return longer
	}
	// Compare the remaining fractions by cross-multiplying in 128 bits. A limit of 0 counts as used up.
	ah, al := bits.Mul64(uint64(max(a.Remaining, 0)), uint64(max(pb.most(), 1)))
	bh, bl := bits.Mul64(uint64(max(b.Remaining, 0)), uint64(max(pa.most(), 1)))
	if ah != bh || al != bl {
		return ah < bh || ah == bh && al < bl
	}
	return longer
}

// RetryAfter returns the longest wait among the policies that refuse, in seconds, at least 1. An earlier retry would be
// refused. It returns 0 if no wait helps.
func (d *Decision) RetryAfter() int64 {
	if d.never() >= 0 {
		return 0
	}
	wait := int64(1)
	for i := range d.n {
		if v := &d.verdicts[i]; v.Outcome == limiter.Refused {
			wait = max(wait, v.RetryAfter)
		}
	}
	if d.Expires != 0 && d.Now+wait*1000 >= d.Expires {
		return 0
	}
	return wait
}

// ErrRefused means that a limit has refused the request. It is not a Problem, so that package edge can write the 429 without allocating:
// under attack this is the most frequent answer.
var ErrRefused = errors.New("refused by a limit")

// WriteHeaders sets the limit headers: the X-RateLimit trio and window of the tightest policy, and the two fields of
// draft-ietf-httpapi-ratelimit-headers, which list all that are enforced. Slots are only in RateLimit-Policy, and balances have
// their own header.
func (d *Decision) WriteHeaders(h *fasthttp.ResponseHeader, now int64, debugHeader bool) {
	if d.n == 0 {
		return
	}
	tightest := d.tightest()
	p := d.policies[tightest]
	remaining, reset, _ := d.shown(tightest, now)
	b := d.text[:0]
	h.SetCanonical(web.HeaderLimit, p.limit)
	b = strconv.AppendInt(b[:0], remaining, 10)
	h.SetCanonical(web.HeaderRemaining, b)
	b = strconv.AppendInt(b[:0], reset, 10)
	h.SetCanonical(web.HeaderReset, b)
	h.SetCanonical(web.HeaderWindow, p.appendWindow(b[:0], d.charges[tightest].Terms.Billing, now))
	b = d.policies[0].AppendItem(b[:0], now)
	for i := 1; i < d.n && !d.policies[i].IsBalance(); i++ {
		b = d.policies[i].appendItem(append(b, ", "...), d.charges[i].Terms.Billing, now)
	}
	h.SetCanonical(web.HeaderPolicy, b)
	b = b[:0]
	for i := range d.windows {
		if i > 0 {
			b = append(b, ", "...)
		}
		remaining, _, wait := d.shown(i, now)
		b = d.policies[i].AppendState(b, remaining, wait)
	}
	h.SetCanonical(web.HeaderRateLimit, b)
	if left := d.leastBalance(); left >= 0 {
		h.SetCanonical(web.HeaderBalance, strconv.AppendInt(b[:0], left, 10))
	}
	d.text = b[:0]
	if !debugHeader || d.verdicts[0].Outcome == 0 {
		return
	}
	if d.verdicts[0].Waited {
		h.SetCanonical(web.HeaderDebug, web.ValueWaited)
	} else {
		h.SetCanonical(web.HeaderDebug, web.ValueNotWaited)
	}
}

// AppendState appends the policy's item of RateLimit. Versions 8 to 11 of the draft call the available units r and the seconds
// that they are for t; version 12 calls them a and w, and its clients ignore an item without a. Both ignore parameters that
// they do not know.
func (p *Limit) AppendState(b []byte, available, window int64) []byte {
	b = strconv.AppendInt(append(b, p.head...), available, 10)
	b = strconv.AppendInt(append(b, ";t="...), window, 10)
	b = strconv.AppendInt(append(b, ";a="...), available, 10)
	return strconv.AppendInt(append(b, ";w="...), window, 10)
}

// shown calls Shown for the i-th policy.
func (d *Decision) shown(i int, now int64) (remaining, reset, wait int64) {
	return d.policies[i].Shown(&d.verdicts[i], now)
}

// Shown returns a verdict's values for the headers: the units left, the reset in Unix seconds, and the seconds to wait. The
// reset of a refusal is when the request passes. Otherwise it is when the whole limit is there again.
func (p *Limit) Shown(v *limiter.Verdict, now int64) (remaining, reset, wait int64) {
	remaining, reset = min(max(v.Remaining, 0), p.most()), Reset(p.Rule, v, now)
	wait = max(reset-now, 0)
	if p.Rule.Algorithm == limiter.SlidingWindow && wait == p.Rule.Window+1 {
		wait-- // reset is rounded up, and now down
	}
	if v.Outcome == limiter.Refused {
		wait = max(v.RetryAfter, 1) // it must not be longer than Retry-After
	}
	return remaining, reset, wait
}
