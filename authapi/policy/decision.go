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

// mostCharges is MaxCharges plus capacity for a key's ceiling, for a narrower limit of each further key among its ancestors, and for
// the limit of guardUnpaid.
const mostCharges = MaxCharges + state.MaxKeyChain + 1

// Request is what a Decision needs to know about a request, apart from who pays.
type Request struct {
	Route *route.CompiledRoute // nil if no configured route covers the request
	Sent  *route.CompiledRoute // matches the path as sent; Route may match another interpretation of it
	From  netip.Addr
	// Claimed means that the payer's organization has supplied the address, which is not verified. A policy by address then has a separate
	// bucket for it. Otherwise any caller could use up the limit of any address.
	Claimed bool
	// NoDraw makes Take return ErrWouldWait if the request has a quota and would have to wait.
	NoDraw bool
	// Proxied means that the gateway will see the response. Only then does a policy take its advance.
	Proxied bool
	// Denied means that the request is missing a permission, so that it spends no quota and no limit that others share.
	Denied bool
	// Serves means that the request is for an application, and not for Sluice's own API. Only then does it take slots and spend
	// balances.
	Serves  bool
	Methods route.Methods
	// Chosen has the values that the caller chooses. It must not be nil if Route is set.
	Chosen *route.Chosen
	// NoBasicLimit is that of the request's [route.Requirement].
	NoBasicLimit bool
	// Now is the request's time, and Expires is when its key expires, or 0. Both are in Unix milliseconds.
	Now, Expires int64
	// BodyBytes is the maximum size of a proxied request's body.
	BodyBytes int64
	// Stated is the cost that a service states, or 0. The policies with a price charge it. If there are none, all do.
	Stated int64
	// Tag is the tag that a service states, or "".
	Tag string
	// Hold is nil unless a service will state the cost later. A request that is Denied has none.
	Hold *Hold
	// Trust determines which buckets take Stated and Hold.
	Trust Trust
}

// Decision holds the charges and verdicts of one request. The layer's policy comes first, if it counts, then the enforced configured
// policies, then the shadow policies that were charged. What an admitted request has taken belongs to its [Admission].
type Decision struct {
	Request

	limits Limits
	live   *Set   // the settings that were in force when the request began
	payer  *Payer // nil without a valid credential

	// The three arrays have one entry for each policy: first the windows, then slots, balances and shadow policies.
	policies  [mostCharges]*Limit
	charges   [mostCharges]limiter.Charge
	verdicts  [mostCharges]limiter.Verdict
	n         int        // how many policies are enforced
	windows   int        // how many of those are neither slots nor balances
	shadows   int        // how many shadow policies have admitted the request
	rates     subset     // the buffer of takeRates
	admission *Admission // reused, unless it is kept

	cost    int64 // of the route, or what a service states instead
	sold    bool  // the request is for something that quotas pay for
	priced  bool  // a service states the cost, and a policy with a price selects the request
	guardAt int   // the position of the limit of guardUnpaid, or 0
	// waived is a limit that the request does not spend even if it is in policies, or nil; see GatherService and addAddress.
	waived *Limit
	// routeCost is the cost before a service has raised it. Only GatherPayer sets it.
	routeCost int64
	// ambiguous is nil unless denyAmbiguous has denied the request.
	ambiguous *web.Problem

	set        *policySet               // nil: the layer's policy is alone
	made       packedLimit              // a limit that exists only for this request
	key        keyLimits                // storage for the limits of the payer's key
	overridden [mostCharges]packedLimit // by the position in policies
	// Buffers for a bucket's subject. Local variables would escape to the heap.
	subject []byte
	address [16]byte
	text    []byte // buffer for the value of a header
}

// Reset empties the decision, so that it keeps neither settings nor a credential alive.
func (d *Decision) Reset() { d.Begin(nil, nil, &Request{}) }

// Begin starts the decision about a request. One of the Gather methods comes next.
func (d *Decision) Begin(limits Limits, set *Set, r *Request) {
	d.Request = *r
	d.limits = limits
	d.live = set
	d.payer = nil
	d.set = nil
	d.n = 0
	d.windows = 0
	d.shadows = 0
	d.guardAt = 0
	d.cost = 0
	d.sold = false
	d.priced = false
	d.waived = nil
	d.ambiguous = nil
	if d.admission != nil && !d.admission.kept {
		d.admission.reset()
	} else {
		d.admission = nil // a kept one still has the charges of an earlier request, which may be running
	}
}

// Len returns the number of enforced policies that count the request.
func (d *Decision) Len() int { return d.n }

// At returns the name, the charge and the outcome of the i-th enforced policy. The caller must not change the charge.
func (d *Decision) At(i int) (name string, charge *limiter.Charge, outcome limiter.Outcome) {
	return d.policies[i].Name, &d.charges[i], d.verdicts[i].Outcome
}

