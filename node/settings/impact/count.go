package impact

import (
	"fmt"
	"strings"
	"time"

	"sluice/authapi/policy"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

const pageSize = 1000

// The kinds of a customer.
const (
	kindOrganization = "organization"
	kindOwner        = "owner"
)

// customer stands for all organizations or owners that have the same plans.
type customer struct {
	kind            string
	plan, inherited string // inherited is the plan of an owner's organization
	seller          bool   // of an organization
	// scopes are those of an owner's keys, with spaces between them. They are read only if a change can depend on them.
	scopes      string
	scopesKnown bool
}

// planIn returns the stored name of the plan that applies, or policy.PlanNone.
func (who customer) planIn(set *policy.Settings) string {
	for _, plan := range []string{who.plan, who.inherited} {
		if set.HasPlan(plan) {
			return set.StoredPlan(plan)
		}
	}
	return policy.PlanNone
}

// callerIn returns the kind of caller that stands for an organization's keys.
func (who customer) callerIn(set *policy.Settings) string {
	if set.IsSelfService(&state.Organization{Seller: who.seller}) {
		return policy.OwnersKeys
	}
	return policy.OwnerlessKeys
}

// counts is what the records say about a change.
type counts struct {
	customers         map[customer]int     // all, also those that lose nothing
	byPolicy, byRoute tallies              // only losses
	keptLowAt         tallies              // by policy, the balances that its new low_at does not reach
	scopes            map[ownerID][]string // nil if they were not read
	deadline          time.Time
	partial           bool // some records were not read
}

// late reports whether the time is up. The caller must then stop.
func (n *counts) late() bool {
	late := !time.Now().Before(n.deadline)
	n.partial = n.partial || late
	return late
}

func (c *Change) count(routes []routeChange) (*counts, error) {
	n := &counts{customers: map[customer]int{}, byPolicy: tallies{}, byRoute: tallies{}, keptLowAt: tallies{}}
	n.scopes = c.ownersScopes(routes, time.Now().Add(c.Timeout/2))
	n.deadline = time.Now().Add(c.Timeout / 2)
	if err := c.countCustomers(n); err != nil {
		return nil, fmt.Errorf("count customers: %w", err)
	}
	n.deadline = n.deadline.Add(c.Timeout / 2)
	if err := c.countQuotas(n); err != nil {
		return nil, fmt.Errorf("count quotas: %w", err)
	}
	return n, nil
}

func (c *Change) countCustomers(n *counts) error {
	for last, more := "", true; more && !n.late(); {
		page, err := c.State.Organizations(last, pageSize)
		if err != nil {
			return err
		}
		for _, org := range page {
			if last = org.ID; org.DeletedAt != 0 {
				continue
			}
			c.countCustomer(n, customer{kind: kindOrganization, plan: org.Plan, seller: org.Seller}, org.Overrides)
			if err := c.countOwners(n, &org); err != nil {
				return err
			}
		}
		more = len(page) == pageSize
	}
	return nil
}

// countOwners counts the owners of a seller. Those of other organizations have no plans or overrides.
func (c *Change) countOwners(n *counts, org *state.Organization) (err error) {
	count := func(o *state.Owner) (listed bool) {
		scopes := strings.Join(n.scopes[ownerID{org.ID, o.ID}], " ")
		c.countCustomer(n, customer{kind: kindOwner, plan: o.Plan, inherited: org.Plan, scopes: scopes, scopesKnown: n.scopes != nil}, o.Overrides)
		return false
	}
	for last, more := "", org.Seller; more && err == nil && !n.late(); more = last != "" {
		_, last, err = c.State.Owners(org.ID, last, 1, pageSize, count)
	}
	return err
}

func (c *Change) countCustomer(n *counts, who customer, overrides state.Overrides) {
	n.customers[who]++
	for _, o := range overrides.All() {
		applies := func(set *policy.Settings) bool { return set.AppliesOverride(o.Policy, who.kind == kindOwner) }
		if (o.ExpiresAt == 0 || o.ExpiresAt > c.Now.UnixMilli()) && c.loses(applies) {
			n.byPolicy.add(o.Policy, "override", 1)
		}
	}
}

func (c *Change) countQuotas(n *counts) error {
	book, err := quota.Read[quota.Book](c.State, quota.BookKey())
	if err != nil {
		return err
	}
	return c.State.EachQuota([]byte{quota.RecordPrefix}, nil, func(key, value []byte) (bool, error) {
		switch r, err := quota.Decode[quota.Record](value); {
		case err != nil, n.late():
			return false, err
		case r.Balance != nil:
			if c.loses(func(set *policy.Settings) bool { return set.SpendsBalance(r.Balance.Name) }) {
				n.byPolicy.add(r.Balance.Name.Policy, "balance", 1)
			} else if c.missesLowAt(r.Balance) {
				n.keptLowAt.add(r.Balance.Name.Policy, "balance", 1)
			}
		case r.Label != nil && r.Label.Policy.Name != policy.KeyQuota:
			c.countPeriod(n, quota.ID(key[1:]), r, book)
		}
		return true, nil
	})
}

// missesLowAt reports whether the change gives a balance's policy a new low_at, while the balance has none or the previous one.
// A balance stores its threshold, because the state machine reads no settings.
func (c *Change) missesLowAt(b *quota.Balance) bool {
	if c.Before == nil {
		return false
	}
	before, after := c.Before.Configured(b.Name.Policy), c.After.Configured(b.Name.Policy)
	if before == nil || after == nil || after.LowAt == 0 || after.LowAt == before.LowAt {
		return false
	}
	return b.LowAt == quota.NeverLow || b.LowAt == before.LowAt
}

// countPeriod counts a quota that is lost while its present window is in use.
func (c *Change) countPeriod(n *counts, id quota.ID, r *quota.Record, book *quota.Book) {
	if !c.loses(func(set *policy.Settings) bool { return set.CountsQuota(c.Limits, id, r.Label) }) || !c.running(id, r, book) {
		return
	}
	const noun = "running period"
	if name, route := r.Label.Policy.Name, r.Label.Subject.Route; c.After.LacksRoute(name, route) {
		n.byRoute.add(route, noun, 1)
	} else {
		n.byPolicy.add(name, noun, 1)
	}
}

// running reports whether something was spent in a quota's present window.
func (c *Change) running(id quota.ID, r *quota.Record, book *quota.Book) bool {
	window := r.Tally(id, book, 0)
	window.Roll(quota.PartsOf(id, r.Cycle).At(c.Now.UnixMilli()), r.Limit)
	window.Expire(c.Now.UnixMilli())
	return window.Load() != 0
}
