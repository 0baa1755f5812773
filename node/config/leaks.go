package config

import (
	"slices"

	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
)

// This file has the checks whose findings let requests in. New settings with such a finding are refused. Stored settings always run,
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