// add appends an enforced policy, and replaces the charge's cost with the policy's advance. Compile ensures that there
// is capacity. Windows must be added before slots and balances.
func (d *Decision) add(p *Limit, charge limiter.Charge) {
	if !windowless(p.Rule) {
		// The upstream's response can still change the charge, so its period must not be closed for invoices before then.
		charge.Provisional = d.Proxied && !charge.Quota.IsZero()
		charge.Estimate = d.readsAnswer(p)
		d.windows++
	}
	charge.Cost = d.advance(p, &charge)
	d.policies[d.n] = p
	d.charges[d.n] = charge
	d.verdicts[d.n] = limiter.Verdict{}
	d.n++
}

// subjectParts returns what the request can be counted by.
func (d *Decision) subjectParts() subjectParts {
	s := subjectParts{address: d.live.AddressKey(d.From, &d.address), claimed: d.Claimed, buf: d.subject}
	if d.Route != nil {
		s.route = d.Route.Name
		s.at = d.Route
		s.chosen = d.Chosen
	}
	p := d.payer
	if p == nil {
		return s
	}
	s.key = p.key
	s.self = p.self
	s.user = p.user
	s.organization = p.organization
	s.owner = p.owner
	s.userTenant = p.userTenant
	s.organizationTenant = p.organizationTenant
	s.billing = p.terms.billing
	s.plan = d.live.StoredPlan(p.terms.plan)
	s.organizationPlan = d.live.StoredPlan(p.terms.organizationPlan)
	return s
}

// addID appends p, which is a layer's policy, and counts by an id.
func (d *Decision) addID(p *Limit, id string, of Tenant, cost int64) {
	d.subject = append(d.subject[:0], id...)
	d.add(p, NewCharge(d.limits, p.Space, p.Rule, d.subject, of, cost))
}

