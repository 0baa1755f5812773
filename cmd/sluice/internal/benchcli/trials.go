package benchcli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"sluice/bench/balances"
	"sluice/bench/option"
	"sluice/bench/report"
	"sluice/cmd/sluice/internal/shell"
)

const benchDefaultUpstream = "127.0.0.1:9777"

// benchTrialFlags make `sluice bench accuracy` check balances and slots.
type benchTrialFlags struct {
	Trials       []string `placeholder:"NAME" help:"Check balances and slots instead of rates: ${benchTrials}, or all. Needs the settings in docs/reference/trials.md."`
	Upstream     string   `placeholder:"${benchUpstream}" help:"Address on which the trials serve the upstream of their routes."`
	FaultCommand string   `placeholder:"FILE" help:"Program that causes the trials' faults. Its arguments are kill, cut-power, start or remove, and a target."`
}

// checkTrialFlags refuses flags that would have no effect.
func (c *benchAccuracyCommand) checkTrialFlags() error {
	switch {
	case c.Trials == nil && c.Upstream+c.FaultCommand != "":
		return shell.Usagef("--upstream and --fault-command: need --trials")
	case c.Trials != nil && (c.Limit != nil || c.Window != nil || c.Patterns != nil || c.Requests != 0 || c.Key != "" || c.Seed != 0):
		return shell.Usagef("--limit, --window, --patterns, --requests, --key and --seed: cannot be used with --trials")
	}
	return nil
}

func (c *benchAccuracyCommand) runTrials(ctx context.Context, env shell.Env, cluster benchCluster, files *benchFiles) error {
	trials := balances.Trials{
		Targets: cluster.targets, APIHost: cluster.apiHost, Trust: cluster.trust, Operators: cluster.operators,
		Names: c.Trials, Token: c.Token, Organization: c.Organization,
		Upstream: cmp.Or(c.Upstream, benchDefaultUpstream), Duration: c.Duration, Connections: c.Concurrency, Timeout: c.Timeout,
		Provenance: report.NewProvenance(report.WithoutSecrets(slices.Concat([]string{"sluice"}, env.Args)), env.Build.Version, env.Build.Commit),
		Progress:   func(doing string) { fmt.Fprintf(env.Stderr, "sluice bench: %s\n", doing) },
	}
	if c.FaultCommand != "" {
		if _, err := exec.LookPath(c.FaultCommand); err != nil {
			return shell.Usagef("--fault-command: %v", err)
		}
		trials.Fault = func(ctx context.Context, action balances.Action, target string) error {
			command := exec.CommandContext(ctx, c.FaultCommand, string(action), target)
			command.Stdout, command.Stderr, command.WaitDelay = env.Stderr, env.Stderr, time.Second
			return command.Run()
		}
	}
	report, err := trials.Run(ctx)
	if options, ok := errors.AsType[*option.Error](err); ok {
		return shell.Usagef("%s", options.Error())
	}
	if report == nil {
		return err
	}
	if failures := report.Failures(); failures != nil {
		err = errors.Join(err, fmt.Errorf("these checks have failed: %s", strings.Join(failures, "; ")))
	}
	return errors.Join(err, c.write(env.Stdout, files, report))
}
