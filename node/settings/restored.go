package settings

import (
	"context"
	"maps"
	"strings"

	"sluice/node/config"
	"sluice/raftfsm/state"
)

// This file has the part that the settings take in the restore of a backup.

// CheckBackup asks the members whether they can run a backup's newest settings. It returns a conflict for each member that cannot,
// and a note for each that does not respond.
func (e *Editor) CheckBackup(ctx context.Context, newest state.Settings) (conflicts, notes []string) {
	req := settingsRequest{Source: config.SettingsName(newest.Version), Text: newest.Text, Stored: &newest}
	req.Stored.Text = "" // a call has room for only one copy
	for _, reply := range e.askMembers(ctx, req) {
		switch who := e.describe(reply.Node); {
		case reply.Err != nil:
			notes = append(notes, "the backup's live settings: "+notAsked(who, reply.Err))
		case len(reply.Value.Problems) > 0:
			conflicts = append(conflicts, who+": "+strings.Join(reply.Value.Problems, "; "))
		}
	}
	return conflicts, notes
}

// DigestsUnder returns the digests of all settings that decide who passes on this node, if stored is the newest version. That version
// need not be able to run.
func (e *Editor) DigestsUnder(stored state.Settings) map[string]string {
	live := e.cfg.Settings.settingsBase().ReadStored(stored)
	digests := live.Config.LiveDigests()
	maps.Copy(digests, e.cfg.Settings.AccessDigests())
	return digests
}

// ReplaceRestored applies settings_file at once, if that is due. It reports whether the restored version is no longer the newest.
func (e *Editor) ReplaceRestored(ctx context.Context, restored state.Settings) bool {
	if path := e.cfg.Settings.settingsBase().SettingsFile; path != "" {
		follower := fileFollower{Editor: e, path: path}
		_ = follower.look(ctx) // FollowFile reports a failure
	}
	return e.cfg.Settings.Newest().Version > restored.Version
}
