package config

import (
	"fmt"
	"maps"
	"slices"

	"sluice/authapi/policy"
	"sluice/node/base/logging"
	"sluice/node/config/routes"
)

// ScopesConfig lists the application's resources. Scopes may name these and Sluice's own.
type ScopesConfig struct {
	Resources []string `toml:"resources"`
	// SelfService has the scopes of organizations that are not sellers.
	SelfService []string `toml:"self_service"`
}

func (v *validator) scopes() {
	resources := v.c.Scopes.Resources
	for i, resource := range resources {
		key := fmt.Sprintf("scopes.resources[%d]", i)
		if !routes.ResourceName.MatchString(resource) {
			v.fail(key, "want lower-case letters, digits and dashes, not %s", logging.Quote(resource))
		} else if slices.Index(resources, resource) < i {
			v.fail(key, "%s is in the list twice", resource)
		}
	}
	v.selfService()
}

// OfferedResources returns the resources to suggest for a new key, the application's first.
func (c *Config) OfferedResources() []string { return c.catalog().ScopeResources() }

func (c *Config) catalog() *policy.Catalog {
	catalog := policy.NewCatalog(c.Scopes.Resources, routes.API(c.Routes))
	catalog.SetIssuers(len(c.Auth.Issuers) > 0)
	return catalog
}

// resources returns the resources that scopes may name.
func (c *Config) resources() []string {
	return policy.Resources(c.Scopes.Resources, routes.API(c.Routes), len(c.Auth.Issuers) > 0)
}

// impliedResources returns the resources that exist only because a rule names them.
func (c *Config) impliedResources() []string {
	listed := policy.Resources(c.Scopes.Resources, nil, false)
	return slices.DeleteFunc(c.resources(), func(resource string) bool { return slices.Contains(listed, resource) })
}

// routes checks the routes. own are those of the node's own configuration.
func (v *validator) routes(own []routes.Entry) {
	c := v.c
	checker := routes.Checker{
		Routes: c.Routes, Own: own, Origins: c.origins, Kept: v.kept, WithoutFiles: c.withoutFiles,
		APIHosts: c.APIHosts, CookieSessions: c.Auth.CookieSessions,
		HasIssuers: len(c.Auth.Issuers) > 0, Resources: c.resources(), Plans: slices.Sorted(maps.Keys(c.Plans)),
		Fail: v.fail, Also: v.also, OneOf: v.oneOf, Between: v.between, Count: v.count, Words: v.words,
	}
	checker.Check()
	v.require()
	v.distinctNames()
}
