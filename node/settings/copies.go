package settings

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/raftfsm/state"
)

// This file finds the version that a document was copied from. `settings show` writes it into a comment.

const copyComment = "# Copied from version %d. With this line, Sluice warns you if applying the file would undo a later change.\n"

var copyComments = regexp.MustCompile(`(?m)^# Copied from version (\d+)\..*\n?`)

// markCopy returns a document with the comment that names its version.
func markCopy(document string, version uint64) string {
	return fmt.Sprintf(copyComment, version) + document
}

// copiedFrom returns the version in a document's comment.
func copiedFrom(text string) (version uint64, ok bool) {
	match := copyComments.FindStringSubmatch(text)
	if match == nil {
		return 0, false
	}
	version, err := strconv.ParseUint(match[1], 10, 64)
	return version, err == nil
}

// findCopy returns the newest version that the author of a document has seen, or nil if it was copied from the newest one or does not say.
// next is the document on top of base.
//
// A file that is kept in git keeps its comment, and so do the versions that it becomes. But so does a colleague's copy of the same
// version. So the versions with the same comment count as seen only if the document keeps one of their changes.
func findCopy(base *config.Config, kept []state.Settings, text string, next *config.Config) *config.Copy {
	version, ok := copiedFrom(text)
	if !ok || len(kept) == 0 {
		return nil
	}
	read := func(s state.Settings) *config.Config { return new(base.ReadStored(s).Config) }
	seen := &config.Copy{Version: version, Newest: kept[len(kept)-1].Version, Config: base}
	if version >= seen.Newest {
		return nil
	}
	if version > 0 || kept[0].Version > 1 {
		// If the version is no longer kept, the oldest one that is kept comes closest.
		seen.Config = read(kept[slices.IndexFunc(kept, func(s state.Settings) bool { return s.Version >= version })])
	}
	edits := seen.Config.LiveChanges(next)
	alike := slices.DeleteFunc(slices.Clone(kept), func(s state.Settings) bool {
		from, ok := copiedFrom(s.Text)
		return !ok || from != version || s.Version <= version
	})
	continued := func(s state.Settings) bool {
		return slices.ContainsFunc(seen.Config.LiveChanges(read(s)), func(c adminapi.SettingChange) bool { return config.HasChange(edits, c) })
	}
	if slices.ContainsFunc(alike, continued) {
		last := alike[len(alike)-1]
		seen.Version, seen.Config = last.Version, read(last)
	}
	return seen
}
