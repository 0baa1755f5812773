package capacity

import (
	"fmt"
	"strings"
	"testing"

	"sluice/bench/load"
	"sluice/bench/report"
)

// searched is a report of three searches on a cluster, as its targets and admin listeners told it.
func searched(change func(*load.Report)) *load.Report {
	r := &load.Report{
		Scenario: "limits-check", Mix: []load.Share{{Scenario: "limits-check", Weight: 1}}, Targets: []string{"http://a.example", "http://b.example", "http://c.example"},
		Max: &load.MaxRateOf{BoundMicros: 10_000},
	}
	r.Provenance.CPUs = 8
	r.Provenance.Cluster = report.Cluster{Nodes: 3, Seen: 3}
	idle := 0.2
	for i, rate := range []float64{30_000, 31_000, 29_000} {
		r.Steps = append(r.Steps, load.Step{
			Rate: rate, Figures: load.Figures{Requests: int64(rate), Admitted: int64(rate)}, Client: load.ClientSide{Connections: 64, InUse: 40, MachineBusy: &idle},
			Usage: []load.NodeUsage{{Name: "a", Busy: 0.9, Cores: 1}, {Name: "b", Busy: 0.85, Cores: 1}, {Name: "c", Busy: 0.8, Cores: 1}},
		})
		r.Max.Searches = append(r.Max.Searches, load.Search{Rate: rate, FailedRate: rate * 1.04, Why: "p99 12 ms", Best: i})
	}
	if change != nil {
		change(r)
	}
	load.SumSearches(r.Max)
	return r
}

func TestOf(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name      string
		need      float64
		change    func(*load.Report)
		want, not []string
		fails     bool
	}{
		{name: "three nodes", need: 33_000, want: []string{"3 nodes, limits-check, p99 at most 10 ms, 3 rounds, 95 % intervals", "in all", "30,000/s (", "a node", "10,000/s (",
			"the nodes: 85 % of their 3 cores were busy, 85 µs for each request", "not the bottleneck: 40 of 64 connections", "assumed: each further node makes a request", "4 nodes", "33,000/s",
			"3 nodes handled up to 30,000 checks a second, 99 % within 10 ms; a cautious estimate for 33,000 a second is 6 nodes, including a spare.\n"}, not: []string{"measured"}},
		{name: "one node", need: 1000, change: func(r *load.Report) {
			r.Targets, r.Provenance.Cluster = r.Targets[:1], report.Cluster{Nodes: 1, Seen: 1}
		}, want: []string{"1 node, ", "estimated 3 nodes, so that one may fail"}, not: []string{"2 nodes"}},
		{name: "a load balancer", change: func(r *load.Report) { r.Targets, r.Provenance.Cluster = r.Targets[:1], report.Cluster{Seen: 3} },
			want: []string{"3 nodes, ", "3 nodes responded: if the cluster has more"}},
		{name: "a load balancer before something else", need: 10, change: func(r *load.Report) { r.Targets, r.Provenance.Cluster = r.Targets[:1], report.Cluster{} },
			want: []string{"an unknown number of nodes", "--cluster-size", "10/s", "not known how many"}, not: []string{"a node  "}, fails: true},
		{name: "one of three nodes", change: func(r *load.Report) {
			r.Targets, r.Provenance.Cluster = r.Targets[:1], report.Cluster{Nodes: 3, Seen: 1}
		},
			want: []string{"1 of 3 nodes"}},
		{name: "nodes of different sizes", change: func(r *load.Report) {
			for i := range r.Steps {
				r.Steps[i].Usage = []load.NodeUsage{{Name: "a", Busy: 0.95, Cores: 1}, {Name: "b", Busy: 0.95, Cores: 4}, {Name: "c", Busy: 0.95, Cores: 4}}
			}
		}, want: []string{"limit", "a: 95 % of its cores were busy, and of all 9 32 %", "the smallest node sets the limit"}},
		{name: "neither side busy", need: 1000, change: func(r *load.Report) {
			for i := range r.Steps {
				r.Steps[i].Usage = []load.NodeUsage{{Name: "a", Busy: 0.2, Cores: 1}, {Name: "b", Busy: 0.2, Cores: 1}, {Name: "c", Busy: 0.2, Cores: 1}}
			}
		}, want: []string{"not known: 20 % of the nodes' 3 cores were busy", "the run has not shown"}},
		{name: "no admin listener", change: func(r *load.Report) {
			for i := range r.Steps {
				r.Steps[i].Usage = nil
			}
		}, want: []string{"the nodes' CPU time is not known without --admin"}},
		{name: "the program was the limit", need: 50_000, change: func(r *load.Report) { r.Max.Searches[1].Client = "no core was left" },
			want: []string{"at least 30,000/s: this program was the limit", "no core was left", "not known how many"}, not: []string{"4 nodes", "a node"}, fails: true},
		{name: "no number is enough", need: 1e6, want: []string{"1,000,000/s", "no number of nodes handles that"}, fails: true},
		{name: "refusals", change: func(r *load.Report) { r.Steps[0].Refused = 20_000 }, want: []string{"not known: 20,000 of 90,000 responses were refusals"}, not: []string{"4 nodes"}, fails: true},
		{name: "nothing held", change: func(r *load.Report) {
			r.Max.Searches = []load.Search{{FailedRate: 1, Why: "p99 20 ms", Best: -1}}
		}, want: []string{"not known: no rate kept its p99 under 10 ms; at 1/s: p99 20 ms"}, fails: true},
		{name: "cut off", change: func(r *load.Report) { r.Incomplete = "ended after 3 trials" }, want: []string{"not known: ended after 3 trials"}, fails: true},
	} {
		c, err := Of(searched(test.change), test.need)
		if err != nil {
			t.Fatal(err)
		}
		var text, page strings.Builder
		if err := c.WriteText(&text); err != nil {
			t.Fatal(err)
		}
		for _, want := range test.want {
			if !strings.Contains(text.String(), want) {
				t.Errorf("%s: no %q in\n%s", test.name, want, text.String())
			}
		}
		for _, not := range test.not {
			if strings.Contains(text.String(), not) {
				t.Errorf("%s: %q in\n%s", test.name, not, text.String())
			}
		}
		if (c.Err() != nil) != test.fails {
			t.Errorf("%s: error %v", test.name, c.Err())
		}
		if err := c.WriteHTML(&page); err != nil || !strings.Contains(page.String(), "limits-check") {
			t.Errorf("%s: the page: %v", test.name, err)
		}
	}
	if _, err := Of(&load.Report{}, 0); err == nil {
		t.Error("a load without a search has a capacity")
	}
}

