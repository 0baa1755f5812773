// Package benchcli holds the commands of `sluice bench`. They turn flags into the measurements of package bench, and write the reports.
//
// A flag that would have no effect is a usage error. A report's files are checked before the measurement begins.
package benchcli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"sluice/bench/accuracy"
	"sluice/bench/balances"
	"sluice/bench/compare"
	"sluice/bench/load"
	"sluice/bench/option"
	"sluice/bench/report"
	"sluice/cmd/sluice/internal/shell"
)

// Command is `sluice bench`.
type Command struct {
	Run      benchRunCommand      `cmd:"" group:"Measure your cluster:" help:"Measure the throughput and latency of a running cluster."`
	Capacity benchCapacityCommand `cmd:"" group:"Measure your cluster:" help:"Measure how many requests a second a running cluster handles, and how many nodes a higher rate needs."`
	Accuracy benchAccuracyCommand `cmd:"" group:"Measure your cluster:" help:"Find out whether a running cluster ever exceeds a limit or a balance, or wastes it."`
	Compare  benchCompareCommand  `cmd:"" group:"Measure your cluster:" help:"Compare two reports, and fail if the second is worse."`

	Keys    benchKeysCommand    `cmd:"" group:"Measure Sluice itself, on this machine:" help:"Start clusters on this machine, and measure what a check costs as the number of keys in use grows."`
	Gateway benchGatewayCommand `cmd:"" group:"Measure Sluice itself, on this machine:" help:"Start a node on this machine, and compare its gateway with nginx."`
	Quotas  benchQuotasCommand  `cmd:"" group:"Measure Sluice itself, on this machine:" help:"Start clusters on this machine, and measure what a quota adds to a rate."`
	Start   benchStartCommand   `cmd:"" group:"Measure Sluice itself, on this machine:" help:"Measure how long a node with many keys takes to start, and its memory and disk."`
	Floor   benchFloorCommand   `cmd:"" group:"Measure Sluice itself, on this machine:" help:"Serve empty responses, as a baseline for measurements."`
}

type benchAccuracyCommand struct {
	benchClusterFlags
	Limit        []int64       `placeholder:"3,10,100,1000" help:"Limits to try (1 to 1000000), each with separate keys."`
	Window       *int64        `type:"seconds" placeholder:"${benchWindow}" help:"Window of the limits, in seconds or as a duration (1 to 3600)."`
	Algorithm    string        `enum:"sliding_window,fixed_window,token_bucket" default:"sliding_window" help:"The cluster's limits.api_key.algorithm: sliding_window, fixed_window or token_bucket. With --admin alone, the bench detects it."`
	Patterns     []string      `placeholder:"NAME" help:"Patterns to run: ${benchPatterns} (default: all)."`
	Requests     int           `placeholder:"N" help:"Requests in a burst (1 to 200000; default: 1500 or 1.5 times the limit, whichever is more)."`
	Concurrency  int           `default:"${benchConcurrency}" help:"Requests in flight (1 to 4096)."`
	Duration     time.Duration `default:"${benchDuration}" help:"Duration of a sustained attack, and of the loads of the trials flood, busy and slots (1s to 10m)."`
	After        time.Duration `default:"${benchAfter}" help:"How long a refused client keeps trying before unused limit counts as wasted (100ms to 1m)."`
	Timeout      time.Duration `default:"${benchTimeout}" help:"Timeout for one request (10ms to 1m)."`
	ClockSkew    time.Duration `placeholder:"DURATION" default:"-1s" help:"How far the clocks of the nodes and of this program may differ (default: 0s on this machine, otherwise 1s)."`
	Deadline     time.Duration `default:"1h" help:"Timeout for the whole measurement."`
	Key          string        `placeholder:"KEY" env:"BENCH_API_KEY" help:"Measure this API key with its current limit, instead of creating keys."`
	Token        string        `placeholder:"JWT" env:"BENCH_TOKEN" help:"Create the keys with this access token, instead of a new account."`
	Organization string        `placeholder:"ID" help:"Organization to create the keys in (default: the token's)."`
	Seed         uint64        `placeholder:"N" help:"Random seed (default: chosen automatically)."`
	benchTrialFlags
	benchReportFlags
}

