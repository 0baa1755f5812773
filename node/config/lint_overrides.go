package config

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"

	"sluice/authapi/web"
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

// Copy is the version of the live settings that a document was copied from, or as which it was last applied.
type Copy struct {
	Version, Newest uint64
	Config          *Config // of Version
}

// undoneFindings names the changes since the copy was made that the document takes back.
func (in *Inputs) undoneFindings() []Finding {
	if in.Copy == nil {
		return nil
	}
	proposed := in.Before.Config.LiveChanges(&in.Live.Config)
	var undone []string
	for _, later := range in.Copy.Config.LiveChanges(&in.Before.Config) {
		back := adminapi.SettingChange{Key: later.Key, From: later.To, To: later.From}
		if HasChange(proposed, back) {
			undone = append(undone, later.Key)
		}
	}
	if undone == nil {
		return nil
	}
	names := web.NameSome(undone, 5)
	return []Finding{finding.New(undone[0],
		fmt.Sprintf("Your copy is from version %d, and version %d is in force. It undoes the later change of %s.", in.Copy.Version, in.Copy.Newest, names),
		"To keep that change, run `sluice settings show` again, and repeat your edit there.")}
}

// HasChange reports whether the list has a change with the same key and values.
func HasChange(list []adminapi.SettingChange, change adminapi.SettingChange) bool {
	return slices.ContainsFunc(list, func(c adminapi.SettingChange) bool { return c.Key == change.Key && c.Text() == change.Text() })
}

// This part names what a change of the live settings takes away. Each version replaces the whole previous one, so a file that leaves
// something out removes it.

// namedEntry is a route, policy, plan or issuer. Its id stays the same if it is renamed with original_name.
type namedEntry struct{ id, name string }

var entryKinds = []struct {
	section, one, many string
	list               func(*Config) []namedEntry
}{
	{"routes", "route", "routes", func(c *Config) (list []namedEntry) {
		for _, r := range c.Routes {
			name := cmp.Or(r.Name, r.Path)
			list = append(list, namedEntry{name, name})
		}
		return list
	}},
	{"limits.policies", "policy", "policies", func(c *Config) (list []namedEntry) {
		for _, p := range c.Limits.Policies {
			list = append(list, namedEntry{cmp.Or(p.OriginalName, p.Name), p.Name})
		}
		return list
	}},
	{"plans", "plan", "plans", func(c *Config) (list []namedEntry) {
		for _, name := range slices.Sorted(maps.Keys(c.Plans)) {
			list = append(list, namedEntry{cmp.Or(c.Plans[name].OriginalName, name), name})
		}
		return list
	}},
	{"auth.issuers", "issuer", "issuers", func(c *Config) (list []namedEntry) {
		for _, e := range c.Auth.Issuers {
			list = append(list, namedEntry{e.Issuer, e.Issuer})
		}
		return list
	}},
}

// Removal is what a change takes away. The zero value is nothing.
type Removal struct {
	// Keys has the live sections, and then the entries by their names, as in "routes.admin".
	Keys []string
	// Text names the same for people, as in "the route admin; the plans gold, silver".
	Text string
}

// Add adds a part that does not follow from the settings alone.
func (r *Removal) Add(key, text string) {
	if r.Text != "" {
		r.Text += "; "
	}
	r.Keys, r.Text = append(r.Keys, key), r.Text+text
}

// Removed returns the live sections that after lacks, and the routes, policies, plans and issuers that it lacks, wherever those were written.
// A quota or a balance that stays, but no longer finds what it has counted, is removed too.
func Removed(before, after *LiveSettings) (r Removal) {
	var parts []string
	add := func(prefix, one, many string, names []string) {
		for _, name := range names {
			r.Keys = append(r.Keys, prefix+name)
		}
		switch {
		case len(names) == 1:
			parts = append(parts, "the "+one+" "+names[0])
		case len(names) > 1:
			parts = append(parts, "the "+many+" "+strings.Join(names, ", "))
		}
	}
	add("", "live section", "live sections", droppedSections(before, after))
	for _, kind := range entryKinds {
		add(kind.section+".", kind.one, kind.many, missingEntries(kind.list(&before.Config), kind.list(&after.Config)))
	}
	add("", "running periods or balances of", "running periods or balances of", orphaned(before.Config.counters(), after.Config.counters()))
	r.Text = strings.Join(parts, "; ")
	return r
}

// orphaned returns the keys of the limits whose stored counters get another identity.
func orphaned(before, after map[string]counters) (keys []string) {
	for _, id := range slices.Sorted(maps.Keys(before)) {
		next, stays := after[id]
		if stays && before[id].stored && before[id].counterIdentity != next.counterIdentity {
			keys = append(keys, next.key)
		}
	}
	return keys
}

func droppedSections(before, after *LiveSettings) []string {
	return slices.DeleteFunc(slices.Clone(before.Sections), func(section string) bool { return slices.Contains(after.Sections, section) })
}

// missingEntries returns the names of the entries that after lacks. Routes and issuers may share an id, so it counts them.
func missingEntries(before, after []namedEntry) (names []string) {
	left := map[string]int{}
	for _, e := range after {
		left[e.id]++
	}
	for _, e := range before {
		if left[e.id]--; left[e.id] < 0 {
			names = append(names, e.name)
		}
	}
	return names
}

// fallbackFindings names each live section that a change drops, and whose values in the node's own configuration then apply again.
func (in *Inputs) fallbackFindings() (found []Finding) {
	for _, section := range droppedSections(in.Before, in.Live) {
		place, set := in.Own.origins.Exactly(section)
		if !set {
			continue
		}
		cause := fmt.Sprintf("%s falls back to %s, because these settings leave that section out.", section, place)
		cure := "To keep that from happening, write the section here."
		switch section {
		case "routes", "limits.policies", "limits.descriptors":
			cure = "To have none, write " + section + " = [] at the top of these settings."
		case "auth.issuers":
			cause += in.Own.trustedIssuers()
			cure = "To trust no issuer, write auth.issuers = [] at the top of these settings."
		}
		found = append(found, finding.New(section, cause, cure))
	}
	return found
}

// trustedIssuers returns a sentence for each issuer, after a space.
func (c *Config) trustedIssuers() (text string) {
	for _, e := range c.Auth.Issuers {
		where := "at all routes"
		if e.Routes != nil {
			where = "with routes = " + tomlfile.Text(e.Routes)
		}
		text += fmt.Sprintf(" The issuer %s is still trusted, %s.", e.Issuer, where)
	}
	return text
}
