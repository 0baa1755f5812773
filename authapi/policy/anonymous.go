package policy

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/limiter"
)

// This part has what routes change about limits by address: their own anonymous limit, and the exempt networks.

// addressLimits are the basic limits of the requests to a route that have no valid credential.
type addressLimits struct {
	anonymous *Limit
	failed    *Limit // counts the failed checks of a service by its client's address
}

// newAddressLimits returns the limits by [route.CompiledRoute.Slot].
func newAddressLimits(anonymous *Limit, routes []*route.CompiledRoute) []addressLimits {
	list := slices.Repeat([]addressLimits{{anonymous, newFailedAddress(anonymous)}}, len(routes)+1)
	for _, r := range routes {
		if r.AnonymousLimit == nil {
			continue
		}
		counter := r
		for counter.Inherited.AnonymousLimit {
			counter = counter.Parent
		}
		own := newLimit(policyAnonymous, anonymous.index, *r.AnonymousLimit)
		own.Space += "/" + counter.Place // names need not be unique
		list[r.Slot()] = addressLimits{own, newFailedAddress(own)}
	}
	return list
}

// addressLimits returns the limits of the request's route. If its path can be read as that of two routes, the lower limit counts.
func (d *Decision) addressLimits() addressLimits {
	all := d.live.policies.addresses
	counted, sent := all[d.Route.Slot()], all[d.Sent.Slot()]
	if d.Route != nil && d.Sent != d.Route && moreGenerous(counted.anonymous.Rule, sent.anonymous.Rule) {
		return sent
	}
	return counted
}

// IPv6Prefix returns the length of the IPv6 networks that count as one address.
func (set *Settings) IPv6Prefix() int { return set.policies.ipv6Prefix }

// AddressKey is [web.AddressKey] with the prefix of these settings.
func (set *Settings) AddressKey(addr netip.Addr, buf *[16]byte) []byte {
	return web.AddressKey(addr, set.policies.ipv6Prefix, buf)
}

// exempts reports whether an address is in LimitConfig.ExemptNetworks. An unknown address is not.
func (set *Settings) exempts(addr netip.Addr) bool {
	for _, network := range set.policies.exemptNetworks {
		if network.Contains(addr.Unmap().WithZone("")) {
			return !addr.IsUnspecified()
		}
	}
	return false
}

// exempt reports whether the request spends no limit by address.
func (d *Decision) exempt() bool { return d.Route != nil && d.live.exempts(d.From) }

// selects reports whether a configured policy of the request's set counts it.
func (d *Decision) selects(p *Limit) bool { return d.covers(p) && (!p.readsChoice() || d.meets(p)) }

// covers is selects without a look at the caller's choices.
func (d *Decision) covers(p *Limit) bool {
	if slices.Contains(p.by, ByAddress) && d.exempt() {
		return false
	}
	if p.readsChoice() && d.Denied { // its body is not read, and it must neither spend nor see the limit of a value that may be another's
		return false
	}
	return d.Methods.Among(p.methods)
}

// A service that verifies its clients' credentials does not pay for those that fail, or a stranger could use up its limit. The
// client's address pays, as at the gateway. But the service chooses the addresses, so it also has a limit for failures. That
// bounds the buckets that it can create, and how often it makes the node catch up. No valid credential spends from it.

// nameFailures is the limit for the failed checks of one service.
const nameFailures = policyAPIKey + ".failures"

// failuresPerCall is how many checks may fail for each call that the service's own limit admits: a full batch.
const failuresPerCall = 100

// newFailedAddress returns the limit for the failed checks of one address. An operator who admits no anonymous requests still
// wants a wrong key to be called wrong, so a limit of 0 is replaced by the default.
func newFailedAddress(anonymous *Limit) *Limit {
	if anonymous.Rule.Limit > 0 {
		return anonymous
	}
	p := newLimit(policyAnonymous, anonymous.index, DefaultLimits().Anonymous)
	p.Space = policyAnonymous + ".failures"
	return p
}

// GatherFailure adds what a failed check of a service spends from. byAddress means that the service has named its client.
func (d *Decision) GatherFailure(service *Payer, byAddress bool) {
	limit, ceiling := d.key.of(service, d.Now)
	own := cmp.Or(ceiling, limit)
	callsPerMinute := max(own.Rule.Limit*60/own.Rule.Length(), DefaultPerMinute)
	made := d.made.set(nameFailures, own.index, perMinute(min(callsPerMinute*failuresPerCall, MaxLimit)))
	d.addID(made, service.key, service.tenant(), 1)
	if !byAddress || d.exempt() {
		return
	}
	if d.limits.Peek(d.charges[0]).Outcome == limiter.Refused {
		return // a service that is over this limit must not create more buckets for addresses
	}
	d.addClient(d.addressLimits().failed, service)
}

// addClient appends p, and counts by the address of a service's client. service may be nil unless the address is claimed.
func (d *Decision) addClient(p *Limit, service *Payer) {
	var of Tenant
	if d.Claimed { // the organization becomes a part of the subject; see Request.Claimed
		of = service.OrganizationTenant()
	}
	d.subject = append(append(d.subject[:0], of.ID...), d.live.AddressKey(d.From, &d.address)...)
	d.add(p, NewCharge(d.limits, p.Space, p.Rule, d.subject, of, 1))
}

// An unknown credential may be new on another node, so the node catches up with the leader before it refuses one. The address's limit
// for failures bounds how often made-up credentials cause that. If neighbours have used that limit up, a new key must still work. So
// the address then has a second limit, from which only catch-ups that found nothing spend.

