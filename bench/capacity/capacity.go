// Package capacity estimates the rate that a cluster can handle, and how many nodes a higher rate needs. [Of] derives both from
// the report of a search for the highest rate. It sends no request.
//
// If the measurement does not support an estimate, the result says so instead of guessing.
package capacity

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"sluice/bench/load"
	"sluice/bench/report"
	"sluice/bench/stats"
)

// Capacity is the rate that a cluster handles within a latency bound, its bottleneck, and what more nodes would add. [Of]
// derives it from a search for the highest rate.
type Capacity struct {
	Kind        string   `json:"kind"`
	Schema      int      `json:"schema"`
	Scenario    string   `json:"scenario"`
	BoundMicros float64  `json:"p99_bound_us"`
	Trials      int      `json:"trials"`
	Rate        Estimate `json:"rate"` // of all nodes; 0: none held
	// Nodes is how many nodes took the load; 0 if they did not identify themselves. Size is the cluster's size; 0 if it can only be
	// inferred from answers.
	Nodes int `json:"nodes"`
	Size  int `json:"cluster_size"`
	// Limit is LimitNodes, LimitMachine, LimitProgram or LimitUnknown; LimitText says more.
	Limit      string `json:"limit"`
	LimitText  string `json:"limit_text"`
	ClientText string `json:"client_text"`
	// Growth is built in, and does not come from this run. It is nil if there is no figure for this load.
	Growth *Growth    `json:"growth"`
	Sizes  []Sizing   `json:"sizes"` // larger clusters
	Need   *NeedNodes `json:"need,omitempty"`
	Notes  []string   `json:"notes,omitempty"`
	// Unknown says why no capacity is known.
	Unknown string       `json:"unknown,omitempty"`
	Load    *load.Report `json:"load"`
}

// What limits a capacity.
const (
	LimitNodes   = "nodes"
	LimitMachine = "machine" // the machine that nodes and this program share
	LimitProgram = "program" // this program: the cluster takes at least the rate
	LimitUnknown = "unknown"
)

// Estimate is a rate with its 95 % confidence interval.
type Estimate struct {
	Rate float64 `json:"rate"`
	Low  float64 `json:"low"`
	High float64 `json:"high"`
}

func (e Estimate) times(factor float64) Estimate {
	return Estimate{e.Rate * factor, e.Low * factor, e.High * factor}
}

func (e Estimate) text() string {
	return fmt.Sprintf("%s/s (%s to %s)", roundedRate(e.Rate), roundedRate(e.Low), roundedRate(e.High))
}

// roundedRate has three digits: no measurement knows more.
func roundedRate(rate float64) string {
	if rate <= 0 {
		return "0"
	}
	return report.Rate(stats.RoundToThreeDigits(rate))
}

// Sizing is what a cluster of another size would handle.
type Sizing struct {
	Nodes int `json:"nodes"`
	Estimate
	Guess bool `json:"guess,omitempty"` // it is more than twice as large as any that was measured
}

// NeedNodes is how many nodes a rate needs, by the lower end of the interval; 0: no number is enough, or it is not known.
type NeedNodes struct {
	Rate  float64 `json:"rate"`
	Nodes int     `json:"nodes"`              // that must be running
	Spare int     `json:"nodes_one_may_fail"` // the recommended size, which includes a spare
	Guess bool    `json:"guess,omitempty"`
	// Unclear says that no number is enough by the lower end of the interval, but some may be by its upper end.
	Unclear bool `json:"unclear,omitempty"`
}

// Bounds of what is said of larger clusters.
const (
	maxNodes  = 1000
	guessFrom = 2 // times the largest cluster that was measured
	leastRaft = 3 // nodes of which one may fail
)

// errNoSearch is for a report that says nothing of a highest rate.
var errNoSearch = errors.New("the load was not a search for the highest rate")

// Of derives the capacity from a report. need is a rate to size the cluster for, or 0.
func Of(r *load.Report, need float64) (*Capacity, error) {
	m := r.Max
	if m == nil || len(m.Searches) == 0 {
		return nil, errNoSearch
	}
	c := &Capacity{
		Kind: report.KindCapacity, Schema: report.SchemaReport, Scenario: r.Scenario, BoundMicros: m.BoundMicros, Trials: len(m.Searches),
		Rate: Estimate{m.Rate, m.Low, m.High}, Nodes: r.Provenance.Cluster.Seen, Size: r.Provenance.Cluster.Nodes, Sizes: []Sizing{}, Load: r,
	}
	if len(r.Targets) == 1 && c.Size > 0 && c.Nodes > 1 {
		c.Nodes = c.Size // a load balancer: not every node has said who it is
	}
	if c.Nodes == 0 && c.Size > 0 {
		c.Nodes = c.Size
	}
	best := bestSteps(r)
	c.judge(r, best)
	c.Unknown = cmp.Or(r.Invalid, r.Incomplete, c.Unknown)
	if need > 0 {
		c.Need = &NeedNodes{Rate: need}
	}
	if c.Unknown != "" || c.Limit == LimitProgram || c.Nodes == 0 {
		return c, nil
	}
	if g, ok := growthOf(r.Mix); ok {
		c.Growth = &g
		c.grow()
	}
	return c, nil
}

