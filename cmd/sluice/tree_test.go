package main

import (
	"path"
	"strings"
	"testing"
)

// packageTree reads the tree in CONTRIBUTING.md. It returns the packages, and the top directories whose packages the tree lists.
func packageTree(t *testing.T) (listed, expanded map[string]bool) {
	t.Helper()
	_, section, _ := strings.Cut(allTexts(t)["CONTRIBUTING.md"], "\n## Packages\n")
	fence := markdownFence.FindStringSubmatch(section)
	if fence == nil {
		t.Fatal(`CONTRIBUTING.md has no tree under "Packages"`)
	}
	listed, expanded = map[string]bool{}, map[string]bool{}
	var top string
	for line := range strings.Lines(fence[2]) {
		column, _, _ := strings.Cut(strings.TrimSpace(line), "  ") // the description follows two spaces
		if !strings.HasPrefix(line, " ") {
			top = path.Clean(column)
			listed[top] = true
			continue
		}
		expanded[top] = true
		for name := range strings.FieldsSeq(strings.ReplaceAll(column, ",", " ")) {
			listed[path.Join(top, name)] = true
		}
	}
	return listed, expanded
}

func TestPackages_MatchTheTreeInContributing(t *testing.T) {
	t.Parallel()
	packages := modulePackages(t)
	listed, expanded := packageTree(t)
	for dir := range listed {
		if packages[dir] == nil {
			t.Errorf("%s does not exist: remove it from the tree in CONTRIBUTING.md", dir)
		}
	}
	for dir := range packages {
		a, _ := position(dir)
		summarized := a != nil && listed[a.folder] && !expanded[a.folder]
		if !listed[dir] && !summarized {
			t.Errorf("%s is missing: add it to the tree in CONTRIBUTING.md", dir)
		}
	}
}
