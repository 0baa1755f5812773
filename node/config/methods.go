package config

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"sluice/authapi/policy"
	"sluice/node/base/finding"
	"sluice/node/base/logging"
	"sluice/node/base/tomlfile"
	"sluice/node/config/routes"
)

// This file finds misspelled methods. Their requests would skip the rule or the policy that is meant for them.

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
