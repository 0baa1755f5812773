package operator

import (
	"context"
	"fmt"
	"net/url"
	"time"

	"sluice/authapi/cluster"
	"sluice/authapi/organization"
	"sluice/authapi/policy"
	"sluice/limiter/calendar"
	"sluice/raftfsm/state"
)

// This file names the likely mistakes in changes that have succeeded. It reads only this node's state, and gives no warning if
// that fails: the change is made, and its result may hold a secret that is shown only once.

type warningsKey struct{}

// WithWarnings returns a context in which commands pass their warnings to fn. They call it in their caller's goroutine.
// Warnings are for operators alone, because they say which routes are free.
func WithWarnings(ctx context.Context, fn func(warning string)) context.Context {
	return context.WithValue(ctx, warningsKey{}, fn)
}

// Warn passes warnings to the function of [WithWarnings], if ctx has one.
func Warn(ctx context.Context, warnings ...string) {
	fn, wanted := ctx.Value(warningsKey{}).(func(string))
	if !wanted {
		return
	}
	for _, warning := range warnings {
		fn(warning)
	}
}

// review collects the warnings about the keys and members of one command. It is not safe for concurrent use.
type review struct {
	policy.Tally
	s   *Service
	set *policy.Set

	// An import has many keys that are alike.
	org   *state.Organization
	known map[policy.Risk]string

	accounts bool // a line has created an account
}

// mostRoutes is how many guarded routes a warning names.
const mostRoutes = 10

func (s *Service) newReview() *review {
	return &review{s: s, set: s.settings.Live(), known: map[policy.Risk]string{}}
}

// find reports whether it could make r.org the organization with this id.
func (r *review) find(id string) bool {
	if r.org != nil && r.org.ID == id {
		return true
	}
	org, err := organization.Read(r.s.state, id)
	if err != nil || org == nil {
		return false
	}
	r.org = org
	return true
}

func (r *review) addRisk(caller string, risk policy.Risk) {
	warning, known := r.known[risk]
	if !known {
		warning = risk.Warning(r.set.RoutesAtRisk(risk))
		r.known[risk] = warning
	}
	r.Add(caller, warning)
}

func (r *review) addKey(caller string, k *state.APIKey) {
	r.Add(caller, policy.ScopeWarning(k.Scopes, k.Owner, k.Environment))
	r.addKeyRisk(caller, k)
}

func (r *review) addKeyRisk(caller string, k *state.APIKey) {
	now := r.s.clock()
	if !policy.AtRisk(k) || k.State(now.UnixMilli()) != state.KeyEnabled || !r.find(k.OrganizationID) {
		return
	}
	if a, err := organization.AccountOf(r.s.state, r.org, k.Owner, now); err == nil {
		r.addRisk(caller, r.set.KeyRisk(k, a))
	}
}

func (r *review) addMember(m *state.Membership) {
	if r.find(m.OrganizationID) {
		r.addRisk(m.UserID, r.set.MemberRisk(m.Role, r.org))
	}
}

// addGuards names the guarded routes that a member of a seller passes.
func (r *review) addGuards(m *state.Membership) {
	if !r.find(m.OrganizationID) || !r.org.Seller {
		return
	}
	if routes := r.set.GuardedRoutes(m.Role, r.org); routes != nil {
		r.Add(m.UserID, fmt.Sprintf("after signing in to this organization, the %s has the scopes of rules at %s", m.Role, policy.NameRoutes(routes, mostRoutes)))
	}
}

// accountWarning names the guarded routes that every account passes, unless the settings say what every account may do.
func (r *review) accountWarning() []string {
	routes := r.set.GuardedRoutes(state.RoleOwner, new(state.Organization))
	if r.set.SelfServiceScopes() != nil || routes == nil {
		return nil
	}
	return []string{"every account has every scope in its personal organization, and so passes " + policy.NameRoutes(routes, mostRoutes) +
		": list what every account may do in scopes.self_service, or switch to the edition 2027"}
}

// addLine adds the key or the user of an import's line, if code says that it was stored.
func (r *review) addLine(line *importedRow, code byte) {
	if code != state.RowDone {
		return
	}
	r.accounts = r.accounts || line.row.User != nil
	k := line.row.Key
	if k == nil {
		return
	}
	caller := fmt.Sprint("line ", line.line)
	r.addKey(caller, k)
	// A line without an organization means a personal one. In a dry run, an organization of the same import does not exist yet.
	if unlisted := r.set.Ungrantable(k.Scopes); unlisted != nil && (!r.find(k.OrganizationID) || !r.org.Seller) {
		r.Add(caller, "the key passes no rule with "+unlistedAdvice(unlisted))
	}
}

