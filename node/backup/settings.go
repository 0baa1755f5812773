package backup

import (
	"fmt"
	"net/http"
	"slices"

	"sluice/authapi/web"
	"sluice/node/backupfile"
	"sluice/raftfsm/state"
)

// A backup has the live settings, but not node.toml, where routes and quotas may be too. Without those, the restored keys would pass
// where they were refused. So the header records what was in force, and a restore compares that with what will be in force.

// settingsUnder describes what is in force on this node under a version of the live settings.
func (sv *Service) settingsUnder(stored state.Settings) *backupfile.Settings {
	return &backupfile.Settings{Edition: sv.cfg.Edition, Digests: sv.settings.DigestsUnder(stored)}
}

// newestSettings returns the newest stored version, or the zero value.
func (sv *Service) newestSettings() state.Settings {
	if kept := sv.fsm.Settings(); len(kept) > 0 {
		return kept[len(kept)-1]
	}
	return state.Settings{}
}

// checkEdition refuses a backup whose edition this node lacks.
func (sv *Service) checkEdition(h backupfile.Header) error {
	if h.Edition() <= sv.cfg.Edition {
		return nil
	}
	return web.NewAdminProblem(http.StatusConflict, "conflict", fmt.Sprintf("this node lacks the backup's edition, so the backup's accounts and keys "+
		"could pass where they were refused. Nothing was changed. Write edition = %d at the top of each node.toml, or set SLUICE_EDITION=%[1]d. "+
		"Then restart the nodes, and restore again", h.Edition()))
}

// differences returns the sorted names of the settings that had other values when the backup was made. It skips a setting that
// only one side knows.
func differences(h backupfile.Header, now *backupfile.Settings) (names []string) {
	if h.Edition() != now.Edition {
		names = append(names, "edition")
	}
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
