package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/node/base/finding"
	"sluice/node/base/logging"
	"sluice/node/config/issuers"
	"sluice/node/config/routes"
)

// This file finds the issuers' entries that admit more callers than they say.

// A place is a rule of a route, or the checks without a route.
type place struct {
	route.Barrier // covers the requests of the place
	at            *route.CompiledRoute
	rule          *route.Rule
	// audiences are those of one issuer whose tokens can pass here.
	audiences []policy.Audience
}

// placesOf returns where the tokens of an issuer can pass.
func placesOf(set *policy.Settings, issuer string) (places []place) {
	add := func(p place) {
		for _, a := range set.Audiences() {
			if a.Issuer == issuer && a.CanPass(p.at, p.rule) {
				p.audiences = append(p.audiences, a)
			}
		}
		if p.audiences != nil {
			places = append(places, p)
		}
	}
	for _, r := range set.Routes() {
		for b, rule := range r.Barriers {
			add(place{Barrier: b, at: r, rule: rule})
		}
	}
	add(place{rule: new(route.Rule)})
	return places
}

// onlyMatching returns a barrier for the issuer's tokens that match none of the tables.
func (p *place) onlyMatching(tables route.Require, setting, why string) route.Barrier {
	b := p.Barrier
	b.Issuer, b.Finding = p.audiences[0].Issuer, why
	b.Setting = web.Setting(fmt.Sprintf("auth.issuers.%q.%s", b.Issuer, setting))
	if len(tables) > 0 {
		b.Rule = &route.Rule{Require: []route.Require{tables}}
	}
	return b
}

// withoutAudiences returns the tables that the issuer's tokens match unless they have only doubtful audiences.
func (p *place) withoutAudiences(doubtful func(policy.Audience) bool) (tables route.Require) {
	for _, a := range slices.DeleteFunc(slices.Clone(p.audiences), doubtful) {
		tables = append(tables, route.ClaimTable{Issuer: route.Claim{Values: []string{a.Issuer}}, Audience: route.Claim{Values: []string{a.Name}}})
	}
	return tables
}

// tables returns those of the rule's tables that the issuer's tokens can match.
func (p *place) tables() route.Require {
	return slices.DeleteFunc(slices.Concat(p.rule.Require...), func(t route.ClaimTable) bool {
		return !slices.ContainsFunc(p.audiences, func(a policy.Audience) bool { return t.Covers(a.Issuer, a.Name) })
	})
}

// sharedIssuerLeaks names each issuer whose tokens can pass although no required claim names the operator's account there.
func (c *Config) sharedIssuerLeaks(set *policy.Settings) (l leaks) {
	for i, e := range c.Auth.Issuers {
		shared := issuers.SharedIssuer(e.Issuer)
		namesAccount := func(claim string) bool { return shared.NamesAccount(claim, e.Require[claim]) }
		if shared == nil || slices.ContainsFunc(slices.Collect(maps.Keys(e.Require)), namesAccount) {
			continue
		}
		isOpen := func(t route.ClaimTable) bool {
			return !slices.ContainsFunc(t.Others, func(c route.Claim) bool { return shared.NamesAccount(c.Name, c.Values) })
		}
		var barriers []route.Barrier
		var names, where []string
		for _, p := range placesOf(set, e.Issuer) {
			tables := p.tables()
			if p.rule.Anonymous || (p.rule.Require != nil && !slices.ContainsFunc(tables, isOpen)) {
				continue
			}
			barriers = append(barriers, p.onlyMatching(slices.DeleteFunc(tables, isOpen), "require",
				"its issuer gives such tokens to strangers too; the operator can name the own account there in the issuer's require"))
			if p.at != nil {
				names = append(names, p.at.Name)
			} else {
				where = append(where, "in checks without a route, because the entry's routes does not keep them out")
			}
		}
		if names != nil {
			where = slices.Insert(where, 0, "at "+sortedList(names))
		}
		cure := "name your account, application or namespace there in the entry's require, as in " + shared.Example
		if shared.Everybody != "" {
			cure += fmt.Sprintf(`. To admit the whole %s, write require = { sub = "*" }`, shared.Everybody)
		}
		l.add(finding.New(issuerKey(i)+".require",
			fmt.Sprintf("the issuer %s gives tokens with your audience to others too, and they pass %s", logging.Quote(e.Issuer), strings.Join(where, " and ")),
			cure+" (docs/identify/issuers.md#requiring-claims)"), barriers...)
	}
	return l
}

