package nodecli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/preview"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/node/datadir"
)

// liveSettingsTimeout is how long a command waits for the node.
const liveSettingsTimeout = 5 * time.Second

var errNeverRun = errors.New("its node has not run on this machine yet")

// review is the result of the checks on a node's file together with the live settings, because a mistake and its cure can each be in
// either. If the node does not show its settings, it is about the file alone.
type review struct {
	own      *config.Config
	history  datadir.History
	settings adminapi.Settings // the newest version; the zero value if there is none, or it is not known
	live     config.LiveSettings
	reported *adminapi.Settings // nil unless the node has responded
	found    []config.Finding
	remarks  []string // about paths, and about settings that are not known
}

// reviewConfig returns an error if a node with the configuration at path could not run the newest live settings.
func reviewConfig(ctx context.Context, env shell.Env, path string, cfg *config.Config) (*review, error) {
	r := &review{own: cfg, history: datadir.ReadHistory(cfg.DataDir), live: config.LiveSettings{Config: *cfg}}
	newest, err := fetchSettings(ctx, env, path, cfg)
	if err == nil {
		r.reported = &newest
	}
	switch {
	case err != nil:
		r.remarks = []string{fmt.Sprintf("the file was not compared with the live settings: %v", err)}
	case newest.Version > 0:
		r.settings = newest
		if r.live, err = cfg.WithReported(newest); err != nil {
			return nil, shell.Usagef("%s conflicts with version %d of the live settings, so a node that starts with it refuses all requests:\n%v",
				path, newest.Version, err)
		}
		if r.remarks, err = checkPaths(path, &r.live.Config, unitDirs); err != nil { // the live settings may name more files
			return nil, err
		}
	}
	r.found = config.Check(r.inputs())
	return r, nil
}

func (r *review) inputs() config.Inputs {
	return config.Inputs{Live: &r.live, Own: r.own, Overridden: r.history.Overridden}
}

// notes returns the warnings. Those that the file alone would not cause begin with the version of the live settings.
func (r *review) notes() (notes []string) {
	var own []config.Finding
	if r.settings.Version > 0 {
		own = config.Check(config.Inputs{Live: &config.LiveSettings{Config: *r.own}, Own: r.own})
	}
	for _, f := range config.Abridged(r.found) {
		if f.Refused {
			continue
		}
		note := f.String()
		if r.settings.Version > 0 && !slices.Contains(own, f) {
			note = config.SettingsName(r.settings.Version) + ": " + note
		}
		notes = append(notes, note)
	}
	return append(notes, r.remarks...)
}

// showEffects prints what a start with the file would change for callers. If that is not known, it prints the beginning of the whole table.
func (r *review) showEffects(ctx context.Context, env shell.Env) {
	var before *config.Config
	if r.reported != nil && r.reported.InForce != "" {
		if running, err := config.Running(*r.own, *r.reported); err == nil {
			before = &running.Config
		}
	}
	if before == nil && len(r.live.Config.Routes) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, config.EffectsTimeout)
	defer cancel()
	rows, err := config.Effects(ctx, before, &r.live.Config)
	if len(rows) > 0 || err != nil {
		preview.WriteEffects(shell.Escaping(env.Stdout), env, rows, err != nil)
	}
}

// fetchSettings asks the node of this configuration for the newest settings.
func fetchSettings(ctx context.Context, env shell.Env, path string, cfg *config.Config) (adminapi.Settings, error) {
	return askNode(ctx, env, path, cfg, adminclient.NewRequest(adminapi.GetSettings, nil, liveSettingsTimeout))
}

// askNode sends a request to the node of this configuration.
func askNode[Out any](ctx context.Context, env shell.Env, path string, cfg *config.Config, req adminclient.Request[Out]) (answer Out, err error) {
	// The file may be meant for another machine. Whatever listens at its address here is then a different node, and must not get its token.
	if _, err := os.Stat(filepath.Join(cfg.DataDir, datadir.RaftDir)); errors.Is(err, fs.ErrNotExist) {
		return answer, errNeverRun
	}
	flags := adminclient.Flags{Config: path}
	answer, err = adminclient.Fetch(ctx, &flags, env, req)
	if errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, fs.ErrNotExist) {
		return answer, fmt.Errorf("no node listens at %s", cfg.Admin.Listen) // the client's advice names flags that this command lacks
	}
	return answer, err
}
