// Package settings puts the settings and the shares of the replicated log into force on this node.
//
// [Live.TakeUp] hands new settings to the API. If they do not fit this node's configuration, the previous ones stay and the node is
// not ready. [Live.TellLimiter] updates the API before the limiter, so that no new window opens under an old limit. [Editor] changes
// the settings of the whole cluster.
package settings

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"sluice/authapi"
	"sluice/node/config"
	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

// runningSettings is what this node goes by. It is immutable.
type runningSettings struct {
	version uint64 // 0: its own configuration alone
	text    string
	live    config.LiveSettings
	// newest is what the log has, and problem why it is not what runs, nil where it is.
	newest  state.Settings
	problem error
}

// Parts is what New needs. All fields are required.
type Parts struct {
	Config config.Config
	Log    *slog.Logger
	FSM    *raftfsm.FSM
	Limits *Limits
	API    func() *authapi.Server // the API's server, which exists before Raft starts
}

// Live keeps the server of the public API by the newest settings in the log.
type Live struct {
	log    *slog.Logger
	fsm    *raftfsm.FSM
	limits *Limits
	api    func() *authapi.Server

	mu   sync.Mutex    // of whoever changes what runs
	base config.Config // this node's own configuration; redirect targets are reloaded
	now  atomic.Pointer[runningSettings]
}

// New chooses what the node starts with: what it went by before it stopped, or something newer.
func New(p Parts) *Live {
	lv := &Live{
		log: p.Log, fsm: p.FSM, limits: p.Limits, api: p.API,
	}
	lv.base = p.Config
	next := chooseSettings(p.Config, p.FSM.Settings(), nil)
	lv.now.Store(next)
	lv.logSettings(next)
	return lv
}

// Newest is the version in force, the zero value for none.
func (lv *Live) Newest() state.Settings {
	if kept := lv.fsm.Settings(); len(kept) > 0 {
		return kept[len(kept)-1]
	}
	return state.Settings{}
}

// chooseSettings is what to go by: the newest version that goes with this node's configuration, but none older than what runs.
// kept are the versions in the log; running is nil at the start.
func chooseSettings(base config.Config, kept []state.Settings, running *runningSettings) *runningSettings {
	next := &runningSettings{live: config.LiveSettings{Config: base}}
	if n := len(kept); n > 0 {
		next.newest = kept[n-1]
	}
	if running != nil && !running.isOf(kept) {
		running = nil // the state was replaced by another, a backup's
	}
	for _, s := range slices.Backward(kept) {
		if running != nil && s.Version <= running.version {
			break
		}
		live, err := base.WithKept(s.Version, s.Text)
		if err == nil {
			next.version, next.text, next.live = s.Version, s.Text, live
			return next
		}
		if next.problem == nil {
			next.problem = err
		}
	}
	if running != nil {
		next.version, next.text, next.live = running.version, running.text, running.live
		if next.problem == nil {
			next.problem = running.problem
		}
	}
	return next
}

// isOf says whether what runs is of the history that kept is the end of.
func (r *runningSettings) isOf(kept []state.Settings) bool {
	if r.version == 0 || len(kept) > 0 && r.version < kept[0].Version {
		return true
	}
	return slices.ContainsFunc(kept, func(s state.Settings) bool { return s.Version == r.version && s.Text == r.text })
}

func (lv *Live) logSettings(s *runningSettings) {
	log := lv.log.With("component", "settings")
	switch {
	case s.problem != nil:
		log.Error("the newest settings do not go with this node's configuration", "newest", s.newest.Version, "running", s.version, "error", s.problem)
	case s.version > 0:
		log.Info("settings are in force", "version", s.version)
	}
}

// TakeUp lets the public API go by the newest settings that were applied here. It is cheap where nothing is new.
func (lv *Live) TakeUp() {
	if lv.now.Load().newest == lv.Newest() {
		return
	}
	lv.mu.Lock()
	defer lv.mu.Unlock()
	running := lv.now.Load()
	next := chooseSettings(lv.base, lv.fsm.Settings(), running)
	if next.newest == running.newest {
		return
	}
	if next.version != running.version || next.text != running.text {
		live, err := next.live.Config.APILive()
		if err == nil {
			err = lv.api().SetLive(live)
		}
		if err != nil { // the check of settings has missed something
			next = &runningSettings{version: running.version, text: running.text, live: running.live, newest: next.newest, problem: err}
		}
	}
	lv.now.Store(next)
	lv.logSettings(next)
}

// Health says whether the newest settings are in force here. A node that goes by older ones would limit, route and admit
// otherwise than the others.
func (lv *Live) Health() authapi.HealthCheck {
	c := authapi.HealthCheck{Name: "settings"}
	lv.TakeUp() // or a probe in between would find the node unfit
	switch s := lv.now.Load(); {
	case s.problem != nil:
		c.Err = fmt.Errorf("version %d runs, because version %d conflicts with this node's configuration: %w", s.version, s.newest.Version, firstMistake(s.problem))
	case s.version > 0:
		c.Detail = fmt.Sprintf("version %d", s.version)
	}
	return c
}

// firstMistake is the first line of what is wrong with settings.
func firstMistake(err error) error {
	var wrong *config.ConfigError
	if errors.As(err, &wrong) && len(wrong.Mistakes) > 1 {
		return fmt.Errorf("%s, and %d more", wrong.Mistakes[0], len(wrong.Mistakes)-1)
	}
	return err
}

// Version is the version of the settings that this node goes by, 0 for its own configuration alone.
func (lv *Live) Version() uint64 { return lv.now.Load().version }

// ReloadOAuth takes over the providers and redirect targets of next, which is valid, secrets in files included. Where the settings
// have redirect targets, those stay in force. Sign-ins under way go on. Nothing is changed on an error.
func (lv *Live) ReloadOAuth(next config.Config) error {
	cfg, err := next.APIOAuth()
	if err != nil {
		return fmt.Errorf("reload oauth: %w", err)
	}
	lv.mu.Lock()
	defer lv.mu.Unlock()
	base := lv.base
	base.OAuth.RedirectURIs = next.OAuth.RedirectURIs
	running := *lv.now.Load()
	if running.live, err = base.WithKept(running.version, running.text); err != nil {
		return fmt.Errorf("reload oauth: %w", err)
	}
	cfg.RedirectURIs = slices.Clone(running.live.Config.OAuth.RedirectURIs)
	if err := lv.api().SetOAuth(cfg); err != nil {
		return fmt.Errorf("reload oauth: %w", err)
	}
	lv.base = base
	lv.now.Store(&running)
	return nil
}

// InForce returns the configuration with the settings that are in force.
func (lv *Live) InForce() config.Config { return lv.now.Load().live.Config }
