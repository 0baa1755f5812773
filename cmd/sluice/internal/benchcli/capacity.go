package benchcli

import (
	"context"
	"errors"
	"time"

	"sluice/bench/capacity"
	"sluice/cmd/sluice/internal/shell"
)

type benchCapacityCommand struct {
	benchLoadFlags
	P99      time.Duration `name:"p99" default:"10ms" help:"Highest acceptable 99th percentile of latency."`
	Need     float64       `placeholder:"N" help:"Estimate how many nodes are needed for N requests a second."`
	Rounds   int           `default:"5" help:"Number of searches for the highest rate (1 to 100)."`
	Duration time.Duration `default:"2s" help:"How long each rate is tried (1s to 1h). Longer runs catch rarer problems."`
	Warmup   time.Duration `default:"500ms" help:"Unmeasured warm-up before each rate (0s to 10m)."`
}

// Run measures and prints what the cluster takes. It fails if that, or how many nodes are needed, is not known.
func (c *benchCapacityCommand) Run(ctx context.Context, env shell.Env) error {
	load, err := c.load(env)
	if err != nil {
		return err
	}
	switch {
	case c.P99 <= 0:
		return shell.Usagef("--p99: want more than 0s, not %v", c.P99)
	case c.Rounds == 0:
		return shell.Usagef("--rounds: want at least 1, not 0")
	case c.Need < 0:
		return shell.Usagef("--need: want more than 0, not %v", c.Need)
	}
	load.MaxP99, load.Rounds, load.Duration, load.Warmup = c.P99, c.Rounds, c.Duration, c.Warmup
	if c.Warmup == 0 {
		load.Warmup = -1
	}
	files, err := c.files()
	if err != nil {
		return err
	}
	defer files.discard()
	report, err := c.measure(ctx, env, load)
	if report == nil || len(report.Steps) == 0 && report.Max == nil {
		return err
	}
	if report.Max == nil {
		printNotes(env, report.Notes)
		return err
	}
	capacity, failed := capacity.Of(report, c.Need)
	if failed != nil {
		return errors.Join(err, failed)
	}
	return errors.Join(err, c.write(env.Stdout, files, capacity), capacity.Err())
}
