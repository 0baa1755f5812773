package config

import (
	"fmt"
	"slices"

	"sluice/authapi/policy"
	"sluice/node/base/logging"
)

// GubernatorConfig is the listener for Gubernator's clients that speak HTTP and have no key.
type GubernatorConfig struct {
	Listen string `toml:"listen"` // "": off
}

// DescriptorConfig is one [[limits.descriptors]] entry: which policy counts descriptors of Envoy's rate-limit service.
type DescriptorConfig struct {
	Domain    string                  `toml:"domain"`
	Entries   []DescriptorEntryConfig `toml:"entries"`
	Policy    string                  `toml:"policy"`
	Unlimited bool                    `toml:"unlimited"` // in place of a policy
}

// DescriptorEntryConfig is a part of a descriptor. An empty Value matches anything, and a trailing * matches a prefix.
type DescriptorEntryConfig struct {
	Key   string `toml:"key"`
	Value string `toml:"value"`
}

// maxDescriptorRules bounds limits.descriptors; a tree of them is looked up, so that many cost no more than few.
const maxDescriptorRules = 10_000

// descriptors checks limits.descriptors.
func (v *validator) descriptors() {
	all := v.c.Limits.Descriptors
	if len(all) > maxDescriptorRules {
		v.fail("limits.descriptors", "has %d entries and may have %d", len(all), maxDescriptorRules)
		return
	}
	policies := map[string]PolicyConfig{}
	for _, p := range v.c.Limits.Policies {
		policies[p.Name] = p
	}
	seen := map[string]int{}
	for i, d := range all {
		key := fmt.Sprintf("limits.descriptors[%d]", i)
		if n := len(d.Domain); n < 1 || n > policy.MaxEntryText {
			v.fail(key+".domain", "want 1 to %d bytes", policy.MaxEntryText)
		}
		if n := len(d.Entries); n < 1 || n > policy.MaxEntries {
			v.fail(key+".entries", "want 1 to %d entries, not %d", policy.MaxEntries, n)
		}
		for j, e := range d.Entries {
			if n := len(e.Key); n < 1 || n > policy.MaxEntryText {
				v.fail(fmt.Sprintf("%s.entries[%d].key", key, j), "want 1 to %d bytes", policy.MaxEntryText)
			}
			if len(e.Value) > policy.MaxEntryText {
				v.fail(fmt.Sprintf("%s.entries[%d].value", key, j), "want up to %d bytes", policy.MaxEntryText)
			}
		}
		p, known := policies[d.Policy]
		switch {
		case d.Unlimited && d.Policy != "":
			v.fail(key+".unlimited", "is set together with %s", v.also(key+".policy"))
		case d.Unlimited:
		case d.Policy == "":
			v.fail(key+".policy", "is missing, and unlimited is not set")
		case !known:
			v.fail(key+".policy", "there is no policy %s in limits.policies", logging.Quote(d.Policy))
		case !slices.Contains(p.By, "descriptor"):
			v.fail(key+".policy", "%s is not a policy for descriptors: it would need by = [\"descriptor\"]", logging.Quote(d.Policy))
		}
		id := fmt.Sprintf("%q %q", d.Domain, d.Entries)
		if first, again := seen[id]; again {
			v.fail(key+".entries", "has the domain and entries of %s as well", v.also(fmt.Sprintf("limits.descriptors[%d]", first)))
		} else {
			seen[id] = i
		}
	}
}