// TestOf_ChoosesByTheLowerEnd: the number of nodes is the least whose interval lies above the need.
func TestOf_ChoosesByTheLowerEnd(t *testing.T) {
	t.Parallel()
	wide := &Capacity{Rate: Estimate{30_000, 3_000, 300_000}, Nodes: 3, Size: 3, Growth: &Growth{Share: 0.1, Nodes: []int{1, 3, 5}}, Need: &NeedNodes{Rate: 50_000}}
	if wide.grow(); wide.Need.Nodes != 0 || !wide.Need.Unclear {
		t.Errorf("need %+v of an interval that is too wide", wide.Need)
	}
	c := &Capacity{Rate: Estimate{30_000, 24_000, 36_000}, Nodes: 3, Size: 3, Growth: &Growth{Nodes: []int{1, 3, 5}}, Need: &NeedNodes{Rate: 39_000}}
	c.grow()
	if c.Need.Nodes != 5 || c.Need.Spare != 6 { // four would be enough if the interval were not there
		t.Errorf("need %+v, sizes %+v", c.Need, c.Sizes)
	}
}

func TestCapacity_HeadlineSurvivesALostNode(t *testing.T) {
	t.Parallel()
	for size := 1; size <= 7; size++ {
		for need := 500.0; need < 50_000; need *= 1.3 {
			rate := 10_000 * float64(size)
			c := &Capacity{Rate: Estimate{rate, rate, rate}, Nodes: size, Size: size, Growth: &Growth{Nodes: []int{1, 3, 5}}, Need: &NeedNodes{Rate: need}}
			c.grow()
			got, want := c.answer(), fmt.Sprintf(" is %d nodes", max(int(need/10_000)+2, 3))
			if !strings.Contains(got, want) {
				t.Errorf("got %q, want %q in it", got, want)
			}
		}
	}
}

func TestCapacity_SaysWhatIsAGuess(t *testing.T) {
	t.Parallel()
	for need, want := range map[float64]NeedNodes{
		90_000: {Rate: 90_000, Nodes: 9, Spare: 10}, 95_000: {Rate: 95_000, Nodes: 10, Spare: 11, Guess: true}, 1e9: {Rate: 1e9},
	} {
		c := &Capacity{Rate: Estimate{30_000, 30_000, 30_000}, Nodes: 3, Size: 3, Growth: &Growth{Nodes: []int{1, 3, 5}}, Need: &NeedNodes{Rate: need}}
		c.grow()
		if *c.Need != want {
			t.Errorf("got %+v, want %+v", *c.Need, want)
		}
	}
}
