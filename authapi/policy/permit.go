package policy

import (
	"slices"

	"sluice/authapi/issuer"
	"sluice/authapi/policy/route"
	"sluice/raftfsm/state"
)

// This file decides whether a valid credential meets a rule. Requests and warnings both ask here. It allocates nothing.

// Holder is a valid credential, as far as rules depend on it.
type Holder struct {
	Plan        string        // the result of [Payer.Plan]
	Scopes      []string      // of a key
	Role        string        // of a session
	Token       *issuer.Token // nil unless the credential is from another issuer
	Test        bool          // it is a test key, or a token of one
	SelfService bool          // the result of [Payer.IsSelfService]
	Payer       *Payer        // nil if it is not known
}

// Condition is a kind of thing that a rule needs.
type Condition uint8

// The conditions, in the order in which they are checked.
const (
	NeedsNothing Condition = iota
	NeedsClaims
	NeedsPlan
	NeedsEnvironment
	NeedsScope
	NeedsAdmission // see [route.Rule.NeedsAdmission]
	NeedsCure      // of the finding of a barrier
)

// Unmet returns the first condition of a rule that h does not meet. For claims, scopes and barriers, i is the index in the rule's list.
func Unmet(set *Settings, h *Holder, r *route.Rule) (unmet Condition, i int) {
	for i, require := range r.Require {
		if !h.matches(require) {
			return NeedsClaims, i
		}
	}
	environment := state.EnvLive
	if h.Test {
		environment = state.EnvTest
	}
	switch {
	case !r.AdmitsPlan(h.Plan):
		return NeedsPlan, 0
	case !r.AdmitsEnvironment(environment):
		return NeedsEnvironment, 0
	}
	for i, scope := range r.Scopes {
		if !Grants(set, h, scope) {
			return NeedsScope, i
		}
	}
	if r.NeedsAdmission && h.SelfService && h.Plan == PlanNone && (h.Payer == nil || !h.Payer.admitted) {
		return NeedsAdmission, 0
	}
	for i, b := range r.Barriers {
		if set.stops(b, h) {
			return NeedsCure, i
		}
	}
	return NeedsNothing, 0
}

func (set *Settings) admits(h *Holder, r *route.Rule) bool {
	unmet, _ := Unmet(set, h, r)
	return unmet == NeedsNothing
}

// Grants reports whether h has a scope: a key by its scopes, a user by the role in the organization that the token speaks for. In a
// self-service organization, the scope must be listed too.
func Grants(set *Settings, h *Holder, scope string) bool {
	switch {
	case h.Token != nil:
		return set.ForeignAllows(h.Token.Scopes, scope)
	case set.ForeignScope(scope), h.SelfService && !set.Lists(scope): // anybody who registers has "*"
		return false
	case h.Role != "":
		return RoleAllows(h.Role, scope)
	}
	return state.ScopeAllows(h.Scopes, scope)
}

func (h *Holder) matches(require route.Require) bool {
	if h.Token == nil {
		return require.AdmitsOwn()
	}
	return MatchesTable(h.Token, require)
}

// MatchesTable reports whether a token matches one of the tables.
func MatchesTable(t *issuer.Token, require route.Require) bool {
	for i := range require {
		if table := &require[i]; table.Covers(t.Issuer, t.Audiences...) && MissingClaim(t, table) == nil {
			return true
		}
	}
	return false
}

// MissingClaim returns the first of a table's other claims that the token does not match, or nil.
func MissingClaim(t *issuer.Token, table *route.ClaimTable) *route.Claim {
	i := slices.IndexFunc(table.Others, func(claim route.Claim) bool { return !t.Matches(claim.Name, claim.Values) })
	if i < 0 {
		return nil
	}
	return &table.Others[i]
}
