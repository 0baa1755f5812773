package benchcli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/alecthomas/kong"

	"sluice/bench/option"
	"sluice/bench/scale"
	"sluice/cmd/sluice/internal/shell"
)

// benchScaleFlags are those of the commands that start their own clusters.
type benchScaleFlags struct {
	Organizations int    `default:"1" help:"Number of organizations that the keys are divided among. Each has one user."`
	Sluice        string `placeholder:"FILE" help:"The sluice binary to measure, such as an older release (default: this one)."`
	benchReportFlags
}

// run runs a measurement and writes its report. measure returns nil if there is nothing to report.
func (f *benchScaleFlags) run(ctx context.Context, env shell.Env, rounds int, measure func(context.Context, scale.Setup) (benchReport, error)) error {
	program := f.Sluice
	if program == "" {
		var err error
		if program, err = os.Executable(); err != nil {
			return fmt.Errorf("find this program: %w", err)
		}
	}
	files, err := f.files()
	if err != nil {
		return err
	}
	defer files.discard()
	ctx, stop := untilStopped(ctx)
	defer stop()
	report, err := measure(ctx, scale.Setup{
		Program: program, Variables: env.Variables, Organizations: f.Organizations, Rounds: rounds,
		Command: slices.Concat([]string{"sluice"}, env.Args), Version: env.Build.Version, Commit: env.Build.Commit,
		Progress: func(doing string) { fmt.Fprintf(f.progress(env), "sluice bench: %s\n", doing) },
	})
	if options, ok := errors.AsType[*option.Error](err); ok {
		return shell.Usagef("%s", options.Error())
	}
	if report == nil {
		return err
	}
	return errors.Join(err, f.write(env.Stdout, files, report))
}

type benchKeysCommand struct {
	Keys         []int         `default:"100,10000,100000,300000,1000000" placeholder:"N" help:"Numbers of keys or tokens in use (default: ${default})."`
	Nodes        []int         `default:"1,3" placeholder:"N" help:"Sizes of the clusters (1 to 9; default: ${default})."`
	Distribution []string      `default:"uniform,zipf" placeholder:"NAME" help:"Distributions of keys over requests (default: ${default})."`
	Limit        []string      `placeholder:"LIMITS" help:"Give each key an owner, and measure each of these limits by owner on a new cluster: for example none,100/minute+100000/month,5000/balance. The defaults are then 50000 keys, 3 nodes, uniform, and 1 round of 6m."`
	Revoke       []string      `default:"none,keys" placeholder:"WHAT" help:"What other organizations revoke meanwhile: none, keys or sessions. Each gives a row (default: ${default})."`
	Revocations  int           `default:"20" help:"Revocations a second (1 to 1000)."`
	Credential   string        `enum:"keys,tokens" default:"keys" help:"What the requests carry: keys, or tokens for access tokens."`
	Concurrency  int           `default:"${benchConnections}" help:"Requests in flight, at all nodes together (1 to 4096)."`
	Rounds       int           `default:"5" help:"Rounds of each row (1 to 1000)."`
	Duration     time.Duration `default:"5s" help:"Duration of a row's load in one round (100ms to 1h)."`
	benchScaleFlags
}

// Run measures and prints the report. After an interruption it prints the rows that are complete.
func (c *benchKeysCommand) Run(ctx context.Context, env shell.Env, line *kong.Context) error {
	if c.Limit != nil {
		return c.runLimits(ctx, env, line)
	}
	return c.run(ctx, env, c.Rounds, func(ctx context.Context, setup scale.Setup) (benchReport, error) {
		report, err := (&scale.Keys{
			Setup: setup, Credential: c.Credential, Sizes: c.Keys, Nodes: c.Nodes, Distributions: c.Distribution, Revoke: c.Revoke,
			Revocations: c.Revocations, Connections: c.Concurrency, Duration: c.Duration,
		}).Run(ctx)
		if report == nil || len(report.Rows) == 0 {
			return nil, err
		}
		return report, err
	})
}

type benchGatewayCommand struct {
	Keys        int           `default:"${benchKeys}" help:"Number of keys in use."`
	Concurrency int           `default:"${benchConnections}" help:"Requests in flight (1 to 4096)."`
	Rounds      int           `default:"5" help:"Number of rounds (1 to 1000)."`
	Duration    time.Duration `default:"3s" help:"Duration of one server's load in one round (100ms to 1h)."`
	benchScaleFlags
}

// Run measures and prints the report.
func (c *benchGatewayCommand) Run(ctx context.Context, env shell.Env) error {
	return c.run(ctx, env, c.Rounds, func(ctx context.Context, setup scale.Setup) (benchReport, error) {
		report, err := (&scale.Gateway{Setup: setup, Keys: c.Keys, Connections: c.Concurrency, Duration: c.Duration}).Run(ctx)
		if report == nil {
			return nil, err
		}
		return report, err
	})
}

type benchQuotasCommand struct {
	Keys        int           `default:"100000" help:"Number of keys that use their quota for the first time."`
	Nodes       int           `default:"3" help:"Size of the clusters (1 to 9)."`
	Concurrency int           `default:"${benchConnections}" help:"Requests in flight, at all nodes together (1 to 4096)."`
	Rounds      int           `default:"5" help:"Rounds with one busy key (1 to 1000)."`
	Duration    time.Duration `default:"3s" help:"Duration of one cluster's load in one round (100ms to 1h)."`
	benchScaleFlags
}

// Run measures and prints the report.
func (c *benchQuotasCommand) Run(ctx context.Context, env shell.Env) error {
	return c.run(ctx, env, c.Rounds, func(ctx context.Context, setup scale.Setup) (benchReport, error) {
		report, err := (&scale.Quotas{Setup: setup, Keys: c.Keys, Nodes: c.Nodes, Connections: c.Concurrency, Duration: c.Duration}).Run(ctx)
		if report == nil {
			return nil, err
		}
		return report, err
	})
}

type benchStartCommand struct {
	Keys   []int `default:"10000,100000,1000000" placeholder:"N" help:"Numbers of stored keys (default: ${default})."`
	Nodes  int   `default:"1" help:"Size of the cluster (1 to 9)."`
	Rounds int   `default:"3" help:"Starts with each number of keys (1 to 1000)."`
	benchScaleFlags
}

// Run measures and prints the report. After an interruption it prints the rows that are complete.
func (c *benchStartCommand) Run(ctx context.Context, env shell.Env) error {
	return c.run(ctx, env, c.Rounds, func(ctx context.Context, setup scale.Setup) (benchReport, error) {
		report, err := (&scale.Start{Setup: setup, Sizes: c.Keys, Nodes: c.Nodes}).Run(ctx)
		if report == nil || len(report.Rows) == 0 {
			return nil, err
		}
		return report, err
	})
}
