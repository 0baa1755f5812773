package edge

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"sluice/authapi/credential"
	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
)

// This file decides whose credentials a route takes, by the issuers' routes and the rules' require. Every way in takes two steps:
//
//  1. [caller.checkAudience] gives a 401 to a token that is meant for other routes. It comes before the limits and spends nothing,
//     because clients sign in again only after a 401.
//  2. [caller.meets] gives a 403 to a credential that lacks a claim, as for a scope.

// otherReading is added to a refusal that comes from another reading of the request's path.
const otherReading = " (the request can be read as one for another route, whose rules apply too)"

// checkAudience is [caller.checkAudience] for the call's own credential. A request that leads nowhere keeps its own error, because
// no other token would help.
func (c *Call) checkAudience() error {
	n := &c.to.need
	switch {
	case c.to.route == nil, n.Bad != nil && n.Route == nil:
		return nil
	case !c.to.forApplication(): // a configured route may cover the path of Sluice's own endpoint
		return c.caller().checkAudience(nil, nil)
	}
	return c.caller().checkAudience(n.Route, n.Rule)
}

// checkAudience returns the 401 for a token whose issuer or audience is not taken at a route and its rule. Both may be nil.
// Without a route, a barrier's 403 comes here too, because there is no rule to meet.
func (c caller) checkAudience(at *route.CompiledRoute, rule *route.Rule) error {
	t := c.principal.Foreign
	switch {
	case t == nil:
		return nil
	case !c.settings.TokenValidAt(t, at):
		if at == nil {
			return wrongAudience(t, "without a route", c.settings.RoutesSetting(t))
		}
		return wrongAudience(t, "at this route", c.settings.RoutesSetting(t))
	case at == nil && c.settings.BarrierWithoutRoute(t) != nil:
		return stoppedBy(c.settings.BarrierWithoutRoute(t), barred())
	case rule == nil:
		return nil
	}
	for _, other := range rule.OtherRoutes {
		if !c.settings.TokenValidAt(t, other) {
			return wrongAudience(t, "for this request"+otherReading, c.settings.RoutesSetting(t))
		}
	}
	for where := "for this request"; rule != nil; rule, where = rule.Other, "for this request"+otherReading {
		for _, require := range rule.Require {
			if !require.Covers(t.Issuer, t.Audiences...) {
				return wrongAudience(t, where, require.Setting())
			}
		}
	}
	return nil
}

func wrongAudience(t *issuer.Token, where string, cause web.Setting) error {
	detail := fmt.Sprintf("tokens of %s for %s are not valid %s", t.Issuer, strings.Join(t.Audiences, " and "), where)
	return credential.InvalidForeign(detail).CausedBy(cause)
}

// lacksClaims returns the 403 for a credential that matches no table. It does not show the accepted values, because whoever reads it
// is not meant to pass.
func (c caller) lacksClaims(require route.Require) error {
	t := c.principal.Foreign
	if t == nil {
		return web.NewProblem(http.StatusForbidden, "forbidden",
			"this request needs a token of another issuer (iss); an API key or a token of this server cannot make it").CausedBy(require.Setting())
	}
	names, cause := missingClaims(t, require)
	detail := "the token's " + strings.Join(names, " or ") + " claim is missing, or has no value that allows this request"
	for _, name := range names {
		if issuer.Omits(t, name) {
			detail += "; " + name + " is missing because " + issuer.OmittedBecause
		}
	}
	return web.NewProblem(http.StatusForbidden, "forbidden", detail).CausedBy(cause)
}

// missingClaims returns the sorted names of the claims that keep a token from the tables for its issuer. It must match no table.
func missingClaims(t *issuer.Token, require route.Require) (names []string, cause web.Setting) {
	for i := range require {
		if table := &require[i]; table.Covers(t.Issuer, t.Audiences...) {
			claim := policy.MissingClaim(t, table)
			names, cause = append(names, claim.Name), cause.And(claim.Setting)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), cause
}

// foundValues returns what a token has in the claims for which a rule refuses it, as an addition to the refusal. It is only for
// `sluice token check`, because the details of refusals are recorded.
func foundValues(t *issuer.Token, rule *route.Rule) (text string) {
	const shown = 20
	for _, require := range rule.Require {
		if policy.MatchesTable(t, require) {
			continue
		}
		names, _ := missingClaims(t, require)
		for _, name := range names {
			values := issuer.KeptValues(t, name)
			if len(values) > 0 {
				text += fmt.Sprintf("; its %s claim has %.200q", name, values[:min(len(values), shown)])
			}
			if len(values) > shown {
				text += fmt.Sprintf(" and %d more", len(values)-shown)
			}
		}
	}
	return text
}
