package config

import (
	"sluice/node/adminapi"
	"sluice/node/config/routes"
	"sluice/node/internal/finding"
	"sluice/node/tomlfile"
)

// Edition2027 is the edition under which what is left out stays as it is, or is closed. A later release never refuses more under it.
const Edition2027 = 2027

// editionDefault is a setting whose default the edition changes.
type editionDefault struct {
	setting       string // as in the reference. That of a list's entries has no index, as in "routes.credentials"
	without, with string // the defaults, as Markdown for the manual
	// apply sets the edition's default. It runs only if the setting is left out. For a list's entries, it must check that itself.
	apply func(*Config)
}

// editionDefaults also generates the table in docs/operate/edition.md.
var editionDefaults = []editionDefault{
	{"auth.registration", "`\"open\"`", "`\"closed\"`", func(c *Config) { c.Auth.Registration = "closed" }},
	{"restrict_local_operators", "`false`", "`true`", func(c *Config) { c.RestrictLocalOperators = true }},
	{"cors.forward_preflights", "`true`", "`false`", func(c *Config) { c.CORS.ForwardPreflights = new(false) }},
	{"auth.max_session_age", "no bound", "30 days", func(c *Config) { c.Auth.MaxSessionAge = 30 * day }},
	{
		"routes.credentials", "an empty list means the default places", "an empty list means no place, if all the route's rules are anonymous",
		func(c *Config) { routes.HonorEmptyCredentials(c.Routes) },
	},
	{selfServiceKey, "all scopes", "none", func(c *Config) { c.Scopes.SelfService = &[]string{} }},
	{
		"routes.include_usage", "`false`",
		"[`true` for paths that end in `/completions`](../sell/charges.md#ask-for-the-usage). Any other finished stream that states no cost pays the default cost",
		(*Config).includeUsageByPath,
	},
}

// applyEdition gives the settings that are left out the edition's defaults. loaded selects those that have just been read.
func (c *Config) applyEdition(loaded func(setting string) bool) {
	if c.Edition != Edition2027 {
		return
	}
	for _, d := range editionDefaults {
		if loaded(d.setting) && c.origins.Omitted(d.setting) {
			d.apply(c)
		}
	}
}

// EditionChanges returns the values that differ between a configuration without the edition, and the same one with it.
func EditionChanges(without, with *Config) []adminapi.SettingChange {
	changes := without.LiveChanges(with)
	for _, d := range editionDefaults {
		if inSections(d.setting, liveKeys()) {
			continue
		}
		from, to := tomlfile.Leaves(*without, d.setting)[d.setting], tomlfile.Leaves(*with, d.setting)[d.setting]
		if from != to {
			changes = append(changes, adminapi.SettingChange{Key: d.setting, From: &from, To: &to})
		}
	}
	return changes
}

func (v *validator) edition() {
	if e := v.c.Edition; e != 0 && e != Edition2027 {
		v.fail("edition", "want %d, which is the only edition that this release knows, not %d", Edition2027, e)
	}
}

// editionFindings says that the node has no edition.
func (c *Config) editionFindings() []Finding {
	if c.Edition != 0 {
		return nil
	}
	return []Finding{finding.New("edition",
		"edition is not set, so what you leave out may be open or free, and a small file of settings can remove routes",
		"preview the switch with `SLUICE_EDITION=2027 sluice config check`, and write edition = 2027 at the top of the file (docs/operate/edition.md)")}
}
