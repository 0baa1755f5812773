package settings

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"sluice/authapi/web"
	"sluice/node/adminapi"
	"sluice/node/base/finding"
	"sluice/node/config"
	"sluice/raftfsm/state"
)

// Change is a document that is meant to become the newest version.
type Change struct {
	Source string // the document's name in messages
	Text   string
	// Restores is the version that a rollback brings back, or nil. A rollback is never refused.
	Restores *uint64
	// Prune means that the caller agrees to what the document removes.
	Prune bool
}

// Plan checks a document and says what applying it would change. With all, the effects are the document's whole table.
func (lv *Live) Plan(ctx context.Context, c Change, all bool) (adminapi.SettingsPlan, error) {
	p, err := lv.plan(c)
	if err != nil {
		return adminapi.SettingsPlan{}, err
	}
	if all {
		p.before = nil
	}
	lv.addEffects(ctx, &p.SettingsPlan, p.before, p.after)
	return p.SettingsPlan, nil
}

// planned is a plan without its effects, and what they follow from.
type planned struct {
	adminapi.SettingsPlan
	removal       config.Removal
	before, after *config.Config
}

func (lv *Live) plan(c Change) (plan planned, err error) {
	running, newest := lv.now.Load(), lv.Newest()
	if running.version == newest.Version && c.Text != newest.Text && sameDocument(c.Text, running.document()) {
		// A new version would change something: it would override the files of all nodes with this one's.
		same := adminapi.SettingsPlan{Version: newest.Version, Same: true, Changes: []adminapi.SettingChange{}, Notes: []string{}}
		return planned{SettingsPlan: same, before: &running.live.Config, after: &running.live.Config}, nil
	}
	base := lv.settingsBase()
	next, err := base.WithSettings(c.Source, c.Text)
	if err != nil {
		return plan, settingsProblem(err)
	}
	before := running.replaced(base)
	in := config.Inputs{Live: &next, Own: &base, Before: before}
	if c.Restores == nil {
		in.Copy = findCopy(&base, lv.fsm.Settings(), c.Text, &next.Config)
	}
	found, current := config.Check(in), config.Check(config.Inputs{Live: before, Own: &base})
	if c.Restores == nil {
		if err := next.Config.Refuse(found); err != nil {
			return plan, settingsProblem(err)
		}
	}

	removal := config.Removed(before, &next)
	if err := lv.addTakenScopes(&removal, &before.Config, &next.Config); err != nil {
		return plan, err
	}
	plan = planned{removal: removal, before: &before.Config, after: &next.Config}
	plan.SettingsPlan = adminapi.SettingsPlan{
		Version: newest.Version, Same: newest.Version > 0 && newest.Text == c.Text && newest.Templates == next.Templates(),
		Changes: before.Config.LiveChanges(&next.Config), Notes: []string{},
		Removed: removal.Keys, NeedsPrune: removal.Keys != nil && c.Restores == nil,
	}
	config.MarkDefaults(plan.Changes, plan.before, plan.after)
	// A finding is left out only if it is about the node's own configuration and holds already.
	own := config.Check(config.Inputs{Live: &config.LiveSettings{Config: base}, Own: &base})
	holding := config.Without(own, config.Without(own, current))
	fresh, standing := config.Standing(found, current)
	plan.Standing = finding.Texts(config.Abridged(config.Without(standing, holding)))
	plan.Notes = append(append(plan.Notes, plan.Standing...), finding.Texts(config.Abridged(fresh))...)
	if !onlyLimits(plan.Changes) {
		lost, err := lv.consequences(&before.Config, &next.Config, changeTimeout)
		if err != nil {
			return plan, err
		}
		plan.Notes = append(plan.Notes, lost...)
	}
	if have := lv.fsm.Level(); have >= state.Floor && next.Level() > have { // a new cluster has no way back to keep
		plan.Notes = append(plan.Notes, fmt.Sprintf("This raises the cluster's level from %d to %d, so no node can then go back to the previous version.",
			have, next.Level()))
	}
	if removal.Keys != nil {
		plan.Notes = append(plan.Notes, "This removes "+removal.Text+".")
	}
	return plan, nil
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
