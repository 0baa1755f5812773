package config

import (
	"cmp"
	"strings"

	"sluice/authapi/web/identity"
	"sluice/node/base/logging"
)

// IdentityHeadersConfig names the identity headers of the forward-auth check and of gateway routes. Fields that are set override
// the preset.
type IdentityHeadersConfig struct {
	Preset       string `toml:"preset"` // "x-auth" (default), "x-auth-request" or "remote"
	Method       string `toml:"method"`
	User         string `toml:"user"`
	Organization string `toml:"organization"`
	Key          string `toml:"key"`
	Scopes       string `toml:"scopes"`
	Issuer       string `toml:"issuer"`
	Owner        string `toml:"owner"`
	Metadata     string `toml:"metadata"`
	Environment  string `toml:"environment"`
	Plan         string `toml:"plan"`
	Username     string `toml:"username"` // "": not sent
	Email        string `toml:"email"`    // "": not sent
	Role         string `toml:"role"`     // "": not sent
}

var defaultIdentityHeaders = IdentityHeadersConfig{Preset: "x-auth"}

// names returns the header names in effect. The preset must be valid.
func (c IdentityHeadersConfig) names() identity.Headers {
	h, _ := identity.Preset(c.Preset)
	h.Method, h.User = cmp.Or(c.Method, h.Method), cmp.Or(c.User, h.User)
	h.Organization, h.Key, h.Scopes = cmp.Or(c.Organization, h.Organization), cmp.Or(c.Key, h.Key), cmp.Or(c.Scopes, h.Scopes)
	h.Issuer, h.Username, h.Email, h.Role = cmp.Or(c.Issuer, h.Issuer), c.Username, c.Email, c.Role
	// Files from before these four headers may use their default names for something else.
	unlessTaken := func(name string) string {
		for _, other := range []string{h.Method, h.User, h.Organization, h.Key, h.Scopes, h.Issuer, h.Username, h.Email, c.Owner, c.Metadata} {
			if strings.EqualFold(name, other) {
				return ""
			}
		}
		return name
	}
	h.Owner, h.Metadata = cmp.Or(c.Owner, unlessTaken(h.Owner)), cmp.Or(c.Metadata, unlessTaken(h.Metadata))
	h.Environment, h.Plan = cmp.Or(c.Environment, unlessTaken(h.Environment)), cmp.Or(c.Plan, unlessTaken(h.Plan))
	return h
}

// identityHeaders checks the names in effect, because a configured name may collide with one from the preset.
func (v *validator) identityHeaders() {
	c := v.c.IdentityHeaders
	v.oneOf("identity_headers.preset", c.Preset, "x-auth", "x-auth-request", "remote")
	if _, ok := identity.Preset(c.Preset); !ok {
		return
	}
	h := c.names()
	seen := make(map[string]string)
	for _, name := range []struct{ key, value string }{
		{"method", h.Method}, {"user", h.User}, {"organization", h.Organization}, {"key", h.Key}, {"scopes", h.Scopes}, {"username", h.Username}, {"email", h.Email},
		{"issuer", h.Issuer}, {"owner", h.Owner}, {"metadata", h.Metadata}, {"environment", h.Environment}, {"plan", h.Plan}, {"role", h.Role},
	} {
		if name.value == "" {
			continue // only those without a default can be
		}
		key, lower := "identity_headers."+name.key, strings.ToLower(name.value)
		if problem := identity.NameProblem(name.value); problem != "" {
			v.fail(key, "%s, not %s", problem, logging.Quote(name.value))
		} else if first, twice := seen[lower]; twice {
			v.fail(key, "%s is the name of %s as well", name.value, v.also(first))
		}
		seen[lower] = key
	}
}
