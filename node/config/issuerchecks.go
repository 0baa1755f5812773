package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/node/internal/finding"
	"sluice/node/issuers"
	"sluice/node/logging"
)

// This file has the checks of an issuer's pasted keys, and of issuers that serve others too.

// pastedKeyFindings names each key in a jwks that verifies no token.
func (c *Config) pastedKeyFindings() (found []Finding) {
	for i, e := range c.Auth.Issuers {
		key := issuerKey(i) + ".jwks"
		for _, k := range issuer.UnusableKeys(string(e.JWKS)) {
			found = append(found, Finding{
				Setting: key, Refused: true, Subject: e.Issuer + " " + k.ID,
				Cause: fmt.Sprintf("%s: %s of the issuer %s cannot be used, so its tokens get a 401: %s.", key, k.Name, logging.Quote(e.Issuer), k.Flaw),
				Cure:  "Paste the key again, or remove it",
			})
		}
	}
	return found
}

// sharedIssuerFindings names each issuer whose tokens can pass although no required claim names the operator's account there.
func (c *Config) sharedIssuerFindings() (found []Finding) {
	var set *policy.Set
	for i, e := range c.Auth.Issuers {
		shared := issuers.SharedIssuer(e.Issuer)
		if shared == nil {
			continue
		}
		namesAccount := func(claim string) bool { return shared.NamesAccount(claim, e.Require[claim]) }
		if slices.ContainsFunc(slices.Collect(maps.Keys(e.Require)), namesAccount) {
			continue
		}
		if set == nil {
			set, _ = c.Compile()
			if set == nil {
				return nil // Validate reports it
			}
		}
		if places := openPlaces(set, e.Issuer, shared); places != nil {
			found = append(found, finding.New(issuerKey(i)+".require",
				fmt.Sprintf("the issuer %s gives tokens with your audience to others too, and they pass %s", logging.Quote(e.Issuer), strings.Join(places, " and ")),
				fmt.Sprintf("name your account, application or namespace there in the entry's require, as in %s (docs/identify/issuers.md#requiring-claims)", shared.Example)))
		}
	}
	return found
}

// openPlaces says where the tokens of a shared issuer pass without a claim that names an account.
func openPlaces(set *policy.Set, name string, shared *issuers.Shared) (places []string) {
	var names []string
	withoutRoute := false
	for _, a := range set.Audiences() {
		if a.Issuer != name {
			continue
		}
		withoutRoute = withoutRoute || a.ValidAt(nil)
		isOpen := func(table route.ClaimTable) bool {
			return table.Covers(name, a.Name) && !slices.ContainsFunc(table.Others, func(c route.Claim) bool { return shared.NamesAccount(c.Name, c.Values) })
		}
		isClosed := func(require route.Require) bool { return !slices.ContainsFunc(require, isOpen) }
		for _, r := range set.Routes() {
			r.EachRule(func(_ []string, rule *route.Rule) {
				if !rule.Anonymous && a.ValidAt(r) && !slices.ContainsFunc(rule.Require, isClosed) {
					names = append(names, r.Name)
				}
			})
		}
	}
	if names != nil {
		slices.Sort(names)
		places = append(places, "at "+strings.Join(slices.Compact(names), ", "))
	}
	if withoutRoute {
		places = append(places, "in checks without a route, because the entry's routes does not keep them out")
	}
	return places
}
