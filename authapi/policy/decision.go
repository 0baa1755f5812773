package policy

import (
	"errors"
	"math"
	"net/netip"
	"slices"
	"time"

	"sluice/authapi/policy/route"
	"sluice/authapi/replica/waiting"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// mostCharges is MaxCharges plus capacity for a key's ceiling, for a narrower limit of each further key among its ancestors, and for
// the limit of guardUnpaid. A session has no ancestors, so that capacity holds the policies by owner of a self-service organization.
const mostCharges = MaxCharges + state.MaxKeyChain + 1

// Request is what a Decision needs to know about a request, apart from who pays.
type Request struct {
	Route *route.CompiledRoute // nil if no configured route covers the request
	Sent  *route.CompiledRoute // matches the path as sent; Route may match another interpretation of it
	From  netip.Addr
	// Readings is that of the request's [route.Rule].
	Readings []*route.CompiledRoute
	// Claimed means that the payer's organization has supplied the address, which is not verified. A policy by address then has a separate
	// bucket for it. Otherwise any caller could use up the limit of any address.
	Claimed bool
	// NoWait makes Take return ErrWouldWait if the request would have to wait.
	NoWait bool
	// MaxWait shortens the wait for the units of a quota, unless it is 0.
	MaxWait time.Duration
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
	// Undelivered is set for a check. Its fixed prices and its usage wait there, and are billed when its response has left.
	Undelivered *Undelivered
}

// Decision holds the charges and verdicts of one request. The layer's policy comes first, if it counts, then the enforced configured
// policies, then the shadow policies that were charged. What an admitted request has taken belongs to its [Admission].
type Decision struct {
	Request

	limits Limits
	live   *Settings // the settings that were in force when the request began
	payer  *Payer    // nil without a valid credential

	// The three arrays have one entry for each policy: first the windows, then slots, balances and shadow policies.
	policies    [mostCharges]*Limit
	charges     [mostCharges]limiter.Charge
	verdicts    [mostCharges]limiter.Verdict
	n           int        // how many policies are enforced
	windows     int        // how many of those are neither slots nor balances
	shadows     int        // how many shadow policies have admitted the request
	wouldRefuse uint64     // has bit i set if set.shadow[i] would have refused it
	rates       subset     // the buffer of takeRates
	admission   *Admission // reused, unless it is kept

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
	text    []byte // buffer for the value of a header, or of a caller's choice
	// values is the result of Values. valueSpans has each policy's part of it.
	values     []byte
	valueSpans [mostCharges][2]int
}

// Reset empties the decision, so that it keeps neither settings nor a credential alive.
func (d *Decision) Reset() { d.Begin(nil, nil, &Request{}) }

// Begin starts the decision about a request. One of the Gather methods comes next.
func (d *Decision) Begin(limits Limits, set *Settings, r *Request) {
	d.Request = *r
	d.limits = limits
	d.live = set
	d.payer = nil
	d.set = nil
	d.n = 0
	d.windows = 0
	d.shadows = 0
	d.wouldRefuse = 0
	d.guardAt = 0
	d.cost = 0
	d.sold = false
	d.priced = false
	d.waived = nil
	d.ambiguous = nil
	d.values = d.values[:0]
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

// RefusedByAddress reports whether a policy that counts by the client's address has refused the request.
func (d *Decision) RefusedByAddress() bool {
	for i, p := range d.policies[:d.n] {
		basic := p.by == nil && d.payer == nil
		if d.verdicts[i].Outcome == limiter.Refused && (basic || slices.Contains(p.by, ByAddress)) {
			return true
		}
	}
	return false
}

// add appends an enforced policy, and replaces the charge's cost with the policy's advance. Compile ensures that there
// is capacity. Windows must be added before slots and balances.
func (d *Decision) add(p *Limit, charge limiter.Charge) {
	if !windowless(p.Rule) {
		// The upstream's response can still change the charge, so its period must not be closed for invoices before then.
		charge.Provisional = d.Proxied && !charge.Quota.IsZero()
		// A price that the response's status may refund is an advance too, or a node's death would leave it on the invoice.
		charge.Estimate = d.readsAnswer(p) || (charge.Provisional && p.refund != nil)
		d.windows++
	}
	charge.Cost = d.advance(p, &charge)
	charge.Certain = d.paysOnDelivery() && !charge.Quota.IsZero() && !p.isSlots()
	if p.IsBalance() && d.readsAnswer(p) {
		d.coverResponse(p, &charge)
	}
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
	s.owner = p.countedOwner()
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
	s.paidAt = set.paidAt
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
		if p.byChoice {
			d.noteValues()
		}
	}
	for _, p := range set.shadow {
		if p.readsBody {
			d.selects(p) // which reads the body now. Once the limits are spent, the request could not be judged again
		}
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
	if d.Readings != nil {
		set = d.withPayment(p.group, set)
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
func (d *Decision) GatherSignIn(cost int64) {
	d.gatherAddress(d.live.policies.signIn, true, cost)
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
	if d.Readings != nil {
		set = d.withPayment(group, set)
	}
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
		return waiting.Undecided(d.verdicts[:d.n])
	}
}

// ErrWouldWait means that a Decision with NoWait has spent and counted nothing, because it would have had to wait.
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
	if d.MaxWait > 0 {
		for i := range charges {
			charges[i].MaxWaitMillis = uint16(min(d.MaxWait.Milliseconds()+1, math.MaxUint16))
		}
	}
	if d.NoWait {
		outcome, wouldWait := d.limits.TryTake(charges, verdicts)
		if wouldWait {
			return 0, ErrWouldWait
		}
		return outcome, nil
	}
	return d.limits.Take(charges, verdicts), nil
}

// Waited reports whether Take has waited for another node, or for the log.
func (d *Decision) Waited() bool {
	for i := range d.n {
		if d.verdicts[i].Waited {
			return true
		}
	}
	return false
}

// Peek fills in the verdicts for the limit headers without spending. It reports whether a policy would refuse.
func (d *Decision) Peek() (refused bool) {
	for i := range d.n {
		refusedHere := d.peekAt(i)
		refused = refused || refusedHere
	}
	return refused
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
