package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	"sluice/bench/apiclient"
	"sluice/bench/local"
)

// otherNodes measures what a check costs the nodes that do not answer it. One follower, the bystander, gets no request.
// So all that it uses beyond its idle cost is work for the checks of other nodes.
type otherNodes struct {
	Nodes  int     `json:"nodes"`
	Limits string  `json:"limits"` // of each owner
	Most   float64 `json:"most"`   // the greatest share that is wanted
	// Idle is measured before the first check, so that looking after buckets counts as a cost of checks.
	Idle   spent   `json:"idle"`
	Rounds []spent `json:"rounds"`
	// BystanderLeads means that an election has spoiled the figures.
	BystanderLeads bool `json:"bystander_leads,omitempty"`
}

// otherNodesRows returns a row for each size of cluster, with and without a quota.
func otherNodesRows() (rows []row) {
	for _, nodes := range []int{3, 5, 7} {
		name := fmt.Sprintf("other nodes, %d nodes, ", nodes)
		rows = append(rows,
			row{Name: name + "rates", OtherNodes: &otherNodes{Nodes: nodes, Limits: ownerRate, Most: 0.05}},
			row{Name: name + "quota and rates", OtherNodes: &otherNodes{Nodes: nodes, Limits: ownerRate + "+" + ownerQuota, Most: 0.08}})
	}
	return rows
}

// spent is the processor time that a cluster used during some time.
type spent struct {
	Seconds         float64 `json:"seconds"`
	Checks          int64   `json:"checks"`
	AllMicros       float64 `json:"all_cpu_us"`
	BystanderMicros float64 `json:"bystander_cpu_us"`
}

// startMeter returns a function that reports what the cluster has used since this call.
func startMeter(c *local.Cluster, bystander int) func() spent {
	began, all, one := time.Now(), local.UsageOf(c.Pids...).CPU, local.UsageOf(c.Pids[bystander]).CPU
	return func() spent {
		return spent{
			Seconds:         time.Since(began).Seconds(),
			AllMicros:       float64((local.UsageOf(c.Pids...).CPU - all).Microseconds()),
			BystanderMicros: float64((local.UsageOf(c.Pids[bystander]).CPU - one).Microseconds()),
		}
	}
}

// measureOtherNodes fills in a row that has OtherNodes.
func (p *plan) measureOtherNodes(ctx context.Context, r *row, home string) error {
	o := r.OtherNodes
	q := *p
	q.keys = p.owners
	s, err := startWithOwners(ctx, &q, home, o.Nodes, o.Limits)
	if err != nil {
		return err
	}
	defer s.stop()
	fmt.Fprintf(p.stderr, "peers: %s\n", r.Name)
	err = o.measure(ctx, &q, s)
	r.Failed = s.failed
	return err
}

// measure takes a follower out of the targets of s, and fills in Idle and Rounds.
func (o *otherNodes) measure(ctx context.Context, p *plan, s *server) error {
	leader, err := s.cluster.Leader(ctx)
	if err != nil {
		return err
	}
	bystander := (leader + 1) % o.Nodes
	s.targets = slices.Delete(slices.Clone(s.targets), bystander, bystander+1)
	fmt.Fprintf(p.stderr, "peers: the admin listeners are %s at the leader, and %s at the node without requests\n",
		s.cluster.Admin(leader), s.cluster.Admin(bystander))

	meter := startMeter(s.cluster, bystander)
	if err := apiclient.Pause(ctx, p.duration); err != nil {
		return err
	}
	o.Idle = meter()
	if _, err := s.withLoop(ctx, p, verifyLoop(s), p.keys); err != nil {
		return err
	}
	err = p.sendRounds(ctx, s, func() func(int64) {
		meter := startMeter(s.cluster, bystander)
		return func(checks int64) {
			used := meter()
			used.Checks = checks
			o.Rounds = append(o.Rounds, used)
		}
	})
	if err != nil {
		return err
	}
	if leader, err = s.cluster.Leader(ctx); err != nil {
		return err
	}
	o.BystanderLeads = leader == bystander
	return nil
}

// sum returns the microseconds that a check costs all nodes together.
func (o *otherNodes) sum(s *spent) float64 {
	return (s.AllMicros - o.Idle.AllMicros*s.Seconds/o.Idle.Seconds) / float64(s.Checks)
}

// other returns the microseconds that a check costs each node that does not answer it.
func (o *otherNodes) other(s *spent) float64 {
	return (s.BystanderMicros - o.Idle.BystanderMicros*s.Seconds/o.Idle.Seconds) / float64(s.Checks)
}

// answering returns the rest of the sum. It includes what the leader does beyond a follower's work.
func (o *otherNodes) answering(s *spent) float64 { return o.sum(s) - float64(o.Nodes-1)*o.other(s) }

func (o *otherNodes) share(s *spent) float64 { return o.other(s) / o.answering(s) }

// whole returns all rounds as one. Unlike a median, it does not hide rare work.
func (o *otherNodes) whole() *spent {
	var all spent
	for _, s := range o.Rounds {
		all.Seconds += s.Seconds
		all.Checks += s.Checks
		all.AllMicros += s.AllMicros
		all.BystanderMicros += s.BystanderMicros
	}
	return &all
}

// printOtherNodes prints a table of rows that have OtherNodes.
func printOtherNodes(w io.Writer, rows []row) error {
	if len(rows) == 0 {
		return nil
	}
	out := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(out, "\nrow\tchecks/s\tanswering us\teach other us\tratio (least-greatest)\tmean\twanted\tall nodes us\tmean\tidle cores\tfailed\t")
	for _, r := range rows {
		o := r.OtherNodes
		shares, whole := figuresOf(o.Rounds, o.share), o.whole()
		fmt.Fprintf(out, "%s\t%.0f\t%.1f\t%.1f\t", r.Name, float64(whole.Checks)/whole.Seconds, medianOf(o.Rounds, o.answering), medianOf(o.Rounds, o.other))
		fmt.Fprintf(out, "%.3f (%.3f-%.3f)\t%.3f\t%s\t", median(shares), slices.Min(shares), slices.Max(shares), o.share(whole), bound("<=", o.Most))
		fmt.Fprintf(out, "%.1f\t%.1f\t%.3f\t%d\t", medianOf(o.Rounds, o.sum), o.sum(whole), o.Idle.AllMicros/1e6/o.Idle.Seconds, r.Failed)
		if o.BystanderLeads {
			fmt.Fprint(out, "not valid: the node without requests became the leader")
		}
		fmt.Fprintln(out)
	}
	return out.Flush()
}
