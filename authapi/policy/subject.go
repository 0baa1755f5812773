package policy

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"sluice/limiter"
	"sluice/raftfsm/state"
)

// Subject is an address, key, user or organization with all the buckets that count it, as operators see it.
type Subject struct {
	Kind string // "address", "api_key", "owner", "user", "organization" or "value"; "bucket" is for callers that have only its name
	ID   string // an address in its usual form, or the network of an IPv6 address
	// OrganizationID is the one that the subject belongs to, "" for none.
	OrganizationID string
	// Environment narrows an owner or an organization to its keys of one environment; "" for all its requests.
	Environment string
	// SelfService is the result of [Catalog.selfServiceNote] if the subject belongs to a self-service organization, and otherwise "".
	SelfService string
	// CountedOwner is set for a key; see [Catalog.CountedOwner].
	CountedOwner string
	Note         string // why its requests may count elsewhere, "" if they do not
	Rejected     bool   // its credential is not accepted, so no request passes, whatever its limits have left
	Buckets      []SubjectBucket
	// Windowless are the subject's balances and slots. They cannot be reset, and Left does not work for them.
	Windowless []SubjectBucket
	// Others are the policies that also count by another dimension, so that the subject alone does not identify a bucket.
	Others []string
}

// SubjectBucket is one policy's bucket for a subject.
type SubjectBucket struct {
	Policy string
	Rule   limiter.Rule
	Bucket limiter.BucketID
	Quota  limiter.QuotaID // zero if the limit is a rate
	Tenant limiter.Tenant  // 0 if no customer is behind the bucket
	Terms  limiter.Terms   // whose quota it is
	Hold   int64           // see Policy.Hold
	Route  string          // set if the policy also counts by route
	Source string          // where the rule comes from: "plan gold", "the key's own limit"; "" for the configuration's
	Shadow bool
	Shared bool // others spend from the bucket too: it counts only by organization, owner or route
	Common bool // other organizations spend from the bucket too
	// Managing means that only calls that manage keys, sessions and accounts spend from the bucket.
	Managing bool
	// RefusedCost is what the last refused request would have spent, or 0 if that is not known.
	RefusedCost int64
	// Cost is what the next request would spend. Only [Decision.Buckets] sets it.
	Cost int64
}

// bucketOf returns the bucket of a complete subject under p. For source, see [SubjectBucket.Source].
func bucketOf(limits Limits, p *Limit, source string, subject []byte, of Tenant) SubjectBucket {
	c := NewCharge(limits, p.Space, p.Rule, subject, of, 1)
	return SubjectBucket{Policy: p.Name, Rule: p.Rule, Bucket: c.Bucket, Quota: c.Quota, Tenant: c.Tenant, Source: source}
}

// policyAtRoute is a configured policy. If the policy counts by route, it also names one of the routes.
type policyAtRoute struct {
	p     *Limit
	route string
}

// policiesOf returns each configured policy of the groups once, or once for each route if it counts by route. They are
// in the order of the configuration.
func (set *Settings) policiesOf(groups []*policyGroup) (found []policyAtRoute) {
	seen := map[policyAtRoute]bool{}
	for _, g := range groups {
		for slot, policies := range g.routes {
			for _, p := range slices.Concat(policies.enforced, policies.shadow) {
				at := policyAtRoute{p: p}
				if slices.Contains(p.by, ByRoute) { // slot 0 is for requests without a route, and has no such policy
					at.route = p.counterAt(set.matcher.Routes()[slot-1].Name)
				}
				if !seen[at] {
					seen[at] = true
					found = append(found, at)
				}
			}
		}
	}
	slices.SortStableFunc(found, func(a, b policyAtRoute) int {
		if a.p.index != b.p.index {
			return a.p.index - b.p.index
		}
		return strings.Compare(a.route, b.route)
	})
	return found
}

