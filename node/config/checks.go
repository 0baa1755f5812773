package config

import (
	"cmp"
	"fmt"
	"slices"

	"sluice/node/base/finding"
	"sluice/node/config/routes"
	"sluice/node/config/trust"
	"sluice/node/datadir"
	"sluice/node/report/webhook"
)

// This file has the list of checks, but for those of leaks.go. The start, a reload, `config check`, `settings diff` and `apply`, settings_file and the console
// all run it. A new check is a function, a line in the list, and a sample in cmd/sluice/internal/cli/checks_test.go.

// Finding is something in valid settings that their author is unlikely to mean.
type Finding = finding.Finding

// Inputs is what a caller of [Check] knows. A check is left out if its inputs are missing.
type Inputs struct {
	// Live is the node's configuration with the live settings on top. It has no Sections if there are none. It is required.
	Live *LiveSettings
	Own  *Config // the node's configuration alone
	// Before is what Live would replace. It is nil unless the caller changes the live settings, and it requires Own.
	Before *LiveSettings
	// Copy is the version that the document of a change comes from, if that is known and is not the newest. It requires Before.
	Copy *Copy
	// Overridden is the record in the node's data directory. It requires Own.
	Overridden *datadir.OverriddenConfig
}

type check struct {
	title string // the message in the log
	run   func(*Inputs) []Finding
}

var checks = []check{
	{"a section of the node's configuration is replaced", ofChange((*Inputs).replacedFindings)},
	{"counters change", compared((*Config).bucketFindings)},
	{"live settings lack fields of the node's configuration", (*Inputs).lostFieldFindings},
	{"a path in the live settings depends on the working directory", (*Inputs).pathFindings},
	{"resources change", compared((*Config).resourceFindings)},
	{"live settings override sections of this node's configuration", (*Inputs).editedInVainFindings},
	{"an environment variable is empty", inForce((*Config).emptyVariableFindings)},
	{"an election outlasts auth.max_staleness", inForce((*Config).stalenessFindings)},
	{"a restart invalidates the certificate for peers", inForce((*Config).leaveFindings)},
	{"public_url does not fit", inForce((*Config).publicURLFindings)},
	{"a sign-in provider does not work", inForce(func(c *Config) []Finding { return trust.ProviderFindings(&c.OAuth) })},
	{"every user of this machine is an operator", inForce((*Config).operatorFindings)},
	{"a route may surprise", inForce(func(c *Config) []Finding { return routes.Findings(c.Routes, c.APIHosts) })},
	{"an empty list of credentials reads the default places", inForce(func(c *Config) []Finding { return routes.CredentialFindings(c.Routes) })},
	{"forward-auth proxies must name their sites", inForce((*Config).siteFindings)},
	{"a new route takes paths from another", compared((*Config).takeoverFindings)},
	{"test keys pass other routes", compared((*Config).testKeyFindings)},
	{"a paid upstream is also served for free", compared((*Config).unpaidRouteFindings)},
	{"routes turn the console off", once((*Config).consoleFindings)},
	{"sticky callers move", compared((*Config).stickyFindings)},
	{"a host has no certificate", inForce((*Config).uncoveredHostFindings)},
	{"strangers can get in", inForce((*Config).doorFindings)},
	{"accounts have other scopes than it seems", inForce((*Config).selfServiceFindings)},
	{"a route takes fewer tokens than it seems to", inForce((*Config).accessFindings)},
	{"a pasted key cannot be used", inForce((*Config).pastedKeyFindings)},
	{"allowed networks contain a proxy", inForce((*Config).proxyNetworkFindings)},
	{"requests reach the node unprotected", inForce(ExposureFindings)},
	{"users cannot verify their addresses", inForce((*Config).verificationFindings)},
	{"new accounts are locked until they are verified", ofFile((*Config).impliedVerificationFindings)},
	{"the credentials for mail look wrong", inForce(func(c *Config) []Finding { return c.Mail.findings() })},
	{"a 0 does not mean unlimited", inForce((*Config).zeroFindings)},
	{"a plan has no limit and refuses all its requests", inForce((*Config).planLimitFindings)},
	{"a value never matches", inForce((*Config).literalFindings)},
	{"a limit has no effect", inForce((*Config).basicLimitFindings)},
	{"a limit is never reached", inForce((*Config).unreachableFindings)},
	{"a plan is not the default", inForce((*Config).defaultPlanFindings)},
	{"shared policies count exempt networks", inForce((*Config).exemptFindings)},
	{"callers may share a counter", inForce((*Config).chosenFindings)},
	{"a price is not what it seems", inForce((*Config).priceFindings)},
	{"a request pays a price that nobody wrote", inForce((*Config).unwrittenPriceFindings)},
	{"a notice never comes", inForce((*Config).shadowNoticeFindings)},
	{"OpenAI's clients cannot read a refusal", inForce((*Config).openAIErrorFindings)},
	{"a timeout cuts slow responses", inForce((*Config).timeoutFindings)},
	// A secret can leak even if the live settings do not use it.
	{"a secret is open to others", both(inForce((*Config).secretFileFindings), ofFile((*Config).secretFileFindings))},
	{"a webhook misses events", inForce(func(c *Config) []Finding { return webhook.Findings(c.Webhooks) })},
	{"the node does not serve without a leader", inForce((*Config).failureFindings)},
	{"limits may be exceeded after a failure", inForce((*Config).excessFindings)},
	{"lost shares do not return", ofFile((*Config).powerCutFindings)},
	{"HTTP/2 lacks HTTPS", ofFile((*Config).http2Findings)},
	{"an outdated copy undoes a later change", ofChange((*Inputs).undoneFindings)},
	{"a section falls back to the node's configuration", ofChange((*Inputs).fallbackFindings)},
}