// policyUnknown is that second limit. The dot keeps it apart from the names of configured policies.
const policyUnknown = policyAnonymous + ".unknown_credentials"

// unknownRule has the shortest window, because a new key behind a flood of made-up ones has to wait for its end.
var unknownRule = limiter.Rule{Limit: 10, Window: 1, Algorithm: limiter.FixedWindow}

// GatherUnknown adds the address's limit for unknown credentials, and no other policy. service is the caller who names the address,
// or nil.
func (d *Decision) GatherUnknown(service *Payer) {
	d.addClient(d.live.policies.unknown, service)
}

// A browser may send a CORS preflight before each request, and sends no credential with it. So preflights count by address, and must
// not be refused before the requests themselves are.

// policyPreflights counts them. The dot keeps it apart from the names of configured policies.
const policyPreflights = policyDocuments + ".preflights"

// newPreflightLimits returns the limits by [route.CompiledRoute.Slot]. Routes share a bucket, unless they allow more than the rest.
func (p *policies) newPreflightLimits(routes []*route.CompiledRoute) []*Limit {
	index := slices.Index(builtInNames, policyPreflights)
	var plans []*Limit
	for _, plan := range slices.Sorted(maps.Keys(p.keyPlans)) { // in order, so that all nodes choose the same of two equal rates
		plans = append(plans, p.keyPlans[plan])
	}
	general := newLimit(policyPreflights, index, p.preflightRule(nil, plans))
	list := slices.Repeat([]*Limit{general}, len(routes)+1)
	for _, r := range routes {
		rule := p.preflightRule(r, plans)
		if !moreGenerous(rule, general.Rule) {
			continue
		}
		counter := r
		for counter.Parent != nil && p.preflightRule(counter.Parent, plans) == rule {
			counter = counter.Parent
		}
		own := newLimit(policyPreflights, index, rule)
		own.Space += "/" + counter.Place
		list[r.Slot()] = own
	}
	return list
}

// preflightRule returns the greater of the limit for documents and the highest rate of one caller at a route (nil for none).
func (p *policies) preflightRule(r *route.CompiledRoute, plans []*Limit) limiter.Rule {
	highest := p.documents.Rule
	consider := func(l *Limit) {
		if !isRate(l.Rule) || l.Rule.Length() < 1 { // CheckPolicies also runs for rules that are not valid
			return
		}
		rule := l.Rule
		if rule.Length() < 60 || rule.Algorithm == limiter.TokenBucket {
			// A short window or a small burst would refuse parallel preflights that the limit for documents admits.
			rule = perMinute(min(rule.Limit*60/rule.Length()+rule.Burst, MaxLimit))
		}
		if moreGenerous(rule, highest) {
			highest = rule
		}
	}
	consider(p.addresses[r.Slot()].anonymous)
	consider(p.apiKey)
	consider(p.user)
	for _, plan := range plans {
		consider(plan)
	}
	for _, c := range p.configured {
		if !c.limitsEachCallerAt(r) {
			continue
		}
		consider(c)
		for _, plan := range slices.Sorted(maps.Keys(c.byPlan)) {
			consider(c.byPlan[plan])
		}
	}
	return highest
}

// namesCaller reports whether d tells callers apart. An organization does not: a seller's holds the keys of all its customers.
func (d Dimension) namesCaller() bool {
	return d == ByAddress || d == ByKey || d == ByUser || d == ByOwner
}

// limitsEachCallerAt reports whether a configured policy bounds the number of each caller's requests at a route (nil for none).
func (p *Limit) limitsEachCallerAt(r *route.CompiledRoute) bool {
	switch {
	case p.Shadow, windowless(p.Rule), p.prices != nil: // a price has other units
		return false
	case !slices.ContainsFunc(p.by, Dimension.namesCaller): // a total says nothing about what one browser may send
		return false
	case r == nil:
		return len(p.routes) == 0 && !slices.Contains(p.by, ByRoute)
	}
	return p.hasRoute(r.Name)
}

// GatherPreflight adds the address's limit for preflights, and no other policy.
func (d *Decision) GatherPreflight() {
	d.addAddress(d.live.policies.preflights[d.Route.Slot()], 1)
}

// policyConsole counts the console's reads by user. The dot keeps it apart from the names of configured policies.
const policyConsole = "console.reads"

// consoleRule is enough for several open pages that each make a few calls every two seconds.
var consoleRule = limiter.Rule{Limit: 600, Window: 60, Algorithm: limiter.SlidingWindow}

// GatherConsole adds a user's limit for the console's reads, and no other policy.
func (d *Decision) GatherConsole(userID string) {
	d.addID(d.live.policies.console, userID, Tenant{ID: userID, Account: true}, 1)
}

// policyConsoleFiles counts the requests for the console's files by address. A separate counter keeps an office that opens the
// console from using up the limit of the key set.
const policyConsoleFiles = "console.files"

// consoleFilesPerMinute is enough for more than a hundred browsers with empty caches.
const consoleFilesPerMinute = 6000

// newConsoleFilesLimit returns that limit. Operators raise it by raising the limit for documents above it.
func newConsoleFilesLimit(documents limiter.Rule) *Limit {
	rule := perMinute(consoleFilesPerMinute)
	if moreGenerous(documents, rule) {
		rule = documents
	}
	return newLimit(policyConsoleFiles, slices.Index(builtInNames, policyConsoleFiles), rule)
}

// GatherConsoleFile adds the address's limit for the console's files, and no other policy.
func (d *Decision) GatherConsoleFile() {
	d.addAddress(d.live.policies.consoleFiles, 1)
}
