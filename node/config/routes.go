package config

import (
	"fmt"
	"maps"
	"regexp"
	"slices"

	"sluice/authapi/account/oauth"
	"sluice/authapi/policy"
	"sluice/node/base/finding"
	"sluice/node/base/logging"
	"sluice/node/config/routes"
	"sluice/node/config/trust"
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

func (v *validator) trust() *trust.Checker {
	return &trust.Checker{
		Secrets: v.c.Secrets, Admin: v.c.Admin, GRPC: v.c.GRPC, OAuth: v.c.OAuth, PublicURL: v.c.PublicURL, Kept: v.kept,
		Fail: v.fail, Also: v.also, OneOf: v.oneOf, Count: v.count, Certificate: v.certificate,
	}
}

// APIOAuth translates the enabled providers for package authapi. It reads their secret files.
func (c *Config) APIOAuth() (oauth.Settings, error) { return c.OAuth.Load() }

// KeyCeilingConfig names the keys whose own limit may be above their plan.
type KeyCeilingConfig struct {
	ExemptEnvironments  []string `toml:"exempt_environments"`  // "live", "test"; only in organizations without a plan
	ExemptOrganizations []string `toml:"exempt_organizations"` // ids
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
	if c.Auth.Registration == "open" && len(c.Limits.KeyCeiling.ExemptEnvironments) > 0 {
		found = append(found, finding.New("limits.key_ceiling.exempt_environments",
			"limits.key_ceiling.exempt_environments lets anybody who registers create a key with any limit",
			"use exempt_organizations if outsiders can reach the cluster (docs/operate/checklist.md#decide-who-may-come-in)"))
	}
	return found
}

// routeAt names a route by its position and its place.
func routeAt(i int, entry *routes.Entry) string {
	return fmt.Sprintf("routes[%d] (%s%s)", i, entry.Host, entry.Path)
}