func sortedList(texts []string) string {
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(texts))), ", ")
}

// isEditable reports whether a claim lies in an object that users write themselves at Auth0, Supabase or Clerk.
func isEditable(claim string) bool {
	return strings.Contains(claim, "user_metadata") || strings.Contains(claim, "unsafe_metadata")
}

// tokenLeaks names the audiences and claims of issuers that prove nothing about a caller.
func (c *Config) tokenLeaks(set *policy.Settings) (l leaks) {
	for i := range c.Auth.Issuers {
		e := &c.Auth.Issuers[i]
		places := placesOf(set, e.Issuer)
		for _, audience := range e.Audience {
			if others := c.othersWithAudience(e, audience); others != "" {
				key := issuerKey(i) + ".audience"
				l.add(finding.New(key, fmt.Sprintf("%s: %s is also the audience of %s", key, logging.Quote(audience), others),
					"give your API its own audience at the issuer, or name a claim that only your callers have in the entry's require"),
					audienceBarriers(places, audience)...)
			}
		}
		ofEntry := slices.Concat(e.Claims.Scopes, slices.Collect(maps.Keys(e.Require)),
			[]string{e.Claims.User, e.Claims.Machine, e.Claims.Audience, e.Claims.Organization, e.Claims.Plan, e.Claims.Owner})
		claims := slices.Clone(ofEntry)
		for _, p := range places {
			for _, table := range p.tables() {
				for _, claim := range table.Others {
					claims = append(claims, claim.Name)
				}
			}
		}
		for _, claim := range slices.Compact(slices.Sorted(slices.Values(claims))) {
			if isEditable(claim) {
				l.add(finding.New(issuerKey(i), fmt.Sprintf("%s relies on the claim %s, which users can edit", issuerKey(i), logging.Quote(claim)),
					"use one that only you can set, such as app_metadata"), claimBarriers(places, claim, slices.Contains(ofEntry, claim))...)
			}
		}
	}
	return l
}

// othersWithAudience names the tokens that have this audience although they are not meant for the API, or returns "".
func (c *Config) othersWithAudience(e *issuers.Entry, audience string) string {
	otherClaim := e.Claims.Audience != "" && e.Claims.Audience != "aud"
	if otherClaim || len(e.Require) > 0 {
		return ""
	}
	if audience == "account" && strings.Contains(e.Issuer, "/realms/") {
		return "nearly every token of a Keycloak realm"
	}
	for _, p := range c.OAuth.Enabled() {
		if p.Issuer == e.Issuer && p.ClientID == audience {
			return "the ID tokens of " + p.Key
		}
	}
	return ""
}

// audienceBarriers returns the barriers for the tokens that pass only by this audience.
func audienceBarriers(places []place, audience string) (barriers []route.Barrier) {
	doubtful := func(a policy.Audience) bool { return a.Name == audience }
	for _, p := range places {
		if !p.rule.Anonymous && slices.ContainsFunc(p.audiences, doubtful) {
			barriers = append(barriers, p.onlyMatching(p.withoutAudiences(doubtful), "audience",
				"tokens for other purposes have its audience too; the operator can give this API its own audience at the issuer"))
		}
	}
	return barriers
}

// claimBarriers returns the barriers for the tokens that pass by an editable claim. If the issuer's entry relies on it, those are all.
func claimBarriers(places []place, claim string, ofEntry bool) (barriers []route.Barrier) {
	relies := func(t route.ClaimTable) bool {
		return ofEntry || slices.ContainsFunc(t.Others, func(c route.Claim) bool { return c.Name == claim })
	}
	// A token must not pass one barrier by the table that another barrier is about.
	editable := func(t route.ClaimTable) bool {
		return ofEntry || slices.ContainsFunc(t.Others, func(c route.Claim) bool { return isEditable(c.Name) })
	}
	for _, p := range places {
		if tables := p.tables(); ofEntry || slices.ContainsFunc(tables, relies) {
			barriers = append(barriers, p.onlyMatching(slices.DeleteFunc(tables, editable), "claims",
				"users can edit the claim "+claim+"; the operator can use one that users cannot set, such as app_metadata"))
		}
	}
	return barriers
}

