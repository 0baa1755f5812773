package settings

import (
	"slices"
	"sync"
	"time"

	"sluice/node/config"
	"sluice/raftfsm/state"
)

// lastRoutes is the last result of [Live.LastRoutes], which may parse every kept version.
type lastRoutes struct {
	mu      sync.Mutex
	of      *runningSettings
	version uint64
	gone    time.Time
}

// LastRoutes returns the newest version that had routes, and when it was replaced. gone is zero if the settings in force have routes,
// or if no kept version had any.
func (lv *Live) LastRoutes() (version uint64, gone time.Time) {
	running, last := lv.now.Load(), &lv.lastRoutes
	if len(running.live.Config.Routes) > 0 {
		return 0, time.Time{}
	}
	last.mu.Lock()
	defer last.mu.Unlock()
	if last.of != running {
		last.of = running
		last.version, last.gone = findLastRoutes(lv.settingsBase(), lv.fsm.Settings(), running.version)
	}
	return last.version, last.gone
}

// findLastRoutes is LastRoutes for the kept versions before running. Version 0 is the node's own configuration.
func findLastRoutes(base config.Config, kept []state.Settings, running uint64) (version uint64, gone time.Time) {
	for i, successor := range slices.Backward(kept) {
		var hadRoutes bool
		switch {
		case successor.Version > running:
		case successor.Version == 1:
			hadRoutes = len(base.Routes) > 0
		case i > 0:
			live, err := base.WithStored(kept[i-1])
			hadRoutes = err == nil && len(live.Config.Routes) > 0
		}
		if hadRoutes {
			return successor.Version - 1, time.UnixMilli(successor.AppliedAt)
		}
	}
	return 0, time.Time{}
}