func (s *Service) warnOfKey(ctx context.Context, id string) {
	key, err := s.state.Key(id)
	if err != nil || key == nil {
		return
	}
	r := s.newReview()
	r.addKey(id, key)
	Warn(ctx, r.Warnings()...)
}

func (s *Service) warnOfMember(ctx context.Context, m *state.Membership) {
	r := s.newReview()
	r.addMember(m)
	r.addGuards(m)
	Warn(ctx, r.Warnings()...)
}

// maxReviewed bounds the keys, members or balances that are read after a change of plan.
const maxReviewed = 1000

// warnOfPlan reviews an organization whose new plan may have opened routes to its keys and members. old is its previous record.
func (s *Service) warnOfPlan(ctx context.Context, old *state.Organization) {
	r := s.newReview()
	if !r.find(old.ID) {
		return
	}
	r.addRisk(old.ID, r.set.PlanRisk(r.org))
	// Callers with a plan of their own keep it, so all others of one kind get the same warning.
	uncounted := func(kind string) string {
		return policy.UncountedWarning(r.set, kind, policy.Account{Organization: old}, policy.Account{Organization: r.org})
	}
	ofOwners, ofOwnerless, ofUsers := uncounted(policy.OwnersKeys), uncounted(policy.OwnerlessKeys), uncounted(policy.Users)
	keys, _ := s.state.Keys(old.ID, "", maxReviewed)
	for i := range keys {
		k := &keys[i]
		r.addKeyRisk(k.ID, k)
		switch {
		case k.Environment == state.EnvTest, k.State(s.clock().UnixMilli()) != state.KeyEnabled:
		case k.Owner == "":
			r.Add(k.ID, ofOwnerless)
		case ofOwners != "" && r.hasNoPlan(k.Owner):
			r.Add(k.ID, ofOwners)
		}
	}
	members, _ := s.state.MembersOf(old.ID, "", maxReviewed)
	for i := range members {
		r.addMember(&members[i])
		r.Add(members[i].UserID, ofUsers)
	}
	Warn(ctx, r.Warnings()...)
}

// hasNoPlan reports whether an owner in r.org is known to have no plan of its own.
func (r *review) hasNoPlan(owner string) bool {
	record, err := cluster.OwnerOf(r.s.state, r.org.ID, owner)
	return err == nil && !r.set.HasPlan(record.Terms(r.org).Plan)
}

// warnOfOwner names what has not followed a change of an owner. old is the owner's previous record, or nil.
func (s *Service) warnOfOwner(ctx context.Context, org *state.Organization, id string, old *state.Owner) {
	changed, err := cluster.OwnerOf(s.state, org.ID, id)
	if err != nil {
		return
	}
	before, after := old.Terms(org), changed.Terms(org)
	if after.Billing != before.Billing {
		s.warnOfLongPeriods(ctx, id, after.Billing)
	}
	if after.Plan == before.Plan {
		return
	}
	was, now := policy.Account{Organization: org, Owner: old}, policy.Account{Organization: org, Owner: changed}
	if warning := policy.UncountedWarning(s.settings.Live(), policy.OwnersKeys, was, now); warning != "" {
		Warn(ctx, id+": "+warning)
	}
	if before.Plan != "" { // a new customer may get the refill first
		s.warnOfRefills(ctx, org.ID, id)
	}
	if records, ok := s.state.(cluster.OwnerRecords); ok {
		r := s.newReview()
		keys, _ := records.KeysOfOwner(org.ID, id, "", maxReviewed)
		for i := range keys {
			r.addKeyRisk(keys[i].ID, &keys[i])
		}
		Warn(ctx, r.Warnings()...)
	}
}

func (s *Service) warnOfLongPeriods(ctx context.Context, owner string, billing calendar.Billing) {
	set := s.settings.Live()
	text := func(unix int64) string { return time.Unix(unix, 0).UTC().Format(time.RFC3339) }
	for name, window := range set.OwnerCalendars() {
		if c := billing.Cycle(name, window); c.Until > c.Due {
			Warn(ctx, fmt.Sprintf("%s: the running period of %s now ends at %s instead of %s, and keeps its limit: "+
				"make up for the extra days with --override and --until", owner, set.PolicyName(name), text(c.Until), text(c.Due)))
		}
	}
}

func (s *Service) warnOfRefills(ctx context.Context, org, owner string) {
	balances, _, _ := s.cfg.Owners.Balances.List(org, url.Values{"owner": {owner}}.Get, "", maxReviewed)
	for _, b := range balances {
		if b.Refill != nil {
			Warn(ctx, fmt.Sprintf("%s: the refill of %s does not follow the plan, and is still %d a %s: "+
				"to change or end it, repeat `sluice balance create` with --refill AMOUNT or none", owner, b.Policy, b.Refill.Amount, b.Refill.Window))
		}
	}
}
