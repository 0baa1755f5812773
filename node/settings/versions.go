package settings

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"sluice/authapi/web"
	"sluice/node/adminapi"
	"sluice/node/base/tomlfile"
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
	return markCopy(r.live.Document(copyComments.ReplaceAllString(r.text, "")), r.version)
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
	var mistakes []tomlfile.Problem
	if wrong, ok := errors.AsType[*config.ConfigError](err); ok {
		mistakes = wrong.Mistakes
	} else if refused, ok := errors.AsType[*config.RefusedError](err); ok {
		mistakes = refused.Mistakes
	} else {
		return err
	}
	p := web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", mistakes[0].String())
	if n := len(mistakes); n > 1 {
		p.Detail += fmt.Sprintf(", and %d more", n-1)
	}
	for _, m := range mistakes {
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
