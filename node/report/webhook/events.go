package webhook

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"

	"sluice/node/base/finding"
)

// eventNames has the name of each audit event on a line. `go generate ./docs/docstest` writes the file.
//
//go:embed events.txt
var eventNames string

// These are the names and groups of the events that a filter by organization misses.
var (
	// ofUsers are in the log of a user's personal organization.
	ofUsers = []string{"user.*", "identity.*", "session.*", "oauth.*", "token.reused", "token.revoked"}
	// ofCluster belong to no organization.
	ofCluster = []string{
		"accounts.*", "block.*", "cluster.*", "gossip_key.*", "limit.freed", "limit.restored", "policy.*", "secrets_key.*", "signing_key.*",
		"token.allowed", "token.denied", "webhook.*",
	}
)

// Findings returns a warning for each name or group that matches no event, or whose events the entry's organizations leave out. That is
// not an error, because the same configuration must work with the previous and the next version during an upgrade.
func Findings(entries []Entry) (found []finding.Finding) {
	for i, e := range entries {
		for _, pattern := range e.Events {
			if cause, cure := e.flaw(pattern); cause != "" {
				key := Key(i) + ".events"
				found = append(found, finding.New(key, fmt.Sprintf("%s: %q %s", key, pattern, cause), cure))
			}
		}
	}
	return found
}

// KnownEvent reports whether a name, or a group such as "user.*", matches an audit event of this release.
func KnownEvent(pattern string) bool {
	return slices.ContainsFunc(strings.Fields(eventNames), func(name string) bool { return matches(pattern, name) })
}

// flaw returns why the entry gets no event of this name or group, and the cure. Otherwise it returns empty strings.
func (e *Entry) flaw(pattern string) (cause, cure string) {
	selected := slices.DeleteFunc(strings.Fields(eventNames), func(name string) bool { return !matches(pattern, name) })
	switch {
	case len(selected) == 0:
		return "matches no event;", "docs/reference/events.md lists the names"
	case e.SelectsAll():
	case allMatch(ofCluster, selected):
		return `belongs to no organization, so it arrives only with organizations = ["*"]`, ""
	case len(e.Organizations) == 0 && allMatch(slices.Concat(ofUsers, ofCluster), selected):
		return "is about users, but only the sellers' events are sent by default;", `add organizations = ["*"]`
	}
	return "", ""
}

// allMatch reports whether each name matches one of the patterns.
func allMatch(patterns, names []string) bool {
	return !slices.ContainsFunc(names, func(name string) bool {
		return !slices.ContainsFunc(patterns, func(pattern string) bool { return matches(pattern, name) })
	})
}

func matches(pattern, name string) bool {
	prefix, group := strings.CutSuffix(pattern, "*")
	return name == pattern || (group && strings.HasPrefix(name, prefix))
}