// applied returns a configured policy with the limit that it has for this request, or nil if it does not count the request.
// An overridden limit is stored at the next free position, so the caller must add it there or drop it.
func (d *Decision) applied(p *Limit) *Limit {
	switch {
	case !d.selects(p), d.skips(p), d.costsNothing(p), d.skipsDistrusted(p):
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
	s := d.subjectParts()
	for _, configured := range set.enforced {
		p := d.applied(configured)
		if p == nil {
			continue
		}
		c := p.charge(d.limits, &s, max(cost, 1))
		quotaOrBalance := !c.Quota.IsZero() && !p.isSlots() // a charge for slots has a Quota too
		if quotaOrBalance && d.free() {
			continue // a free request must neither spend credits nor be refused because there are none
		}
		d.add(p, c)
	}
	d.subject = s.buf[:0] // the buffer may have grown
}

// GatherOwn adds the limit of a credential's layer, plan or key with its ceiling and its ancestors' limits, and no
// configured policy.
func (d *Decision) GatherOwn(p *Payer, cost int64) {
	d.payer = p
	limit, ceiling := d.key.of(p, d.Now)
	d.addOwn(limit, p.subject(), cost)
	if ceiling != nil {
		d.addOwn(ceiling, p.key, cost)
	}
	if own := d.key.ownApart(d.live, p, limit); own != nil {
		d.addID(own, p.key, p.tenant(), max(cost, 1))
	}
	d.addNarrower(p, cost)
}

// addNarrower appends the lower limits of the further keys among a key's ancestors.
func (d *Decision) addNarrower(p *Payer, cost int64) {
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
	c := &d.charges[d.n-1]
	if p.key != "" && !c.Quota.IsZero() {
		if _, ok := c.Rule.Calendar(); ok {
			c.Terms = limiter.Terms{Policy: keyQuota, Subject: limiter.QuotaSubject{Organization: p.organization, Key: id}}
			c.Terms.Plan = d.live.StoredPlan(p.terms.plan)
		}
	}
}

// GatherPayer adds every limit that selects a request with a valid credential. cost is the route's. A cost of 0 spends
// no quota, and one unit of each rate.
func (d *Decision) GatherPayer(p *Payer, cost int64) {
	d.routeCost = cost
	d.payer = p
	set := p.group.routes[d.Route.Slot()]
	d.denyAmbiguous(p.group)
	if d.Stated > 0 || d.Hold != nil {
		d.priced = slices.ContainsFunc(set.enforced, func(l *Limit) bool { return l.hasPrice() && d.selects(l) })
		cost = max(cost, 1) // the service asks for a charge, even on a free route
	}
	// If a policy has a price, the stated cost is in its units, such as tokens. Limits that count requests must then not
	// be charged that cost.
	if !d.priced {
		cost = max(cost, d.Stated)
	}
	d.sold = true
	d.cost = cost
	if d.freeOfBasic(set) {
		d.gatherKeys(p, cost)
	} else {
		d.GatherOwn(p, cost)
		d.guardUnpaid(p)
	}
	d.gatherSet(set, cost)
}

// GatherAddress adds the limits for a request without a valid credential. open means that the request may pass anonymously.
// Otherwise only policies by address count it, so that it cannot use up a limit that others share.
func (d *Decision) GatherAddress(open bool, cost int64) {
	p := d.addressLimits().anonymous
	if !open && Never(p.Rule, cost) {
		cost = 1 // otherwise the client would always get a 429 instead of its 401
	}
	d.gatherAddress(p, open, cost)
}

// GatherSignIn is GatherAddress with the policy for sign-ins.
func (d *Decision) GatherSignIn(open bool, cost int64) {
	d.gatherAddress(d.live.policies.signIn, open, cost)
}

// GatherRegistration is GatherAddress with the policy for registrations.
func (d *Decision) GatherRegistration(cost int64) {
	d.gatherAddress(d.live.policies.registration, true, cost)
}

// GatherDocument adds the address's limit for documents, and no other policy.
func (d *Decision) GatherDocument() {
	d.addAddress(d.live.policies.documents, 1)
}

// GatherUnreadable adds the address's anonymous limit, and no other policy. It is for a request that could not be parsed.
func (d *Decision) GatherUnreadable() {
	d.addAddress(d.live.policies.anonymous, 1)
}

// gatherAddress adds the address's bucket under p, and the configured policies of anonymous requests.
func (d *Decision) gatherAddress(p *Limit, open bool, cost int64) {
	group := d.live.policies.failed
	if open {
		group = d.live.policies.open
	}
	// A request that may not pass reaches no upstream, so it must pay no advance. It is not sold either: a quota that
	// counts invalid credentials must keep its charge although the request fails.
	d.Proxied = d.Proxied && open
	d.sold = open && d.Route != nil
	d.cost = cost
	set := group.routes[d.Route.Slot()]
	d.denyAmbiguous(group)
	d.addAddress(p, max(cost, 1))
	d.gatherSet(set, cost)
}

// addAddress appends p, which is a layer's policy, and counts by the client's address.
func (d *Decision) addAddress(p *Limit, cost int64) {
	if d.exempt() {
		d.waived = p // p is still added, because every response has the headers of a limit
	}
	d.add(p, NewCharge(d.limits, p.Space, p.Rule, d.live.AddressKey(d.From, &d.address), Tenant{}, cost))
}

// Take spends from all buckets that were gathered, or from none. Errors: ErrRefused; ErrMoved if other settings have come into force;
// state.ErrUnavailable if the limiter cannot decide; ErrWouldWait; a *web.Problem from a balance or slots, or for an ambiguous
// value. Call End afterwards.
func (d *Decision) Take(settings InForce, shadowed *Shadows) error {
	outcome, err := d.take(settings)
	if err != nil {
		return err
	}
	if outcome == limiter.Admitted {
		d.admit()
	}
	// The node tells the limiter of a horizon only after all earlier settings are in force. So if the limiter has opened a
	// window in which the old limits apply nowhere any more, the change is visible here. With a hold, takeHold has checked this.
	if outcome == limiter.Admitted && d.Hold == nil && settings.Live() != d.live {
		d.admission.Finish(Ending{Kind: Undone})
		return ErrMoved
	}
	d.countVerdicts(outcome)
	switch outcome {
	case limiter.Admitted:
		if d.set != nil && len(d.set.shadow) > 0 {
			d.takeShadow(shadowed)
		}
		if d.Hold != nil {
			d.awaitSettlement()
		}
		if d.ambiguous != nil {
			return d.ambiguous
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

// take spends from the enforced policies, and fills in their verdicts.
func (d *Decision) take(settings InForce) (limiter.Outcome, error) {
	if d.Hold != nil {
		return d.takeHold(settings)
	}
	if d.Denied || d.free() || d.Waived() {
		return d.takeRates(), nil
	}
	charges, verdicts := d.charges[:d.n], d.verdicts[:d.n]
	isQuota := func(c limiter.Charge) bool { return !c.Quota.IsZero() }
	if d.NoDraw && slices.ContainsFunc(charges, isQuota) {
		outcome, wouldWait := d.limits.TryTake(charges, verdicts)
		if wouldWait {
			return 0, ErrWouldWait
		}
		return outcome, nil
	}
	return d.limits.Take(charges, verdicts), nil
}

// Peek fills in the verdicts for the limit headers without spending. It reports whether a policy would refuse.
func (d *Decision) Peek() (refused bool) {
	for i := range d.n {
		refusedHere := d.peekAt(i)
		refused = refused || refusedHere
	}
	return refused
}

// tightest returns the position of the policy that the X-RateLimit headers show; see Tighter.
func (d *Decision) tightest() int {
	permanent := d.permanentRefusal()
	if permanent >= 0 {
		return permanent
	}
	best := 0
	for i := 1; i < d.windows; i++ {
		hidden := i == d.guardAt && d.verdicts[i].Outcome != limiter.Refused // see guardUnpaid
		if !hidden && d.tighter(i, best) {
			best = i
		}
	}
	return best
}

// tighter calls Tighter for the i-th and the j-th policy.
func (d *Decision) tighter(i, j int) bool {
	return Tighter(d.policies[i], &d.verdicts[i], d.policies[j], &d.verdicts[j])
}

// Tighter reports whether the headers should show pa rather than pb. A refusal wins, and of two refusals the one with
// the longer wait. Otherwise the smaller remaining fraction of the limit wins. The longer window breaks a tie.
func Tighter(pa *Limit, a *limiter.Verdict, pb *Limit, b *limiter.Verdict) bool {
	longer := pa.Rule.Length() > pb.Rule.Length()
	refusedA, refusedB := a.Outcome == limiter.Refused, b.Outcome == limiter.Refused
	bothEmpty := a.Remaining <= 0 && b.Remaining <= 0
	bothBlock := refusedA || bothEmpty // after the first case, refusedA means that both refuse
	switch {
	case refusedA != refusedB:
		return refusedA
	case refusedA && a.RetryAfter != b.RetryAfter:
		return a.RetryAfter > b.RetryAfter
	case bothBlock && a.ResetAt != b.ResetAt:
		return a.ResetAt > b.ResetAt // the next request has to wait for both
	case refusedA:
		return longer
	}
	// Compare the remaining fractions by cross-multiplying in 128 bits. A limit of 0 counts as used up.
	highA, lowA := bits.Mul64(uint64(max(a.Remaining, 0)), uint64(max(pb.capacity(), 1)))
	highB, lowB := bits.Mul64(uint64(max(b.Remaining, 0)), uint64(max(pa.capacity(), 1)))
	switch {
	case highA != highB:
		return highA < highB
	case lowA != lowB:
		return lowA < lowB
	}
	return longer
}

// RetryAfter returns the longest wait among the policies that refuse, in seconds, at least 1. An earlier retry would be
// refused. It returns 0 if no wait helps.
func (d *Decision) RetryAfter() int64 {
	if d.permanentRefusal() >= 0 {
		return 0
	}
	wait := int64(1)
	for i := range d.n {
		v := &d.verdicts[i]
		if v.Outcome == limiter.Refused {
			wait = max(wait, v.RetryAfter)
		}
	}
	keyExpiresFirst := d.Expires != 0 && d.Now+wait*1000 >= d.Expires
	if keyExpiresFirst {
		return 0
	}
	return wait
}

// ErrRefused means that a limit has refused the request. It is not a Problem, so that package edge can write the 429 without allocating:
// under attack this is the most frequent response.
var ErrRefused = errors.New("refused by a limit")

// WriteHeaders sets the limit headers: the four X-RateLimit headers of the tightest policy, and the two fields of
// draft-ietf-httpapi-ratelimit-headers, which list all that are enforced. Slots are only in RateLimit-Policy, and balances have
// their own header. now is in Unix seconds. debugHeader is [LimitConfig.DebugHeader].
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
	for i := 1; i < d.n && !d.policies[i].IsBalance(); i++ { // balances come last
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

	left := d.leastBalance()
	if left >= 0 {
		h.SetCanonical(web.HeaderBalance, strconv.AppendInt(b[:0], left, 10))
	}
	d.text = b[:0] // the buffer may have grown

	hasVerdict := d.verdicts[0].Outcome != 0
	if !debugHeader || !hasVerdict {
		return
	}
	if d.verdicts[0].Waited {
		h.SetCanonical(web.HeaderDebug, web.ValueWaited)
	} else {
		h.SetCanonical(web.HeaderDebug, web.ValueNotWaited)
	}
}

// AppendState appends the policy's item of RateLimit. Versions 8 to 11 of the draft call the available units r and the seconds
// for which they apply t; version 12 calls them a and w, and its clients ignore an item without a. Both ignore parameters that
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
// reset of a refusal is when the request would pass. Otherwise it is when the whole limit is available again.
func (p *Limit) Shown(v *limiter.Verdict, now int64) (remaining, reset, wait int64) {
	remaining = min(max(v.Remaining, 0), p.capacity())
	reset = Reset(p.Rule, v, now)
	wait = max(reset-now, 0)
	if p.Rule.Algorithm == limiter.SlidingWindow && wait == p.Rule.Window+1 {
		wait-- // reset is rounded up and now is rounded down, which would give a wait longer than the window
	}
	if v.Outcome == limiter.Refused {
		wait = max(v.RetryAfter, 1) // it must not be longer than Retry-After
	}
	return remaining, reset, wait
}
