package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	"sluice/bench/local"
)

// disk measures the bytes that a node writes for each check in the cluster.
type disk struct {
	Limits string    `json:"limits"`         // of each owner
	Most   float64   `json:"most,omitempty"` // the greatest number of bytes that is wanted
	Rounds []written `json:"rounds"`
}

// written is what a node wrote during some time, as the mean of all nodes.
type written struct {
	Seconds float64 `json:"seconds"`
	Checks  int64   `json:"checks"`
	Bytes   float64 `json:"bytes"`
}

func (w *written) perCheck() float64 { return w.Bytes / float64(w.Checks) }

func diskRows() []row {
	return []row{
		{Name: "disk, monthly quota", Disk: &disk{Limits: ownerQuota, Most: 200}},
		{Name: "disk, rate", Disk: &disk{Limits: ownerRate}},
	}
}

// measureDisk fills in a row that has Disk.
func (p *plan) measureDisk(ctx context.Context, r *row, home string) error {
	q := *p
	q.keys = p.owners
	fmt.Fprintf(p.stderr, "peers: %s\n", r.Name)
	s, err := clusterWithOwners(3, r.Disk.Limits)(ctx, &q, home)
	if err != nil {
		return err
	}
	defer s.stop()
	nodes := s.cluster.Pids
	err = q.sendRounds(ctx, s, func() func(int64) {
		began, before := time.Now(), local.WrittenBy(nodes...)
		return func(checks int64) {
			round := written{Seconds: time.Since(began).Seconds(), Checks: checks, Bytes: float64(local.WrittenBy(nodes...)-before) / float64(len(nodes))}
			r.Disk.Rounds = append(r.Disk.Rounds, round)
			fmt.Fprintf(p.stderr, "peers: %s: round %d of %d: %.0f bytes a check\n", r.Name, len(r.Disk.Rounds), p.rounds, round.perCheck())
		}
	})
	r.Failed = s.failed
	return err
}

// printDisks prints a table of rows that have Disk.
func printDisks(w io.Writer, rows []row) error {
	if len(rows) == 0 {
		return nil
	}
	out := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(out, "\nrow\tchecks/s\tbytes a check (least-greatest)\tmean\twanted\tfailed\t")
	for _, r := range rows {
		var all written
		for _, round := range r.Disk.Rounds {
			all.Seconds += round.Seconds
			all.Checks += round.Checks
			all.Bytes += round.Bytes
		}
		each := figuresOf(r.Disk.Rounds, (*written).perCheck)
		fmt.Fprintf(out, "%s\t%.0f\t%.0f (%.0f-%.0f)\t%.0f\t%s\t%d\t\n", r.Name, float64(all.Checks)/all.Seconds,
			median(each), slices.Min(each), slices.Max(each), all.perCheck(), bound("<=", r.Disk.Most), r.Failed)
	}
	return out.Flush()
}
