package edge_test

import (
	"math/rand/v2"
	"slices"
	"strings"

	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/issuer"
	"sluice/authapi/policy/route"
)

// This file generates settings and tokens, and decides requests as the manual says. require_random_test.go compares a server with it.

type claimTable = map[string][]string

var (
	modelAudiences = []string{"api", "mcp", "ops"}
	modelRoutes    = []string{"shop", "shop/admin", "mcp"}
	modelMethods   = []string{"GET", "POST", "DELETE"} // each route has a rule for each, in this order
	modelClaims    = []string{"groups", "role", "scope", "realm.roles"}
	modelValues    = []string{"sre", "sre-eu", "not sre", "SRE", "ops"}
	modelWanted    = []string{"sre", "sre*", "not sre", "ops", "o*", "s*e", "*"}
)

// modelPaths has the routes that a path could mean, first that of the path as it is sent. "" means no route.
var modelPaths = []struct {
	path   string
	routes []string
}{
	{"/shop/items", []string{"shop"}},
	{"/shop/admin", []string{"shop/admin"}},
	{"/shop/%61dmin", []string{"shop/admin"}},
	{"/shop/Admin", []string{"shop", "shop/admin"}},
	{"/shop/admin.json", []string{"shop", "shop/admin"}},
	{"/shop//admin", []string{"shop", "shop/admin"}},
	{"/shop/admin;x", []string{"shop", "shop/admin"}},
	{"/mcp", []string{"mcp"}},
	{"/mcp/", []string{"mcp"}},
	{"/MCP", []string{"", "mcp"}},
	{"/other", []string{""}},
}

// modelCaller is a credential with what it says.
type modelCaller struct {
	secret string
	issuer string // "sluice" for a key or a user
	opaque bool
	scoped bool // it has events:read
	claims claimTable
}

// accessModel is one version of the settings.
type accessModel struct {
	issuers []issuer.Settings
	rules   map[string][]route.RouteRule // by route
}

func (m *accessModel) issuerOf(c *modelCaller) issuer.Settings {
	if i := slices.IndexFunc(m.issuers, func(s issuer.Settings) bool { return s.Issuer == c.issuer }); i >= 0 {
		return m.issuers[i]
	}
	return issuer.Settings{}
}

func (m *accessModel) rulesOf(route string, methods []string) (rules []route.RouteRule) {
	for i, rule := range m.rules[route] {
		if slices.Contains(methods, modelMethods[i]) {
			rules = append(rules, rule)
		}
	}
	return rules
}

// decide returns the code for a request that could mean all of these routes and methods.
func (m *accessModel) decide(c *modelCaller, routes []string, methods ...string) string {
	for _, route := range routes {
		if c.issuer != "sluice" && !m.valid(c, route, methods) {
			return "invalid_credential"
		}
	}
	for _, route := range routes {
		rules := m.rulesOf(route, methods)
		for _, rule := range rules {
			if rule.Require != nil && !slices.ContainsFunc(rule.Require, c.matches) {
				return "forbidden"
			}
		}
		for _, rule := range rules {
			if rule.Scopes != nil && !c.scoped {
				return "insufficient_scope"
			}
		}
	}
	return "valid"
}

func (m *accessModel) valid(c *modelCaller, route string, methods []string) bool {
	fits := func(table claimTable) bool { return c.matches(claimTable{"iss": table["iss"], "aud": table["aud"]}) }
	for _, rule := range m.rulesOf(route, methods) {
		if rule.Require != nil && !slices.ContainsFunc(rule.Require, fits) {
			return false
		}
	}
	s := m.issuerOf(c)
	for _, audience := range s.Audience {
		names := s.Routes[audience]
		if names == nil {
			names = s.Routes["*"]
		}
		opens := names == nil || names[0] == "*" || slices.Contains(names, route)
		if opens && slices.Contains(c.claims["aud"], audience) {
			return true
		}
	}
	return false
}

func (c *modelCaller) matches(table claimTable) bool {
	for name, wanted := range table {
		found := wanted == nil
		for _, want := range wanted {
			for _, have := range c.claims[name] {
				prefix, open := strings.CutSuffix(want, "*")
				found = found || have == want || (open && strings.HasPrefix(have, prefix))
			}
		}
		if !found {
			return false
		}
	}
	return true
}

