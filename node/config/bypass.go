package config

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/node/config/routes"
)

// This file describes the ways around a guard, which package policy finds.

// bypassLeaks names each route that leads to the paths of another without one kind of its guards.
func (c *Config) bypassLeaks(set *policy.Settings) (l leaks) {
	for b := range set.Bypasses() {
		through, guarded := b.Route.Name, b.Guarded.Name
		l.found = append(l.found, Finding{
			Setting: routes.Key(b.Route.Index),
			Cause:   b.Method + " " + b.Host + b.Path + " reaches your application through " + through + ", without " + guardText(&b) + ".",
			Cure:    c.bypassCure(&b) + hostCure(&b) + " If " + bypassExcuse(b.Way) + ", write bypasses = [" + strconv.Quote(guarded) + "] in " + through + ".",
			Refused: true,
			Subject: "bypass " + strconv.Quote(through) + " " + strconv.Quote(guarded) + " " + string(b.Guard),
		})
	}
	if l.found != nil {
		l.barriers = set.BypassBarriers()
	}
	return l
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
	switch {
	case b.Narrower && c.needsOwnRules(b): // written rules replace a parent's, so parent would not help
		return c.rulesCure(b)
	case b.Way == route.WayBelow && !b.OfParent:
		return fmt.Sprintf("Write parent = %q in %s, and leave out what it should take from %[1]s.", guarded, through)
	case b.Way == route.WayRewrite && !b.Narrower && b.Path != b.Route.Path && b.Path != "/":
		return "Add a route for " + b.Path + " with the guards of " + guarded + "."
	case b.Narrower, b.Way == route.WayRewrite, b.Route.Path == b.Guarded.Path:
		return c.repeatCure(b)
	case b.Way == route.WayOverlap:
		return "Add a route for " + b.Path + " with parent = " + strconv.Quote(guarded) + "."
	case b.Route.Host() == "":
		return "Remove " + guarded + "'s host."
	}
	return "Add a copy of " + guarded + " with host = " + strconv.Quote(b.Route.Host()) + "."
}

// hostCure returns a further sentence if the way exists only because one route also serves the other's host.
func hostCure(b *policy.Bypass) string {
	if b.Route.Host() == b.Guarded.Host() || b.Route.SharesUpstream(b.Guarded) {
		return ""
	}
	broader := b.Guarded
	if b.Way == route.WayOtherHost {
		broader = b.Route
	}
	return " If they are two applications, give " + broader.Name + " its own host."
}

// guardedRule returns the guarded route's rule for a method. If that route refuses the method, it returns its first rule, and false.
func (c *Config) guardedRule(b *policy.Bypass, method string) (rule routes.Rule, found bool) {
	rules, sent := c.Routes[b.Guarded.Index].Rules, route.Methods{Sent: []byte(method)}
	if len(rules) == 0 {
		return rule, true
	}
	i := slices.IndexFunc(rules, func(rule routes.Rule) bool { return sent.Among(rule.Methods) })
	return rules[max(i, 0)], i >= 0
}

// needsOwnRules reports whether the guard is a part of the rules, and those of the guarded route would refuse the request, or would
// charge for a free one.
func (c *Config) needsOwnRules(b *policy.Bypass) bool {
	if b.Guard == route.GuardPayment || b.Guard == route.GuardNetworks {
		return false
	}
	_, found := c.guardedRule(b, b.Method)
	own, _ := b.Rules([]byte(b.Method))
	return !found || (own.Cost == 0 && b.Wanted.Cost > 0)
}

// guardValues returns the list in which a rule has a kind of guard, or nil if no list says it all.
func guardValues(rule routes.Rule, guard route.Guard) []string {
	switch {
	case guard == route.GuardPlans:
		return rule.Plans
	case guard == route.GuardEnvironments:
		return rule.Environments
	case guard == route.GuardScopes && rule.Require == nil:
		return rule.Scopes
	}
	return nil
}

// suitsAllMethods reports whether the guard of one rule is right for every method that the route admits. Otherwise, advice to repeat
// that guard could let a key with a scope for reading delete.
func (c *Config) suitsAllMethods(b *policy.Bypass, wanted routes.Rule) bool {
	var methods []string
	for _, rule := range slices.Concat(c.Routes[b.Route.Index].Rules, c.Routes[b.Guarded.Index].Rules) {
		methods = append(methods, rule.Methods...)
	}
	for _, method := range methods {
		own, _ := b.Rules([]byte(method))
		if own == nil {
			continue
		}
		rule, found := c.guardedRule(b, method)
		differs := !slices.Equal(guardValues(rule, b.Guard), guardValues(wanted, b.Guard))
		if b.Guard == route.GuardScopes {
			newWrite := !found && routes.Rule{Methods: []string{method}}.Writes()
			differs = newWrite || !slices.Equal(rule.Scopes, wanted.Scopes) || !reflect.DeepEqual(rule.Require, wanted.Require)
		}
		if differs {
			return false
		}
	}
	return true
}

// rulesCure says how the route's own rules get the guard.
func (c *Config) rulesCure(b *policy.Bypass) string {
	through, guarded := b.Route.Name, b.Guarded.Name
	wanted, _ := c.guardedRule(b, b.Method)
	if !c.suitsAllMethods(b, wanted) {
		cure := "Replace the rules of " + through + " with a copy of the rules of " + guarded + ", and add your condition to each."
		_, hasAllMethods := c.guardedRule(b, "*")
		if !hasAllMethods {
			cure += " A method that " + guarded + " lacks needs a rule with its own guard."
		}
		return cure
	}
	missing := "what " + guarded + " requires"
	if list := guardValues(wanted, b.Guard); len(list) > 0 {
		missing = string(b.Guard) + ` = ["` + strings.Join(list, `", "`) + `"]`
	}
	return "Add " + missing + " to the rules of " + through + "."
}

// repeatCure says how the route itself gets the guard.
func (c *Config) repeatCure(b *policy.Bypass) string {
	switch through := b.Route.Name; {
	case b.Guard == route.GuardPayment:
		return "Make " + b.Policy + " charge " + through + " too."
	case b.Guard == route.GuardNetworks:
		return "Give " + through + " the allowed_networks of " + b.Guarded.Name + "."
	case b.OfParent:
		return c.rulesCure(b) + " Or remove the rules of " + through + ", so that it takes those of its parent."
	default:
		return c.rulesCure(b)
	}
}

// bypassExcuse returns the condition under which a way is harmless.
func bypassExcuse(way route.Way) string {
	if way == route.WayOtherHost || way == route.WayHostWins {
		return "your application itself tells hosts apart"
	}
	return "that is intended"
}
