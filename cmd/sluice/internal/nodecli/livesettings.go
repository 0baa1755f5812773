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

// liveSettingsTimeout is how long `sluice config check` waits for the node.
const liveSettingsTimeout = 5 * time.Second

// compareWithLive returns an error if a node with the configuration at path could not run the newest live settings. The notes are
// warnings about those settings, or say why the node has not shown them.
func compareWithLive(ctx context.Context, env shell.Env, path string, cfg *config.Config) (notes []string, err error) {
	newest, err := fetchSettings(ctx, env, path, cfg)
	if err != nil {
		return []string{fmt.Sprintf("the file was not compared with the live settings: %v", err)}, nil
	}
	if newest.Version == 0 {
		return nil, nil
	}
	live, err := cfg.WithReported(newest)
	if err != nil {
		return nil, shell.Usagef("%s conflicts with version %d of the live settings, so a node that starts with it refuses all requests:\n%v",
			path, newest.Version, err)
	}
	if notes, err = checkPaths(path, &live.Config, unitDirs); err != nil { // the live settings may name more files
		return nil, err
	}
	own := slices.Concat(cfg.LiteralNotes(), cfg.AccessNotes())
	for _, note := range slices.Concat(live.PathNotes(), live.Config.LiteralNotes(), live.Config.AccessNotes()) {
		if !slices.Contains(own, note) {
			notes = append(notes, config.SettingsName(newest.Version)+": "+note)
		}
	}
	return notes, nil
}

// fetchSettings asks the node of this configuration for the newest settings.
func fetchSettings(ctx context.Context, env shell.Env, path string, cfg *config.Config) (newest adminapi.Settings, err error) {
	// The file may be meant for another machine. Whatever listens at its address here is then a different node, and must not get its token.
	if _, err := os.Stat(filepath.Join(cfg.DataDir, datadir.RaftDir)); errors.Is(err, fs.ErrNotExist) {
		return newest, errors.New("its node has not run on this machine yet")
	}
	flags := adminclient.Flags{Config: path}
	newest, err = adminclient.Fetch(ctx, &flags, env, adminclient.NewRequest(adminapi.GetSettings, nil, liveSettingsTimeout))
	if errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, fs.ErrNotExist) {
		return newest, fmt.Errorf("no node listens at %s", cfg.Admin.Listen) // the client's advice names flags that this command lacks
	}
	return newest, err
}
