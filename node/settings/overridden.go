package settings

import (
	"maps"
	"slices"

	"sluice/node/config"
	"sluice/node/datadir"
)

// HiddenSections returns the sections of this node's configuration that were edited in vain: the settings in force replace them
// with other values, and did so before the edit. It includes those of which the node does not know whether they were edited.
func (lv *Live) HiddenSections() []string {
	lv.mu.Lock()
	defer lv.mu.Unlock()
	return config.EditedInVain(&lv.base, &lv.now.Load().live, &lv.overridden)
}

// noteOverridden brings the record up to date with s. The caller holds mu unless it is New.
func (lv *Live) noteOverridden(s *runningSettings, atStart bool) {
	next := nextOverridden(lv.overridden, &lv.base, s, atStart)
	if maps.Equal(next.Digests, lv.overridden.Digests) {
		return
	}
	lv.overridden = next
	if err := lv.data.SetOverriddenConfig(next); err != nil {
		lv.log.Warn("cannot store which sections the live settings override", "component", "settings", "error", err)
	}
}

// nextOverridden returns the record for the time when s is in force. atStart means that s was in force before this process began.
func nextOverridden(record datadir.OverriddenConfig, base *config.Config, s *runningSettings, atStart bool) datadir.OverriddenConfig {
	next := datadir.OverriddenConfig{Settings: max(record.Settings, s.version), Digests: map[string]string{}}
	if s.version < record.Settings { // a node that joins again passes through the old versions
		maps.Copy(next.Digests, record.Digests)
	}
	differing := base.HiddenBy(&s.live)
	for _, section := range s.live.Sections {
		digest, wasOverridden := record.Digests[section]
		overriddenNow := !wasOverridden && !atStart
		if overriddenNow || !slices.Contains(differing, section) {
			digest = base.SectionDigest(section)
		}
		next.Digests[section] = digest
	}
	return next
}
