package config

import (
	"strings"

	"sluice/authapi"
	"sluice/node/logging"
)

// identityHeaders checks the names in effect, because a configured name may collide with one from the preset.
func (v *validator) identityHeaders() {
	c := v.c.IdentityHeaders
	v.oneOf("identity_headers.preset", c.Preset, "x-auth", "x-auth-request", "remote")
	if _, ok := authapi.IdentityPreset(c.Preset); !ok {
		return
	}
	h := c.names()
	seen := make(map[string]string)
	for _, name := range []struct{ key, value string }{
		{"method", h.Method}, {"user", h.User}, {"organization", h.Organization}, {"key", h.Key}, {"scopes", h.Scopes}, {"username", h.Username}, {"email", h.Email},
		{"issuer", h.Issuer}, {"owner", h.Owner}, {"metadata", h.Metadata}, {"environment", h.Environment},
	} {
		if name.value == "" {
			continue // only those without a default can be
		}
		key, lower := "identity_headers."+name.key, strings.ToLower(name.value)
		if problem := authapi.IdentityHeaderProblem(name.value); problem != "" {
			v.fail(key, "%s, not %s", problem, logging.Quote(name.value))
		} else if first, twice := seen[lower]; twice {
			v.fail(key, "%s is the name of %s as well", name.value, v.also(first))
		}
		seen[lower] = key
	}
}
