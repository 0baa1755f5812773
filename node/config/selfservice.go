package config

import (
	"fmt"
	"slices"
	"strings"

	"sluice/authapi/policy"
	"sluice/node/config/routes"
	"sluice/node/internal/finding"
	"sluice/node/logging"
	"sluice/node/tomlfile"
)

// This file checks scopes.self_service, and names the guarded routes that every account passes without it.

const selfServiceKey = "scopes.self_service"

// selfService checks only the form of the scopes. Which resources exist depends on other sections, which may change on their own.
func (v *validator) selfService() {
	if v.c.Scopes.SelfService == nil {
		return
	}
	list := *v.c.Scopes.SelfService
	for i, scope := range list {
		key := fmt.Sprintf("%s[%d]", selfServiceKey, i)
		switch {
		case !policy.WellFormedScope(scope):
			v.fail(key, `want a scope as in "notes:read" or "notes:*", not %s`, logging.Quote(scope))
		case slices.Index(list, scope) < i:
			v.fail(key, "%s is in the list twice", scope)
		}
	}
}

// selfServiceValues returns the list as a live value, or nothing if there is none. The edition's empty list differs from a written
// one, because only the written one reaches members without the edition.
func (c *Config) selfServiceValues() []tomlfile.Value {
	list := c.Scopes.SelfService
	if list == nil {
		return nil
	}
	text := tomlfile.Text(list)
	if c.Edition != 0 && len(*list) == 0 && c.origins.Omitted(selfServiceKey) {
		text += " (by the edition)"
	}
	return []tomlfile.Value{{Key: selfServiceKey, Text: text}}
}

// selfServiceFindings names listed scopes that nobody can be given, or the guarded routes that every account passes without the list.
func (c *Config) selfServiceFindings() (found []Finding) {
	scopes := c.catalog()
	if c.Scopes.SelfService != nil {
		for i, scope := range *c.Scopes.SelfService {
			if !scopes.ValidScope(scope) || scopes.ForeignScope(scope) {
				resource, _, _ := strings.Cut(scope, ":")
				found = append(found, finding.New(fmt.Sprintf("%s[%d]", selfServiceKey, i),
					fmt.Sprintf("%s has %s, but Sluice knows no such resource of your application%s", selfServiceKey, scope, tomlfile.Suggest(resource, c.resources())),
					"correct the scope, or add "+resource+" to scopes.resources"))
			}
		}
		return found
	}
	if c.Auth.Registration == "open" { // doorFindings names these routes among others
		return nil
	}
	for _, r := range c.openToAccounts() {
		if slices.ContainsFunc(r.rules, func(rule routes.Rule) bool { return len(rule.Scopes) > 0 }) {
			f := finding.New(selfServiceKey, "every account has every scope in its personal organization, and so passes "+r.name,
				"list what every account may do in scopes.self_service, which may be [], or switch to the edition 2027 (docs/operate/edition.md#scopes)")
			f.Subject = "scopes at " + r.place
			found = append(found, f)
		}
	}
	return found
}
