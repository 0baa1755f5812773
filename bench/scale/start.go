package scale

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"syscall"
	"time"

	"sluice/bench/apiclient"
	"sluice/bench/local"
	"sluice/bench/option"
	"sluice/bench/report"
	"sluice/bench/stats"
)

// Start measures how long a cluster with many keys takes to start, and how much memory and disk a node needs afterwards. One
// cluster grows through all sizes. At each size it is started again once in each round.
type Start struct {
	Setup
	Sizes []int // numbers of stored keys
	Nodes int
}

// StartReport is the result of [Start].
type StartReport struct {
	Header
	Nodes         int        `json:"nodes"`
	Organizations int        `json:"organizations"`
	Rows          []StartRow `json:"rows"`
}

// StartRow is one number of keys.
type StartRow struct {
	Size          int     `json:"keys"`
	ImportSeconds float64 `json:"import_seconds"` // including the imports of the smaller sizes
	// Seconds has the time until all nodes were ready, for each round.
	Seconds []float64 `json:"start_seconds"`
	Memory  Memory    `json:"memory"`     // of the idle node that uses most, in the round in which it uses most
	Disk    int64     `json:"disk_bytes"` // of the first node, including its log and snapshots
}

// Run measures every size. After an error or an interruption, it returns the rows that are complete.
func (s *Start) Run(ctx context.Context) (*StartReport, error) {
	if err := s.check(func(wrong func(string, ...any)) {
		checkNumbers(wrong, "keys", s.Sizes, maxKeys)
		option.CheckRange(wrong, "nodes", s.Nodes, 1, maxNodes)
	}); err != nil {
		return nil, err
	}
	r := &StartReport{Header: s.header(ctx, "start"), Nodes: s.Nodes, Organizations: s.Organizations}
	c, err := s.startCluster(ctx, s.Nodes, 0)
	if err != nil {
		return nil, err
	}
	defer c.close()
	var importing time.Duration
	for _, size := range ascending(s.Sizes) {
		s.tell("adding %s keys", count(size-c.Imported))
		began := time.Now()
		if err := c.ImportKeys(ctx, size); err != nil {
			return r, err
		}
		importing += time.Since(began)
		row := StartRow{Size: size, ImportSeconds: importing.Seconds()}
		for range s.Rounds {
			if err := s.measureRound(ctx, r, &row, c); err != nil {
				return r, err
			}
		}
		if row.Disk, err = diskUsage(c.NodePath(0)); err != nil {
			return r, err
		}
		r.Rows = append(r.Rows, row)
	}
	return r, r.err()
}

// measureRound stops the cluster and starts it again. Every node must then accept the newest key.
func (s *Start) measureRound(ctx context.Context, r *StartReport, row *StartRow, c *cluster) error {
	c.Stop()
	began := time.Now()
	if err := c.Start(ctx); err != nil {
		return err
	}
	took := time.Since(began).Seconds()
	s.tell("%s keys: ready after %s s", count(row.Size), report.Seconds(took))
	if err := c.AwaitIdle(ctx); err != nil {
		return err
	}
	row.Seconds, row.Memory = append(row.Seconds, took), row.Memory.max(c.memory())
	loop := local.Loop{Targets: c.URLs, Request: local.Get(apiclient.CredentialCheck, "X-API-Key", local.AppendKey)}
	_, err := r.measure(nil, func() (local.Result, error) { return loop.Each(ctx, row.Size-1, row.Size) })
	return err
}

// diskUsage returns the bytes that the files below dir occupy. Some files are sparse, so their lengths would say too much.
func diskUsage(dir string) (bytes int64, err error) {
	err = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if errors.Is(err, fs.ErrNotExist) { // the node has just removed it
			return nil
		}
		if err != nil {
			return err
		}
		if stat, ok := info.Sys().(*syscall.Stat_t); ok {
			bytes += stat.Blocks * 512
		}
		return nil
	})
	if err != nil {
		return 0, fmt.Errorf("measure the data directory: %w", err)
	}
	return bytes, nil
}

func (r *StartReport) table() report.Table {
	table := report.Table{
		Title: "Starts of " + report.Plural(r.Nodes, "node"),
		Head:  []string{"keys", "import s", "start s", "private MiB", "resident MiB", "disk MiB"},
		Caption: "A start lasts until every node is ready. Its time is the median of the rounds, with the minimum and maximum. " +
			"Memory is that of an idle node after a start. Disk is a node's whole data directory.",
	}
	for _, row := range r.Rows {
		table.Rows = append(table.Rows, []string{
			count(row.Size), report.Seconds(row.ImportSeconds), stats.FormatSpread(stats.SpreadOf(row.Seconds)),
			mebibytes(row.Memory.Private), mebibytes(row.Memory.Resident), mebibytes(row.Disk),
		})
	}
	return table
}

// WriteText writes the report as a table.
func (r *StartReport) WriteText(w io.Writer) error { return r.writeText(w, r.answer(), r.table()) }

// WriteJSON writes the report with all rounds.
func (r *StartReport) WriteJSON(w io.Writer) error { return report.WriteJSON(w, r) }

// WriteHTML writes the report as one page with plots.
func (r *StartReport) WriteHTML(w io.Writer) error {
	start := report.Chart{Title: "Time of a start", XLabel: "keys", YLabel: "seconds", X: report.Logarithmic}
	space := report.Chart{Title: "Memory and disk of a node", XLabel: "keys", YLabel: "MiB", X: report.Logarithmic}
	for _, row := range r.Rows {
		x := float64(row.Size)
		addPoint(&start, "median", false, x, stats.SpreadOf(row.Seconds).Median)
		addPoint(&space, "private memory", false, x, float64(row.Memory.Private>>20))
		addPoint(&space, "resident memory", false, x, float64(row.Memory.Resident>>20))
		addPoint(&space, "disk", true, x, float64(row.Disk>>20))
	}
	return r.writeHTML(w, "Sluice: starts with many keys", r.answer(), []report.Table{r.table()}, start, space)
}
