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
	"sluice/node/base/finding"
	"sluice/node/base/tomlfile"
	"sluice/node/config/issuers"
	"sluice/node/config/routes"
	"sluice/node/datadir"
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

// lostFieldFindings names each route of the node's file that loses fields, because the live route which replaces it leaves them out.
// Likewise, it names each issuer that loses its routes.
func (in *Inputs) lostFieldFindings() (found []Finding) {
	c, live := in.Own, in.Live
	if c == nil {
		return nil
	}
	add := func(setting, cause, cure string) { found = append(found, finding.New(setting, cause, cure)) }
	for _, e := range c.Auth.Issuers {
		unbound := func(next issuers.Entry) bool { return next.Issuer == e.Issuer && next.Routes == nil }
		if e.Routes != nil && slices.ContainsFunc(live.Config.Auth.Issuers, unbound) {
			add("auth.issuers",
				fmt.Sprintf("The issuer %s loses the routes that only the node's configuration sets, so its tokens are valid everywhere.", e.Issuer),
				fmt.Sprintf("Copy routes = %s into the live settings.", tomlfile.Text(e.Routes)))
		}
	}
	place, set := c.origins.Exactly("routes")
	if !set || !slices.Contains(live.Sections, "routes") {
		return found
	}
	own := routes.Written{Routes: c.Routes, Origins: c.origins}
	next := routes.Written{Routes: live.Config.Routes, Origins: live.Config.origins}
	for i, r := range c.Routes {
		if lost := own.LostFields(i, next); len(lost) > 0 {
			add("routes",
				fmt.Sprintf("The route %s loses what only %s sets: %s.", cmp.Or(r.Name, r.Path), place.Source, strings.Join(lost, ", ")),
				"Copy what you need into the live settings.")
		}
	}
	return found
}

// replacedFindings names each section of the node's file that a change begins to override. A section that only gains entries loses nothing.
func (in *Inputs) replacedFindings() (found []Finding) {
	changes := in.Own.LiveChanges(&in.Live.Config)
	for _, key := range in.Live.Sections {
		loses := func(change adminapi.SettingChange) bool {
			return change.From != nil && inSections(change.Key, []string{key})
		}
		// Not the nearest table around it: [limits] alone sets nothing of it.
		p, set := in.Own.origins.Exactly(key)
		if set && !slices.Contains(in.Before.Sections, key) && slices.ContainsFunc(changes, loses) {
			found = append(found, finding.New(key, fmt.Sprintf("These settings replace %s in %s.", key, p), ""))
		}
	}
	return found
}

// EditedInVain returns the sections of the node's file that the live settings replace with other values, and did so before the section
// was edited. It includes those of which the node does not know whether they were edited.
func EditedInVain(own *Config, live *LiveSettings, record *datadir.OverriddenConfig) []string {
	return slices.DeleteFunc(own.HiddenBy(live), func(section string) bool { return record.Digests[section] == own.SectionDigest(section) })
}

// editedInVainFindings names the result of [EditedInVain].
func (in *Inputs) editedInVainFindings() (found []Finding) {
	if in.Overridden == nil {
		return nil
	}
	for _, section := range EditedInVain(in.Own, in.Live, in.Overridden) {
		place, _ := in.Own.origins.Exactly(section)
		found = append(found, finding.New(section,
			fmt.Sprintf("%s in %s has no effect, because the live settings override that section with other values", section, place),
			"run `sluice settings show > settings.toml`, edit that file, and run `sluice settings apply settings.toml`"))
	}
	return found
}
