package backup

import (
	"slices"

	"sluice/node/cluster/peer"
	"sluice/raftfsm/backupfile"
	"sluice/raftfsm/state"
)

// A backup has the live settings, but not node.toml, where routes and quotas may be too. Without those, the restored keys would pass
// where they were refused. So the header records what was in force, and a restore compares that with what will be in force.

// settingsUnder describes what is in force on this node under a version of the live settings.
func (sv *Service) settingsUnder(stored state.Settings) *backupfile.Settings {
	return &backupfile.Settings{Edition: peer.Edition, Digests: sv.cfg.Settings.DigestsUnder(stored)}
}

// newestSettings returns the newest stored version, or the zero value.
func (sv *Service) newestSettings() state.Settings {
	if kept := sv.cfg.FSM.Settings(); len(kept) > 0 {
		return kept[len(kept)-1]
	}
	return state.Settings{}
}

// differences returns the sorted names of the settings that had other values when the backup was made. It skips a setting that
// only one side knows.
func differences(h backupfile.Header, now *backupfile.Settings) (names []string) {
	if h.Settings != nil {
		for name, digest := range now.Digests {
			if then, known := h.Settings.Digests[name]; known && then != digest {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return names
}
