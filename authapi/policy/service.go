package policy

// A service makes a call for each request of its customers, so its basic limit would bound all of them together. That limit is
// waived if operators have made the organization a seller or an introspector. Anybody else pays it, because anybody may have registered.

// nameService counts a service's calls under its key's own limit, if the basic limit has taken the bucket of that.
const nameService = policyAPIKey + ".service"

// GatherService adds what a call about somebody else's credential or hold spends from. A key's own limit is never waived, and
// neither is a limit of 0. introspector is true if the settings list the payer's organization among the introspectors.
func (d *Decision) GatherService(p *Payer, cost int64, introspector bool) {
	trusted := p.seller || introspector
	serviceKey := p.key != "" && p.owner == "" && len(p.narrower) == 0
	if d.Denied || !trusted || !serviceKey {
		d.GatherOwn(p, cost)
		return
	}
	d.payer = p
	limit, ceiling := d.key.of(p, d.Now)
	switch {
	case limit.Rule.Limit == 0, ceiling != nil && ceiling.Rule.Limit == 0:
		d.GatherOwn(p, cost)
	case p.own.Window == 0: // the key has only the basic limit
		// The headers need a limit to show. A quota that is never spent would have to be read from the state for each call, so
		// the limit for managing calls takes its place.
		if isRate(limit.Rule) {
			d.addOwn(limit, p.key, cost)
		} else {
			d.addManagingLimit(limit, nil, false, p.key, p.tenant().Customer)
		}
		d.waived = d.policies[0]
	case limit.Rule != p.own: // the basic limit is lower than the key's own, and has the same bucket
		d.addID(d.made.set(nameService, limit.index, p.own), p.key, p.tenant(), cost)
		d.waived = limit
	default: // limit is the key's own, and the ceiling, if there is one, is the basic limit
		d.addOwn(limit, p.key, cost)
		d.waived = ceiling
	}
}

// Waived reports whether the request does not spend the basic limit.
func (d *Decision) Waived() bool { return d.waived != nil }
