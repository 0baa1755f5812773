package policy

import (
	"cmp"

	"sluice/limiter"
)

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
