package config

import (
	"fmt"
	"regexp"
	"slices"

	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/node/config/routes"
	"sluice/node/internal/finding"
	"sluice/node/logging"
)

// KeyCeilingConfig names the keys whose own limit may be above their plan.
type KeyCeilingConfig struct {
	ExemptEnvironments  []string `toml:"exempt_environments" level:"1"`  // "live", "test"; only in organizations without a plan
	ExemptOrganizations []string `toml:"exempt_organizations" level:"1"` // ids
}

var organizationID = regexp.MustCompile(`^org_[a-z0-9_]{1,60}$`)

// organizations checks a list of organizations' ids.
func (v *validator) organizations(key string, ids []string) {
	for i, id := range ids {
		if !organizationID.MatchString(id) {
			v.fail(fmt.Sprintf("%s[%d]", key, i), "want an organization's id (org_…) from `sluice org list`, not %s", logging.Quote(id))
		}
	}
}

func (v *validator) registration() {
	v.oneOf("auth.registration", v.c.Auth.Registration, "open", "closed")
}

// doorFindings returns what strangers can do by registering.
func (c *Config) doorFindings() (found []Finding) {
	if c.Auth.Registration != "open" {
		return found
	}
	open := c.openToAccounts()
	passes := len(open) > 0 || len(c.Routes) == 0 || c.RoutesDefault == "allow"
	if passes && len(c.Auth.Issuers) > 0 {
		found = append(found, finding.New("auth.registration",
			`auth.registration is "open" alongside auth.issuers, so anybody who registers passes rules without an account at an issuer`,
			"close the registration, or name a scope outside scopes.resources in each rule (docs/operate/checklist.md#decide-who-may-come-in)"))
	}
	found = append(found, c.openRouteFindings(open)...)
	if len(c.Limits.KeyCeiling.ExemptEnvironments) > 0 {
		found = append(found, finding.New("limits.key_ceiling.exempt_environments",
			"limits.key_ceiling.exempt_environments lets anybody who registers create a key with any limit",
			"use exempt_organizations if outsiders can reach the cluster (docs/operate/checklist.md#decide-who-may-come-in)"))
	}
	return found
}

// openRouteFindings has a finding for each route that anybody who registers passes. It leaves out the scopes that scopes.self_service
// names, because they are granted on purpose.
func (c *Config) openRouteFindings(open []accountRoute) (found []Finding) {
	const doc = " (docs/operate/checklist.md#decide-who-may-come-in)"
	cause, cure := "anybody who registers has every scope and may", `name plans in the rules, or replace the "*" in scopes.self_service`
	onlyUnscoped := !slices.Contains(c.Scopes.SelfService, "*")
	if onlyUnscoped {
		cause, cure = "a rule without scopes admits every account, so anybody who registers may", "name scopes or plans in the rules"
	}
	for _, r := range open {
		rules := slices.DeleteFunc(r.rules, func(rule routes.Rule) bool { return onlyUnscoped && len(rule.Scopes) > 0 })
		if len(rules) == 0 {
			continue
		}
		verb := "read"
		if slices.ContainsFunc(rules, routes.Rule.Writes) {
			verb = "write to"
		}
		f := finding.New("auth.registration", fmt.Sprintf(`auth.registration is "open", and %s %s %s`, cause, verb, r.name),
			`set auth.registration = "closed", or `+cure+doc)
		f.Subject = verb + " " + r.place
		found = append(found, f)
	}
	return found
}

// accountRoute is a route with the methods and scopes of the rules that an ordinary account passes.
type accountRoute struct {
	name, place string
	rules       []routes.Rule
}

// openToAccounts returns the routes at which an ordinary account passes a rule that needs a credential, in the order of the settings.
func (c *Config) openToAccounts() (open []accountRoute) {
	set, err := c.Compile()
	if err != nil {
		return nil // Validate reports it
	}
	passes := func(rule *route.Rule, test bool) bool {
		key := policy.Holder{Plan: policy.PlanNone, Scopes: []string{"*"}, Test: test, SelfService: true}
		unmet, _ := policy.Unmet(set, &key, rule)
		return unmet == policy.NeedsNothing
	}
	for _, r := range slices.SortedFunc(slices.Values(set.Routes()), func(a, b *route.CompiledRoute) int { return a.Index - b.Index }) {
		at := accountRoute{name: routeAt(r.Index, &c.Routes[r.Index]), place: r.Place}
		r.EachRule(func(methods []string, rule *route.Rule) {
			if !rule.Anonymous && (passes(rule, false) || passes(rule, true)) {
				at.rules = append(at.rules, routes.Rule{Methods: methods, Scopes: rule.Scopes})
			}
		})
		if at.rules != nil {
			open = append(open, at)
		}
	}
	return open
}

// routeAt names a route by its position and its place.
func routeAt(i int, entry *routes.Entry) string {
	return fmt.Sprintf("routes[%d] (%s%s)", i, entry.Host, entry.Path)
}
