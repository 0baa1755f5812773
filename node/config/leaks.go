package config

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/node/base/finding"
	"sluice/node/base/logging"
	"sluice/node/base/tomlfile"
	"sluice/node/config/routes"
)

// This part has the checks whose findings let requests in. New settings with such a finding are refused. Stored settings always run,
// so each finding comes with the barriers that keep its requests out.

// leaks is the result of such a check.
type leaks struct {
	found    []Finding
	barriers []route.Barrier
}

// add records a finding with its barriers. It does nothing if there is no barrier, because no request gets in then.
func (l *leaks) add(f Finding, barriers ...route.Barrier) {
	if len(barriers) > 0 {
		f.Refused = true
		l.found, l.barriers = append(l.found, f), append(l.barriers, barriers...)
	}
}

var leakChecks = []struct {
	title string
	run   func(*Config, *policy.Settings) leaks
}{
	{"a route leads around a guard", (*Config).bypassLeaks},
	{"a method is misspelled", (*Config).methodLeaks},
	{"an issuer serves strangers too", (*Config).sharedIssuerLeaks},
	{"an audience or a claim proves nothing", (*Config).tokenLeaks},
	{"a route takes the tokens of several issuers or audiences", (*Config).sharedRouteLeaks},
	{"a route for some tokens takes every key", (*Config).ownKeyLeaks},
}

// leaks runs all those checks. It finds nothing in a configuration that is not valid.
func (c *Config) leaks() (all leaks) {
	set, err := c.Compile()
	if err != nil {
		return all
	}
	for _, check := range leakChecks {
		l := check.run(c, set)
		for i := range l.found {
			l.found[i].Check = check.title
		}
		all.found, all.barriers = slices.Concat(all.found, l.found), slices.Concat(all.barriers, l.barriers)
	}
	return all
}

// RefusedError lists the findings for which new settings are refused, with their places.
type RefusedError struct {
	Mistakes []tomlfile.Problem
}

// Error returns one line for each finding.
func (e *RefusedError) Error() string { return (&ConfigError{Mistakes: e.Mistakes}).Error() }

// Refuse returns a *RefusedError if a finding of c is more than a warning. An apply and a founding fail on it. What a member has stored,
// or has in its own file, always runs: see leaks.go.
func (c *Config) Refuse(found []Finding) error {
	var mistakes []tomlfile.Problem
	for _, f := range Abridged(slices.DeleteFunc(slices.Clone(found), func(f Finding) bool { return !f.Refused })) {
		mistakes = append(mistakes, c.origins.Problem(f.Setting, "%s", f))
	}
	if mistakes == nil {
		return nil
	}
	return &RefusedError{Mistakes: mistakes}
}

// This part finds misspelled methods. Their requests would skip the rule or the policy that is meant for them.

var standardMethods = []string{
	http.MethodGet, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete, http.MethodHead, http.MethodOptions,
}

// meantMethod returns the standard method of which an entry of list is a near miss, or "". An application can have such a method, as in
// BATCH beside PATCH. It is taken as written if the list, or the rules of one route, name both.
func (c *Config) meantMethod(method string, list []string) string {
	if method == "*" || slices.Contains(registeredMethods, method) {
		return ""
	}
	letters := func(text string) string { return string(slices.Sorted(slices.Values([]byte(text)))) }
	for _, standard := range standardMethods {
		shortened := len(method) >= 3 && strings.HasPrefix(standard, method)
		if !shortened && tomlfile.EditDistance(method, standard) > 1 && letters(method) != letters(standard) {
			continue
		}
		namesBoth := func(r routes.Entry) bool { return r.NamesMethod(method) && r.NamesMethod(standard) }
		if slices.Contains(list, standard) || slices.ContainsFunc(c.Routes, namesBoth) {
			return ""
		}
		return standard
	}
	return ""
}

// withMeantMethods returns a policy's methods, and those that they are meant to be.
func (c *Config) withMeantMethods(list []string) []string {
	all := slices.Clone(list)
	for _, method := range list {
		if meant := c.meantMethod(method, list); meant != "" && !slices.Contains(all, meant) {
			all = append(all, meant)
		}
	}
	return all
}

// methodLeaks names the misspelled methods. Requests with the meant method have to meet the rule too, and the policy counts them.
func (c *Config) methodLeaks(set *policy.Settings) (l leaks) {
	misspelled := func(key, method, meant string) Finding {
		return finding.New(key, fmt.Sprintf("%s has %s, which does not match the method %s", key, logging.Quote(method), meant),
			fmt.Sprintf("write %q. If your application really has both methods, name both in the rules of its route", meant))
	}
	for _, r := range set.Routes() {
		j := 0
		for b, rule := range r.Barriers {
			for _, method := range b.Methods {
				if meant := c.meantMethod(method, b.Methods); meant != "" {
					closing := b
					closing.Methods, closing.Rule = []string{meant}, rule
					closing.Finding = fmt.Sprintf("the rule for %s applies to %s too; the operator can correct that spelling", method, meant)
					l.add(misspelled(fmt.Sprintf("%s.rules[%d].methods", routes.Key(r.Index), j), method, meant), closing)
				}
			}
			j++
		}
	}
	for i, p := range c.Limits.Policies {
		for _, method := range p.Methods {
			if meant := c.meantMethod(method, p.Methods); meant != "" {
				f := misspelled(fmt.Sprintf("limits.policies[%d].methods", i), method, meant)
				f.Refused = true
				l.found = append(l.found, f)
			}
		}
	}
	return l
}
