package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"sluice/authapi/issuer"
	"sluice/node/base/tomlfile"
	"sluice/node/config/issuers"
)

func issuerKey(i int) string { return fmt.Sprintf("auth.issuers[%d]", i) }

func (c *Config) fillIssuers() {
	for i := range c.Auth.Issuers {
		c.Auth.Issuers[i].Fill()
	}
}

// FetchedIssuers returns the issuers that have an entry without pasted keys, if the stored settings text lies over c. It checks nothing
// and reads no file, so it also works for an earlier version that could not run today.
func FetchedIssuers(c *Config, text string) (names []string) {
	document, _, _ := tomlfile.Parse("", []byte(text)) // every member has read it before it was stored
	if !has(document, "auth.issuers") {
		for _, e := range c.Auth.Issuers {
			if e.JWKS == "" {
				names = append(names, e.Issuer)
			}
		}
		return names
	}
	auth, _ := document["auth"].(map[string]any)
	entries, _ := auth["issuers"].([]any)
	for _, entry := range entries {
		values, _ := entry.(map[string]any)
		name, _ := values["issuer"].(string)
		if keys, _ := values["jwks"].(string); keys == "" {
			names = append(names, name)
		}
	}
	return names
}

func (c *Config) apiIssuers() (list []issuer.Settings, err error) {
	for i := range c.Auth.Issuers {
		s, field, err := c.Auth.Issuers[i].Load()
		if err != nil {
			return nil, fmt.Errorf("%s.%s: %w", issuerKey(i), field, err)
		}
		list = append(list, s)
	}
	return list, nil
}

// issuers checks auth.issuers. own are the entries of the node's own configuration. Only they can pair a secret's file with a URL:
// otherwise whoever may change the live settings could make the node send any of its files anywhere.
func (v *validator) issuers(own []issuers.Entry) {
	var list []issuer.Settings
	for i, e := range v.c.Auth.Issuers {
		key := issuerKey(i)
		if field := e.UnpairedFile(own); field != "" {
			v.fail(key+"."+field, "does not change live: each node's configuration needs an issuer with this url and this file, by its absolute path")
		} else if _, field, err := e.Load(); err != nil && !v.c.withoutFiles {
			v.fail(key+"."+field, "%v", err)
		}
		if e.Issuer == cmp.Or(strings.TrimRight(v.c.PublicURL, "/"), "sluice") {
			v.fail(key+".issuer", "is this cluster itself, whose tokens need no entry")
		}
		e.CheckHeaders(key, v.c.IdentityHeaders.names(), v.fail)
		list = append(list, e.Settings())
	}
	for _, m := range issuer.Check(list) {
		v.fail(issuerKey(m.Index)+"."+m.Field, "%s", m.Problem)
	}
}

// issuerValues is the part of liveValues for auth.issuers.
func (c *Config) issuerValues() (list []tomlfile.Value) {
	for _, e := range c.Auth.Issuers {
		values := e.Values()
		for _, name := range slices.Sorted(maps.Keys(values)) {
			if value := values[name]; value != `""` && value != "[]" {
				list = append(list, tomlfile.Value{Key: fmt.Sprintf("auth.issuers.%q.%s", e.Issuer, name), Text: value})
			}
		}
	}
	return list
}
