package limitcli

import (
	"context"
	"errors"
	"fmt"
	"io"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/preview"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/node/effects"
)

type settingsEffectsCommand struct {
	File string `arg:"" optional:"" omitted:"the settings in force" help:"TOML file with live settings; '-' is standard input. With --config, it is read over that configuration, and no node is asked. Default: the settings in force."`
	adminclient.Flags
}

// effectsTable is the command's JSON. It has no version, so that a saved copy differs only if the effects do.
type effectsTable struct {
	Effects []effects.Effect `json:"effects"`
	Partial bool             `json:"effects_partial"`
}

// Run prints the card of each route. It fails after that if rows are missing.
func (c *settingsEffectsCommand) Run(ctx context.Context, env shell.Env) error {
	check := adminapi.SettingsCheck{All: true}
	if c.File != "" {
		text, source, err := (&settingsFile{c.File}).read(env)
		if err != nil {
			return err
		}
		check.Text, check.Source = &text, source
	}
	compute := c.askNode
	if c.File != "" && c.Config != "" && c.Admin == "" {
		compute = c.computeHere
	}
	rows, incomplete, err := compute(ctx, env, check)
	if err != nil {
		return err
	}
	err = c.Print(env, effectsTable{rows, incomplete != nil}, func(w io.Writer) error {
		preview.WriteTable(w, env, rows)
		return nil
	})
	if incomplete != nil {
		return fmt.Errorf("the table is not complete: %w", incomplete)
	}
	return err
}

// computeHere needs neither a node nor its secrets. incomplete says why rows are missing, or is nil.
func (c *settingsEffectsCommand) computeHere(ctx context.Context, env shell.Env, check adminapi.SettingsCheck) (rows []effects.Effect, incomplete, err error) {
	own, err := shell.Readable(config.LoadUnchecked(c.Config, env.Variables))
	if err != nil {
		return nil, nil, err
	}
	live, err := config.WithoutSecrets(own, check.Source, *check.Text)
	if err != nil {
		return nil, nil, err
	}
	rows, incomplete = config.Effects(ctx, nil, &live.Config)
	return rows, incomplete, nil
}

// askNode is like computeHere.
func (c *settingsEffectsCommand) askNode(ctx context.Context, env shell.Env, check adminapi.SettingsCheck) (rows []effects.Effect, incomplete, err error) {
	const cure = "save the settings with `sluice settings show`, and run `sluice settings effects FILE --config NODE.toml`"
	plan, err := adminclient.Fetch(ctx, &c.Flags, env, adminclient.NewRequest(adminapi.CheckSettings, check, adminclient.DefaultTimeout))
	if plan.EffectsPartial {
		incomplete = errors.New("the node has not finished it in time, or its log has the cause: " + cure)
	}
	return plan.Effects, incomplete, err
}
