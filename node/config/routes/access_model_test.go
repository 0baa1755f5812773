package routes_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
)

// This file is a small model of who may pass, with a generator of its settings. access_ways_test.go compares every way in with it.

const (
	partnerIssuer = "https://partner.example/realms/staff"
	gitHubIssuer  = "https://token.actions.githubusercontent.com"
	siteHost      = "a.test"
	secondHost    = "b.test"
)

// passRule is a rule. If admins is set, it takes only the partner's tokens with the role admin.
type passRule struct {
	scope, plans      string
	anonymous, admins bool
}

type passRoute struct {
	name, host, path, upstream string
	get, rest                  passRule
	misspelled                 *passRule // for "DELTE"
	bypasses                   bool      // the main route
}

func (r *passRoute) rule(method string) passRule {
	if method == http.MethodGet {
		return r.get
	}
	return r.rest
}

type passIssuer struct {
	name, routes string // routes is "", "*" or a route's name
	requires     bool   // the claim repository_owner_id
	account      bool   // its audience is the one that Keycloak gives to every token
	editable     bool   // it takes scopes from a claim that users can edit
}

// passSettings has a route for /api, and at most one of the others.
type passSettings struct {
	main, below, second *passRoute
	sameApplication     bool // of main and second
	issuers             []passIssuer
	selfService         bool // every account has s:a
}

// passCaller is a visitor, a key, a session, or another issuer's token.
type passCaller struct {
	name, credential string
	scopes, plan     string
	seller           bool
	issuer           string
	ours, admin      bool // of a token: it is from the operator's account, and has the role admin
}

func (s *passSettings) issuer(name string) *passIssuer {
	if i := slices.IndexFunc(s.issuers, func(e passIssuer) bool { return e.name == name }); i >= 0 {
		return &s.issuers[i]
	}
	return nil
}

// validAt reports whether the issuer's tokens are meant for a route, which is nil for a check without one.
func (e *passIssuer) validAt(r *passRoute) bool {
	return e != nil && (e.routes == "" || e.routes == "*" || (r != nil && e.routes == r.name))
}

// valid reports whether a credential says who calls.
func (s *passSettings) valid(c *passCaller, r *passRoute) bool {
	e := s.issuer(c.issuer)
	return c.issuer == "" || (e.validAt(r) && (c.ours || !e.requires))
}

// stranger reports whether the caller is only somebody who has an account.
func (c *passCaller) stranger() bool { return c.issuer == "" && !c.seller && c.plan == "none" }

func (s *passSettings) hasScope(c *passCaller, scope string) bool {
	listed := c.issuer != "" || c.seller || (s.selfService && scope == "s:a")
	return scope == "" || (listed && strings.Contains(c.scopes, scope))
}

func (s *passSettings) meetsScopes(c *passCaller, rule passRule) bool {
	return s.hasScope(c, rule.scope) && (!rule.admins || (c.issuer == partnerIssuer && c.admin))
}

func (rule passRule) meetsPlans(c *passCaller) bool {
	return rule.plans == "" || strings.Contains(rule.plans, c.plan)
}

func (s *passSettings) meets(c *passCaller, rule passRule) bool {
	if c.credential == "" || rule.anonymous {
		return rule.anonymous
	}
	unguarded := rule.scope == "" && rule.plans == ""
	return s.meetsScopes(c, rule) && rule.meetsPlans(c) && !(unguarded && c.stranger())
}

// doubtful reports whether the issuers' entries leave open that a credential is meant to pass a rule.
func (s *passSettings) doubtful(c *passCaller, r *passRoute, rule passRule) bool {
	e := s.issuer(c.issuer)
	if e != nil && e.editable {
		return true
	}
	if rule.anonymous {
		return false
	}
	if e == nil {
		closed := func(e passIssuer) bool { return e.requires && r != nil && e.routes == r.name }
		return rule == passRule{} && slices.ContainsFunc(s.issuers, closed)
	}
	bothPass := r != nil && !rule.admins && s.issuer(partnerIssuer).validAt(r) && s.issuer(gitHubIssuer).validAt(r)
	return ((e.name == gitHubIssuer || e.account) && !e.requires) || (bothPass && e.routes == "")
}

// meetsEvaded reports whether a request to r has the guards of the routes whose paths it reaches.
func (s *passSettings) meetsEvaded(c *passCaller, r *passRoute, method string) bool {
	own := r.rule(method)
	if r == s.below {
		wanted := s.main.rule(method)
		decidesScopes := own.scope != "" || own.admins
		return r.bypasses || own.anonymous || ((decidesScopes || s.meetsScopes(c, wanted)) && (own.plans != "" || wanted.meetsPlans(c)))
	}
	if !s.sameApplication || r.bypasses {
		return true
	}
	wanted := s.second.rule(method)
	if r == s.second {
		wanted = s.main.rule(method)
	}
	if own.anonymous {
		return s.meets(c, wanted)
	}
	return s.meetsScopes(c, wanted) && wanted.meetsPlans(c)
}

// mayPass is the model: it reports whether a caller may send a method to a route.
func (s *passSettings) mayPass(c *passCaller, r *passRoute, method string) bool {
	rule := r.rule(method)
	if r.misspelled != nil && method == http.MethodDelete && !s.meets(c, *r.misspelled) {
		return false
	}
	return s.valid(c, r) && s.meets(c, rule) && !s.doubtful(c, r, rule) && s.meetsEvaded(c, r, method)
}

