package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/node/base/finding"
	"sluice/node/base/logging"
	"sluice/node/base/tomlfile"
	"sluice/node/config/issuers"
	"sluice/node/config/routes"
)

func issuerKey(i int) string { return fmt.Sprintf("auth.issuers[%d]", i) }

func (c *Config) fillIssuers() {
	for i := range c.Auth.Issuers {
		c.Auth.Issuers[i].Fill()
	}
}

// FetchedIssuers returns the issuers that have an entry without pasted keys, if the stored settings text lies over c. It checks nothing
// and reads no file, so it also works for an earlier version that could not run today.
func FetchedIssuers(c *Config, text string) (names []string) {
	document, _, _ := tomlfile.Parse("", []byte(text)) // every member has read it before it was stored
	if !has(document, "auth.issuers") {
		for _, e := range c.Auth.Issuers {
			if e.JWKS == "" {
				names = append(names, e.Issuer)
			}
		}
		return names
	}
	auth, _ := document["auth"].(map[string]any)
	entries, _ := auth["issuers"].([]any)
	for _, entry := range entries {
		values, _ := entry.(map[string]any)
		name, _ := values["issuer"].(string)
		if keys, _ := values["jwks"].(string); keys == "" {
			names = append(names, name)
		}
	}
	return names
}

func (c *Config) apiIssuers() (list []issuer.Settings, err error) {
	for i := range c.Auth.Issuers {
		s, field, err := c.Auth.Issuers[i].Load()
		if err != nil {
			return nil, fmt.Errorf("%s.%s: %w", issuerKey(i), field, err)
		}
		list = append(list, s)
	}
	return list, nil
}

// issuers checks auth.issuers. own are the entries of the node's own configuration. Only they can pair a secret's file with a URL:
// otherwise whoever may change the live settings could make the node send any of its files anywhere.
func (v *validator) issuers(own []issuers.Entry) {
	var list []issuer.Settings
	for i, e := range v.c.Auth.Issuers {
		key := issuerKey(i)
		if field := e.UnpairedFile(own); field != "" {
			v.fail(key+"."+field, "does not change live: each node's configuration needs an issuer with this url and this file, by its absolute path")
		} else if _, field, err := e.Load(); err != nil && !v.c.withoutFiles {
			v.fail(key+"."+field, "%v", err)
		}
		if e.Issuer == cmp.Or(strings.TrimRight(v.c.PublicURL, "/"), "sluice") {
			v.fail(key+".issuer", "is this cluster itself, whose tokens need no entry")
		}
		e.CheckHeaders(key, v.c.IdentityHeaders.names(), v.fail)
		list = append(list, e.Settings())
	}
	for _, m := range issuer.Check(list) {
		v.fail(issuerKey(m.Index)+"."+m.Field, "%s", m.Problem)
	}
}

// issuerValues is the part of liveValues for auth.issuers.
func (c *Config) issuerValues() (list []tomlfile.Value) {
	for _, e := range c.Auth.Issuers {
		values := e.Values()
		for _, name := range slices.Sorted(maps.Keys(values)) {
			if value := values[name]; value != `""` && value != "[]" {
				list = append(list, tomlfile.Value{Key: fmt.Sprintf("auth.issuers.%q.%s", e.Issuer, name), Text: value})
			}
		}
	}
	return list
}

// This part checks the settings that say whose tokens a route takes: an issuer's routes, and a rule's require.

// issuerSettings translates the issuers without reading their files.
func (c *Config) issuerSettings() (list []issuer.Settings) {
	for i := range c.Auth.Issuers {
		list = append(list, c.Auth.Issuers[i].Settings())
	}
	return list
}

// require checks the require of all rules.
func (v *validator) require() {
	policy.CheckRequire(routes.API(v.c.Routes), v.c.issuerSettings(), func(i, j int, err error) {
		v.fail(fmt.Sprintf("%s.rules[%d].require", routes.Key(i), j), "%v", err)
	})
}

// distinctNames refuses two routes with one name if access depends on it. A name defaults to the path, so a later route can get it
// unnoticed. That route would take the same issuers' tokens, or stand in for the other one in a service's checks.
func (v *validator) distinctNames() {
	decisive, first := map[string]bool{}, map[string]int{}
	for _, e := range v.c.Auth.Issuers {
		for _, name := range slices.Concat(slices.Collect(maps.Values(e.Routes))...) {
			decisive[name] = true
		}
	}
	for i, r := range v.c.Routes {
		name := cmp.Or(r.Name, r.Path)
		if r.AllowedNetworks != nil || slices.ContainsFunc(r.Rules, func(rule routes.Rule) bool { return rule.Require != nil }) {
			decisive[name] = true
		}
		if earlier, taken := first[name]; !taken {
			first[name] = i
		} else if decisive[name] {
			v.fail(routes.Key(i)+".path", "this route is named %s, like %s, and access depends on that name: give it another name",
				logging.Quote(name), routes.Key(earlier))
		}
	}
}

// issuerRoutes refuses unknown names in the issuers' routes. A node's own file only gets a warning, because an entry with a secret goes
// there before the live settings have its routes.
func (v *validator) issuerRoutes() {
	v.c.eachUnknownRoute(func(key, name string) {
		v.fail(key, "%s is not the name of a route: correct it, or add a [[routes]] entry with this name", logging.Quote(name))
	})
}

func (c *Config) eachUnknownRoute(found func(key, name string)) {
	var known []string
	for _, r := range c.Routes {
		known = append(known, cmp.Or(r.Name, r.Path)) // as authapi names it
	}
	for i, e := range c.Auth.Issuers {
		names := slices.Concat(slices.Collect(maps.Values(e.Routes))...)
		slices.Sort(names)
		for _, name := range slices.Compact(names) {
			if name != issuer.All && !slices.Contains(known, name) {
				found(issuerKey(i)+".routes", name)
			}
		}
	}
}

// accessFindings names the routes that take fewer tokens than the settings seem to say.
func (c *Config) accessFindings() (found []Finding) {
	if len(c.Auth.Issuers) == 0 {
		return nil
	}
	c.eachUnknownRoute(func(key, name string) {
		cause := fmt.Sprintf("%s: %s matches nothing unless the live settings have a route of this name", key, logging.Quote(name))
		found = append(found, finding.New(key, cause, ""))
	})
	set, err := c.Compile()
	if err != nil {
		return found // Validate reports it
	}
	return append(found, excludedIssuerFindings(set)...)
}

// excludedIssuerFindings names the rules that require tokens which their issuer's routes keep out.
func excludedIssuerFindings(set *policy.Settings) (found []Finding) {
	for _, r := range set.Routes() {
		var tables route.Require
		r.EachRule(func(_ []string, rule *route.Rule) { tables = append(tables, slices.Concat(rule.Require...)...) })
		for _, table := range tables {
			for _, name := range table.Issuer.Values {
				passes := func(a policy.Audience) bool { return a.Issuer == name && a.ValidAt(r) && table.Covers(name, a.Name) }
				if name != route.OwnIssuer && !slices.ContainsFunc(set.Audiences(), passes) {
					found = append(found, finding.New(routes.Key(r.Index)+".rules",
						fmt.Sprintf("a rule of the route %s requires tokens of %s, which are not valid there", r.Name, logging.Quote(name)),
						fmt.Sprintf("add %s to that issuer's routes", logging.Quote(r.Name))))
				}
			}
		}
	}
	slices.SortFunc(found, func(a, b Finding) int { return strings.Compare(a.Cause, b.Cause) })
	return slices.Compact(found)
}
