package policy

// A service makes a call for each request of its customers, so its basic limit would bound all of them together. That limit is
// waived if operators have made the organization a seller or an introspector. Anybody else pays it, because anybody may have registered.

// nameService counts a service's calls under its key's own limit, if the basic limit has taken the bucket of that.
const nameService = policyAPIKey + ".service"

// GatherService names what a call about somebody else's credential or hold spends from. A waived limit still shows in the headers.
// A key's own limit is never waived, and neither is a limit of 0.
func (d *Decision) GatherService(p *Payer, cost int64, introspector bool) {
	d.GatherOwn(p, cost)
	if d.Denied || p.key == "" || p.owner != "" || !p.seller && !introspector {
		return
	}
	switch first := d.policies[0]; {
	case first.Rule.Limit == 0:
	case p.own.Window == 0:
		d.waived = first
	case first.Rule != p.own:
		d.waived = first
		d.addID(d.made.set(nameService, first.index, p.own), p.key, p.tenant(), cost)
	case d.n > 1 && d.policies[1].Name == nameCeiling && d.policies[1].Rule.Limit > 0:
		d.waived = d.policies[1]
	}
}

// Waived reports whether the request does not spend the basic limit.
func (d *Decision) Waived() bool { return d.waived != nil }
