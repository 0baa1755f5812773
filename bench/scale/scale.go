// Package scale measures Sluice on clusters that it starts on this machine. It needs Linux.
//
//   - [Keys] measures what a check costs as the number of keys in use grows, with and without revocations.
//   - [Limits] measures what a check costs if many owners have a rate, a quota or a balance.
//   - [Gateway] measures the gateway, compared with nginx.
//   - [Quotas] measures what a quota adds to a rate, for a busy key and at the first use of many keys.
//   - [Start] measures the start of a cluster that holds many keys.
//
// A machine's speed drifts. So a measurement alternates with its reference, and reports the median of the rounds' ratios. The
// client shares the machine with the servers, so CPU time is more reliable than throughput. bench/README.md explains the method.
package scale

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"sluice/bench/local"
	"sluice/bench/option"
	"sluice/bench/report"
	"sluice/bench/stats"
)

// Setup is what all measurements need. Its fields and those of the measurements have no defaults.
type Setup struct {
	Program string // the path of the sluice program that is measured
	// Variables are the nodes' environment. They override the settings that a measurement chooses.
	Variables []string
	// Organizations is how many organizations the keys are divided among. Each has one user.
	Organizations int
	Rounds        int
	// Command, Version and Commit describe the measuring program in the report.
	Command         []string
	Version, Commit string
	// Progress receives a line for each step.
	Progress func(doing string)
}

// Bounds of the options.
const (
	maxKeys   = 100_000_000
	maxNodes  = 9
	maxRounds = 1000
)

// check returns an *option.Error with all problems of the setup, and with those that more finds.
func (s *Setup) check(more func(wrong func(string, ...any))) error {
	var problems []error
	wrong := func(format string, args ...any) { problems = append(problems, fmt.Errorf(format, args...)) }
	option.CheckRange(wrong, "organizations", s.Organizations, 1, maxKeys)
	option.CheckRange(wrong, "rounds", s.Rounds, 1, maxRounds)
	more(wrong)
	if len(problems) > 0 {
		return option.NewError(errors.Join(problems...))
	}
	if runtime.GOOS != "linux" {
		return errors.New("this measurement reads /proc, so it needs Linux")
	}
	return nil
}

// checkNumbers calls wrong unless values has at least one element, and all are between 1 and most.
func checkNumbers(wrong func(string, ...any), name string, values []int, most int) {
	if len(values) == 0 {
		wrong("%s: want at least one number", name)
	}
	for _, v := range values {
		option.CheckRange(wrong, name, v, 1, most)
	}
}

// checkNames calls wrong unless values has at least one element, and all are known.
func checkNames(wrong func(string, ...any), name string, values []string, known ...string) {
	if len(values) == 0 || slices.ContainsFunc(values, func(v string) bool { return !slices.Contains(known, v) }) {
		wrong("%s: want %s, not %q", name, strings.Join(known, " or "), strings.Join(values, ","))
	}
}

func checkLoad(wrong func(string, ...any), connections int, duration time.Duration) {
	option.CheckRange(wrong, "concurrency", connections, 1, option.MaxConcurrency)
	option.CheckRange(wrong, "duration", duration, 100*time.Millisecond, time.Hour)
}

// ascending returns the values in order, each once.
func ascending(values []int) []int { return slices.Compact(slices.Sorted(slices.Values(values))) }

func (s *Setup) tell(format string, args ...any) { s.Progress(fmt.Sprintf(format, args...)) }

// cluster is a cluster in a temporary directory.
type cluster struct {
	*local.Cluster
	home string
}

// startCluster starts a cluster for so many keys in use, with further settings.
func (s *Setup) startCluster(ctx context.Context, nodes, keys int, settings ...string) (*cluster, error) {
	return s.start(ctx, local.ClusterConfig{Nodes: nodes, Keys: keys, Variables: settings})
}

// start completes cfg from the setup, and starts that cluster.
func (s *Setup) start(ctx context.Context, cfg local.ClusterConfig) (*cluster, error) {
	home, err := os.MkdirTemp("", "sluice-bench-")
	if err != nil {
		return nil, fmt.Errorf("make a directory: %w", err)
	}
	cfg.Program, cfg.Dir, cfg.Organizations = s.Program, filepath.Join(home, "dev"), s.Organizations
	cfg.Variables = slices.Concat(cfg.Variables, s.Variables)
	started, err := local.StartCluster(ctx, cfg)
	if err != nil {
		os.RemoveAll(home)
		return nil, err
	}
	return &cluster{started, home}, nil
}

