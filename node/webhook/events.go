package webhook

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"
)

// eventNames has the name of each audit event on a line. `go generate ./docs/docstest` writes the file.
//
//go:embed events.txt
var eventNames string

// Notes returns a warning for each name or group that matches no event. That is not an error, because the same
// configuration must work with the previous and the next version during an upgrade.
func Notes(entries []Entry) (notes []string) {
	known := strings.Fields(eventNames)
	for i, e := range entries {
		for _, pattern := range e.Events {
			prefix, group := strings.CutSuffix(pattern, "*")
			matches := func(name string) bool { return name == pattern || group && strings.HasPrefix(name, prefix) }
			if !slices.ContainsFunc(known, matches) {
				notes = append(notes, fmt.Sprintf("%s.events: %q matches no event; docs/reference/events.md lists the names", Key(i), pattern))
			}
		}
	}
	return notes
}
