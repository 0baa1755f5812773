package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"sluice/authapi/policy"
	"sluice/node/config/routes"
	"sluice/node/internal/finding"
)

// This file has the checks that compare the settings before and after a change.

// resourceFindings returns what the change from c to next means for resources that next does not list.
func (c *Config) resourceFindings(next *Config) []Finding {
	found := c.ownResourceFindings(next)
	scopes := next.catalog()
	foreign := slices.DeleteFunc(c.impliedResources(), func(resource string) bool { return !scopes.ForeignScope(resource + ":*") })
	if len(foreign) > 0 {
		found = append(found, finding.New("scopes.resources", "Only another issuer can now grant the scopes of "+strings.Join(foreign, ", ")+".",
			"To let Sluice's keys and users pass as before, list these resources in scopes.resources."))
	}
	return found
}

// ownResourceFindings returns a note if next no longer lists some of Sluice's own resources, because the change looks as if it removed them.
func (c *Config) ownResourceFindings(next *Config) []Finding {
	unlisted := slices.DeleteFunc(policy.FirstResources(), func(r string) bool {
		return !slices.Contains(c.Scopes.Resources, r) || slices.Contains(next.Scopes.Resources, r)
	})
	if len(unlisted) == 0 {
		return nil
	}
	note := fmt.Sprintf("Sluice's own resources (%s) still exist without an entry in scopes.resources.", strings.Join(unlisted, ", "))
	if len(next.Auth.Issuers) > 0 && len(next.Scopes.Resources) > 0 { // an empty list stands for Sluice's own resources
		note += " If a route's rule requires one of their scopes, only another issuer can now grant it."
	}
	return []Finding{finding.New("scopes.resources", note, "")}
}

// takeoverFindings returns what requests lose because a new route of next takes them from a route of c.
func (c *Config) takeoverFindings(next *Config) []Finding {
	return routes.Written{Routes: c.Routes, Origins: c.origins}.TakeoverFindings(routes.Written{Routes: next.Routes, Origins: next.origins})
}

// bucketFindings returns a note for each policy whose counters restart at zero after the change from c to next. A bucket's identity
// depends on the policy's original name, window, algorithm and dimensions. So does a balance's.
func (c *Config) bucketFindings(next *Config) (found []Finding) {
	type identity struct{ window, algorithm, by string }
	shown := map[string]string{} // the keys with the newest names, by the keys with the original names
	buckets := func(c *Config) map[string]identity {
		out := map[string]identity{}
		for _, p := range c.policies() {
			key := p.key
			if strings.HasPrefix(key, "plans.") && p.rule.OriginalName != "" {
				key = "plans." + p.rule.OriginalName
			}
			out[key], shown[key] = identity{p.rule.windowName(), p.rule.Algorithm, ""}, p.key
		}
		for i, p := range c.Limits.Policies {
			delete(out, fmt.Sprintf("limits.policies[%d]", i))
			by := p.normalBy()
			slices.Sort(by)
			key := "limits.policies." + cmp.Or(p.OriginalName, p.Name)
			out[key], shown[key] = identity{p.windowName(), p.Algorithm, strings.Join(by, " ")}, "limits.policies."+p.Name
		}
		return out
	}
	before, after := buckets(c), buckets(next)
	for _, key := range slices.Sorted(maps.Keys(before)) {
		if before[key].algorithm == "balance" && before[key] != after[key] {
			found = append(found, finding.New(shown[key],
				"Requests no longer spend the balances of "+shown[key]+". They keep their units, which a policy with another name or dimension does not get.", ""))
		}
	}
	for _, key := range slices.Sorted(maps.Keys(after)) {
		switch old, ok := before[key]; {
		case old == after[key], !ok && c.lacksRoutesOf(next, shown[key]):
		case after[key].algorithm == "balance":
			found = append(found, finding.New(shown[key], shown[key]+" refuses a customer's requests until that customer has credits",
				"give them with `sluice balance create`, and its --refill and --window, or with `sluice balance grant`"))
		case ok:
			found = append(found, finding.New(shown[key],
				"The counters of "+shown[key]+" restart at zero. In the current window, a client may get both the old limit and the new one.", ""))
		}
	}
	if c.Limits.IPv6Prefix != next.Limits.IPv6Prefix {
		found = append(found, finding.New("limits.ipv6_prefix",
			"The counters of IPv6 addresses may restart at zero. In the current window, such a client may get its limits twice.", ""))
	}
	return found
}

// lacksRoutesOf reports whether a policy of next names only routes that are new with it. Its author then has no customers to lose.
func (c *Config) lacksRoutesOf(next *Config, key string) bool {
	i := slices.IndexFunc(next.Limits.Policies, func(p PolicyConfig) bool { return "limits.policies."+p.Name == key })
	if i < 0 || len(next.Limits.Policies[i].Routes) == 0 {
		return false
	}
	named := next.Limits.Policies[i].Routes
	return !slices.ContainsFunc(next.Routes, func(r routes.Entry) bool {
		existed := slices.ContainsFunc(c.Routes, func(old routes.Entry) bool { return old.Path == r.Path })
		return existed && slices.Contains(named, cmp.Or(r.Name, r.Path))
	})
}
