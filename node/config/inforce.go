package config

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"sluice/node/base/tomlfile"
	"sluice/node/config/routes"
)

// shownLimits are written even if they are the defaults, because most edits are about them.
var shownLimits = []string{"limits.anonymous", "limits.api_key", "limits.user", "limits.documents"}

// defaultRemark begins a comment about a setting that nothing sets. As a setting, it would override later changes of the nodes' files.
const defaultRemark = "# In force by default: "

var defaultRemarks = regexp.MustCompile(`(?m)^` + defaultRemark + `.*\n?`)

// Document returns all live settings in force as a document that can be edited and applied. applied is the text that s was made from.
// It comes first, with its comments, and the sections from the node's own configuration follow.
func (s *LiveSettings) Document(applied string) string {
	w, sections := s.writer()
	own := slices.DeleteFunc(slices.Clone(sections), func(key string) bool { return slices.Contains(s.Sections, key) })
	text := strings.TrimSpace(defaultRemarks.ReplaceAllString(applied, "")) + "\n" + w.Document(own)
	if _, _, problem := tomlfile.Parse("", []byte(text)); problem != nil { // TOML cannot open a table of the applied text again
		text = w.Document(sections)
	}
	var remarks strings.Builder
	for _, v := range s.Config.liveValues() {
		if v.Text != "[]" && !inSections(v.Key, sections) {
			fmt.Fprintf(&remarks, "%s%s = %s\n", defaultRemark, v.Key, v.Text)
		}
	}
	return strings.TrimSpace(text+"\n"+remarks.String()) + "\n"
}

// writer chooses the settings to write, and returns their sections. It begins with those that were set. Some defaults depend on other
// settings, as a plan's window does. So it reads the result back, and adds the settings that differ until none does.
func (s *LiveSettings) writer() (w tomlfile.Writer, sections []string) {
	w = tomlfile.Writer{Root: s.Config, Keys: map[string]bool{}, Origins: s.Config.origins}
	for _, key := range shownLimits {
		w.Keys[key+".limit"], w.Keys[key+".window"] = true, true
	}
	sections = slices.Concat(shownLimits, s.Sections)
	choose := func(needed func(key, value string) bool) (more bool) {
		for _, section := range liveKeys() {
			for key, value := range tomlfile.Leaves(s.Config, section) {
				if !w.Keys[key] && needed(key, value) {
					w.Keys[key], more = true, true
					sections = append(sections, section)
				}
			}
		}
		sections = slices.DeleteFunc(liveKeys(), func(key string) bool { return !slices.Contains(sections, key) })
		return more
	}
	choose(func(key, _ string) bool { return s.Config.explicit(key) })
	for {
		read := liveLeaves(w.Document(sections))
		if !choose(func(key, value string) bool { return read[key] != value }) {
			return w, sections
		}
	}
}

// liveLeaves returns the live settings of a configuration that consists of text alone.
func liveLeaves(text string) map[string]string {
	c := Default()
	c.origins = tomlfile.NewOrigins("")
	c.decode("", []byte(text)) // a setting with a problem is missing from the result
	routes.Inherit(c.Routes, c.origins)
	c.fillEntries()
	leaves := map[string]string{}
	for _, section := range liveKeys() {
		maps.Copy(leaves, tomlfile.Leaves(c, section))
	}
	return leaves
}
