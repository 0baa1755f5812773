package nodecli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"sluice/cmd/sluice/internal/shell"
	"sluice/node/config"
)

// ConfigCommand is `sluice config`.
type ConfigCommand struct {
	Check configCheckCommand `cmd:"" help:"Report every mistake with its line, and conflicts with the live settings. Beside a node of an earlier release, preview the upgrade."`
	Show  configShowCommand  `cmd:"" help:"Print a node's own configuration with defaults. Secrets are masked. Live settings may override it."`
}

type configCheckCommand struct {
	Config string `placeholder:"FILE" help:"The node's configuration (default: /etc/sluice/node.toml; in the image, then the file on its volume)."`
}

func (c *configCheckCommand) Run(ctx context.Context, env shell.Env) error {
	path, err := findConfig(c.Config, env)
	if err != nil {
		return err
	}
	cfg, err := loadConfig(path, env)
	if err != nil {
		return err
	}
	if err := cfg.CheckPlans(); err != nil {
		return err
	}
	if err := cfg.CheckCosts(); err != nil {
		return err
	}
	pathNotes, err := checkPaths(path, &cfg, unitDirs)
	if err != nil {
		return err
	}
	r, err := reviewConfig(ctx, env, path, &cfg)
	if err != nil {
		return err
	}
	refusal := r.live.Config.Refuse(r.found)
	notes := slices.DeleteFunc(r.notes(), func(note string) bool { return slices.Contains(pathNotes, note) })
	if refusal == nil {
		fmt.Fprintf(env.Stdout, "%s: ok\n", path)
	}
	for _, note := range slices.Concat(secretsKeyNotes(&cfg, r.history.SecretsKey), notes, pathNotes) {
		fmt.Fprintf(env.Stdout, "note: %s\n", note)
	}
	if open := config.OpenValues(&r.live.Config); open != nil { // a copy of `config show` from 0.15.0 has them all
		fmt.Fprintf(env.Stdout, "more open than the defaults, so remove those that you did not choose: %s\n", strings.Join(open, ", "))
	}
	r.previewUpgrade(ctx, env, path)
	if refusal != nil {
		return fmt.Errorf("a running node refuses the requests that these findings would let in, and a new cluster does not start with them:\n%w", refusal)
	}
	r.showEffects(ctx, env)
	return nil
}

type configShowCommand struct {
	Config string `placeholder:"FILE" help:"The node's configuration. Without it, show the defaults and the environment's overrides."`
}

func (c *configShowCommand) Run(env shell.Env) error {
	if c.Config == "" {
		cfg, err := config.DefaultsWith(env.Variables)
		if err != nil {
			return err
		}
		fmt.Fprintln(env.Stdout, "# These are the defaults, with the environment's overrides. For a node's own values, add --config FILE.")
		return cfg.Show(env.Stdout)
	}
	cfg, err := loadConfig(c.Config, env)
	if err != nil {
		return err
	}
	fmt.Fprintln(env.Stdout, "# Live settings may override these values. `sluice settings show` prints those in force.")
	return cfg.Show(env.Stdout)
}

// loadConfig reads a configuration and checks it.
func loadConfig(path string, env shell.Env) (config.Config, error) {
	return shell.Readable(config.Load(path, env.Variables))
}
