package settings

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"sluice/authapi/web"
	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/raftfsm/state"
)

// maxSettingsSource bounds what a caller calls its document, in bytes.
const maxSettingsSource = 255

// maxChangesText bounds what the audit log has of a change, in bytes.
const maxChangesText = 1000

// SourceName checks the name that an operator gave a document. An empty name becomes "settings".
func SourceName(source string) (string, error) {
	switch {
	case source == "":
		return "settings", nil
	case len(source) > maxSettingsSource || strings.ContainsFunc(source, func(r rune) bool { return r < ' ' || r == 0x7f }):
		return "", web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", "source is too long, or has a control character")
	}
	return source, nil
}

// VersionOf describes stored settings without their text.
func VersionOf(s state.Settings) adminapi.SettingsVersion {
	digest := sha256.Sum256([]byte(s.Text))
	v := adminapi.SettingsVersion{Version: s.Version, SHA256: hex.EncodeToString(digest[:]), Bytes: len(s.Text), Address: s.Address}
	if s.Version > 0 {
		v.AppliedAt = new(time.UnixMilli(s.AppliedAt).UTC())
	}
	if s.Rollback {
		v.Restores = &s.Restores
	}
	return v
}

// Status describes a version, and says which version is in force on this node.
func (lv *Live) Status(s state.Settings) adminapi.Settings {
	running := lv.now.Load()
	out := adminapi.Settings{SettingsVersion: VersionOf(s), Text: s.Text, Running: running.version}
	if running.problem != nil {
		out.Problem = running.problem.Error()
	}
	out.WorkingDirectory, _ = os.Getwd() // without it, `sluice config check` uses its own
	return out
}

// Document returns all live settings in force on this node, including those from its own configuration. If the node cannot run
// the newest version, it returns that version's text, because an operator corrects the result and applies it.
func (lv *Live) Document() string { return lv.now.Load().document() }

func (r *runningSettings) document() string {
	if r.problem != nil {
		return r.newest.Text
	}
	return r.live.Document(r.text)
}

// replaced returns the settings that a new version would replace. A correction is compared with the version that it corrects.
func (r *runningSettings) replaced(base config.Config) *config.LiveSettings {
	if r.problem != nil {
		stored := base.ReadStored(r.newest)
		if _, err := stored.Config.Compile(); err == nil && len(stored.Sections) > 0 {
			return &stored
		}
	}
	return &r.live
}

// Kept returns a stored version. Version 0 always exists and has no settings.
func (lv *Live) Kept(version uint64) (state.Settings, error) {
	kept := lv.fsm.Settings()
	for _, s := range kept {
		if s.Version == version {
			return s, nil
		}
	}
	if version == 0 {
		return state.Settings{}, nil
	}
	detail := "there are no versions yet"
	if len(kept) > 0 {
		detail = fmt.Sprintf("versions %d to %d are kept", kept[0].Version, kept[len(kept)-1].Version)
	}
	return state.Settings{}, web.NewAdminProblem(http.StatusNotFound, "not_found", fmt.Sprintf("there is no version %d: %s", version, detail))
}

// Plan checks a document and says what applying it would change.
func (lv *Live) Plan(source, text string) (adminapi.SettingsPlan, error) {
	running, newest := lv.now.Load(), lv.Newest()
	if running.version == newest.Version && text != newest.Text && strings.TrimSpace(text) == strings.TrimSpace(running.document()) {
		// A new version would change something: it would override the files of all nodes with this one's.
		return adminapi.SettingsPlan{Version: newest.Version, Same: true, Changes: []adminapi.SettingChange{}, Notes: []string{}}, nil
	}
	base := lv.settingsBase()
	next, err := base.WithSettings(source, text)
	if err != nil {
		return adminapi.SettingsPlan{}, settingsProblem(err)
	}
	before := running.replaced(base)
	fresh := slices.DeleteFunc(slices.Clone(next.Sections), func(s string) bool { return slices.Contains(before.Sections, s) })
	plan := adminapi.SettingsPlan{
		Version: newest.Version, Same: newest.Version > 0 && newest.Text == text && newest.Templates == next.Templates(),
		Changes: before.Config.LiveChanges(&next.Config),
		Notes:   append(base.LiveNotes(fresh), before.Config.BucketNotes(&next.Config)...),
	}
	plan.Notes = append(plan.Notes, base.LostFieldNotes(&next)...)
	plan.Notes = append(plan.Notes, next.PathNotes()...)
	plan.Notes = append(plan.Notes, before.Config.ResourceNotes(&next.Config)...)
	// A note is left out only if it is about the node's own configuration and holds already.
	own, current := base.Notes(), before.Config.Notes()
	plan.Notes = append(plan.Notes, slices.DeleteFunc(next.Config.Notes(), func(note string) bool {
		return slices.Contains(own, note) && slices.Contains(current, note)
	})...)
	if onlyLimits(plan.Changes) {
		return plan, nil
	}
	lost, err := lv.consequences(&before.Config, &next.Config, changeTimeout)
	plan.Notes = append(plan.Notes, lost...)
	return plan, err
}

// RefuseEmpty returns an error if a valid document sets nothing. Such a file is usually left by a command that failed, and
// applying it would remove all live settings.
func (lv *Live) RefuseEmpty(source, text string) error {
	if next, err := lv.settingsBase().WithSettings(source, text); err == nil && len(next.Sections) == 0 {
		return web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input",
			source+" has no settings; to remove all live settings and use each node's own configuration, run `sluice settings rollback 0`")
	}
	return nil
}

// settingsProblem tells every problem with its place.
func settingsProblem(err error) error {
	var wrong *config.ConfigError
	if !errors.As(err, &wrong) {
		return err
	}
	p := web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", wrong.Mistakes[0].String())
	if n := len(wrong.Mistakes); n > 1 {
		p.Detail += fmt.Sprintf(", and %d more", n-1)
	}
	for _, m := range wrong.Mistakes {
		p.Errors = append(p.Errors, web.AdminFieldError{Field: m.Key, Detail: m.Message, Source: m.Source, Line: m.Line, Column: m.Column})
	}
	return p
}

// errSettingsMoved returns the conflict for a caller that did not expect the newest version.
func errSettingsMoved(newest, expected uint64) error {
	return web.NewAdminProblem(http.StatusConflict, "conflict", fmt.Sprintf("the settings are at version %d, not %d: review them, and apply yours again", newest, expected))
}

// changesText is what the audit log has of a change.
func changesText(changes []adminapi.SettingChange) string {
	var b strings.Builder
	for i, c := range changes {
		text := c.Text()
		if b.Len()+len(text) > maxChangesText {
			fmt.Fprintf(&b, "; and %d more", len(changes)-i)
			break
		}
		if i > 0 {
			b.WriteString("; ")
		}
		b.WriteString(text)
	}
	return b.String()
}
