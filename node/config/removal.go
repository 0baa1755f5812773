package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"sluice/node/base/finding"
	"sluice/node/base/tomlfile"
)

// This file names what a change of the live settings takes away. Each version replaces the whole previous one, so a file that leaves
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
