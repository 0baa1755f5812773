package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"sluice/authapi/policy"
	"sluice/node/base/tomlfile"
	"sluice/node/config/routes"
)

// This part compares a configuration with the defaults that keep strangers out. Only `sluice config check` prints the results, because
// a node runs as it was told to.

// closedDefault is a setting whose default admits fewer requests than its open value.
type closedDefault struct {
	key, open string // open is in TOML
	isOpen    func(*Config) bool
}

// editionDefaults are those that 0.15.0 had only with `edition = 2027`.
var editionDefaults = []closedDefault{
	{"auth.registration", `"open"`, func(c *Config) bool { return c.Auth.Registration == "open" }},
	{"restrict_local_operators", "false", func(c *Config) bool { return !c.RestrictLocalOperators }},
	{"cors.forward_preflights", "true", func(c *Config) bool { return c.CORS.ForwardPreflights }},
	{"auth.max_session_age", `"0s"`, func(c *Config) bool { return c.Auth.MaxSessionAge == 0 }},
}

var closedDefaults = append(slices.Clip(editionDefaults),
	closedDefault{"auth.invitations", "false", func(c *Config) bool { return c.Auth.Invitations != nil && !*c.Auth.Invitations }},
	closedDefault{"http.proxy_protocol", "false", func(c *Config) bool { return len(c.HTTP.ACME.Names()) > 0 && !c.HTTP.passesTCP() }},
)

// OpenValues returns the settings that are more open than their defaults, each as "key = value".
func OpenValues(c *Config) (written []string) {
	for _, d := range closedDefaults {
		if d.isOpen(c) {
			written = append(written, d.key+" = "+d.open)
		}
	}
	return written
}

// UpgradeNotes names the settings whose values change for a node that has run without `edition = 2027` under 0.15.0 or earlier, and
// says how to keep each.
func UpgradeNotes(c *Config) (notes []string) {
	for _, d := range editionDefaults {
		if c.origins.Omitted(d.key) {
			notes = append(notes, fmt.Sprintf("%s becomes %s. To keep it as it is, write %[1]s = %[3]s", d.key, tomlfile.Leaves(*c, d.key)[d.key], d.open))
		}
	}
	if c.origins.Omitted(selfServiceKey) {
		notes = append(notes, selfServiceKey+" becomes [], so an organization that is not a seller has no scopes at routes, and counts as one owner. "+
			"List there what every account may do (docs/identify/accounts.md#what-every-account-may-do)")
	}
	for i, r := range routes.WithPlaces(c.Routes) {
		if len(r.Credentials) == 0 {
			notes = append(notes, routeAt(i, &r)+" has credentials = [], so all its callers count as anonymous. To keep reading keys, remove that line")
		}
	}
	for _, v := range c.usageValues() {
		notes = append(notes, v.Key+" becomes "+v.Text+", and any other stream that states no cost pays the default cost. "+
			"To keep the prices, write include_usage = false in the route")
	}
	return notes
}

// HasPlan reports whether a plan has this name, or had it originally.
func (c *Config) HasPlan(name string) bool {
	_, has := c.Plans[name]
	return has || slices.ContainsFunc(slices.Collect(maps.Values(c.Plans)), func(p RuleConfig) bool { return p.OriginalName == name })
}

// AdmissionNote says where an organization that is not a seller and has no plan is refused, and how to admit it.
func AdmissionNote(c *Config) string {
	var names []string
	for _, r := range routes.API(c.Routes) {
		for _, rule := range r.Rules {
			if !rule.Anonymous && len(rule.Scopes)+len(rule.Plans) == 0 {
				names = append(names, cmp.Or(r.Name, r.PathPrefix))
			}
		}
	}
	const cure = "Give those that should pass a plan with `sluice org set-plan`"
	if names == nil {
		return "such organizations get a 403 at a check that has neither a rule nor a scope. " + cure
	}
	plans := slices.Concat([]string{policy.PlanNone}, slices.Sorted(maps.Keys(c.Plans)))
	return fmt.Sprintf(`such organizations get a 403 at the rules without scopes of %s, and at a check that has neither a rule nor a scope. `+
		`%s. To admit every account, write plans = ["%s"] in those rules`, sortedList(names), cure, strings.Join(plans, `", "`))
}