// addConfiguredBuckets adds to out the buckets in which the configured policies of groups count the subject. have lists the
// subject's dimensions, and begins with its own.
func (set *Settings) addConfiguredBuckets(limits Limits, out *Subject, groups []*policyGroup, a Account, subject subjectParts, have ...Dimension) {
	t, now := set.termsOf(a), a.Now.UnixMilli()
	subject.billing = t.billing
	for _, f := range set.policiesOf(groups) {
		present, missing := 0, 0 // of the policy's dimensions
		for _, d := range f.p.by {
			switch {
			case slices.Contains(have, d):
				present++
			case d != ByRoute:
				missing++
			}
		}
		if missing > 0 { // the subject alone names no bucket
			if present > 0 && !slices.Contains(out.Others, f.p.Name) {
				out.Others = append(out.Others, f.p.Name)
			}
			continue
		}
		subject.route = f.route
		c := t.apply(f.p, now, new(packedLimit)).charge(limits, &subject, 1)
		b := SubjectBucket{
			Policy: f.p.Name, Rule: c.Rule, Bucket: c.Bucket, Quota: c.Quota, Tenant: c.Tenant, Terms: c.Terms,
			Hold: f.p.advance, Route: f.route, Source: t.source(f.p, now),
			Shadow: f.p.Shadow, Common: f.p.common(), Shared: !slices.Contains(f.p.by, have[0]),
		}
		if windowless(c.Rule) {
			out.Windowless = append(out.Windowless, b)
		} else {
			out.Buckets = append(out.Buckets, b)
		}
	}
}

// named returns s, or state.ErrUnavailable if the limiter has not started and the buckets have no names yet.
func (s Subject) named() (Subject, error) {
	for i := range s.Buckets {
		if s.Buckets[i].Bucket == (limiter.BucketID{}) {
			return Subject{}, state.ErrUnavailable
		}
	}
	return s, nil
}

// ExplainKey returns out with the buckets that count the requests of an API key.
func (set *Settings) ExplainKey(limits Limits, out Subject, k *state.APIKey, a Account) (Subject, error) {
	var made keyLimits // the memory of the limits below, which a request builds in the same way
	key := KeyOf(k, a)
	key.Tenant = TenantOf(limits, a.Organization.Tenant())
	payer := set.KeyPayer(key)
	// p is the key's own limit, or else its plan's. ceiling is the plan's, if that caps an own limit with another window or algorithm.
	p, ceiling := made.of(&payer, a.Now.UnixMilli())
	group := payer.group
	out.CountedOwner = payer.countedOwner()
	out.SelfService = set.selfServiceNote(a.Organization, k.Scopes)
	planSource := payer.terms.source(payer.policy, a.Now.UnixMilli())
	sourceOf := func(keyID string) string {
		if keyID == k.ID {
			return "the key's own limit"
		}
		return "the limit of its parent key " + keyID
	}
	source := sourceOf(payer.key)
	if p != &made.own.Limit { // the key has no own limit, or the plan's has taken its place
		source = planSource
	}
	out.Buckets = []SubjectBucket{bucketOf(limits, p, source, []byte(payer.key), payer.tenant())}
	if ceiling != nil {
		out.Buckets = append(out.Buckets, bucketOf(limits, ceiling, planSource, []byte(payer.key), payer.tenant()))
	}
	// A route can be free of the basic limit, but never of the key's own. So that may have a bucket beside the plan's.
	own := made.ownApart(set, &payer, p)
	if own != nil {
		out.Buckets = append(out.Buckets, bucketOf(limits, own, sourceOf(payer.key), []byte(payer.key), payer.tenant()))
	}
	for i, l := range payer.narrower { // the own limits of the keys below the one that pays, down to k
		child := made.child(set, &payer, i)
		out.Buckets = append(out.Buckets, bucketOf(limits, child, sourceOf(l.KeyID), []byte(l.KeyID), payer.tenant()))
	}
	of := subjectParts{key: payer.key, self: k.ID, organization: k.OrganizationID, owner: payer.countedOwner(), organizationTenant: key.Tenant}
	set.addConfiguredBuckets(limits, &out, []*policyGroup{group}, a, of, ByKey, ByOrganization, ByOwner)
	out.Buckets = appendManagingLimit(out.Buckets, limits, p, ceiling, payer.shared, k.ID, key.Tenant)
	return out.named()
}

// keyGroups returns the groups of an organization's keys without an owner, in one environment or in both ("").
func (set *Settings) keyGroups(a Account, environment string) []*policyGroup {
	_, live := set.keyPlan(set.termsOf(a).plan)
	switch environment {
	case state.EnvLive:
		return []*policyGroup{live}
	case state.EnvTest:
		return []*policyGroup{live.test}
	}
	return []*policyGroup{live, live.test}
}

// ExplainOwner returns out with the buckets that all keys of an owner share.
func (set *Settings) ExplainOwner(limits Limits, out Subject, a Account, owner string) (Subject, error) {
	org, groups := a.Organization, set.keyGroups(a, out.Environment)
	for i, g := range groups {
		groups[i] = g.owned
	}
	out.SelfService = set.selfServiceNote(org, []string{"*"})
	of := subjectParts{organization: org.ID, owner: set.CountedOwner(org, owner), organizationTenant: TenantOf(limits, org.Tenant())}
	set.addConfiguredBuckets(limits, &out, groups, a, of, ByOwner, ByOrganization)
	return out.named()
}

