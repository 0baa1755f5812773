package config

import (
	"slices"

	"sluice/node/adminapi"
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
