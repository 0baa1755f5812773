package admin

import (
	"net/http"
	"strconv"
	"strings"

	"sluice/authapi/web"
	"sluice/node/admin/adminhttp"
	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/node/settings"
	"sluice/raftfsm/base/textfile"
	"sluice/raftfsm/state"
)

const (
	// maxSettingsBody bounds a call with a document of settings, in which JSON may write a byte as six.
	maxSettingsBody = 6*state.MaxSettingsText + 4<<10
)

// The calls about settings that change live.

func (a *Server) settingsNow(r *http.Request) (adminapi.Settings, error) {
	a.cfg.Editor.CatchUp(r.Context())
	out := a.cfg.Settings.Status(a.cfg.Settings.Newest())
	out.InForce = a.cfg.Settings.Document()
	return out, nil
}

func (a *Server) settingsVersions(r *http.Request) (adminapi.SettingsVersions, error) {
	a.cfg.Editor.CatchUp(r.Context())
	out := adminapi.SettingsVersions{Data: []adminapi.SettingsVersion{}}
	for _, s := range a.cfg.FSM.Settings() {
		out.Data = append([]adminapi.SettingsVersion{settings.VersionOf(s)}, out.Data...)
	}
	return out, nil
}

func (a *Server) settingsVersion(r *http.Request) (adminapi.Settings, error) {
	version, err := strconv.ParseUint(r.PathValue("version"), 10, 64)
	if err != nil {
		return adminapi.Settings{}, web.NewAdminProblem(http.StatusNotFound, "not_found", "a version is a whole number")
	}
	a.cfg.Editor.CatchUp(r.Context())
	s, err := a.cfg.Settings.Kept(version)
	if err != nil {
		return adminapi.Settings{}, err
	}
	return a.cfg.Settings.Status(s), nil
}

func (a *Server) checkSettings(r *http.Request, in adminapi.SettingsCheck) (adminapi.SettingsPlan, error) {
	a.cfg.Editor.CatchUp(r.Context())
	var change settings.Change
	switch {
	case in.All && in.Text == nil && in.Version == nil:
		return a.cfg.Settings.Table(r.Context()), nil
	case (in.Text == nil) == (in.Version == nil):
		return adminapi.SettingsPlan{}, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", "give either text or version")
	case in.Version != nil:
		s, err := a.cfg.Settings.Kept(*in.Version)
		if err != nil {
			return adminapi.SettingsPlan{}, err
		}
		change = rollbackTo(s)
	default:
		source, text, err := a.document(in.Source, *in.Text)
		if err != nil {
			return adminapi.SettingsPlan{}, err
		}
		change = settings.Change{Source: source, Text: text}
	}
	return a.cfg.Settings.Plan(r.Context(), change, in.All)
}

func (a *Server) previewSelfService(r *http.Request, in adminapi.SelfServiceQuestion) (adminapi.SelfServicePreview, error) {
	if in.Scopes == nil {
		return adminapi.SelfServicePreview{}, web.Invalid("scopes", "is required; [] is the default")
	}
	a.cfg.Editor.CatchUp(r.Context())
	notes, err := a.cfg.Settings.PreviewSelfService(in.Scopes)
	return adminapi.SelfServicePreview{Notes: append([]string{}, notes...)}, err
}

func (a *Server) putSettings(r *http.Request, in adminapi.SettingsPut) (adminapi.SettingsApplied, error) {
	if in.Text == nil || in.ExpectedVersion == nil {
		return adminapi.SettingsApplied{}, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", "text and expected_version are required")
	}
	source, text, err := a.document(in.Source, *in.Text)
	if err != nil {
		return adminapi.SettingsApplied{}, err
	}
	return a.cfg.Editor.Propose(r.Context(), adminhttp.Operator(r), settings.Change{Source: source, Text: text, Prune: in.Prune}, *in.ExpectedVersion)
}

func (a *Server) rollBackSettings(r *http.Request, in adminapi.SettingsRollback) (adminapi.SettingsApplied, error) {
	if in.Version == nil || in.ExpectedVersion == nil {
		return adminapi.SettingsApplied{}, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", "version and expected_version are required")
	}
	a.cfg.Editor.CatchUp(r.Context())
	s, err := a.cfg.Settings.Kept(*in.Version)
	if err != nil {
		return adminapi.SettingsApplied{}, err
	}
	return a.cfg.Editor.Propose(r.Context(), adminhttp.Operator(r), rollbackTo(s), *in.ExpectedVersion)
}

func rollbackTo(s state.Settings) settings.Change {
	return settings.Change{Source: config.SettingsName(s.Version), Text: s.Text, Restores: &s.Version}
}

// document returns the name and the text of a document that an operator has sent. It removes a byte-order mark, which would
// count as a change of the text.
func (a *Server) document(name, sent string) (source, text string, err error) {
	if source, err = settings.SourceName(name); err != nil {
		return "", "", err
	}
	text = strings.TrimPrefix(sent, textfile.Mark)
	return source, text, a.cfg.Settings.RefuseEmpty(source, text)
}
