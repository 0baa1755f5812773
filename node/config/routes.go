package config

import (
	"fmt"
	"maps"
	"regexp"
	"slices"

	"sluice/authapi/policy"
	"sluice/node/config/routes"
	"sluice/node/logging"
)

// ScopesConfig lists the application's resources. Scopes may name these and Sluice's own.
type ScopesConfig struct {
	Resources []string `toml:"resources"`
}

var resourceName = regexp.MustCompile(`^[a-z][a-z0-9-]{0,62}$`)

func (v *validator) scopes() {
	resources := v.c.Scopes.Resources
	for i, resource := range resources {
		key := fmt.Sprintf("scopes.resources[%d]", i)
		if !resourceName.MatchString(resource) {
			v.fail(key, "want lower-case letters, digits and dashes, not %s", logging.Quote(resource))
		} else if slices.Index(resources, resource) < i {
			v.fail(key, "%s is in the list twice", resource)
		}
	}
}

// OfferedResources returns the resources to suggest for a new key, the application's first.
func (c *Config) OfferedResources() []string {
	return policy.OfferedResources(c.Scopes.Resources, routes.API(c.Routes))
}

// routes checks the routes. own are those of the node's own configuration.
func (v *validator) routes(own []routes.Entry) {
	c := v.c
	checker := routes.Checker{
		Routes: c.Routes, Own: own, Origins: c.origins, Kept: v.kept, APIHosts: c.APIHosts, CookieSessions: c.Auth.CookieSessions,
		HasIssuers: len(c.Auth.Issuers) > 0, Resources: policy.WithBuiltInResources(c.Scopes.Resources), Plans: slices.Sorted(maps.Keys(c.Plans)),
		Fail: v.fail, Also: v.also, OneOf: v.oneOf, Between: v.between, Count: v.count, Words: v.words,
	}
	checker.Check()
}
