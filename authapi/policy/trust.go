package policy

import "slices"

// Anybody can register, and then send forbidden requests or state costs for their own keys. This file keeps both away from the
// buckets that other callers need.

// Trust says which buckets take the cost, hold or tag that a service states. The others charge the route's cost, as if the
// request had come directly.
type Trust uint8

const (
	// TrustAll is for sellers and introspectors, whom an operator has chosen.
	TrustAll Trust = iota
	// TrustOrganization covers the buckets of the service's organization.
	TrustOrganization
	// TrustOwner covers the buckets of one owner and its keys.
	TrustOwner
)

// Trust returns how far p is trusted as a service, unless it is an introspector.
func (p *Payer) Trust() Trust {
	switch {
	case p.owner != "":
		return TrustOwner
	case p.seller && p.key != "":
		return TrustAll
	}
	return TrustOrganization
}

// ofNoAccount reports whether p is a configured policy that counts by no key, owner, user or organization.
func (p *Limit) ofNoAccount() bool {
	if len(p.by) == 0 {
		return false
	}
	return p.by[0] == ByRoute || p.by[0] == ByAddress || p.by[0].Chosen() // any dimension of an account would come before these
}

// ofAllOwners reports whether the owners of an organization share the buckets of p.
func (p *Limit) ofAllOwners() bool { return p.ofOrganization() && !p.ofOwner() }

// distrusts reports whether p ignores the cost or the hold that the service states.
func (d *Decision) distrusts(p *Limit) bool {
	states := d.Stated != 0 || d.Hold != nil
	return states && d.beyondTrust(p)
}

// beyondTrust reports whether the service's Trust does not cover the request's bucket under p.
func (d *Decision) beyondTrust(p *Limit) bool {
	switch d.Trust {
	case TrustAll:
		return false
	case TrustOwner:
		return p.ofNoAccount() || p.ofAllOwners()
	default:
		if !p.ofNoAccount() {
			return false
		}
		return p.common() || !d.Claimed // a claimed address has a bucket for each organization
	}
}

// skipsDistrusted reports whether the configured policy p leaves the request out. It does if it would count the request
// only because of a cost or a hold that it distrusts.
func (d *Decision) skipsDistrusted(p *Limit) bool {
	if !d.distrusts(p) {
		return false
	}
	// Without the service's hold or cost, the request would take no slot, and a free route would stay free.
	return p.isSlots() || d.routeCost == 0
}

// othersShare reports whether other customers than the caller spend from its bucket under p.
func (d *Decision) othersShare(p *Limit) bool {
	if slices.Contains(p.by, ByAddress) {
		return false
	}
	if p.ofNoAccount() {
		return true
	}
	sellersCustomer := d.payer != nil && d.payer.seller && d.payer.owner != "" // any other organization is one customer
	return sellersCustomer && p.ofAllOwners()
}
