package adminapi

import (
	"time"

	"sluice/node/effects"
)

// The calls about the settings that change while the cluster runs.
var (
	GetSettings          = get[Settings]("/v1/settings", Read)
	ListSettingsVersions = get[SettingsVersions]("/v1/settings/versions", Read)
	GetSettingsVersion   = get[Settings]("/v1/settings/versions/{version}", Read)
	CheckSettings        = post[SettingsCheck, SettingsPlan]("/v1/settings/check", Read)
	PreviewSelfService   = post[SelfServiceQuestion, SelfServicePreview]("/v1/settings/self-service/preview", Read)
	PutSettings          = declare[SettingsPut, SettingsApplied]("PUT /v1/settings", Operate)
	RollBackSettings     = post[SettingsRollback, SettingsApplied]("/v1/settings/rollback", Operate)
)

// SettingsVersion is one version of the settings.
type SettingsVersion struct {
	Version   uint64     `json:"version"`    // 0: none was ever applied, and each node uses its own configuration
	AppliedAt *time.Time `json:"applied_at"` // null for version 0
	SHA256    string     `json:"sha256"`     // of the text
	Bytes     int        `json:"bytes"`
	// Restores is the version that a rollback brought back, or null if this version is not a rollback. 0 means no settings.
	Restores *uint64 `json:"restores"`
	Address  string  `json:"address"` // the operator's address
}

// Settings is the answer of [GetSettings] and /v1/settings/versions/{version}.
type Settings struct {
	SettingsVersion
	Text string `json:"text"` // TOML, as it was applied
	// InForce has all live settings in force on the answering node as TOML, also those from its file. Only [GetSettings] sets it.
	InForce string `json:"in_force,omitempty"`
	// Running is the version in force on the answering node. If the node cannot run the newest, Problem says why, and the node
	// refuses all requests.
	Running uint64 `json:"running"`
	Problem string `json:"problem,omitempty"`
	// WorkingDirectory is that of the answering node. It looks there for relative paths, before the directory of its configuration.
	WorkingDirectory string `json:"working_directory,omitempty"`
}

// SettingsVersions is the answer of [ListSettingsVersions]: what is kept, the newest first.
type SettingsVersions struct {
	Data []SettingsVersion `json:"data"`
}

// SettingsCheck is the body of [CheckSettings]: a document, or a version that is kept.
type SettingsCheck struct {
	Text    *string `json:"text,omitempty"`
	Source  string  `json:"source,omitempty"` // the document's name in mistakes; "settings", unless given
	Version *uint64 `json:"version,omitempty"`
	// All asks for the whole table of effects, and not for those of the change. Without Text and Version, it is that of the settings in force.
	All bool `json:"all,omitempty"`
}

// SelfServiceQuestion is the body of [PreviewSelfService].
type SelfServiceQuestion struct {
	Scopes []string `json:"scopes"` // required
}

// SelfServicePreview says what keys and organizations would lose under another scopes.self_service.
type SelfServicePreview struct {
	Notes []string `json:"notes"`
}

// SettingsPut is the body of [PutSettings].
type SettingsPut struct {
	Text            *string `json:"text"`
	Source          string  `json:"source,omitempty"`
	ExpectedVersion *uint64 `json:"expected_version"` // the newest that the caller knows of; 0 for none
	// Prune agrees to SettingsPlan.Removed.
	Prune bool `json:"prune,omitempty"`
}

// SettingsRollback is the body of [RollBackSettings].
type SettingsRollback struct {
	Version         *uint64 `json:"version"` // whose text comes back; 0: no settings at all
	ExpectedVersion *uint64 `json:"expected_version"`
}

// SettingsPlan says what applying a document would do.
type SettingsPlan struct {
	Version uint64          `json:"version"` // the newest now
	Same    bool            `json:"same"`    // the document is the newest version's, or Settings.InForce
	Changes []SettingChange `json:"changes"` // on the answering node; others may have other configurations
	// Notes has all warnings, and the texts of the Effects that open or refuse something. Standing repeats those that hold already.
	Notes    []string `json:"notes"`
	Standing []string `json:"standing,omitempty"`
	// EffectsPartial means that rows are missing.
	Effects        []effects.Effect `json:"effects,omitzero"`
	EffectsPartial bool             `json:"effects_partial,omitempty"`
	// Removed has the live sections that the document leaves out, and then the routes, policies, plans and issuers that go: "routes.admin".
	Removed []string `json:"removed,omitempty"`
	// NeedsPrune means that applying the document requires SettingsPut.Prune.
	NeedsPrune bool `json:"needs_prune,omitempty"`
}

// SettingsApplied is the answer of [PutSettings] and POST /v1/settings/rollback. Version is the newest version. Applied is
// false if the same text was the newest version already.
type SettingsApplied struct {
	SettingsPlan
	Applied bool `json:"applied"`
}

// SettingChange is one setting that differs between two configurations.
type SettingChange struct {
	Key  string  `json:"key"`  // entries of lists and tables by their names: "plans.gold.limit"
	From *string `json:"from"` // as in TOML; null: it was not there
	To   *string `json:"to"`   // null: it is not there any more
	// Default means that the setting belongs to an entry that is added or removed, and that the entry omits or inherits it.
	Default bool `json:"default,omitempty"`
}

// Text formats the change as one line.
func (c SettingChange) Text() string {
	switch {
	case c.From == nil:
		return "+ " + c.Key + " = " + *c.To
	case c.To == nil:
		return "- " + c.Key + " = " + *c.From
	}
	return "~ " + c.Key + " = " + *c.From + " → " + *c.To
}
