package config

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/node/base/finding"
	"sluice/node/base/tomlfile"
)

// maxRestoreSharesAfter is the longest window of a rate.
const maxRestoreSharesAfter = tomlfile.Duration(time.Duration(policy.MaxWindow) * time.Second)

// impliedSetting is a setting whose value follows from on_failure = "serve".
type impliedSetting struct {
	key           string
	value         *string
	refuse, serve string
}

func (c *Config) impliedSettings() []impliedSetting {
	return []impliedSetting{
		{"auth.on_stale", &c.Auth.OnStale, "refuse", "serve"},
		{"limits.on_isolation", &c.Limits.OnIsolation, "strict", "available"},
	}
}

// explicit reports whether the file or the environment sets key. In a Config that a program has built, nothing is explicit.
func (c *Config) explicit(key string) bool { return c.origins != nil && !c.origins.Omitted(key) }

// ApplyOnFailure gives auth.on_stale and limits.on_isolation the values that on_failure implies, unless they are explicit. Load
// already does this. ApplyOnFailure is for configurations that a program builds.
func (c *Config) ApplyOnFailure() {
	if c.OnFailure != "serve" {
		return
	}
	for _, s := range c.impliedSettings() {
		if *s.value == s.refuse && !c.explicit(s.key) {
			*s.value = s.serve
		}
	}
}

// ServesWithoutLeader reports whether the node starts and keeps serving if it has no leader.
func (c *Config) ServesWithoutLeader() bool {
	return c.Auth.OnStale == "serve" && c.Limits.OnIsolation == "available"
}

// Limiter translates the configuration for package limiter. The caller adds the parts of the running node.
func (c *Config) Limiter() limiter.Config {
	out := c.Limits.Limiter()
	out.ServeInDoubt = c.OnFailure == "serve"
	return out
}

// onFailure checks on_failure, and that no explicit setting contradicts it.
func (v *validator) onFailure() {
	if v.c.OnFailure == "" {
		return // the same as leaving it out
	}
	v.oneOf("on_failure", v.c.OnFailure, "refuse", "serve")
	for _, s := range v.c.impliedSettings() {
		refuses := v.c.OnFailure == "serve" && *s.value == s.refuse
		serves := v.c.OnFailure == "refuse" && *s.value == s.serve && v.c.explicit("on_failure")
		if (refuses || serves) && v.c.explicit(s.key) {
			v.fail(s.key, "%q conflicts with %s, which is %q: remove %s", *s.value, v.also("on_failure"), v.c.OnFailure, s.key)
		}
	}
}

// failureFindings warns if only one of the two settings is set that a node needs to serve without a leader.
func (c *Config) failureFindings() []Finding {
	for _, s := range c.impliedSettings() {
		if *s.value == s.serve && !c.ServesWithoutLeader() {
			cause := fmt.Sprintf("%s = %q alone does not keep the API up without a majority", s.key, s.serve)
			return []Finding{finding.New(s.key, cause, `set on_failure = "serve" for that`)}
		}
	}
	return nil
}

// excessFindings says which limits may be exceeded after a failure.
func (c *Config) excessFindings() (found []Finding) {
	if c.OnFailure == "serve" {
		return []Finding{finding.New("on_failure", `on_failure = "serve": after a failure, rates, quotas and slots may be exceeded, and a node that is cut off `+
			"accepts revoked credentials; docs/reference/guarantees.md has the bounds", "")}
	}
	if c.Limits.OnIsolation != "available" {
		return nil
	}
	add := func(cause string) {
		found = append(found, finding.New("limits.on_isolation", `limits.on_isolation = "available": `+cause, ""))
	}
	for _, p := range c.Limits.Policies {
		if p.Algorithm == "slots" {
			add("the slots of " + p.Name + " may be exceeded by those of a node that is cut off")
		}
	}
	for _, p := range c.policies() {
		if p.shadow {
			continue
		}
		cause := p.title + " may be exceeded " + excess(p.rule.Limit, int64(len(c.InitialMembers)))
		if p.rule.Algorithm == "token_bucket" {
			cause += fmt.Sprintf(", and once by the same part of the burst, %d", p.rule.Burst)
		}
		add(cause)
	}
	return found
}

// excess describes by how much isolated nodes can exceed a limit. Each can spend its share under the last roster that it knows.
// At most a minority can be cut off while the others take over its shares. A node that is cut off later has a larger share.
func excess(limit, nodes int64) string {
	if nodes == 0 {
		return fmt.Sprintf("for each node that is cut off by up to its share, %d divided by the number of nodes", limit)
	}
	share := func(n int64) int64 { return (limit + n - 1) / n }
	text := fmt.Sprintf("by up to %d a window for each node that is cut off (%d nodes share %d", share(nodes), nodes, limit)
	if minority := (nodes - 1) / 2; minority > 1 {
		worst := int64(0)
		for i := range minority {
			worst += share(nodes - i)
		}
		text += fmt.Sprintf("; by up to %d with %d cut off one after the other", worst, minority)
	}
	return text + ")"
}

// RestoreDelay returns how long this node wants shares to stay lost, or 0 for as long as their windows last. A node that serves
// in doubt already spends lost shares again, so a restore would add them a second time.
func (c *Config) RestoreDelay() time.Duration {
	if c.OnFailure == "serve" {
		return 0
	}
	return c.RestoreSharesAfter.D()
}

// powerCutFindings says what a power cut costs if lost shares do not return by themselves. It looks only at the node's own
// file. Otherwise `settings apply` would repeat it whenever the longest rate is another one.
func (c *Config) powerCutFindings() []Finding {
	if c.OnFailure == "serve" || c.RestoreSharesAfter > 0 {
		return nil
	}
	rates := c.Rates()
	delete(rates, "limits.sign_in") // its lost counts begin again
	longest := "limits.api_key"
	for _, name := range slices.Sorted(maps.Keys(rates)) {
		if rates[name].Length() > rates[longest].Length() {
			longest = name
		}
	}
	window := tomlfile.Duration(time.Duration(rates[longest].Length()) * time.Second)
	return []Finding{finding.New("restore_shares_after",
		fmt.Sprintf(`restore_shares_after is "0s": after a power loss, clients cannot use that node's share of each rate until its window ends. `+
			`If all nodes lose power, %s refuses all requests for about %s.`, longest, window),
		`With restore_shares_after = "1m" at the top of each node's file, the shares are restored automatically, and rates can be exceeded once`)}
}
