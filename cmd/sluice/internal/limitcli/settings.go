package limitcli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"sluice/authapi/web"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/preview"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// SettingsCommand is `sluice settings`.
type SettingsCommand struct {
	Show     settingsShowCommand     `cmd:"" help:"Print the live settings in force, ready to edit and apply."`
	Diff     settingsDiffCommand     `cmd:"" help:"Check a file and say what applying it would change."`
	Effects  settingsEffectsCommand  `cmd:"" help:"Print who gets in at each route, which limits count them, and what they pay."`
	Apply    settingsApplyCommand    `cmd:"" help:"Replace all live settings with a file: limits, plans, policies, routes, scopes, issuers, redirect targets."`
	History  settingsHistoryCommand  `cmd:"" help:"List the versions that are kept."`
	Rollback settingsRollbackCommand `cmd:"" help:"Restore the settings of an earlier version, as a new version."`
}

type settingsShowCommand struct {
	Version *uint64 `placeholder:"NUMBER" help:"Show only the text that was applied as this version."`
	adminclient.Flags
}

// Run prints the document alone to standard output, so that it can be changed and applied. Remarks go to standard error.
func (c *settingsShowCommand) Run(ctx context.Context, env shell.Env) error {
	call := adminapi.GetSettings
	if c.Version != nil {
		call = adminapi.GetSettingsVersion.For(strconv.FormatUint(*c.Version, 10))
	}
	req := adminclient.NewRequest(call, nil, adminclient.DefaultTimeout)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, s adminapi.Settings) error {
		fmt.Fprintln(env.Stderr, versionText(s.SettingsVersion))
		if s.Problem != "" {
			fmt.Fprintf(env.Stderr, "! the node refuses all requests, because it cannot run the newest version: %s\n", s.Problem)
		}
		// w would escape the carriage returns of a file from Windows, and the output could not be applied again.
		_, err := io.WriteString(w, strings.ReplaceAll(cmp.Or(s.InForce, s.Text), "\r\n", "\n"))
		return err
	})
}

// versionText is a version in a line.
func versionText(v adminapi.SettingsVersion) string {
	if v.AppliedAt == nil {
		return "version 0: nothing was applied, and each node uses its own configuration"
	}
	text := fmt.Sprintf("version %d, applied %s", v.Version, v.AppliedAt.Format(time.RFC3339))
	if v.Address != "" {
		text += " from " + v.Address
	}
	if v.Restores != nil {
		text += fmt.Sprintf(", brought version %d back", *v.Restores)
	}
	return text
}

// settingsFile is a document of settings.
type settingsFile struct {
	File string `arg:"" help:"TOML file that replaces all live settings. Begin with the output of 'sluice settings show'. '-' is standard input."`
}

// maxSettingsFile bounds what is read. It is more than any settings may have, which the node refuses.
const maxSettingsFile = 1 << 20

// read returns the text and what to call it.
func (f *settingsFile) read(env shell.Env) (text, source string, err error) {
	data, source, err := shell.ReadText(env, f.File, maxSettingsFile)
	if err != nil {
		return "", "", err
	}
	if len(source) > 200 {
		source = "…" + strings.ToValidUTF8(source[len(source)-197:], "")
	}
	return string(data), source, nil
}

type settingsDiffCommand struct {
	settingsFile
	adminclient.Flags
}

// Run says what would change.
func (c *settingsDiffCommand) Run(ctx context.Context, env shell.Env) error {
	text, source, err := c.read(env)
	if err != nil {
		return err
	}
	req := adminclient.NewRequest(adminapi.CheckSettings, adminapi.SettingsCheck{Text: &text, Source: source}, adminclient.DefaultTimeout)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, plan adminapi.SettingsPlan) error {
		preview.Write(w, env, &plan)
		if plan.NeedsPrune {
			shell.Warn(env, "applying this needs --prune, or a yes at the terminal")
		}
		return nil
	})
}

// needAnswer refuses early if nobody could be asked. The settings never change without a yes.
func needAnswer(env shell.Env, flags *adminclient.Flags, stdinTaken bool) error {
	canAsk := env.Terminal && !stdinTaken
	if !flags.Yes && !canAsk {
		return shell.Usagef("--yes is needed because standard input is not available as a terminal; `sluice settings diff` shows what a file would change")
	}
	return nil
}

type settingsApplyCommand struct {
	settingsFile
	Prune bool `help:"Remove the live sections, routes, policies, plans and issuers that the file leaves out. --yes alone refuses that."`
	adminclient.Flags
}

