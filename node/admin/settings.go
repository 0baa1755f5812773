package admin

import (
	"net/http"
	"strconv"
	"strings"

	"sluice/authapi/textfile"
	"sluice/authapi/web"
	"sluice/node/config"
	"sluice/node/settings"
	"sluice/raftfsm/state"
)

const (
	// maxSettingsBody bounds a call with a document of settings, in which JSON may write a byte as six.
	maxSettingsBody = 6*state.MaxSettingsText + 4<<10
)

// SettingsVersions is the answer of GET /v1/settings/versions: what is kept, the newest first.
type SettingsVersions struct {
	Data []settings.SettingsVersion `json:"data"`
}

// SettingsCheck is the body of POST /v1/settings/check: a document, or a version that is kept.
type SettingsCheck struct {
	Text    *string `json:"text,omitempty"`
	Source  string  `json:"source,omitempty"` // the document's name in mistakes; "settings", unless given
	Version *uint64 `json:"version,omitempty"`
}

// SettingsPut is the body of PUT /v1/settings.
type SettingsPut struct {
	Text            *string `json:"text"`
	Source          string  `json:"source,omitempty"`
	ExpectedVersion *uint64 `json:"expected_version"` // the newest that the caller knows of; 0 for none
}

// SettingsRollback is the body of POST /v1/settings/rollback.
type SettingsRollback struct {
	Version         *uint64 `json:"version"` // whose text comes back; 0: no settings at all
	ExpectedVersion *uint64 `json:"expected_version"`
}

// The calls about settings that change live.

func (a *Server) settingsNow(r *http.Request) (any, error) {
	a.editor.CatchUp(r.Context())
	return a.settings.Status(a.settings.Newest()), nil
}

func (a *Server) settingsVersions(r *http.Request) (any, error) {
	a.editor.CatchUp(r.Context())
	out := SettingsVersions{Data: []settings.SettingsVersion{}}
	for _, s := range a.fsm.Settings() {
		out.Data = append([]settings.SettingsVersion{settings.VersionOf(s)}, out.Data...)
	}
	return out, nil
}

func (a *Server) settingsVersion(r *http.Request) (any, error) {
	version, err := strconv.ParseUint(r.PathValue("version"), 10, 64)
	if err != nil {
		return nil, web.NewAdminProblem(http.StatusNotFound, "not_found", "a version is a whole number")
	}
	a.editor.CatchUp(r.Context())
	s, err := a.settings.Kept(version)
	if err != nil {
		return nil, err
	}
	return a.settings.Status(s), nil
}

func (a *Server) checkSettings(r *http.Request, in SettingsCheck) (any, error) {
	a.editor.CatchUp(r.Context())
	switch {
	case (in.Text == nil) == (in.Version == nil):
		return nil, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", "give either text or version")
	case in.Version != nil:
		s, err := a.settings.Kept(*in.Version)
		if err != nil {
			return nil, err
		}
		return a.settings.Plan(config.SettingsName(s.Version), s.Text)
	}
	source, text, err := a.document(in.Source, *in.Text)
	if err != nil {
		return nil, err
	}
	return a.settings.Plan(source, text)
}

func (a *Server) putSettings(r *http.Request, in SettingsPut) (any, error) {
	if in.Text == nil || in.ExpectedVersion == nil {
		return nil, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", "text and expected_version are required")
	}
	source, text, err := a.document(in.Source, *in.Text)
	if err != nil {
		return nil, err
	}
	return a.editor.Propose(r.Context(), operatorOf(r), source, text, *in.ExpectedVersion, nil)
}

func (a *Server) rollBackSettings(r *http.Request, in SettingsRollback) (any, error) {
	if in.Version == nil || in.ExpectedVersion == nil {
		return nil, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", "version and expected_version are required")
	}
	a.editor.CatchUp(r.Context())
	s, err := a.settings.Kept(*in.Version)
	if err != nil {
		return nil, err
	}
	return a.editor.Propose(r.Context(), operatorOf(r), config.SettingsName(s.Version), s.Text, *in.ExpectedVersion, &s.Version)
}

// document returns the name and the text of a document that an operator has sent. It removes a byte-order mark, because nodes
// of earlier releases have to read the text too.
func (a *Server) document(name, sent string) (source, text string, err error) {
	if source, err = settings.SourceName(name); err != nil {
		return "", "", err
	}
	text = strings.TrimPrefix(sent, textfile.Mark)
	return source, text, a.settings.RefuseEmpty(source, text)
}
