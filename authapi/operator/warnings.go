package operator

import (
	"context"
	"fmt"

	"sluice/authapi/cluster"
	"sluice/authapi/internal/consequence"
	"sluice/authapi/policy"
	"sluice/raftfsm/state"
)

// This file passes warnings to operators. Package consequence finds those about single changes, and [review] those about new accounts
// and imports.

type warningsKey struct{}

// WithWarnings returns a context in which changes of the cluster of rs pass their warnings to fn.
func WithWarnings(ctx context.Context, rs *Repairs, fn func(warning string)) context.Context {
	source := consequence.Source{State: rs.s.state, Settings: rs.s.settings, Clock: rs.s.clock}
	return cluster.WithWatcher(context.WithValue(ctx, warningsKey{}, fn), source.Watch(nil, fn))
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

// review collects the warnings about the lines of an import. It is not safe for concurrent use.
type review struct {
	*consequence.Risks
	set      *policy.Set
	accounts bool // a line has created an account
}

func (s *Service) newReview() *review {
	set := s.settings.Live()
	return &review{Risks: consequence.NewRisks(s.state, set, s.clock()), set: set}
}

// accountWarning names the guarded routes that every account passes, unless the settings say what every account may do.
func (r *review) accountWarning() []string {
	routes := r.set.GuardedRoutes(state.RoleOwner, new(state.Organization))
	if r.set.SelfServiceScopes() != nil || routes == nil {
		return nil
	}
	return []string{"every account has every scope in its personal organization, and so passes " + policy.NameRoutes(routes, consequence.MostRoutes) +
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
	r.Add(caller, policy.ScopeWarning(k.Scopes, k.Owner, k.Environment))
	r.AddKey(caller, k)
	unlisted := r.set.Ungrantable(k.Scopes)
	if unlisted == nil {
		return
	}
	// A line without an organization means a personal one. In a dry run, an organization of the same import does not exist yet.
	if org := r.Organization(k.OrganizationID); org == nil || !org.Seller {
		r.Add(caller, "the key passes no rule with "+unlistedAdvice(unlisted))
	}
}