// Check runs all checks whose inputs it has. It reads the files that the settings name.
func Check(in Inputs) []Finding {
	found := in.Live.Config.leaks().found
	for _, c := range checks {
		for _, f := range c.run(&in) {
			f.Check = c.title
			found = append(found, f)
		}
	}
	return found
}

// Without returns the findings that known lacks.
func Without(found, known []Finding) []Finding {
	set := make(map[Finding]bool, len(known))
	for _, f := range known {
		set[f] = true
	}
	return slices.DeleteFunc(slices.Clone(found), func(f Finding) bool { return set[f] })
}

// Standing splits the findings of a change into the new ones, and those that the settings in force have too. A finding without a
// subject is compared by its text.
func Standing(found, inForce []Finding) (fresh, standing []Finding) {
	type identity struct{ check, subject string }
	known := map[identity]int{}
	identify := func(f Finding) identity { return identity{f.Check, cmp.Or(f.Subject, f.String())} }
	for _, f := range inForce {
		known[identify(f)]++
	}
	for _, f := range found {
		if id := identify(f); known[id] > 0 {
			known[id]--
			standing = append(standing, f)
		} else {
			fresh = append(fresh, f)
		}
	}
	return fresh, standing
}

// Abridged returns at most 20 findings of each check, and then one that counts the others. A large table of routes can have a finding
// for each pair of them. found must be in the order of [Check].
func Abridged(found []Finding) (shown []Finding) {
	const most = 20
	for len(found) > 0 {
		title := found[0].Check
		n := slices.IndexFunc(found, func(f Finding) bool { return f.Check != title })
		if n < 0 {
			n = len(found)
		}
		shown = append(shown, found[:min(n, most)]...)
		if n > most {
			more := Finding{Setting: found[most].Setting, Cause: fmt.Sprintf("%s in %d more cases", title, n-most), Check: title}
			more.Refused = found[most].Refused
			shown = append(shown, more)
		}
		found = found[n:]
	}
	return shown
}

// CheckTitles returns the values that [Finding.Check] can have.
func CheckTitles() (titles []string) {
	for _, c := range checks {
		titles = append(titles, c.title)
	}
	for _, c := range leakChecks {
		titles = append(titles, c.title)
	}
	return titles
}

// inForce adapts a check of the values that decide requests, wherever they were written.
func inForce(run func(*Config) []Finding) func(*Inputs) []Finding {
	return func(in *Inputs) []Finding { return run(&in.Live.Config) }
}

// once is like inForce, but a change has the findings only if the previous settings had none.
func once(run func(*Config) []Finding) func(*Inputs) []Finding {
	return func(in *Inputs) []Finding {
		if in.Before != nil && len(run(&in.Before.Config)) > 0 {
			return nil
		}
		found := run(&in.Live.Config)
		for i := range found {
			found[i].Once = true
		}
		return found
	}
}

// ofFile adapts a check of the node's own configuration, which live settings cannot cure.
func ofFile(run func(*Config) []Finding) func(*Inputs) []Finding {
	return func(in *Inputs) []Finding {
		if in.Own == nil {
			return nil
		}
		return run(in.Own)
	}
}

// ofChange adapts a check that runs only if the live settings change.
func ofChange(run func(*Inputs) []Finding) func(*Inputs) []Finding {
	return func(in *Inputs) []Finding {
		if in.Before == nil {
			return nil
		}
		return run(in)
	}
}

// compared adapts a check of the values before and after a change.
func compared(run func(before, after *Config) []Finding) func(*Inputs) []Finding {
	return ofChange(func(in *Inputs) []Finding { return run(&in.Before.Config, &in.Live.Config) })
}

// both joins two checks, and leaves out what the second repeats.
func both(first, second func(*Inputs) []Finding) func(*Inputs) []Finding {
	return func(in *Inputs) []Finding {
		found := first(in)
		return append(found, Without(second(in), found)...)
	}
}