// close stops the cluster and removes its data.
func (c *cluster) close() {
	c.Stop()
	os.RemoveAll(c.home)
}

// memory returns the memory of the node that uses most.
func (c *cluster) memory() (m Memory) {
	for _, pid := range c.Pids {
		used := local.UsageOf(pid)
		m = m.max(Memory{used.Private, used.Resident})
	}
	return m
}

// Memory is the memory of one node, in bytes.
type Memory struct {
	Private  int64 `json:"private_bytes"`  // without mapped files
	Resident int64 `json:"resident_bytes"` // with mapped files
}

func (m Memory) max(other Memory) Memory {
	return Memory{max(m.Private, other.Private), max(m.Resident, other.Resident)}
}

// Sample is one load of one server.
type Sample struct {
	Requests int64   `json:"requests"`          // that were admitted or refused
	Refused  int64   `json:"refused,omitempty"` // only for [Limits]; otherwise a refusal counts as failed
	Failed   int64   `json:"failed"`
	Rate     float64 `json:"throughput"`
	P99      float64 `json:"p99_us"`
	CPU      float64 `json:"cpu_us"` // of all the server's processes, for each of Requests
}

func cpuOf(s Sample) float64  { return s.CPU }
func rateOf(s Sample) float64 { return s.Rate }
func p99Of(s Sample) float64  { return s.P99 }

// spread returns the median, the least and the greatest value of a figure.
func spread(samples []Sample, figure func(Sample) float64) stats.Spread {
	var values []float64
	for _, s := range samples {
		values = append(values, figure(s))
	}
	return stats.SpreadOf(values)
}

// ratio returns the spread of a figure of a, divided by the figure of b in the same round.
func ratio(a, b []Sample, figure func(Sample) float64) stats.Spread {
	var values []float64
	for i := range min(len(a), len(b)) {
		if under := figure(b[i]); under > 0 {
			values = append(values, figure(a[i])/under)
		}
	}
	return stats.SpreadOf(values)
}

// Header begins every report.
type Header struct {
	Kind       string            `json:"kind"`
	Schema     int               `json:"schema"`
	Provenance report.Provenance `json:"provenance"`
	Measured   string            `json:"measured"` // the version of the program that was measured
	Notes      []string          `json:"notes,omitempty"`
	// Requests got an expected answer, and Failed did not. Failure describes one of those.
	Requests int64  `json:"requests"`
	Failed   int64  `json:"failed"`
	Failure  string `json:"failure,omitempty"`
}

func (s *Setup) header(ctx context.Context, kind string) Header {
	return Header{
		Kind: kind, Schema: report.SchemaReport, Provenance: report.NewProvenance(s.Command, s.Version, s.Commit),
		Measured: local.VersionOf(ctx, s.Program, "version"),
	}
}

// sample counts a load's requests, and returns its figures.
func (h *Header) sample(r local.Result, cpu time.Duration) Sample {
	h.Requests, h.Failed = h.Requests+r.Good, h.Failed+r.Failed
	if r.Failed > 0 {
		h.Failure = r.Failure
	}
	return Sample{Requests: r.Good, Refused: r.Refused, Failed: r.Failed, Rate: r.Rate(), P99: float64(r.P99.Microseconds()), CPU: r.MicrosEach(cpu)}
}

// measure runs a load, and charges it with the processor time that these processes use meanwhile.
func (h *Header) measure(pids []int, load func() (local.Result, error)) (Sample, error) {
	before := local.UsageOf(pids...).CPU
	result, err := load()
	if err != nil {
		return Sample{}, err
	}
	return h.sample(result, local.UsageOf(pids...).CPU-before), nil
}

// err returns an error if more than 1 % of the requests failed. The figures would then describe other work than intended.
func (h *Header) err() error {
	if 100*h.Failed > h.Requests+h.Failed {
		return errors.New(h.failures())
	}
	return nil
}

func (h *Header) failures() string {
	return fmt.Sprintf("%s of %s requests failed, for example with %s", report.Count(h.Failed), report.Count(h.Requests+h.Failed), h.Failure)
}
