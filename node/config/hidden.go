package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"sluice/node/adminapi"
	"sluice/node/config/routes"
)

// HiddenBy returns the sections that c sets in vain, because the live settings replace them with other values.
func (c *Config) HiddenBy(live *LiveSettings) (hidden []string) {
	changes := c.LiveChanges(&live.Config)
	for _, section := range live.Sections {
		_, set := c.origins.Exactly(section)
		inside := func(change adminapi.SettingChange) bool { return inSections(change.Key, []string{section}) }
		if set && slices.ContainsFunc(changes, inside) {
			hidden = append(hidden, section)
		}
	}
	return hidden
}

// LostFieldNotes returns a note for each route of c that loses fields, because the live route which replaces it leaves them out.
func (c *Config) LostFieldNotes(live *LiveSettings) (notes []string) {
	place, set := c.origins.Exactly("routes")
	if !set || !slices.Contains(live.Sections, "routes") {
		return nil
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
