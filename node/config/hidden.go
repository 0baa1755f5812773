package config

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"

	"sluice/node/adminapi"
	"sluice/node/config/routes"
	"sluice/node/issuers"
	"sluice/node/tomlfile"
)

// HiddenBy returns the sections that c sets in vain, because the live settings replace them with other values.
func (c *Config) HiddenBy(live *LiveSettings) (hidden []string) {
	changes := c.LiveChanges(&live.Config)
	for _, section := range live.Sections {
		inside := func(change adminapi.SettingChange) bool { return inSections(change.Key, []string{section}) }
		if c.Sets(section) && slices.ContainsFunc(changes, inside) {
			hidden = append(hidden, section)
		}
	}
	return hidden
}

// SectionDigest returns a text that changes if a live section of c is edited. It leaves out defaults, which a release may change. It
// also leaves out routes with upstream_headers: those must be in the node's file, also if live settings hide them.
func (c *Config) SectionDigest(section string) string {
	var keyed []string
	for i, r := range c.Routes {
		if r.UpstreamHeaders != "" {
			keyed = append(keyed, routes.Key(i))
		}
	}
	digest, values := sha256.New(), tomlfile.Leaves(*c, section)
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if !c.origins.Omitted(key) && !inSections(key, keyed) {
			fmt.Fprintf(digest, "%s = %s\n", key, values[key])
		}
	}
	return hex.EncodeToString(digest.Sum(nil))
}

// LostFieldNotes returns a note for each route of c that loses fields, because the live route which replaces it leaves them out.
// Likewise, it names each issuer that loses its routes.
func (c *Config) LostFieldNotes(live *LiveSettings) (notes []string) {
	for _, e := range c.Auth.Issuers {
		unbound := func(next issuers.Entry) bool { return next.Issuer == e.Issuer && next.Routes == nil }
		if e.Routes != nil && slices.ContainsFunc(live.Config.Auth.Issuers, unbound) {
			notes = append(notes, fmt.Sprintf("The issuer %s loses the routes that only the node's configuration sets, so its tokens are valid everywhere. "+
				"Copy routes = %s into these settings.", e.Issuer, tomlfile.Text(e.Routes)))
		}
	}
	place, set := c.origins.Exactly("routes")
	if !set || !slices.Contains(live.Sections, "routes") {
		return notes
	}
	own := routes.Written{Routes: c.Routes, Origins: c.origins}
	next := routes.Written{Routes: live.Config.Routes, Origins: live.Config.origins}
	for i, r := range c.Routes {
		if lost := own.LostFields(i, next); len(lost) > 0 {
			notes = append(notes, fmt.Sprintf("The route %s loses what only %s sets: %s. Copy what you need into these settings.",
				cmp.Or(r.Name, r.Path), place.Source, strings.Join(lost, ", ")))
		}
	}
	return notes
}
