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
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/node/datadir"
)

// liveSettingsTimeout is how long a command waits for the node.
const liveSettingsTimeout = 5 * time.Second

var errNeverRun = errors.New("its node has not run on this machine yet")

// compareWithLive returns an error if a node with the configuration at path could not run the newest live settings. The notes are
// about the file together with those settings, because a mistake and its cure can each be in either. If the node does not show its
// settings, the notes are about the file alone.
func compareWithLive(ctx context.Context, env shell.Env, path string, cfg *config.Config) (notes []string, err error) {
	newest, err := fetchSettings(ctx, env, path, cfg)
	if err != nil {
		return append(cfg.Notes(), fmt.Sprintf("the file was not compared with the live settings: %v", err)), nil
	}
	if newest.Version == 0 {
		return cfg.Notes(), nil
	}
	live, err := cfg.WithReported(newest)
	if err != nil {
		return nil, shell.Usagef("%s conflicts with version %d of the live settings, so a node that starts with it refuses all requests:\n%v",
			path, newest.Version, err)
	}
	if notes, err = checkPaths(path, &live.Config, unitDirs); err != nil { // the live settings may name more files
		return nil, err
	}
	own := cfg.Notes()
	for _, note := range slices.Concat(live.PathNotes(), live.Config.Notes()) {
		if !slices.Contains(own, note) {
			note = config.SettingsName(newest.Version) + ": " + note
		}
		notes = append(notes, note)
	}
	for _, note := range cfg.SecretFileNotes() { // a secret can leak even if the live settings do not use it
		if !slices.Contains(notes, note) {
			notes = append(notes, note)
		}
	}
	return notes, nil
}

// fetchSettings asks the node of this configuration for the newest settings.
func fetchSettings(ctx context.Context, env shell.Env, path string, cfg *config.Config) (newest adminapi.Settings, err error) {
	// The file may be meant for another machine. Whatever listens at its address here is then a different node, and must not get its token.
	if _, err := os.Stat(filepath.Join(cfg.DataDir, datadir.RaftDir)); errors.Is(err, fs.ErrNotExist) {
		return newest, errNeverRun
	}
	flags := adminclient.Flags{Config: path}
	newest, err = adminclient.Fetch(ctx, &flags, env, adminclient.NewRequest(adminapi.GetSettings, nil, liveSettingsTimeout))
	if errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, fs.ErrNotExist) {
		return newest, fmt.Errorf("no node listens at %s", cfg.Admin.Listen) // the client's advice names flags that this command lacks
	}
	return newest, err
}