// bestSteps are those at the highest rates that held.
func bestSteps(r *load.Report) (best []*load.Step) {
	for _, s := range r.Max.Searches {
		if s.Best >= 0 {
			best = append(best, &r.Steps[s.Best])
		}
	}
	return best
}

// judge finds out what the limit was.
func (c *Capacity) judge(r *load.Report, best []*load.Step) {
	c.Limit = LimitUnknown
	switch {
	case len(best) == 0 && r.Max.Client != "":
		c.Limit, c.LimitText, c.Unknown = LimitProgram, r.Max.Client, "this program was the limit: "+r.Max.Client
		return
	case len(best) == 0:
		c.Unknown = fmt.Sprintf("no rate kept its p99 under %s; at %s/s: %s", report.Millis(r.Max.BoundMicros), report.Rate(r.Max.FailedRate), r.Max.Why)
		return
	}
	var refused, requests int64
	var client load.ClientSide
	machine, known := 0.0, true
	slower := 0.0
	for _, s := range best {
		refused, requests = refused+s.Refused, requests+s.Requests
		client.InUse, client.Connections = max(client.InUse, s.Client.InUse), max(client.Connections, s.Client.Connections)
		client.LateMicros = max(client.LateMicros, s.Client.LateMicros)
		client.Cores += s.Client.Cores / float64(len(best))
		if known = known && s.Client.MachineBusy != nil; known {
			machine += *s.Client.MachineBusy / float64(len(best))
		}
		if s.CalmMicros > 0 {
			slower += s.Service.MeanMicros / s.CalmMicros / float64(len(best))
		}
	}
	if float64(refused) > load.DecisiveShare*float64(requests) {
		c.Unknown = fmt.Sprintf("%s of %s responses were refusals by an exhausted limit: raise it", report.Count(refused), report.Count(requests))
		return
	}
	c.ClientText = fmt.Sprintf("%s of %s connections in use, late by %s at most in 99 of 100 requests", report.Count(int64(client.InUse)), report.Count(int64(client.Connections)), report.Millis(client.LateMicros))
	if r.Max.Client != "" {
		c.Limit, c.LimitText = LimitProgram, r.Max.Client
		return
	}
	shared := load.SharesMachine(r.Targets)
	nodes := usageOf(best)
	cpu := ""
	if nodes.busy > 0 {
		cpu = fmt.Sprintf(", %s µs for each request", report.Digits(nodes.busy/c.Rate.Rate*1e6))
	}
	cores := float64(r.Provenance.CPUs)
	switch {
	case shared && known && machine >= busyShare:
		c.Limit = LimitMachine
		c.LimitText = fmt.Sprintf("the machine that the nodes share with this program: %.0f %% of its %.0f cores were busy, %.1f with this program", 100*machine, cores, client.Cores)
		with := nodes.busy
		if with > 0 {
			c.LimitText += fmt.Sprintf(" and %.1f with the nodes%s", with, cpu)
		} else {
			with = machine*cores - client.Cores // the nodes and all else
		}
		// A lighter client would have left the nodes more.
		if with > 0 {
			c.Rate.High *= 1 + client.Cores/with
			c.Notes = append(c.Notes, "the interval's upper end assumes that the nodes could also use the bench's cores")
		}
	case nodes.busiest >= busyShare && nodes.busy < busyShare*nodes.cores:
		c.Limit = LimitNodes
		c.LimitText = fmt.Sprintf("%s: %.0f %% of its cores were busy, and of all %s %.0f %%%s", nodes.name, 100*nodes.busiest, report.Digits(nodes.cores), 100*nodes.busy/nodes.cores, cpu)
	case nodes.busiest >= busyShare:
		c.Limit = LimitNodes
		c.LimitText = fmt.Sprintf("the nodes: %.0f %% of their %s cores were busy%s", 100*nodes.busy/nodes.cores, report.Digits(nodes.cores), cpu)
	case nodes.cores > 0:
		c.LimitText = fmt.Sprintf("not known: %.0f %% of the nodes' %s cores were busy%s, and this program could have sent more", 100*nodes.busy/nodes.cores, report.Digits(nodes.cores), cpu)
	default:
		c.LimitText = "not known: the nodes' CPU time is not known without --admin"
		if slower > load.SlowerBy {
			c.LimitText = fmt.Sprintf("the target: responses took %s times as long as when it was idle; the nodes' CPU time is not known without --admin", report.Digits(slower))
		}
	}
	if nodes.differ {
		c.Notes = append(c.Notes, "the nodes have different numbers of cores, and each gets as many requests: the smallest node sets the limit; the estimate assumes that a new node has the average size")
	}
	if shared {
		c.Notes = append(c.Notes, "the bench and the nodes share a machine; to size a cluster, run the bench on a separate one")
	}
}

