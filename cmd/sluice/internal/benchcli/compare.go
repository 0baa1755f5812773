package benchcli

import (
	"errors"
	"fmt"
	"io"
	"os"

	"sluice/bench/compare"
	"sluice/bench/option"
	"sluice/cmd/sluice/internal/shell"
	"sluice/raftfsm/base/textfile"
)

type benchCompareCommand struct {
	Results         []string `arg:"" placeholder:"FILE" help:"Two JSON reports from bench run or bench/peers, the older one first. With --baseline, only one report."`
	Baseline        string   `placeholder:"FILE" help:"A stored report to compare with, instead of the first."`
	ThroughputBound float64  `default:"${benchThroughputBound}" help:"The lowest ratio of rates that passes (above 0, up to 1)."`
	LatencyBound    float64  `default:"${benchLatencyBound}" help:"The highest ratio of latencies that passes (1 or above)."`
	JSON            bool     `name:"json" help:"Print the comparison as JSON."`
}

// maxReport bounds what is read as a report.
const maxReport = 256 << 20

func readMeasured(path string) (*compare.Measured, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read a report: %w", err)
	}
	defer file.Close()
	data, err := io.ReadAll(io.LimitReader(file, maxReport))
	if err != nil {
		return nil, fmt.Errorf("read a report: %w", err)
	}
	if data, err = textfile.Decode(data); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	measured, err := compare.ReadMeasured(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return measured, nil
}

// Run compares, and fails if something is worse.
func (c *benchCompareCommand) Run(env shell.Env) error {
	paths := c.Results
	if c.Baseline != "" {
		paths = append([]string{c.Baseline}, paths...)
	}
	if len(paths) != 2 {
		return shell.Usagef("want two reports, or one with --baseline, not %d", len(paths))
	}
	first, err := readMeasured(paths[0])
	if err != nil {
		return err
	}
	second, err := readMeasured(paths[1])
	if err != nil {
		return err
	}
	comparison, err := compare.CompareMeasured(first, second, compare.Tolerance{Throughput: c.ThroughputBound, Latency: c.LatencyBound})
	if _, ok := errors.AsType[*option.Error](err); ok {
		return shell.Usagef("%s", err.Error())
	}
	if err != nil {
		return err
	}
	write := comparison.WriteText
	if c.JSON {
		write = comparison.WriteJSON
	}
	err = write(env.Stdout)
	if comparison.Worse {
		err = errors.Join(err, errors.New("some figures are worse than the bounds allow"))
	}
	return err
}
