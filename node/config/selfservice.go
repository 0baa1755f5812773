package config

import (
	"fmt"
	"slices"
	"strings"

	"sluice/authapi/policy"
	"sluice/node/base/finding"
	"sluice/node/base/logging"
	"sluice/node/base/tomlfile"
)

// This file checks scopes.self_service.

const selfServiceKey = "scopes.self_service"

// selfService checks only the form of the scopes. Which resources exist depends on other sections, which may change on their own.
func (v *validator) selfService() {
	list := v.c.Scopes.SelfService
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

// selfServiceFindings names listed scopes that nobody can be given.
func (c *Config) selfServiceFindings() (found []Finding) {
	scopes := c.catalog()
	for i, scope := range c.Scopes.SelfService {
		if !scopes.ValidScope(scope) || scopes.ForeignScope(scope) {
			resource, _, _ := strings.Cut(scope, ":")
			found = append(found, finding.New(fmt.Sprintf("%s[%d]", selfServiceKey, i),
				fmt.Sprintf("%s has %s, but Sluice knows no such resource of your application%s", selfServiceKey, scope, tomlfile.Suggest(resource, c.resources())),
				"correct the scope, or add "+resource+" to scopes.resources"))
		}
	}
	return found
}