// busyShare is how busy cores are that limit a cluster: at more the p99 does not hold.
const busyShare = 0.7

// nodesUsage sums up what the nodes used in some steps.
type nodesUsage struct {
	busy, cores float64
	busiest     float64 // share of a node's cores
	name        string  // of that node
	differ      bool
}

func usageOf(steps []*load.Step) (sum nodesUsage) {
	type one struct{ busy, cores, times float64 }
	byName := make(map[string]one)
	var names []string
	for _, s := range steps {
		for _, u := range s.Usage {
			n, seen := byName[u.Name]
			if !seen {
				names = append(names, u.Name)
			}
			byName[u.Name] = one{n.busy + u.Busy, u.Cores, n.times + 1}
		}
	}
	for _, name := range names {
		n := byName[name]
		busy := n.busy / n.times
		sum.differ = sum.differ || sum.cores > 0 && n.cores != byName[names[0]].cores
		sum.busy, sum.cores = sum.busy+busy, sum.cores+n.cores
		if share := busy / n.cores; share > sum.busiest {
			sum.busiest, sum.name = share, name
		}
	}
	return sum
}

// grow says what larger clusters would take, and how large one has to be.
func (c *Capacity) grow() {
	size := max(c.Size, c.Nodes)
	// What one node takes of the load is divided by what the others cost it now.
	at := func(nodes int) Estimate {
		return c.Rate.times(c.Growth.factor(size, nodes) * float64(size) / float64(c.Nodes))
	}
	largest := max(size, slices.Max(c.Growth.Nodes))
	add := func(n int) {
		if n == 2 { // two nodes survive no failure, and fail twice as often as one
			return
		}
		if !slices.ContainsFunc(c.Sizes, func(s Sizing) bool { return s.Nodes == n }) {
			c.Sizes = append(c.Sizes, Sizing{n, at(n), n > guessFrom*largest})
		}
	}
	add(size + 1)
	add(size + 2)
	if c.Need == nil {
		return
	}
	for n := 1; n <= maxNodes; n++ {
		if at(n).Low >= c.Need.Rate {
			c.Need.Nodes, c.Need.Spare = n, max(n+1, leastRaft)
			c.Need.Guess = c.Need.Spare > guessFrom*largest
			if n != size {
				add(n)
			}
			add(c.Need.Spare)
			break
		}
		c.Need.Unclear = c.Need.Unclear || at(n).High >= c.Need.Rate
	}
	c.Need.Unclear = c.Need.Unclear && c.Need.Nodes == 0
	slices.SortFunc(c.Sizes, func(a, b Sizing) int { return a.Nodes - b.Nodes })
}

// Err returns why the capacity or the number of nodes is unknown, or nil if the question was answered.
func (c *Capacity) Err() error {
	switch {
	case c.Unknown != "":
		return errors.New("the capacity is not known")
	case c.Limit == LimitProgram:
		return errors.New("this program was the limit, not the cluster")
	case c.Need != nil && c.Need.Nodes == 0:
		return fmt.Errorf("no number of nodes is known to handle %s/s", report.Rate(c.Need.Rate))
	}
	return nil
}

// answer returns the headline.
func (c *Capacity) answer() string {
	if c.Unknown != "" {
		return "The capacity is not known: " + c.Unknown + "."
	}
	if c.Limit == LimitProgram {
		return load.Answered(c.Nodes, c.Scenario, roundedRate(c.Rate.Rate), c.BoundMicros) + ", but the bench could not send more, so the capacity is not known."
	}
	text := load.Answered(c.Nodes, c.Scenario, "up to "+roundedRate(c.Rate.Rate), c.BoundMicros)
	switch n := c.Need; {
	case n == nil:
		return text + "."
	case n.Nodes == 0:
		return fmt.Sprintf("%s; no number of nodes is known to reach %s a second.", text, report.Rate(n.Rate))
	}
	text += fmt.Sprintf("; a cautious estimate for %s a second is %d nodes, including a spare.", report.Rate(c.Need.Rate), c.Need.Spare)
	if c.Limit == LimitUnknown {
		text += " It assumes that the nodes were the bottleneck, which the run has not shown."
	}
	return text
}

