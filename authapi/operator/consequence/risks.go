package consequence

import (
	"fmt"
	"time"

	"sluice/authapi/account/organization"
	"sluice/authapi/policy"
	"sluice/authapi/policy/advice"
	"sluice/authapi/replica"
	"sluice/raftfsm/state"
)

// MostRoutes is how many guarded routes a warning names.
const MostRoutes = 10

// maxReviewed bounds the keys, members or owners that are read after a change of plan.
const maxReviewed = 1000

// Risks collects the warnings about what keys and members can do at routes. It is not safe for concurrent use.
type Risks struct {
	advice.Tally
	from replica.State
	set  *policy.Settings
	now  time.Time

	// An import has many keys that are alike.
	org   *state.Organization
	known map[policy.Risk]string
}

// NewRisks returns Risks without warnings.
func NewRisks(from replica.State, set *policy.Settings, now time.Time) *Risks {
	return &Risks{from: from, set: set, now: now, known: map[policy.Risk]string{}}
}

func (c *comparison) risks() *Risks { return NewRisks(c.from, c.set, c.now) }

// Organization returns the organization with this id, or nil.
func (r *Risks) Organization(id string) *state.Organization {
	if r.org == nil || r.org.ID != id {
		r.org, _ = organization.Read(r.from, id)
	}
	return r.org
}

func (r *Risks) addRisk(caller string, risk policy.Risk) {
	warning, known := r.known[risk]
	if !known {
		warning = risk.Warning(r.set.RoutesAtRisk(risk))
		r.known[risk] = warning
	}
	r.Add(caller, warning)
}

// AddKey adds the risk of a key, if it has one. caller is what the warning calls the key.
func (r *Risks) AddKey(caller string, k *state.APIKey) {
	if !policy.AtRisk(k) || k.State(r.now.UnixMilli()) != state.KeyEnabled {
		return
	}
	org := r.Organization(k.OrganizationID)
	if org == nil {
		return
	}
	if a, err := organization.AccountOf(r.from, org, k.Owner, r.now); err == nil {
		r.addRisk(caller, r.set.KeyRisk(k, a))
	}
}

func (r *Risks) addMember(org *state.Organization, m *state.Membership) {
	r.addRisk(m.UserID, r.set.MemberRisk(m.Role, org))
}

// addGuards names the guarded routes that a member of a seller passes.
func (r *Risks) addGuards(org *state.Organization, m *state.Membership) {
	if !org.Seller {
		return
	}
	if routes := r.set.GuardedRoutes(m.Role, org); routes != nil {
		r.Add(m.UserID, fmt.Sprintf("after signing in to this organization, the %s has the scopes of rules at %s", m.Role, policy.NameRoutes(routes, MostRoutes)))
	}
}

// addPlan adds the routes that an organization's new plan has opened to its keys and members.
func (r *Risks) addPlan(before, after *state.Organization) {
	// Callers with a plan of their own keep it, so all others of one kind get the same warning.
	uncounted := func(kind string) string {
		return policy.UncountedWarning(r.set, kind, policy.Account{Organization: before}, policy.Account{Organization: after})
	}
	ofOwners, ofOwnerless, ofUsers := uncounted(policy.OwnersKeys), uncounted(policy.OwnerlessKeys), uncounted(policy.Users)
	keys, _ := r.from.Keys(after.ID, "", maxReviewed)
	for i := range keys {
		k := &keys[i]
		r.AddKey(k.ID, k)
		switch {
		case k.Environment == state.EnvTest, k.State(r.now.UnixMilli()) != state.KeyEnabled:
		case k.Owner == "":
			r.Add(k.ID, ofOwnerless)
		case ofOwners != "" && r.hasNoPlan(after, k.Owner):
			r.Add(k.ID, ofOwners)
		}
	}
	members, _ := r.from.MembersOf(after.ID, "", maxReviewed)
	for i := range members {
		r.addMember(after, &members[i])
		r.Add(members[i].UserID, ofUsers)
	}
}

// hasNoPlan reports whether an owner is known to have no plan of its own.
func (r *Risks) hasNoPlan(org *state.Organization, owner string) bool {
	record, err := replica.OwnerOf(r.from, org.ID, owner)
	return err == nil && !r.set.HasPlan(record.Terms(org).Plan)
}