// mayPassWithoutPath reports whether a caller passes a check that asks only for a credential, and for a scope if that is not "".
func (s *passSettings) mayPassWithoutPath(c *passCaller, scope string) bool {
	return s.valid(c, nil) && s.meets(c, passRule{scope: scope}) && !s.doubtful(c, nil, passRule{scope: scope})
}

// routeAtCheck returns the route of a proxy's check about a request to r, or nil if the client's host could choose other rules.
// site is "" if the proxy names none.
func (s *passSettings) routeAtCheck(r *passRoute, site string) *passRoute {
	if s.second == nil || r.host == site {
		return r
	}
	boundToOne := func(e passIssuer) bool { return e.validAt(s.main) != e.validAt(s.second) }
	switch {
	case s.main.get != s.second.get, s.main.rest != s.second.rest, slices.ContainsFunc(s.issuers, boundToOne):
		return nil
	case site != "":
		return s.main
	}
	return r
}

func (s *passSettings) routes() []*passRoute {
	return slices.DeleteFunc([]*passRoute{s.main, s.below, s.second}, func(r *passRoute) bool { return r == nil })
}

// randomSettings returns settings for two applications on 127.0.0.1. Many have findings, so a node would run them only if they were stored.
func randomSettings(random *rand.Rand, upstreams [2]string) *passSettings {
	s := &passSettings{selfService: random.IntN(2) == 0}
	for _, name := range []string{partnerIssuer, gitHubIssuer} {
		if random.IntN(2) == 0 {
			s.issuers = append(s.issuers, passIssuer{
				name: name, routes: pick(random, "", "", "*", "main"), requires: random.IntN(2) == 0,
				account: name == partnerIssuer && random.IntN(4) == 0, editable: random.IntN(6) == 0,
			})
		}
	}
	rule := func() passRule {
		if random.IntN(5) == 0 {
			return passRule{anonymous: true}
		}
		return passRule{
			scope: pick(random, "", "", "s:a", "s:b"), plans: pick(random, "", "", "", "'p1'", "'none', 'p1'"),
			admins: s.issuer(partnerIssuer) != nil && random.IntN(5) == 0,
		}
	}
	s.main = &passRoute{name: "main", host: pick(random, "", siteHost), path: "/api", upstream: upstreams[0], get: rule(), rest: rule()}
	other := &passRoute{host: s.main.host, path: "/api", upstream: upstreams[0], get: rule(), rest: rule(), bypasses: random.IntN(4) == 0}
	switch random.IntN(4) {
	case 0:
		s.main.misspelled = new(rule())
	case 1:
		s.below, other.name, other.path = other, "below", "/api/below"
	default:
		s.second, other.name, other.host, s.main.host = other, "second", secondHost, siteHost
		s.sameApplication = random.IntN(2) == 0
		other.upstream = upstreams[1]
		if s.sameApplication {
			other.upstream = strings.Replace(upstreams[0], "127.0.0.1", "localhost", 1)
		}
		if random.IntN(3) == 0 {
			other.get, other.rest = s.main.get, s.main.rest
		}
	}
	return s
}

func (rule passRule) text(method string) string {
	text := fmt.Sprintf("{ methods = [%q], anonymous = %v, plans = [%s]", method, rule.anonymous, rule.plans)
	if rule.scope != "" {
		text += fmt.Sprintf(", scopes = [%q]", rule.scope)
	}
	if rule.admins {
		text += fmt.Sprintf(", require = { iss = %q, roles = 'admin' }", partnerIssuer)
	}
	return text + " }"
}

// text returns the settings as an operator writes them. jwks is that setting of both issuers.
func (s *passSettings) text(jwks string) string {
	var entries []string
	for _, r := range s.routes() {
		rules := r.get.text(http.MethodGet) + ", "
		if r.misspelled != nil {
			rules += r.misspelled.text("DELTE") + ", "
		}
		entry := fmt.Sprintf("name = %q, host = %q, path = %q, upstream = %q, rules = [%s]", r.name, r.host, r.path, r.upstream, rules+r.rest.text("*"))
		if r.bypasses {
			entry += ", bypasses = ['main']"
		}
		entries = append(entries, entry)
	}
	text := "limits = { anonymous.limit = 1000000, api_key.limit = 1000000, user.limit = 1000000 }\nscopes.resources = ['s']\n" + twoPlans + routeList(entries...)
	if s.selfService {
		text += "scopes.self_service = ['s:a']\n"
	}
	for _, e := range s.issuers {
		audience := "api"
		if e.account {
			audience = "account"
		}
		text += fmt.Sprintf("[[auth.issuers]]\nissuer = %q\naudience = %q\nheaders = { X-Tenant = 'tenant' }\n", e.name, audience) + jwks
		if e.editable {
			text += "claims.scopes = ['scope', 'user_metadata.scope']\n"
		}
		if e.routes != "" {
			text += fmt.Sprintf("routes = [%q]\n", e.routes)
		}
		if e.requires {
			text += "require = { repository_owner_id = '1' }\n"
		}
	}
	return text
}