// Variables are what the help takes from the package bench.
func Variables() kong.Vars {
	var names []string
	for _, p := range accuracy.Patterns() {
		names = append(names, p.Name)
	}
	var scenarios []string
	for _, s := range load.Scenarios() {
		scenarios = append(scenarios, s.Name)
	}
	return kong.Vars{
		"benchTargets": strings.Join(benchDefaultTargets, ","),
		"benchTrials":  strings.Join(balances.Names(), ", "), "benchUpstream": benchDefaultUpstream,
		"benchPatterns": strings.Join(names, ", "), "benchWindow": strconv.FormatInt(accuracy.DefaultWindow, 10),
		"benchConcurrency": strconv.Itoa(accuracy.DefaultConcurrency), "benchDuration": accuracy.DefaultDuration.String(),
		"benchScenarios": strings.Join(scenarios, ", "), "benchStep": load.DefaultStep.String(), "benchWarmup": load.DefaultWarmup.String(),
		"benchConnections": strconv.Itoa(load.DefaultConnections), "benchUsers": strconv.Itoa(load.DefaultUsers),
		"benchKeys": strconv.Itoa(load.DefaultKeys), "benchZipf": strconv.FormatFloat(load.DefaultZipfExponent, 'f', -1, 64), "benchPath": load.DefaultPath,
		"benchAddresses":       strconv.Itoa(load.DefaultAddresses),
		"benchThroughputBound": strconv.FormatFloat(compare.DefaultThroughputBound, 'f', -1, 64),
		"benchLatencyBound":    strconv.FormatFloat(compare.DefaultLatencyBound, 'f', -1, 64),
		"benchAfter":           accuracy.DefaultAfter.String(), "benchTimeout": option.DefaultTimeout.String(),
	}
}

// Run measures and prints the report. After an interruption it prints the partial report.
func (c *benchAccuracyCommand) Run(ctx context.Context, env shell.Env) error {
	if c.Deadline < time.Second || c.Deadline > 24*time.Hour {
		return shell.Usagef("--deadline: want 1s to 24h, not %v", c.Deadline)
	}
	if c.Requests < 0 {
		return shell.Usagef("--requests: want 1 to %d, not %d", accuracy.MaxRequests, c.Requests)
	}
	if c.Key != "" && (c.Limit != nil || c.Window != nil) {
		return shell.Usagef("--limit and --window: are for new keys; --key has its own limit")
	}
	if err := c.checkTrialFlags(); err != nil {
		return err
	}
	if c.Limit == nil {
		c.Limit = []int64{3, 10, 100, 1000}
	}
	var err error
	window := givenTo(&err, "window", c.Window)
	if err != nil {
		return err
	}
	files, err := c.files()
	if err != nil {
		return err
	}
	defer files.discard()
	ctx, stop := untilStopped(ctx)
	defer stop()
	ctx, cancel := context.WithTimeoutCause(ctx, c.Deadline, fmt.Errorf("not done within %v", c.Deadline))
	defer cancel()
	cluster, err := c.cluster(ctx, env)
	if err != nil {
		return err
	}
	if c.Trials != nil {
		return c.runTrials(ctx, env, cluster, files)
	}
	measurement := accuracy.Accuracy{
		Targets: cluster.targets, APIHost: cluster.apiHost, Trust: cluster.trust, Operators: cluster.operators,
		Limits: c.Limit, Window: window, Fixed: c.Algorithm == "fixed_window", Tokens: c.Algorithm == "token_bucket", Patterns: c.Patterns,
		Requests: c.Requests, Concurrency: c.Concurrency, Duration: c.Duration, After: c.After, Timeout: c.Timeout,
		ClockSkew: c.ClockSkew, Key: c.Key, Token: c.Token, Organization: c.Organization, Seed: c.Seed, Version: env.Build.Version,
		Command: report.WithoutSecrets(slices.Concat([]string{"sluice"}, env.Args)), Commit: env.Build.Commit,
		Progress: func(p accuracy.Progress) {
			if p.Doing != "" {
				fmt.Fprintf(c.progress(env), "sluice bench: %s\n", p.Doing)
			}
		},
	}
	report, err := measurement.Run(ctx)
	if _, ok := errors.AsType[*option.Error](err); ok {
		return shell.Usagef("%s", err.Error())
	}
	if len(report.Results) > 0 || c.JSON {
		err = errors.Join(err, c.write(env.Stdout, files, report))
	} else {
		printNotes(env, report.Notes)
	}
	return errors.Join(err, report.Err())
}