// lines are the details, as a name and a text each.
func (c *Capacity) lines() (lines [][2]string) {
	put := func(name, format string, args ...any) {
		lines = append(lines, [2]string{name, fmt.Sprintf(format, args...)})
	}
	switch {
	case c.Unknown != "":
		put("in all", "not known: %s", c.Unknown)
	case c.Limit == LimitProgram:
		put("in all", "at least %s/s: this program was the limit", roundedRate(c.Rate.Rate))
		put("bottleneck", "%s", c.LimitText)
		put("bench", "%s", c.ClientText)
	default:
		put("in all", "%s", c.Rate.text())
		if c.Nodes > 0 {
			put("a node", "%s", c.Rate.times(1/float64(c.Nodes)).text())
		}
		put("bottleneck", "%s", c.LimitText)
		put("bench", "not the bottleneck: %s", c.ClientText)
		switch {
		case c.Growth != nil:
			put("growth", "assumed: each further node makes a request %.0f %% more expensive (a built-in figure, not from this run)", 100*c.Growth.Share)
		case c.Nodes == 0:
			put("growth", "not known: the target does not say how many nodes there are; --cluster-size or --admin does")
		default:
			put("growth", "not known: there is no built-in figure for %s", c.Scenario)
		}
		for _, s := range c.Sizes {
			put(report.Plural(s.Nodes, "node"), "estimated %s%s", s.text(), guessed(s.Guess))
		}
	}
	if n := c.Need; n != nil {
		name := report.Rate(n.Rate) + "/s"
		switch {
		case n.Nodes > 0:
			put(name, "estimated %d nodes, so that one may fail%s", n.Spare, guessed(n.Guess))
		case n.Unclear:
			put(name, "not known: the interval is too wide to tell how many nodes that needs; more and longer searches narrow it (--rounds, --duration)")
		case c.Growth != nil:
			put(name, "by this estimate, no number of nodes handles that: each further node adds less than the one before")
		default:
			put(name, "not known how many nodes that needs")
		}
	}
	return lines
}

func guessed(guess bool) string {
	if guess {
		return "; only a guess at this size"
	}
	return ""
}

// head says what was asked.
func (c *Capacity) head() string {
	nodes := "an unknown number of nodes"
	switch {
	case c.Size > c.Nodes && c.Nodes > 0:
		nodes = fmt.Sprintf("%d of %d nodes", c.Nodes, c.Size)
	case c.Nodes > 0:
		nodes = report.Plural(c.Nodes, "node")
	}
	head := fmt.Sprintf("%s, %s, p99 at most %s, %s", nodes, c.Scenario, report.Millis(c.BoundMicros), report.Plural(c.Trials, "round"))
	if c.Trials > 1 {
		head += ", 95 % intervals"
	}
	return head
}

// WriteJSON writes the capacity for programs, with the load that it was drawn from.
func (c *Capacity) WriteJSON(w io.Writer) error { return report.WriteJSON(w, c) }

// WriteText writes the capacity for people.
func (c *Capacity) WriteText(w io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s\n\n%s\n", c.answer(), c.head())
	t := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, l := range c.lines() {
		fmt.Fprintf(t, "%s\t%s\n", l[0], l[1])
	}
	if err := t.Flush(); err != nil {
		return fmt.Errorf("lay out the capacity: %w", err)
	}
	for _, note := range c.notes() {
		fmt.Fprintln(&b, note)
	}
	if _, err := io.WriteString(w, b.String()); err != nil {
		return fmt.Errorf("write the capacity: %w", err)
	}
	return nil
}

func (c *Capacity) notes() []string {
	notes := slices.Clone(c.Notes)
	if c.Size == 0 && c.Nodes > 0 {
		notes = append(notes, fmt.Sprintf("%s responded: if the cluster has more, --cluster-size or --admin says so", report.Plural(c.Nodes, "node")))
	}
	return append(notes, c.Load.Notes...)
}

// WriteHTML writes the capacity as one page, with the search that it was drawn from.
func (c *Capacity) WriteHTML(w io.Writer) error {
	p := load.NewPage(c.Load)
	p.Title = "Sluice bench capacity: " + c.Scenario
	p.Answer, p.Remarks = c.answer(), c.notes()
	answer := report.Table{Title: "Capacity", Caption: c.head()}
	for _, l := range c.lines() {
		answer.Rows = append(answer.Rows, l[:])
	}
	p.Tables = slices.Insert(p.Tables, 0, answer)
	return p.Write(w)
}
