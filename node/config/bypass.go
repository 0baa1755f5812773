package config

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/node/config/routes"
)

// This file describes the ways around a guard, which package policy finds.

// bypassFindings names each route that leads to the paths of another without one kind of its guards.
func (c *Config) bypassFindings() (found []Finding) {
	set, err := c.Compile()
	if err != nil {
		return nil // Validate reports it
	}
	for b := range set.Bypasses() {
		through, guarded := b.Route.Name, b.Guarded.Name
		found = append(found, Finding{
			Setting: routes.Key(b.Route.Index),
			Cause:   b.Method + " " + b.Host + b.Path + " reaches your application through " + through + ", without " + guardText(&b) + ".",
			Cure:    c.bypassCure(&b) + " If " + bypassExcuse(b.Way) + ", write bypasses = [" + strconv.Quote(guarded) + "] in " + through + ".",
			Refused: true,
			Subject: "bypass " + strconv.Quote(through) + " " + strconv.Quote(guarded) + " " + string(b.Guard),
		})
	}
	return found
}

// guardText returns a text such as "the scopes of admin".
func guardText(b *policy.Bypass) string {
	name := b.Guarded.Name
	switch b.Guard {
	case route.GuardCredential:
		return "the credential that " + name + " requires"
	case route.GuardScopes:
		if len(b.Wanted.Require) > 0 && len(b.Wanted.Scopes) > 0 {
			return "the scopes and claims that " + name + " requires"
		}
		if len(b.Wanted.Require) > 0 {
			return "the claims that " + name + " requires"
		}
	case route.GuardNetworks:
		return "the allowed_networks of " + name
	case route.GuardPayment:
		return "spending " + b.Policy + ", which pays for " + name
	case route.GuardPlans, route.GuardEnvironments:
	}
	return "the " + string(b.Guard) + " of " + name
}

// bypassCure returns the sentence that says how to close the way.
func (c *Config) bypassCure(b *policy.Bypass) string {
	through, guarded := b.Route.Name, b.Guarded.Name
	missing, needsRules := c.missingInRules(b)
	switch {
	case b.Narrower && needsRules: // written rules replace a parent's, so parent would not help
		return "Add " + missing + " to the rules of " + through + "."
	case b.Way == route.WayBelow && !b.OfParent:
		return fmt.Sprintf("Write parent = %q in %s, and leave out what it should take from %[1]s.", guarded, through)
	case b.Way == route.WayRewrite && !b.Narrower && b.Path != b.Route.Path && b.Path != "/":
		return "Add a route for " + b.Path + " with the guards of " + guarded + "."
	case b.Narrower, b.Way == route.WayRewrite, b.Route.Path == b.Guarded.Path:
		return repeatCure(b, missing)
	case b.Way == route.WayOverlap:
		return "Add a route for " + b.Path + " with parent = " + strconv.Quote(guarded) + "."
	case b.Route.Host() == "":
		return "Remove " + guarded + "'s host."
	}
	return "Add a copy of " + guarded + " with host = " + strconv.Quote(b.Route.Host()) + "."
}

// missingInRules returns what the route's rules lack, such as plans = ["pro"]. needsRules means that the guard is a part of the rules,
// and that those of the guarded route would refuse the request, or would charge for a free one.
func (c *Config) missingInRules(b *policy.Bypass) (missing string, needsRules bool) {
	missing = "what " + b.Guarded.Name + " requires"
	rules, sent := c.Routes[b.Guarded.Index].Rules, route.Methods{Sent: []byte(b.Method)}
	if b.Guard == route.GuardPayment || b.Guard == route.GuardNetworks || len(rules) == 0 {
		return missing, false
	}
	i := slices.IndexFunc(rules, func(rule routes.Rule) bool { return sent.Among(rule.Methods) })
	wanted := rules[max(i, 0)]
	values := map[route.Guard][]string{route.GuardPlans: wanted.Plans, route.GuardEnvironments: wanted.Environments}
	if wanted.Require == nil {
		values[route.GuardScopes] = wanted.Scopes
	}
	if list := values[b.Guard]; len(list) > 0 {
		missing = string(b.Guard) + ` = ["` + strings.Join(list, `", "`) + `"]`
	}
	own, _ := b.Rules(sent.Sent)
	onlyOwnIsFree := own.Cost == 0 && b.Wanted.Cost > 0
	return missing, i < 0 || onlyOwnIsFree
}

// repeatCure says how the route itself gets the guard.
func repeatCure(b *policy.Bypass, missing string) string {
	switch through := b.Route.Name; {
	case b.Guard == route.GuardPayment:
		return "Make " + b.Policy + " charge " + through + " too."
	case b.Guard == route.GuardNetworks:
		return "Give " + through + " the allowed_networks of " + b.Guarded.Name + "."
	case b.OfParent:
		return "Remove the rules of " + through + ", or add " + missing + " to them."
	default:
		return "Add " + missing + " to the rules of " + through + "."
	}
}

// bypassExcuse returns the condition under which a way is harmless.
func bypassExcuse(way route.Way) string {
	if way == route.WayOtherHost || way == route.WayHostWins {
		return "your application tells hosts apart"
	}
	return "that is intended"
}
