package policy

import (
	"net/netip"
	"slices"

	"sluice/authapi/policy/route"
	"sluice/authapi/web"
)

// This file has what routes change about limits by address: their own anonymous limit, and the exempt networks.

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
