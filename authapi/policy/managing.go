package policy

import (
	"cmp"
	"slices"

	"sluice/limiter"
)

// A thief can use up whatever was sold, and the owner must then still be able to revoke the key. So calls that manage keys,
// sessions and accounts spend only from limits that recover soon and that no other caller can use up from elsewhere.

// longestRate is the longest window, in seconds, of a limit that managing calls spend from.
const longestRate = 3600

// isRate reports whether a limit that is used up admits requests again within an hour. That is not the opposite of
// being a quota: a day by address is neither.
func isRate(r limiter.Rule) bool { return r.Limit > 0 && r.Length() <= longestRate }

// perMinute returns a sliding window of one minute.
func perMinute(limit int64) limiter.Rule {
	return limiter.Rule{Limit: limit, Window: 60, Algorithm: limiter.SlidingWindow}
}

// countsManaging reports whether a configured policy that selects a managing call also counts it.
func (p *Limit) countsManaging() bool { return isRate(p.Rule) && slices.Contains(p.by, ByAddress) }

// managing returns the part of a set that counts managing calls.
func (s *policySet) managing() *policySet {
	other := func(p *Limit) bool { return !p.countsManaging() }
	return &policySet{
		enforced: slices.DeleteFunc(slices.Clone(s.enforced), other),
		shadow:   slices.DeleteFunc(slices.Clone(s.shadow), other),
	}
}

// managingLimit returns the name and the rule of the limit that managing calls spend from in place of p and its ceiling, as far as
// those are not rates. The name is "" if there is nothing to replace. ceiling may be nil. If other keys spend from the same
// buckets, shared is true and rates are replaced too: a thief with one of those keys could keep them empty.
//
// The dot keeps the names apart from those of configured policies. They are also the namespaces of the buckets, so a node of
// an earlier release sees only one more bucket, and never two rules for the same one.
func managingLimit(p, ceiling *Limit, shared bool) (name string, rule limiter.Rule) {
	lowest := int64(-1) // of the limits that are replaced, in units a minute; -1 until one is found
	for _, l := range [...]*Limit{p, ceiling} {
		if l == nil {
			continue
		}
		stays := !shared && isRate(l.Rule)
		if stays {
			continue
		}
		// A longer window gives its whole limit for each minute. A window of less than a minute keeps its rate.
		n := min(max(l.Rule.Limit, l.Rule.Limit*60/l.Rule.Length()), MaxLimit)
		if lowest < 0 || n < lowest {
			lowest = n
		}
	}
	switch {
	case lowest < 0:
		return "", rule
	case p.Name == policyUser:
		name = policyUser + ".managing"
	case p.Name == policySignIn:
		name = policySignIn + ".managing"
	default:
		name = policyAPIKey + ".managing"
	}
	return name, perMinute(max(lowest, DefaultPerMinute))
}

// GatherManaging adds what a managing call with a good credential spends from: the caller's own limit, and short policies by
// address. A limit of 0 or of more than an hour is replaced by the same number a minute, and at least by the layer's default.
func (d *Decision) GatherManaging(p *Payer) { d.gatherManaging(p, cmp.Or(p.self, p.user)) }

// GatherRevoking is GatherManaging for a user's call that takes access away. The user's limit counts it by session, so that a stolen
// session cannot keep the others from ending it.
func (d *Decision) GatherRevoking(p *Payer, session string) { d.gatherManaging(p, session) }

func (d *Decision) gatherManaging(p *Payer, subject string) {
	d.payer = p
	limit, ceiling := d.key.of(p, d.Now)
	if !p.shared && isRate(limit.Rule) {
		d.addID(limit, subject, p.tenant(), 1)
	}
	if !p.shared && ceiling != nil && isRate(ceiling.Rule) {
		d.addID(ceiling, subject, p.tenant(), 1)
	}
	d.addManagingLimit(limit, ceiling, p.shared, subject, p.tenant().Customer)
	d.gatherSet(p.group.managing, 1)
}

// GatherRenewal is GatherManaging for the holder of a session's refresh token. The policy for sign-ins counts it by session.
func (d *Decision) GatherRenewal(session string) {
	p := d.live.policies.signIn
	if isRate(p.Rule) {
		d.addID(p, session, Tenant{}, 1)
	}
	d.addManagingLimit(p, nil, false, session, 0)
	d.gatherSet(d.live.policies.open.managing, 1)
}

// GatherManagingAddress adds what a managing call without a good credential spends from: the anonymous limit, and short policies
// by address. The caller may be an owner whose token has expired and who needs the 401 to renew it, or whose token this node
// does not know yet, or who revokes a token by sending only that.
func (d *Decision) GatherManagingAddress() {
	d.addAddress(d.live.policies.anonymous, 1)
	d.gatherSet(d.live.policies.failed.managing, 1)
}

// addManagingLimit adds the limit of managingLimit, if there is one. It is made for each request, so that no cached credential has to hold it.
func (d *Decision) addManagingLimit(p, ceiling *Limit, shared bool, subject string, customer limiter.Tenant) {
	name, rule := managingLimit(p, ceiling, shared)
	if name != "" {
		d.addID(d.made.set(name, p.index, rule), subject, Tenant{Customer: customer}, 1)
	}
}

// appendManagingLimit appends the bucket of managingLimit, if there is one.
func appendManagingLimit(list []SubjectBucket, limits Limits, p, ceiling *Limit, shared bool, subject string, customer limiter.Tenant) []SubjectBucket {
	name, rule := managingLimit(p, ceiling, shared)
	if name == "" {
		return list
	}
	const source = "for calls that manage keys, sessions and accounts"
	b := bucketOf(limits, newLimit(name, p.index, rule), source, []byte(subject), Tenant{Customer: customer})
	b.Managing = true
	return append(list, b)
}
