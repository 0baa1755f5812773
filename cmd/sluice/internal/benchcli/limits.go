package benchcli

import (
	"context"
	"time"

	"github.com/alecthomas/kong"

	"sluice/bench/scale"
	"sluice/cmd/sluice/internal/shell"
)

// runLimits is `sluice bench keys --limit`. Its runs are long enough to include a recording of usage, so by default there are fewer.
func (c *benchKeysCommand) runLimits(ctx context.Context, env shell.Env, line *kong.Context) error {
	limits := scale.Limits{
		Cases: c.Limit, Sizes: []int{50_000}, Nodes: []int{3}, Distributions: []string{"uniform"}, Connections: c.Concurrency,
		Duration: 6 * time.Minute,
	}
	rounds := 1
	for _, given := range line.Path {
		if given.Flag == nil {
			continue
		}
		switch name := given.Flag.Name; name {
		case "keys":
			limits.Sizes = c.Keys
		case "nodes":
			limits.Nodes = c.Nodes
		case "distribution":
			limits.Distributions = c.Distribution
		case "duration":
			limits.Duration = c.Duration
		case "rounds":
			rounds = c.Rounds
		case "revoke", "revocations", "credential":
			return shell.Usagef("--%s: has no effect with --limit; leave one of them out", name)
		}
	}
	return c.run(ctx, env, rounds, func(ctx context.Context, setup scale.Setup) (benchReport, error) {
		limits.Setup = setup
		report, err := limits.Run(ctx)
		if report == nil || len(report.Rows) == 0 {
			return nil, err
		}
		return report, err
	})
}
