package settings

import (
	"fmt"
	"net/http"
	"strings"

	"sluice/authapi/web"
	"sluice/node/adminapi"
	"sluice/node/config"
)

// Change is a document that is meant to become the newest version.
type Change struct {
	Source string // the document's name in messages
	Text   string
	// Restores is the version that a rollback brings back, or nil. The edition never refuses a rollback.
	Restores *uint64
	// Prune means that the caller agrees to what the document removes.
	Prune bool
}

// Plan checks a document and says what applying it would change.
func (lv *Live) Plan(c Change) (adminapi.SettingsPlan, error) {
	plan, _, err := lv.plan(c)
	return plan, err
}

func (lv *Live) plan(c Change) (plan adminapi.SettingsPlan, removal config.Removal, err error) {
	running, newest := lv.now.Load(), lv.Newest()
	if running.version == newest.Version && c.Text != newest.Text && sameDocument(c.Text, running.document()) {
		// A new version would change something: it would override the files of all nodes with this one's.
		return adminapi.SettingsPlan{Version: newest.Version, Same: true, Changes: []adminapi.SettingChange{}, Notes: []string{}}, removal, nil
	}
	base := lv.settingsBase()
	next, err := base.WithSettings(c.Source, c.Text)
	if err != nil {
		return plan, removal, settingsProblem(err)
	}
	before := running.replaced(base)
	in := config.Inputs{Live: &next, Own: &base, Before: before}
	if c.Restores == nil {
		in.Copy = findCopy(&base, lv.fsm.Settings(), c.Text, &next.Config)
	}
	found, current := config.Check(in), config.Check(config.Inputs{Live: before, Own: &base})
	if c.Restores == nil {
		if err := config.RefuseChange(&next, found, current); err != nil {
			return plan, removal, settingsProblem(err)
		}
	}

	removal = config.Removed(before, &next)
	plan = adminapi.SettingsPlan{
		Version: newest.Version, Same: newest.Version > 0 && newest.Text == c.Text && newest.Templates == next.Templates(),
		Changes: before.Config.LiveChanges(&next.Config), Notes: []string{},
		Removed: removal.Keys, NeedsPrune: removal.Keys != nil && base.Edition != 0 && c.Restores == nil,
	}
	// A finding is left out only if it is about the node's own configuration and holds already.
	own := config.Check(config.Inputs{Live: &config.LiveSettings{Config: base}, Own: &base})
	holding := config.Without(own, config.Without(own, current))
	for _, f := range config.Abridged(config.Without(found, holding)) {
		plan.Notes = append(plan.Notes, f.String())
	}
	if !onlyLimits(plan.Changes) {
		lost, err := lv.consequences(&before.Config, &next.Config, changeTimeout)
		if err != nil {
			return plan, removal, err
		}
		plan.Notes = append(plan.Notes, lost...)
	}
	if removal.Keys != nil {
		plan.Notes = append(plan.Notes, "This removes "+removal.Text+".")
	}
	return plan, removal, nil
}

// sameDocument reports whether two texts differ at most in the space around them, and in the comment that names a copy's version.
func sameDocument(a, b string) bool {
	return strings.TrimSpace(copyComments.ReplaceAllString(a, "")) == strings.TrimSpace(copyComments.ReplaceAllString(b, ""))
}

// errNeedsPrune returns the refusal of a document that removes something without the caller's consent.
func errNeedsPrune(source string, removal config.Removal) error {
	return web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", fmt.Sprintf("%s would remove %s. "+
		"Each apply replaces all live settings. To keep them, run `sluice settings show > settings.toml`, edit that whole file, and apply it. "+
		"To remove them, add --prune, or prune in the admin API", source, removal.Text))
}