// ExplainUser returns out with the buckets that count the requests of a user. a has the personal organization.
func (set *Settings) ExplainUser(limits Limits, out Subject, plans PlanState, user *state.User, a Account) (Subject, error) {
	p, group, err := set.userPolicy(plans, user.ID, user.PersonalOrg)
	if err != nil {
		return Subject{}, err
	}
	source := ""
	for name, plan := range set.policies.userPlans {
		if plan == p {
			source = "plan " + name
		}
	}
	out.Buckets = []SubjectBucket{bucketOf(limits, p, source, []byte(user.ID), Tenant{ID: user.ID, Account: true})}
	tenant := TenantOf(limits, user.ID)
	of := subjectParts{user: user.ID, organization: user.PersonalOrg, userTenant: tenant, organizationTenant: tenant}
	set.addOrganizationsBuckets(limits, &out, []*policyGroup{group}, a, of, ByUser, ByOrganization)
	out.Buckets = appendManagingLimit(out.Buckets, limits, p, nil, false, user.ID, 0)
	return out.named()
}

// ExplainOrganization returns out with the buckets that count the requests of an organization.
func (set *Settings) ExplainOrganization(limits Limits, out Subject, a Account) (Subject, error) {
	org, groups := a.Organization, set.keyGroups(a, out.Environment)
	if out.Environment == "" { // a member's requests count for the token's organization, with the users' policies of its plan
		groups = append(groups, set.policies.users[groups[0].plan])
	}
	of := subjectParts{organization: org.ID, organizationTenant: TenantOf(limits, org.Tenant())}
	set.addOrganizationsBuckets(limits, &out, groups, a, of, ByOrganization)
	return out.named()
}

// addOrganizationsBuckets is addConfiguredBuckets for a subject that has an owner only in a self-service organization.
func (set *Settings) addOrganizationsBuckets(limits Limits, out *Subject, groups []*policyGroup, a Account, of subjectParts, have ...Dimension) {
	if set.IsSelfService(a.Organization) {
		of.owner, have = of.organization, append(have, ByOwner)
		out.SelfService = set.selfServiceNote(a.Organization, []string{"*"})
		for i, g := range groups {
			groups[i] = g.owned
		}
	}
	set.addConfiguredBuckets(limits, out, groups, a, of, have...)
}

// ExplainAddress returns out with the buckets that count the requests of an address.
func (set *Settings) ExplainAddress(limits Limits, out Subject, addr netip.Addr) (Subject, error) {
	subject := set.AddressKey(addr, new([16]byte))
	for _, p := range []*Limit{set.policies.anonymous, set.policies.documents, set.policies.signIn} {
		out.Buckets = append(out.Buckets, bucketOf(limits, p, "", subject, Tenant{}))
	}
	for _, r := range set.Routes() {
		if r.AnonymousLimit != nil && !r.Inherited.AnonymousLimit {
			b := bucketOf(limits, set.policies.addresses[r.Slot()].anonymous, "the route's anonymous_limit", subject, Tenant{})
			b.Route = r.Name
			out.Buckets = append(out.Buckets, b)
		}
	}
	if p := set.policies.registration; p != set.policies.anonymous {
		out.Buckets = append(out.Buckets, bucketOf(limits, p, "", subject, Tenant{}))
	}
	out.Buckets = append(out.Buckets, bucketOf(limits, set.policies.consoleFiles, "", subject, Tenant{}))
	general := set.policies.preflights[0]
	out.Buckets = append(out.Buckets, bucketOf(limits, general, "", subject, Tenant{}))
	for _, r := range set.Routes() {
		p := set.policies.preflights[r.Slot()]
		if p != general && p.Space != set.policies.preflights[r.Parent.Slot()].Space {
			b := bucketOf(limits, p, "the route's highest rate for one caller", subject, Tenant{})
			b.Route = r.Name
			out.Buckets = append(out.Buckets, b)
		}
	}
	if set.exempts(addr) {
		out.Note = "the address is in limits.exempt_networks, so it spends no limit by address at routes"
	}
	groups := []*policyGroup{set.policies.open, set.policies.failed}
	for _, g := range set.policies.keys {
		groups = append(groups, g.owned, g.test.owned)
	}
	groups = slices.AppendSeq(groups, maps.Values(set.policies.users))
	set.addConfiguredBuckets(limits, &out, groups, Account{}, subjectParts{address: subject}, ByAddress)
	return out.named()
}
