package operator

import (
	"context"

	"sluice/authapi/cluster"
	"sluice/authapi/internal/consequence"
	"sluice/authapi/policy"
	"sluice/raftfsm/state"
)

// This file passes warnings to operators. Package consequence finds those about single changes, accountWarning those about new
// accounts, and package transfer those about imports.

type warningsKey struct{}

// WithWarnings returns a context in which changes of the cluster of rs pass their warnings to fn.
func WithWarnings(ctx context.Context, rs *Repairs, fn func(warning string)) context.Context {
	source := consequence.Source{State: rs.s.state, Settings: rs.s.settings, Clock: rs.s.clock, Limits: rs.s.limits, AllKeys: true}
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

// accountWarning names the guarded routes that every account passes, unless the settings say what every account may do.
func accountWarning(set *policy.Set) []string {
	routes := set.GuardedRoutes(state.RoleOwner, new(state.Organization))
	if set.SelfServiceScopes() != nil || routes == nil {
		return nil
	}
	return []string{"every account has every scope in its personal organization, and so passes " + policy.NameRoutes(routes, consequence.MostRoutes) +
		": list what every account may do in scopes.self_service, or switch to the edition 2027"}
}
