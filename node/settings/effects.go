package settings

import (
	"context"
	"slices"

	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/node/effects"
)

// Table returns a plan that has only the whole table of effects of the settings in force.
func (lv *Live) Table(ctx context.Context) adminapi.SettingsPlan {
	running := lv.now.Load()
	plan := adminapi.SettingsPlan{Version: running.version, Same: true, Changes: []adminapi.SettingChange{}, Notes: []string{}}
	lv.addEffects(ctx, &plan, nil, &running.live.Config)
	return plan
}

// addEffects gives a plan the result of [config.Effects]. It cannot fail, and takes a bounded time. Only one call computes at a time,
// so that previews leave the other processors to requests.
func (lv *Live) addEffects(ctx context.Context, plan *adminapi.SettingsPlan, before, after *config.Config) {
	plan.Effects = []effects.Effect{}
	if before == after {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, config.EffectsTimeout)
	defer cancel()
	select {
	case lv.sampling <- struct{}{}:
		defer func() { <-lv.sampling }()
	case <-ctx.Done():
		plan.EffectsPartial = true
		return
	}
	rows, err := config.Effects(ctx, before, after)
	if err != nil && ctx.Err() == nil {
		lv.log.Warn("cannot compute the effects of settings", "component", "settings", "error", err)
	}
	plan.Effects, plan.EffectsPartial = rows, err != nil
	var warnings []string
	for i := range rows {
		if rows[i].Warns() {
			warnings = append(warnings, rows[i].Text)
		}
	}
	plan.Notes = slices.Insert(plan.Notes, 0, warnings...)
}