// uses reports whether any rule uses a claim of an issuer.
func (m *accessModel) uses(issuer, claim string) bool {
	for _, rules := range m.rules {
		for _, rule := range rules {
			if slices.ContainsFunc(rule.Require, func(t claimTable) bool { return t[claim] != nil && slices.Contains(t["iss"], issuer) }) {
				return true
			}
		}
	}
	return false
}

// mayClose reports whether a change from last to m may close a connection whose request would pass again.
func (m *accessModel) mayClose(last *accessModel, c *modelCaller) bool {
	isNew := func(claim string) bool { return m.uses(c.issuer, claim) && !last.uses(c.issuer, claim) }
	return c.opaque && slices.ContainsFunc(modelClaims, isNew) || !slices.Equal(m.issuerOf(c).Audience, last.issuerOf(c).Audience)
}

func anyOf[T any](r *rand.Rand, list []T) T { return list[r.IntN(len(list))] }

// someOf returns one or two elements of a list.
func someOf(r *rand.Rand, list []string) []string {
	return slices.Compact([]string{anyOf(r, list), anyOf(r, list)}[:1+r.IntN(2)])
}

// randomModel returns settings whose rules use these claims.
func randomModel(r *rand.Rand, issuers []issuer.Settings, claims []string) *accessModel {
	m := &accessModel{rules: map[string][]route.RouteRule{}}
	for _, s := range issuers {
		s.Audience = modelAudiences
		if r.IntN(6) == 0 && s.Introspection.URL == "" { // an address may send only a few invalid opaque tokens
			s.Audience = someOf(r, modelAudiences)
		}
		s.Routes = anyOf(r, []claimTable{
			nil, {"*": {"*"}}, {"*": someOf(r, modelRoutes)}, {anyOf(r, s.Audience): someOf(r, modelRoutes)},
			{"*": someOf(r, modelRoutes), anyOf(r, s.Audience): {"*"}},
		})
		m.issuers = append(m.issuers, s)
	}
	for _, entry := range modelRoutes {
		for _, method := range []string{"GET", "POST", "*"} {
			rule := route.RouteRule{Methods: []string{method}, Scopes: anyOf(r, [][]string{nil, {"events:read"}})}
			for range anyOf(r, []int{0, 0, 1, 4, 8}) {
				rule.Require = append(rule.Require, m.randomTable(r, claims))
			}
			rule.Anonymous = rule.Require == nil && r.IntN(4) == 0
			m.rules[entry] = append(m.rules[entry], rule)
		}
	}
	return m
}

func (m *accessModel) randomTable(r *rand.Rand, claims []string) claimTable {
	s := anyOf(r, m.issuers)
	table := claimTable{"iss": {s.Issuer}}
	switch r.IntN(6) {
	case 0:
		return claimTable{"iss": someOf(r, []string{"sluice", s.Issuer})}
	case 1, 2:
		table["aud"] = someOf(r, s.Audience)
	case 3:
		table["iss"] = append(table["iss"], anyOf(r, m.issuers).Issuer)
	}
	for _, name := range someOf(r, claims) {
		table[name] = someOf(r, modelWanted)
	}
	return table
}

// randomCaller returns a token of the issuer i, whose settings are s.
func randomCaller(r *rand.Rand, i *issuertest.Issuer, s issuer.Settings) *modelCaller {
	c := &modelCaller{issuer: i.Name, opaque: s.Introspection.URL != "" && r.IntN(3) > 0, scoped: r.IntN(4) > 0}
	c.claims = claimTable{"iss": {i.Name}, "aud": append(someOf(r, modelAudiences), "not-configured")}
	sent := issuertest.M{"aud": modelAudiences}
	sent[s.Claims.Audience] = c.claims["aud"]
	if !c.scoped {
		sent["scp"] = nil
	}
	for _, name := range modelClaims {
		values := someOf(r, modelValues)
		switch r.IntN(5) {
		case 0: // the claim is missing
		case 1:
			sent[name], c.claims[name] = issuertest.M{values[0]: true, "ops-off": false}, values[:1]
		case 2:
			sent[name], c.claims[name] = values[0], values[:1]
			if name == "scope" {
				c.claims[name] = append(strings.Fields(values[0]), values[0])
			}
		default:
			sent[name], c.claims[name] = values, values
		}
	}
	sent["realm"], sent["realm.roles"] = issuertest.M{"roles": sent["realm.roles"]}, nil
	if c.opaque {
		c.secret = i.Opaque(sent)
	} else {
		c.secret = i.Token(sent)
	}
	return c
}