// sharedRouteLeaks names the routes that take the tokens of several issuers or audiences, although no setting says so.
func (c *Config) sharedRouteLeaks(set *policy.Settings) (l leaks) {
	var barriers []route.Barrier
	var names, unbound []string
	for _, e := range c.Auth.Issuers {
		for _, p := range placesOf(set, e.Issuer) {
			if p.at == nil || !p.passesImplicitly(set) {
				continue
			}
			names, unbound = append(names, p.at.Name), append(unbound, logging.Quote(e.Issuer))
			barriers = append(barriers, p.onlyMatching(p.withoutAudiences(p.isUnnamed), "routes",
				`no setting says which of several issuers or audiences this route takes; the operator can write the issuer's routes, where ["*"] means all`))
		}
	}
	l.add(finding.New("auth.issuers", fmt.Sprintf("these routes take the tokens of several issuers or audiences alike: %s.", sortedList(names)),
		fmt.Sprintf("Give their rules a require with iss and aud, or set routes for each audience of %s; "+
			`routes = ["*"] means all routes (docs/identify/issuers.md#several-issuers)`, sortedList(unbound))), barriers...)
	return l
}

// isUnnamed reports whether neither its issuer's routes nor the rule says that an audience passes here.
func (p *place) isUnnamed(a policy.Audience) bool {
	names := func(t route.ClaimTable) bool { return t.Audience.Values != nil && t.Covers(a.Issuer, a.Name) }
	return a.Routes == nil && !slices.ContainsFunc(p.tables(), names)
}

// passesImplicitly reports whether an audience passes beside other audiences, only because no setting keeps it out.
func (p *place) passesImplicitly(set *policy.Settings) bool {
	passing, unnamed := 0, 0
	for _, a := range set.Audiences() {
		if a.CanPass(p.at, p.rule) {
			passing++
		}
	}
	for _, a := range p.audiences {
		if p.isUnnamed(a) {
			unnamed++
		}
	}
	if p.rule.Require != nil { // it names the issuer. That says enough, unless it leaves several audiences open
		unnamed--
	}
	return !p.rule.Anonymous && passing > 1 && unnamed > 0
}

// ownKeyLeaks names the routes that look closed, because an issuer is bound to them and requires claims, and that take every customer's key.
func (c *Config) ownKeyLeaks(set *policy.Settings) (l leaks) {
	for _, e := range c.Auth.Issuers {
		if len(e.Require) == 0 {
			continue
		}
		for _, r := range set.Routes() {
			bound := func(a policy.Audience) bool { return a.Issuer == e.Issuer && !a.ValidAt(nil) && a.ValidAt(r) }
			if !slices.ContainsFunc(set.Audiences(), bound) {
				continue
			}
			var barriers []route.Barrier
			for b, rule := range r.Barriers {
				if rule.NeedsAdmission && rule.Require == nil {
					b.Own, b.Finding = true, `the route is meant for some tokens of another issuer; the operator can add { iss = "sluice" } to the rule's require`
					barriers = append(barriers, b)
				}
			}
			parentIsBound := func(a policy.Audience) bool { return bound(a) && a.ValidAt(r.Parent) }
			if r.Inherited.Rules && slices.ContainsFunc(set.Audiences(), parentIsBound) { // the parent's finding has the cure
				l.barriers = append(l.barriers, barriers...)
				continue
			}
			l.add(finding.New(routes.Key(r.Index)+".rules",
				fmt.Sprintf("the route %s takes only some tokens of %s, but also every API key and user of Sluice.", r.Name, logging.Quote(e.Issuer)),
				fmt.Sprintf(`Write require = { iss = %q } in its rules. To keep the keys, write require = [{ iss = %[1]q }, { iss = "sluice" }].`, e.Issuer)),
				barriers...)
		}
	}
	return l
}