// Run shows what will change, asks, and applies what was shown. If other settings were applied meanwhile, nothing happens.
func (c *settingsApplyCommand) Run(ctx context.Context, env shell.Env) error {
	if err := needAnswer(env, &c.Flags, c.File == "-"); err != nil {
		return err
	}
	text, source, err := c.read(env)
	if err != nil {
		return err
	}
	return change(ctx, env, &c.Flags, adminapi.SettingsCheck{Text: &text, Source: source}, "Apply this",
		func(ctx context.Context, client *adminclient.Client, plan *adminapi.SettingsPlan) (adminapi.SettingsApplied, error) {
			put := adminapi.SettingsPut{Text: &text, Source: source, ExpectedVersion: &plan.Version}
			put.Prune = plan.NeedsPrune && (c.Prune || client.Asks())
			return adminclient.Call(ctx, client, adminapi.PutSettings, put)
		})
}

type settingsRollbackCommand struct {
	Version uint64 `arg:"" help:"The version to restore. With 0, each node uses its own configuration."`
	adminclient.Flags
}

// Run works like apply, with the text of an earlier version.
func (c *settingsRollbackCommand) Run(ctx context.Context, env shell.Env) error {
	if err := needAnswer(env, &c.Flags, false); err != nil {
		return err
	}
	question := fmt.Sprintf("Bring version %d back", c.Version)
	return change(ctx, env, &c.Flags, adminapi.SettingsCheck{Version: &c.Version}, question,
		func(ctx context.Context, client *adminclient.Client, plan *adminapi.SettingsPlan) (adminapi.SettingsApplied, error) {
			return adminclient.Call(ctx, client, adminapi.RollBackSettings, adminapi.SettingsRollback{Version: &c.Version, ExpectedVersion: &plan.Version})
		})
}

// change checks, shows, asks and does. The time that the operator takes for the answer does not count.
func change(ctx context.Context, env shell.Env, flags *adminclient.Flags, check adminapi.SettingsCheck, question string,
	do func(ctx context.Context, client *adminclient.Client, plan *adminapi.SettingsPlan) (adminapi.SettingsApplied, error)) error {
	client, ctx, cancel, err := flags.Begin(ctx, env, adminclient.DefaultTimeout)
	if err != nil {
		return err
	}
	defer cancel()
	plan, err := adminclient.Call(ctx, client, adminapi.CheckSettings, check)
	if err != nil {
		return err
	}
	shown := env.Stdout
	if flags.Output == "json" {
		shown = env.Stderr
	}
	preview.Write(shell.Escaping(shown), env, &plan)
	out := adminapi.SettingsApplied{SettingsPlan: plan}
	if plan.NeedsPrune {
		question = "Remove what the last warning names, and apply this"
	}
	if !plan.Same {
		if err := client.Confirm(ctx, fmt.Sprintf("%s as version %d?", question, plan.Version+1)); err != nil {
			return err
		}
		out, err = do(ctx, client, &plan)
		if refusal, ok := errors.AsType[*web.AdminProblem](err); ok && refusal.Status == http.StatusConflict {
			// An equal command may have come first, as when a playbook runs on all nodes.
			if now, checkErr := adminclient.Call(ctx, client, adminapi.CheckSettings, check); checkErr == nil && now.Same {
				fmt.Fprintln(env.Stderr, "sluice: another command has applied the same settings in the meantime")
				out, err = adminapi.SettingsApplied{SettingsPlan: now}, nil
			}
		}
		if err != nil {
			return err
		}
	}
	return flags.Print(env, out, func(w io.Writer) error {
		for _, note := range out.Notes {
			if !slices.Contains(plan.Notes, note) && !preview.IsRow(&out.SettingsPlan, note) { // the others were shown
				fmt.Fprintf(w, "! %s\n", note)
			}
		}
		if out.Applied || out.Version > plan.Version {
			fmt.Fprintf(w, "version %d is in force\n", out.Version)
		}
		return nil
	})
}

type settingsHistoryCommand struct {
	adminclient.Flags
}

// Run lists the versions, the newest first.
func (c *settingsHistoryCommand) Run(ctx context.Context, env shell.Env) error {
	req := adminclient.NewRequest(adminapi.ListSettingsVersions, nil, adminclient.DefaultTimeout)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, list adminapi.SettingsVersions) error {
		table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
		fmt.Fprintln(table, "VERSION\tAPPLIED\tFROM\tBYTES\tRESTORES\tSHA256")
		for _, v := range list.Data {
			applied, restores := "-", "-"
			if v.AppliedAt != nil {
				applied = v.AppliedAt.Format(time.RFC3339)
			}
			if v.Restores != nil {
				restores = strconv.FormatUint(*v.Restores, 10)
			}
			fmt.Fprintf(table, "%d\t%s\t%s\t%d\t%s\t%.12s\n", v.Version, applied, shell.OrDash(v.Address), v.Bytes, restores, v.SHA256)
		}
		return table.Flush()
	})
}
