package policy

import "sluice/limiter"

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
