package config

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/node/tomlfile"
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

// failureNotes warns if only one of the two settings is set that a node needs to serve without a leader.
func (c *Config) failureNotes() []string {
	const note = `%s = %q alone does not keep the API up without a majority: set on_failure = "serve" for that`
	for _, s := range c.impliedSettings() {
		if *s.value == s.serve && !c.ServesWithoutLeader() {
			return []string{fmt.Sprintf(note, s.key, s.serve)}
		}
	}
	return nil
}

// RestoreDelay returns how long this node wants shares to stay lost, or 0 for as long as their windows last. A node that serves
// in doubt already spends lost shares again, so a restore would add them a second time.
func (c *Config) RestoreDelay() time.Duration {
	if c.OnFailure == "serve" {
		return 0
	}
	return c.RestoreSharesAfter.D()
}

// PowerCutNotes says what a power cut costs if lost shares do not return by themselves. It is not among the Notes, because
// `settings apply` would repeat it whenever it names another rate than the node's own file.
func (c *Config) PowerCutNotes() []string {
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
	return []string{fmt.Sprintf(`restore_shares_after is "0s": after a power loss, clients cannot use that node's share of each rate until its window ends. `+
		`If all nodes lose power, %s refuses all requests for about %s. `+
		`With restore_shares_after = "1m" at the top of each node's file, the shares are restored automatically, and rates can be exceeded once`, longest, window)}
}
