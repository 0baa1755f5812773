package policy

import (
	"slices"

	"sluice/authapi/policy/route"
	"sluice/authapi/web"
)

const balancesResource = "balances"

var (
	// builtInResources are those of Sluice's own API. They exist whatever the configuration lists.
	builtInResources = append(slices.Clip(firstResources), balancesResource)
	// firstResources are the built-in resources in the default list. That list is a live setting, so it must not differ between releases.
	firstResources = []string{"organizations", "api-keys", "audit-logs", "limits", "tokens"}
	// demoResources are those of the development cluster's routes.
	demoResources = []string{"triggers", "events"}
)

// DefaultResources returns the resources of a configuration that lists none.
func DefaultResources() []string { return slices.Concat(demoResources, firstResources) }

// FirstResources returns the resources of a configuration whose list is empty.
func FirstResources() []string { return slices.Clone(firstResources) }

// Resources returns the resources that scopes may name: the application's, followed by Sluice's own. With the default list, the
// application also has the resources that its rules name. That does not hold if otherIssuers is true, which means that the
// settings name other issuers of tokens. A resource that is not listed then belongs to them.
func Resources(listed []string, routes []route.Route, otherIssuers bool) []string {
	if rulesAddResources(listed, otherIssuers) {
		listed = slices.Concat(listed, namedResources(routes))
	}
	var application []string
	for _, resource := range listed {
		if !slices.Contains(builtInResources, resource) && !slices.Contains(application, resource) {
			application = append(application, resource)
		}
	}
	return append(application, builtInResources...)
}

// rulesAddResources reports whether a resource exists as soon as a rule names it.
func rulesAddResources(listed []string, otherIssuers bool) bool {
	return !otherIssuers && slices.Equal(listed, DefaultResources())
}

// namedResources returns the resources of the scopes that the rules require.
func namedResources(routes []route.Route) (named []string) {
	for _, r := range routes {
		for _, rule := range r.Rules {
			for _, scope := range rule.Scopes {
				resource := resourceOf(scope)
				if validResource(resource) && !slices.Contains(named, resource) {
					named = append(named, resource)
				}
			}
		}
	}
	return named
}

// offeredResources returns the resources in all to suggest to people. The default list has the demo's resources, because
// configurations rely on that. They are suggested only if a route names them.
func offeredResources(all, listed []string, routes []route.Route) []string {
	if !slices.Equal(listed, DefaultResources()) {
		return all
	}
	named := namedResources(routes)
	return slices.DeleteFunc(slices.Clone(all), func(r string) bool {
		return slices.Contains(demoResources, r) && !slices.Contains(named, r)
	})
}

// Catalog holds the resources that scopes may name. It is immutable once it is in use.
type Catalog struct {
	listed  []string // by the configuration
	routes  []route.Route
	all     []string // see Resources
	offered []string
	issuers bool // the tokens of other issuers are accepted

	selfService        []string // nil if the settings have no such list; see selfservice.go
	selfServiceSetting web.Setting
}

// NewCatalog returns the catalog of a configuration that lists these resources and has these routes.
func NewCatalog(listed []string, routes []route.Route) *Catalog {
	c := &Catalog{listed: slices.Clone(listed), routes: routes}
	c.SetIssuers(false)
	return c
}

// ScopeResources returns the resources to suggest for a new key, the application's first.
func (c *Catalog) ScopeResources() []string { return slices.Clone(c.offered) }

// Shadowed reports whether a scope of Sluice's own belongs to the application instead. An application may have listed the resource
// before it was built in, and its keys must gain no right from that.
func (c *Catalog) Shadowed(scope string) bool {
	return slices.Contains(c.listed, resourceOf(scope)) && !slices.Contains(firstResources, resourceOf(scope))
}
