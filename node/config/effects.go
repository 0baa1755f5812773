package config

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"sluice/authapi/apiconfig"
	"sluice/node/adminapi"
	"sluice/node/config/routes"
	"sluice/node/effects"
)

// This file gives the settings to package effects, and prepares a short preview of a change.

// EffectsTimeout bounds the effects of a preview.
const EffectsTimeout = 2 * time.Second

// Sampled returns what decides requests under a valid configuration. It reads no files.
func Sampled(c *Config) (*effects.Settings, error) {
	limits, err := c.apiLimits()
	s := &effects.Settings{
		Limits: limits, Routes: routes.API(c.Routes), Resources: c.Scopes.Resources, SelfService: &c.Scopes.SelfService, Issuers: c.issuerSettings(),
		Auth: c.Auth.api(), Console: c.Console.api(),
		HTTP: apiconfig.HTTP{
			PublicURL: strings.TrimRight(c.PublicURL, "/"), APIHosts: c.servedAPIHosts(), RoutesDefaultAllow: c.RoutesDefault == "allow",
			Identity: c.IdentityHeaders.names(),
		},
	}
	s.Auth.RegistrationClosed = c.Auth.Registration == "closed"
	return s, err
}

// Effects returns the effects of the change from before to after. If before is nil, it returns the whole table of after. The result is
// never nil. After an error, rows are missing.
func Effects(ctx context.Context, before, after *Config) ([]effects.Effect, error) {
	next, err := Sampled(after)
	if err != nil {
		return []effects.Effect{}, err
	}
	if before == nil {
		return effects.Table(ctx, next)
	}
	last, err := Sampled(before)
	if err != nil {
		return []effects.Effect{}, err
	}
	rows, err := effects.Compare(ctx, last, next)
	return withUnseen(before, after, rows), err
}

// WithoutSecrets is [Config.WithSettings] on a machine that lacks the node's secrets and certificates. own may be the result of
// [LoadUnchecked]. The result must not be put into force.
func WithoutSecrets(own Config, source, text string) (LiveSettings, error) {
	own.withoutFiles = true
	return own.WithSettings(source, text)
}

// Running returns the settings that a node has reported to be in force. own is its configuration, which may have been edited since.
// The result is for comparisons, and must not be put into force.
func Running(own Config, reported adminapi.Settings) (LiveSettings, error) {
	own, defaults := own.forSettings(), Default()
	for _, s := range liveSections {
		s.reset(&own, &defaults)
		own.origins.Forget(s.key)
	}
	live, _ := own.readSettings(SettingsName(reported.Running), reported.InForce, true, true) // this machine may lack the files
	_, err := live.Config.Compile()
	return live, err
}

// MarkDefaults sets [adminapi.SettingChange.Default] in the result of before.LiveChanges(after).
func MarkDefaults(changes []adminapi.SettingChange, before, after *Config) {
	old, next := before.entryKeys(), after.entryKeys()
	for i := range changes {
		switch change := &changes[i]; {
		case change.From == nil:
			change.Default = after.isDefault(change.Key, next, old)
		case change.To == nil:
			change.Default = before.isDefault(change.Key, old, next)
		}
	}
}

// entryKeys returns the key of each route, policy, plan and issuer in the file, by its key in liveValues.
func (c *Config) entryKeys() map[string]string {
	keys := map[string]string{}
	for i, name := range routes.ValueNames(c.Routes) {
		keys["routes."+name] = routes.Key(i)
	}
	for i, p := range c.Limits.Policies {
		keys["limits.policies."+p.Name] = fmt.Sprintf("limits.policies[%d]", i)
	}
	for name := range c.Plans {
		keys["plans."+name] = "plans." + name
	}
	for i, e := range c.Auth.Issuers {
		keys[fmt.Sprintf("auth.issuers.%q", e.Issuer)] = issuerKey(i)
	}
	return keys
}

// isDefault reports whether a key of liveValues belongs to an entry that the other version lacks, and that does not write the value.
// own and other are results of entryKeys.
func (c *Config) isDefault(key string, own, other map[string]string) bool {
	for i, char := range slices.Backward([]byte(key)) { // a name may have dots
		if entry := own[key[:i]]; char == '.' && entry != "" {
			return other[key[:i]] == "" && (c.origins.Omitted(entry+key[i:]) || c.origins.Inherited(entry+key[i:]))
		}
	}
	return false
}
