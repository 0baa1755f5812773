package policy

import (
	"slices"

	"sluice/authapi/policy/route"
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

// WithBuiltInResources returns the application's resources in listed, followed by Sluice's own.
func WithBuiltInResources(listed []string) []string {
	application := slices.DeleteFunc(slices.Clone(listed), func(r string) bool { return slices.Contains(builtInResources, r) })
	return append(application, builtInResources...)
}

// OfferedResources returns the resources to suggest to people. The default list has the demo's resources, because
// configurations rely on that. They are suggested only if a route names them.
func OfferedResources(listed []string, routes []route.Route) []string {
	all := WithBuiltInResources(listed)
	if !slices.Equal(listed, DefaultResources()) {
		return all
	}
	named := map[string]bool{}
	for _, r := range routes {
		for _, rule := range r.Rules {
			for _, scope := range rule.Scopes {
				named[resourceOf(scope)] = true
			}
		}
	}
	return slices.DeleteFunc(all, func(r string) bool { return slices.Contains(demoResources, r) && !named[r] })
}

// Catalog holds the resources that scopes may name. It is immutable once it is in use.
type Catalog struct {
	listed  []string // by the configuration
	all     []string // listed, and Sluice's own
	offered []string
	issuers bool // the tokens of other issuers are accepted
}

// NewCatalog returns the catalog of a configuration that lists these resources and has these routes.
func NewCatalog(listed []string, routes []route.Route) *Catalog {
	return &Catalog{listed: slices.Clone(listed), all: WithBuiltInResources(listed), offered: OfferedResources(listed, routes)}
}

// ScopeResources returns the resources to suggest for a new key, the application's first.
func (c *Catalog) ScopeResources() []string { return slices.Clone(c.offered) }

// Shadowed reports whether a scope of Sluice's own belongs to the application instead. An application may have listed the resource
// before it was built in, and its keys must gain no right from that.
func (c *Catalog) Shadowed(scope string) bool {
	return slices.Contains(c.listed, resourceOf(scope)) && !slices.Contains(firstResources, resourceOf(scope))
}
