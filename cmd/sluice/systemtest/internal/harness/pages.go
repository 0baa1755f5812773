package harness

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// SettingsOfGuide returns the first toml block of a page that contains text.
func SettingsOfGuide(t *testing.T, page, text string) string {
	t.Helper()
	for _, block := range ReadPage(t, page).Blocks("toml") {
		if strings.Contains(block.Text, text) {
			return block.Text
		}
	}
	t.Fatalf("%s has no toml block with %s", page, text)
	return ""
}

// FirstSettings returns the settings file with which every reader begins, with these upstreams. Lines that follow it belong to its
// route "app".
func FirstSettings(t *testing.T, upstreams ...string) string {
	t.Helper()
	const shown = `upstream = "http://127.0.0.1:9000"`
	return strings.ReplaceAll(SettingsOfGuide(t, "docs/start/one-node.md", shown), shown, `upstreams = ["`+strings.Join(upstreams, `", "`)+`"]`)
}

const TutorialPage = "docs/sell/tutorial.md"

// ManualPage is a Markdown file, named by its path in the repository.
type ManualPage struct {
	root   string // of the checkout, or of a release's files
	Name   string
	Fences []Fence
}

// Fence is a block of code.
type Fence struct {
	Place, Language, Text string
}

// ReadPage returns the blocks of code in a page of the checkout.
func ReadPage(t *testing.T, name string) ManualPage {
	t.Helper()
	return ReadPageIn(t, Repository, name)
}

func ReadPageIn(t *testing.T, root, name string) ManualPage {
	t.Helper()
	page := ManualPage{root: root, Name: name}
	var open *Fence
	var indent string
	for i, line := range strings.Split(string(ReadFile(t, filepath.Join(root, name))), "\n") {
		before, language, found := strings.Cut(line, "```")
		border := found && strings.TrimSpace(before) == ""
		switch {
		case border && open == nil:
			open, indent = &Fence{Place: fmt.Sprintf("%s:%d", name, i+1), Language: language}, before
		case border:
			page.Fences, open = append(page.Fences, *open), nil
		case open != nil:
			open.Text += strings.TrimPrefix(line, indent) + "\n"
		}
	}
	if open != nil {
		t.Fatalf("%s: the block does not end", open.Place)
	}
	return page
}

// Blocks returns the page's blocks of one language.
func (p ManualPage) Blocks(language string) []Fence {
	return slices.DeleteFunc(slices.Clone(p.Fences), func(f Fence) bool { return f.Language != language })
}
