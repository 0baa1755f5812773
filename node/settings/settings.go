// Package settings puts the settings and the shares of the replicated log into force on this node.
//
// Start with [Live.Adopt], which hands new settings to the API, and [Editor.Propose], which changes them for the whole cluster.
// [Editor.FollowFile] applies settings_file. [Live.Explain] reports this node's part of a bucket.
//
// # Changing the settings
//
// A version of the settings is a TOML text. It is stored exactly as applied, with its comments, so operators can show, edit and
// apply it again. A new setting needs no new command in the log. The node never writes the settings into the operator's file. Nor
// does it reload limits and routes on SIGHUP: nodes would differ until the operator had reached them all.
//
// A change is a compare-and-set on the version, so only the difference that the operator confirmed is applied. Every member
// checks the text before the proposal. The state machine cannot do that: replicas would diverge if it consulted a node's own
// configuration. A member that is down does not block the change.
//
// # Settings that do not fit
//
// Only the newest version may decide a request. If it conflicts with this node's configuration, or names a file that is missing, the
// node is not ready and refuses all requests ([Live.Refuses]). Older settings may lack a scope or a quota, and a node without a load
// balancer gets its traffic also while it is not ready. The node does not exit: it keeps its vote, and its admin listener takes the
// correction. [Live.Retry] notices a file that has come back.
//
// Versions are compared by number and text, because a restored backup may have other texts under the same numbers.
//
// # Order
//
// The loop that follows the state, the proposer, and a peer's call that waits for an entry all call Adopt. So a member confirms
// a change only after it has tried to put the change into force.
//
// [Live.TellLimiter] updates the API before the limiter learns of a later horizon. With strict isolation, a node that is cut off
// or paused therefore opens windows under an old limit for at most one lease after the change.
package settings

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi"
	"sluice/authapi/base/tick"
	"sluice/authapi/issuer"
	"sluice/authapi/replica"
	"sluice/node/config"
	"sluice/node/config/routes"
	"sluice/node/datadir"
	"sluice/node/limits"
	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

// runningSettings holds the settings in force on this node. It is immutable.
type runningSettings struct {
	version uint64 // 0: its own configuration alone
	text    string
	live    config.LiveSettings
	// newest is the newest version in the log. problem is why it is not in force, or nil. With a problem, the fields above decide no request.
	newest  state.Settings
	problem error
}

// Config is what New needs. All fields are required.
type Config struct {
	Node   config.Config // the configuration that the node was started with
	Data   *datadir.Dir
	Log    *slog.Logger
	FSM    *raftfsm.FSM
	Limits *limits.Limits
	API    func() *authapi.Server // the API's server, which exists before Raft starts
}

// Live keeps the public API up to date with the settings in the log. It is safe for concurrent use.
type Live struct {
	log    *slog.Logger
	data   *datadir.Dir
	fsm    *raftfsm.FSM
	limits *limits.Limits
	api    func() *authapi.Server

	mu         sync.Mutex               // guards base, overridden and writes to now
	base       config.Config            // this node's own configuration; [oauth] is reloaded
	overridden datadir.OverriddenConfig // as stored in data
	now        atomic.Pointer[runningSettings]

	tellMu sync.Mutex // serializes TellLimiter; locked before mu

	review     review
	warnings   lastWarnings
	lastRoutes lastRoutes
	sampling   chan struct{} // has an element while effects are computed

	fileFailure atomic.Pointer[error] // see FileFailure
}

// New returns a Live that starts with the newest stored settings.
func New(c Config) (*Live, error) {
	lv := &Live{
		log: c.Log, fsm: c.FSM, limits: c.Limits, api: c.API, base: c.Node, data: c.Data, overridden: c.Data.OverriddenConfig(),
		sampling: make(chan struct{}, 1),
	}
	own := runningSettings{live: config.LiveSettings{Config: c.Node}}
	lv.putInForce(own.next(c.Node, lv.Newest(), nil), true)
	lv.findings()
	return lv, lv.data.RecordRun()
}

// Newest returns the newest stored version, or the zero value. It may differ from the version in force: see Version.
func (lv *Live) Newest() state.Settings {
	if kept := lv.fsm.Settings(); len(kept) > 0 {
		return kept[len(kept)-1]
	}
	return state.Settings{}
}

// next returns what follows r if newest is the newest stored version. use puts a configuration and its version into force, and may be nil. If newest
// cannot run, the result is r with the problem.
func (r runningSettings) next(base config.Config, newest state.Settings, use func(*config.Config, uint64) error) *runningSettings {
	live := config.LiveSettings{Config: base}
	var err error
	if newest.Version > 0 {
		live, err = base.WithStored(newest)
	}
	if err == nil && use != nil {
		err = use(&live.Config, newest.Version)
	}
	if err != nil {
		r.newest, r.problem = newest, err
		return &r
	}
	return &runningSettings{version: newest.Version, text: newest.Text, live: live, newest: newest}
}

// putInForce publishes and logs s. The caller holds mu unless it is New.
func (lv *Live) putInForce(s *runningSettings, atStart bool) {
	lv.now.Store(s)
	lv.noteOverridden(s, atStart)
	log := lv.log.With("component", "settings")
	switch {
	case s.problem != nil:
		log.Error("the newest settings do not go with this node's configuration", "newest", s.newest.Version, "running", s.version, "error", s.problem,
			"consequence", "this node refuses all requests")
	case s.version > 0:
		log.Info("settings are in force", "version", s.version)
	}
}

// Adopt puts the newest stored settings into force in the public API. It is cheap if nothing has changed.
func (lv *Live) Adopt() {
	if lv.now.Load().newest != lv.Newest() {
		lv.adopt()
	}
}

