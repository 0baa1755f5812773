package benchcli

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"sluice/bench/load"
	"sluice/bench/stats"
	"sluice/cmd/sluice/internal/shell"
)

type benchRunCommand struct {
	benchLoadFlags
	Rate      []float64     `placeholder:"N" help:"Requests a second, sent without waiting for responses; each rate is one step (default: as fast as responses arrive)."`
	FindMax   bool          `help:"Look for the highest rate whose p99 stays under --p99, starting at --rate if given."`
	P99       time.Duration `name:"p99" placeholder:"DURATION" help:"Fail if the p99 is above this. With --find-max, the goal of the search (default: 10ms)."`
	Beside    string        `placeholder:"SCENARIO=N" help:"Measure each step alone and then alongside a closed loop of N connections of another scenario."`
	BesideP99 time.Duration `name:"beside-p99" placeholder:"DURATION" help:"Fail if the p99 with --beside is above this and above twice the p99 alone."`
	Duration  time.Duration `default:"${benchStep}" help:"Duration of each step (1s to 1h)."`
	Warmup    time.Duration `default:"${benchWarmup}" help:"Unmeasured warm-up before each step (0s to 10m)."`
	Rounds    int           `default:"1" help:"How often all steps, or the search of --find-max, are repeated (1 to 100); compare needs three or more."`
	Fsync     string        `placeholder:"TEXT" help:"For the report, if the target is not Sluice: whether it syncs its disks."`
}

// benchP99 is the bound of a search, unless one is given.
const benchP99 = 10 * time.Millisecond

// Run measures and prints the report. After an interruption it prints the partial report.
func (c *benchRunCommand) Run(ctx context.Context, env shell.Env) error {
	load, err := c.load(env)
	if err != nil {
		return err
	}
	if c.Rounds == 0 { // which means the default to the package
		return shell.Usagef("--rounds: want at least 1, not 0")
	}
	if c.P99 < 0 {
		return shell.Usagef("--p99: want more than 0s, not %v", c.P99)
	}
	load.Rates, load.Duration, load.Warmup, load.Rounds, load.Fsync = c.Rate, c.Duration, c.Warmup, c.Rounds, c.Fsync
	if load.Beside, err = parseBeside(c.Beside, c.BesideP99); err != nil {
		return err
	}
	if c.Warmup == 0 {
		load.Warmup = -1
	}
	if c.FindMax {
		if load.MaxP99 = c.P99; c.P99 == 0 {
			load.MaxP99 = benchP99
		}
	}
	files, err := c.files()
	if err != nil {
		return err
	}
	defer files.discard()
	report, err := c.measure(ctx, env, load)
	if report == nil {
		return err
	}
	if !c.FindMax {
		report.GoalMicros = float64(c.P99) / 1e3
	}
	if len(report.Steps) > 0 || c.JSON {
		err = errors.Join(err, c.write(env.Stdout, files, report))
	}
	if b := report.Beside; b != nil && b.Exceeded {
		err = errors.Join(err, fmt.Errorf("%s slows down %s more than allowed", b.Scenario, report.Scenario))
	}
	if c.P99 > 0 && !c.FindMax {
		switch verdict, text := report.Within(c.P99); verdict {
		case stats.Exceeded:
			err = errors.Join(err, errors.New(text))
		case stats.Unclear:
			fmt.Fprintf(env.Stderr, "sluice bench: %s\n", text)
		}
	}
	return err
}

// parseBeside reads SCENARIO=N and its bound; nil if there is none.
func parseBeside(text string, p99 time.Duration) (*load.Beside, error) {
	if text == "" {
		if p99 != 0 {
			return nil, shell.Usagef("--beside-p99: needs --beside")
		}
		return nil, nil
	}
	name, count, found := strings.Cut(text, "=")
	n, err := strconv.Atoi(count)
	if !found || err != nil || n < 1 {
		return nil, shell.Usagef("--beside: want SCENARIO=N, not %q", text)
	}
	if p99 < 0 {
		return nil, shell.Usagef("--beside-p99: want more than 0s, not %v", p99)
	}
	return &load.Beside{Scenario: name, Concurrency: n, P99Micros: float64(p99.Microseconds())}, nil
}