// adopt is Adopt, but it also tries a version again that has failed.
func (lv *Live) adopt() {
	lv.mu.Lock()
	defer lv.mu.Unlock()
	running, newest := lv.now.Load(), lv.Newest()
	if running.newest == newest && running.problem == nil {
		return
	}
	next := running.next(lv.base, newest, lv.setLive)
	if next.problem != nil && running.newest == newest && next.problem.Error() == running.problem.Error() {
		return // the log has this problem already
	}
	lv.putInForce(next, false)
}

// setLive puts c into force in the API. version is that of its settings. The caller holds mu.
func (lv *Live) setLive(c *config.Config, version uint64) error {
	live, err := c.APILive()
	if err != nil {
		return err
	}
	live.IssuerHistory = lv.issuerHistory(c, version)
	return lv.api().SetLive(live)
}

// IssuerHistory returns the history of the issuers, up to the settings in force.
func (lv *Live) IssuerHistory() issuer.History {
	lv.mu.Lock()
	defer lv.mu.Unlock()
	running := lv.now.Load()
	return lv.issuerHistory(&running.live.Config, running.version)
}

// issuerHistory returns the history of the issuers up to version, whose settings c has. The caller holds mu.
func (lv *Live) issuerHistory(c *config.Config, version uint64) (history issuer.History) {
	if len(c.Auth.Issuers) == 0 {
		return nil
	}
	kept := lv.fsm.Settings()
	if len(kept) > 0 && kept[0].Version == 1 {
		kept = slices.Concat([]state.Settings{{}}, kept) // before the first version, the node's own configuration applies
	}
	for _, s := range kept {
		if s.Version < version {
			history = append(history, issuer.Version{Number: s.Version, Fetched: config.FetchedIssuers(&lv.base, s.Text)})
		}
	}
	return append(history, issuer.Version{Number: version, Fetched: config.FetchedIssuers(c, "")})
}

// retryInterval is how often a node tries settings again that it could not run.
const retryInterval = time.Second

// Retry puts the newest settings into force as soon as they can run, and runs the checks on each new version. It returns when ctx ends.
func (lv *Live) Retry(ctx context.Context) {
	for tick.Pause(ctx, retryInterval) {
		if lv.Refuses() {
			lv.adopt()
		}
		lv.findings()
	}
}

// Refuses reports whether this node cannot run the newest settings that it has stored. It must then decide no request. Wait-free.
func (lv *Live) Refuses() bool { return lv.now.Load().problem != nil }

// Health returns a check that fails unless the newest settings are in force on this node.
func (lv *Live) Health() replica.HealthCheck {
	c := replica.HealthCheck{Name: "settings"}
	lv.Adopt() // or a probe in between would find the node unready
	switch s := lv.now.Load(); {
	case s.problem != nil:
		c.Err = fmt.Errorf("refusing requests, because this node cannot run version %d: %w", s.newest.Version, firstProblem(s.problem))
	case s.version > 0:
		c.Detail = fmt.Sprintf("version %d", s.version)
	}
	return c
}

// firstProblem is the first line of what is wrong with settings.
func firstProblem(err error) error {
	if wrong, ok := errors.AsType[*config.ConfigError](err); ok && len(wrong.Mistakes) > 1 {
		return fmt.Errorf("%s, and %d more", wrong.Mistakes[0], len(wrong.Mistakes)-1)
	}
	return err
}

// Version returns the version of the settings in force on this node, or 0 if only its own configuration applies.
func (lv *Live) Version() uint64 { return lv.now.Load().version }

// ReloadOAuth applies the providers and redirect targets of next, which must be valid. It reads their secret files again.
// Redirect targets from the live settings stay in force. Sign-ins in progress continue. On an error nothing changes.
func (lv *Live) ReloadOAuth(next config.Config) error {
	cfg, err := next.APIOAuth()
	if err != nil {
		return fmt.Errorf("reload oauth: %w", err)
	}
	lv.mu.Lock()
	defer lv.mu.Unlock()
	base := lv.base
	base.OAuth = next.OAuth
	running := *lv.now.Load()
	stored := state.Settings{Version: running.version, Text: running.text, Templates: running.live.Templates()}
	if running.live, err = base.WithStored(stored); err != nil {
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

// ReloadUpstreamHeaders reads the files in upstream_headers of the routes in force again. On an error nothing changes.
func (lv *Live) ReloadUpstreamHeaders() error {
	lv.mu.Lock()
	defer lv.mu.Unlock()
	cfg := lv.InForce()
	if !slices.ContainsFunc(cfg.Routes, func(r routes.Entry) bool { return r.UpstreamHeaders != "" }) {
		return nil
	}
	if err := lv.setLive(&cfg, lv.Version()); err != nil {
		return fmt.Errorf("reload upstream_headers: %w", err)
	}
	return nil
}

// InForce returns the configuration with the settings that are in force.
func (lv *Live) InForce() config.Config { return lv.now.Load().live.Config }

// MailLinkProblem returns [config.Config.MailLinkProblem] of the settings in force.
func (lv *Live) MailLinkProblem() string { return lv.now.Load().live.Config.MailLinkProblem() }

// Digests returns [config.Config.LiveDigests] of the settings in force, and the digest of their version's text. sections is nil if this
// node refuses requests.
func (lv *Live) Digests() (text string, sections map[string]string) {
	running := lv.now.Load()
	if running.problem != nil {
		return "", nil
	}
	return VersionOf(running.newest).SHA256, running.live.Config.LiveDigests()
}

// AccessDigests returns [config.AccessDigests] of this node's own configuration.
func (lv *Live) AccessDigests() map[string]string {
	return config.AccessDigests(new(lv.settingsBase()))
}
