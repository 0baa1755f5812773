package callers_test

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"sluice/authapi/traffic/callers"
)

// crowd sends requests to the tables of a cluster, in turn. Credential i belongs to customer(i).
type crowd struct {
	tb       testing.TB
	nodes    []*callers.Table
	turn     int
	now      time.Time
	customer func(i int) int
	limit    int64 // of everybody's daily quota
}

// spent stands for a request whose quota is used up.
const spent = callers.Refused + 1

func newCrowd(tb testing.TB, nodes int, customer func(i int) int) *crowd {
	c := &crowd{tb: tb, now: time.Unix(1_800_000_000, 0), customer: customer, limit: 100}
	for range nodes {
		c.nodes = append(c.nodes, new(callers.Table))
	}
	return c
}

func each(i int) int { return i }

func hash(i int) uint64 { return rand.NewPCG(uint64(i), 1).Uint64() }

func (c *crowd) send(from, to int, o callers.Outcome) {
	c.turn++
	terms := callers.Terms{At: c.now.UnixMilli(), Expires: math.MaxInt64}
	terms.Quotas[0] = callers.Term{ID: 1, Value: c.limit}
	for i := from; i < to; i++ {
		who := callers.Caller{Customer: uint32(hash(c.customer(i))), Subject: uint32(i + 1), Fingerprint: hash(i)}
		switch table := c.nodes[(i+c.turn)%len(c.nodes)]; o {
		case callers.Admitted:
			table.Admit(who.Customer, who.Fingerprint, c.now, func() (uint32, callers.Terms) { return who.Subject, terms })
		case spent:
			table.End(who, callers.Limited, c.now, func(t callers.Terms) bool { return !t.Worsened(terms, 1, 24*time.Hour) })
		default:
			table.Refuse(who.Customer, o, c.now)
		}
	}
}

// report returns a node's report as another process reads it.
func (c *crowd) report(node int) (r callers.Report) {
	data, err := c.nodes[node].Report(c.now).MarshalBinary()
	if err = errors.Join(err, r.UnmarshalBinary(data)); err != nil || len(data) > callers.MaxReportBytes {
		c.tb.Fatalf("a report has %d bytes: %v", len(data), err)
	}
	return r
}

// judge lets all nodes judge, and requires that they agree.
func (c *crowd) judge() (counts callers.Counts) {
	var reports []callers.Report
	for i := range c.nodes {
		reports = append(reports, c.report(i))
	}
	for i, table := range c.nodes {
		got, _ := table.Judge(slices.Concat(reports[:i], reports[i+1:]), c.now)
		if i > 0 && got != counts {
			c.tb.Fatalf("node %d counts %+v, and another %+v", i, got, counts)
		}
		counts = got
	}
	return counts
}

func (c *crowd) restart(node int) {
	report := c.report(node)
	c.nodes[node] = new(callers.Table)
	c.nodes[node].Restore(report, c.now)
}

// repeat sends the requests n times, each time after a pause.
func (c *crowd) repeat(n int, pause time.Duration, from, to int, o callers.Outcome) {
	for range n {
		c.wait(pause)
		c.send(from, to, o)
		c.judge()
	}
}

// pass admits the credentials, and waits until that is no longer in the last minute.
func (c *crowd) pass(from, to int) {
	c.send(from, to, callers.Admitted)
	c.judge()
	c.wait(80 * time.Second)
}

func (c *crowd) wait(d time.Duration) { c.now = c.now.Add(d) }

func TestCallers_Outage(t *testing.T) {
	t.Parallel()
	const admitted, refused = callers.Admitted, callers.Unauthorized
	const many = 100 // from here on, all credentials are of one customer
	for name, tt := range map[string]struct {
		play            func(c *crowd)
		recent, refused int
		outage          bool
	}{
		"five of ten":    {func(c *crowd) { c.pass(0, 10); c.send(0, 5, refused) }, 10, 5, true},
		"five of eleven": {func(c *crowd) { c.pass(0, 11); c.send(0, 5, refused) }, 11, 5, false},
		"four of four":   {func(c *crowd) { c.pass(0, 4); c.send(0, 4, refused) }, 4, 4, false},
		"new accounts":   {func(c *crowd) { c.pass(0, 1); c.send(1, 50_000, refused) }, 1, 0, false},
		"tokens that are renewed during the outage": {func(c *crowd) {
			c.customer = func(i int) int { return i % 6 }
			c.pass(0, 6)
			c.wait(15 * time.Minute)
			c.send(6, 12, refused)
		}, 6, 6, true},
		"one customer with many keys": {func(c *crowd) {
			c.pass(many, many+50)
			c.send(many, many+50, refused)
		}, 1, 1, false},
		"a customer who tries to fill the table": {func(c *crowd) {
			c.send(many, 50_000, admitted)
			c.pass(0, 6)
			c.send(0, 6, refused)
		}, 7, 6, true},
		"a table that was full": {func(c *crowd) {
			c.customer = each
			c.send(many, 50_000, admitted)
			c.wait(6 * time.Minute)
			c.send(0, 6, admitted)
		}, 6, 0, false},
		"the refusals of one moment": {func(c *crowd) {
			c.pass(0, 6)
			c.send(0, 6, refused)
			c.wait(80 * time.Second)
		}, 0, 0, false},
		"a request every four minutes": {func(c *crowd) {
			c.pass(0, 6)
			c.repeat(2, 4*time.Minute, 0, 6, refused)
			c.wait(4 * time.Minute)
		}, 6, 6, true},
		"an outage of three hours": {func(c *crowd) { c.pass(0, 6); c.repeat(45, 4*time.Minute, 0, 6, refused) }, 6, 6, true},
		"former customers do not add up": {func(c *crowd) {
			c.pass(0, 4)
			c.repeat(16, 4*time.Minute, 0, 4, refused)
			c.pass(4, 8)
			c.send(0, 8, refused)
		}, 4, 4, false},
		"spent quotas hide nothing": {func(c *crowd) { c.pass(0, 50); c.send(5, 50, spent); c.send(0, 5, refused) }, 5, 5, true},
		"a clock that is set back": {func(c *crowd) {
			c.pass(0, 6)
			c.send(0, 6, refused)
			c.wait(-time.Hour)
		}, 0, 0, false},
		"an outage after a clock was set back": {func(c *crowd) {
			c.pass(0, 6)
			c.wait(-24 * time.Hour)
			c.pass(0, 6)
			c.send(0, 6, refused)
		}, 6, 6, true},
	} {
		for _, nodes := range []int{1, 3} {
			c := newCrowd(t, nodes, func(i int) int { return min(i, many) })
			tt.play(c)
			got := c.judge()
			if got.Recent != tt.recent || got.Had[refused] != tt.refused || got.Outage(refused) != tt.outage {
				t.Errorf("%s, %d nodes: got %+v, want %d of %d refused, and an outage: %t", name, nodes, got, tt.refused, tt.recent, tt.outage)
			}
		}
	}
}

func TestCallers_EachNodeJudgesIts503s(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, 3, each)
	c.pass(0, 6)
	failing := &crowd{tb: t, nodes: c.nodes[:1], now: c.now, customer: each}
	failing.send(0, 6, callers.Unavailable)
	if got := c.judge(); got.Refused() != 0 {
		t.Errorf("the cluster counts %+v, want nobody refused", got)
	}
	for i, table := range c.nodes {
		if _, got := table.Judge(nil, c.now); got.Outage(callers.Unavailable) != (i == 0) {
			t.Errorf("node %d counts %+v, want an outage only on node 0", i, got)
		}
	}
}

func TestCallers_ACrashedNodeLearnsFromTheOthers(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, 3, each)
	c.pass(0, 6)
	c.limit = 10
	for i := range c.nodes {
		c.nodes[i] = new(callers.Table)
		c.judge()
		if got, want := c.nodes[i].Customer(hash(3)), uint32(hash(3)); got != want {
			t.Errorf("node %d takes a credential for customer %d, want %d", i, got, want)
		}
	}
	c.send(0, 6, spent)
	if got := c.judge(); got.Had[callers.Limited] != 6 {
		t.Errorf("got %+v, want six callers whose limit was lowered", got)
	}
}

func TestCallers_ASampleStandsForMany(t *testing.T) {
	t.Parallel()
	const all = 100_000
	for _, percent := range []int{30, 70} {
		c := newCrowd(t, 3, each)
		c.pass(0, all)
		for range 3 {
			for i := 0; i < all; i += 10 {
				c.send(i, i+percent/10, callers.Refused)
				c.send(i+percent/10, i+10, callers.Admitted)
			}
			c.wait(20 * time.Second)
		}
		got := c.judge()
		if share := 100 * got.Refused() / got.Recent; share < percent-5 || share > percent+5 {
			t.Errorf("got %+v, want about %d %% refused", got, percent)
		}
		if data, _ := c.report(0).MarshalBinary(); len(data) > 150<<10 {
			t.Errorf("a report has %d bytes, want at most 150 KiB", len(data))
		}
	}
}

func TestCallers_TheLargestTableIsWithinItsBounds(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, 1, each)
	for round := range int64(4) {
		c.wait(20 * time.Second)
		at, term := c.now.UnixMilli(), callers.Term{ID: math.MaxUint32, Window: math.MaxUint32, Value: 1e12 - round}
		terms := callers.Terms{At: at, Expires: at, EndedAt: at}
		for i := range terms.Prices {
			terms.Prices[i] = callers.Price{Term: term, At: at}
			terms.Prices[i].ID -= uint32(i)
		}
		for i := range terms.Quotas {
			terms.Quotas[i] = term
		}
		for i := range 20_000 {
			c.nodes[0].Admit(uint32(hash(i/5)), hash(i), c.now, func() (uint32, callers.Terms) { return uint32(hash(i)), terms })
		}
	}
	const counters = 1024 * 4 * 7 * 4 // what the highest counts of requests would add
	if data, _ := c.report(0).MarshalBinary(); len(data)+counters > callers.MaxReportBytes {
		t.Errorf("the report has %d bytes, want at most %d", len(data)+counters, callers.MaxReportBytes)
	}
	if size := reflect.TypeFor[callers.Table]().Size(); size > 3<<20 {
		t.Errorf("a table has %d bytes, want at most 3 MiB", size)
	}
}

// request is one request of generated traffic. The table counts whole periods of 20 seconds, so its time is rounded down.
type request struct {
	at      time.Time
	outcome callers.Outcome
}

// model applies the rules to the lists of each customer's requests, without knowing of nodes. All customers have passed in the last hour.
func model(customers [][]request, now time.Time) (counts callers.Counts) {
	for _, requests := range customers {
		periods := slices.CompactFunc(slices.Clone(requests), func(a, b request) bool { return a.at.Equal(b.at) })
		first := periods[max(len(periods)-4, 0)].at
		requests = slices.DeleteFunc(slices.Clone(requests), func(r request) bool { return r.at.Before(first) || r.outcome == callers.Unavailable })
		if len(requests) == 0 {
			continue
		}
		last := requests[len(requests)-1].at
		var minute [spent + 1]int
		var all int
		var admitted time.Time
		refusedAt := map[time.Time]bool{}
		for _, r := range requests {
			if last.Sub(r.at) < time.Minute {
				minute[r.outcome]++
				all++
			}
			if r.outcome == callers.Admitted {
				admitted = r.at
			} else if r.outcome != spent {
				refusedAt[r.at] = true
			}
		}
		since := last
		for _, r := range slices.Backward(requests) {
			if !r.at.After(admitted) || !refusedAt[r.at] {
				break
			}
			since = r.at
		}
		switch silent, refusals := now.Sub(last), minute[1:spent]; {
		case silent > 5*time.Minute:
		case 2*(minute[callers.Admitted]+minute[spent]) < all:
			if silent <= time.Minute || last.Sub(since) >= time.Minute {
				counts.Had[1+slices.Index(refusals, slices.Max(refusals))]++
			}
		case minute[spent] > minute[callers.Admitted]:
			counts.Ended++
		default:
			counts.Had[callers.Admitted]++
		}
	}
	counts.Recent = counts.Had[callers.Admitted] + counts.Refused()
	return counts
}

// Neither the number of nodes, nor the node that gets a request, nor a clean restart changes the counts.
func TestCallers_FollowTheRuleInGeneratedTraffic(t *testing.T) {
	t.Parallel()
	const period = 20 * time.Second
	outages := map[callers.Outcome]int{}
	for seed := range uint64(60) {
		r := rand.New(rand.NewPCG(seed, 0))
		refusal := func() callers.Outcome { return 1 + callers.Outcome(r.IntN(int(spent))) }
		history := make([][]request, 1+r.IntN(24))
		c := newCrowd(t, 1+r.IntN(5), func(i int) int { return i % len(history) })
		send := func(i int, o callers.Outcome) {
			c.send(i, i+1, o)
			history[c.customer(i)] = append(history[c.customer(i)], request{c.now.Truncate(period), o})
		}
		for i := range 3 * len(history) { // each customer has three credentials
			send(i, callers.Admitted)
		}
		c.judge()
		for end := c.now.Add(45 * time.Minute); c.now.Before(end); {
			// A phase has a share of refusals, and one usual cause.
			share, usual := []float64{0, 0.05, 0.5, 0.9, 1, 1}[r.IntN(6)], refusal()
			for range r.IntN(200) {
				o := callers.Admitted
				if r.Float64() < share {
					o = []callers.Outcome{usual, usual, refusal()}[r.IntN(3)]
				}
				c.wait(time.Duration(r.IntN(1500)) * time.Millisecond)
				send(r.IntN(3*len(history)), o)
			}
			if r.IntN(4) == 0 {
				c.restart(r.IntN(len(c.nodes)))
			}
			c.wait([]time.Duration{0, 0, time.Minute, 5 * time.Minute}[r.IntN(4)] * time.Duration(r.IntN(120)) / 100)
			got, want := c.judge(), model(history, c.now.Truncate(period))
			if got != want {
				t.Fatalf("seed %d, at %v: the counts are %+v, want %+v", seed, c.now, got, want)
			}
			named := false
			for o := callers.Unauthorized; o <= callers.Refused; o++ {
				if got.Outage(o) {
					named = true
					outages[o]++
				}
				if got.Outage(o) && got.Had[o] < slices.Max(got.Had[1:]) {
					t.Fatalf("seed %d: %+v are named by the rare refusal %d", seed, got, o)
				}
			}
			if n := want.Refused(); named != (n >= 5 && 2*n >= want.Recent) {
				t.Fatalf("seed %d: %+v are an outage: %t", seed, got, named)
			}
		}
	}
	if len(outages) != 4 {
		t.Errorf("the outages by cause are %v, want some of each but 503s", outages)
	}
}

// A used-up quota is an agreed end, unless the last cut of its limit was within a window and has not been undone.
func TestCallers_AnEndIsAgreedUnlessTheLimitWasLowered(t *testing.T) {
	t.Parallel()
	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 1))
		c := newCrowd(t, 1+r.IntN(3), each)
		var before int64
		var cutAt, admittedAt time.Time
		for range 1 + r.IntN(6) {
			c.wait(time.Duration(r.IntN(15)) * time.Hour)
			admittedAt = c.now
			c.pass(0, 1)
			c.restart(r.IntN(len(c.nodes)))
			if c.limit >= before {
				before = 0
			}
			next := []int64{c.limit, 50, 100, 200}[r.IntN(4)]
			if next < c.limit {
				before, cutAt = c.limit, admittedAt
			}
			c.limit = next
		}
		c.send(0, 1, spent)
		want := callers.Counts{Ended: 1}
		if c.limit < before && admittedAt.Sub(cutAt) <= 24*time.Hour {
			want = callers.Counts{Recent: 1}
			want.Had[callers.Limited] = 1
		}
		if got := c.judge(); got != want {
			t.Errorf("seed %d: the counts are %+v, want %+v", seed, got, want)
		}
	}
}

func TestCallers_CountingAllocatesNothing(t *testing.T) {
	c := newCrowd(t, 1, each)
	if n := testing.AllocsPerRun(5, func() {
		c.wait(time.Minute)
		for _, o := range []callers.Outcome{callers.Admitted, callers.Admitted, callers.Refused, spent} {
			c.send(0, 2000, o)
		}
	}); n != 0 {
		t.Errorf("got %v allocations, want none", n)
	}
}

func FuzzReport(f *testing.F) {
	c := newCrowd(f, 1, each)
	c.pass(0, 2)
	valid, _ := c.report(0).MarshalBinary()
	f.Add(valid)
	f.Fuzz(func(t *testing.T, data []byte) {
		var report callers.Report
		if report.UnmarshalBinary(data) != nil {
			return
		}
		table := new(callers.Table)
		table.Restore(report, c.now)
		if got, _ := table.Judge([]callers.Report{report}, c.now); got.Recent+got.Ended > len(data) {
			t.Errorf("%d bytes have made the counts %+v", len(data), got)
		}
	})
}

func BenchmarkCallers_Admit(b *testing.B) {
	for _, keys := range []int{1, 1 << 10, 1 << 20} {
		b.Run(fmt.Sprint(keys, " keys"), func(b *testing.B) {
			table, now := new(callers.Table), time.Now()
			describe := func() (uint32, callers.Terms) { return 1, callers.Terms{At: now.UnixMilli()} }
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				credential := uint64(i&(keys-1)+1) * 0x9e3779b97f4a7c15
				table.Admit(uint32(credential>>32), credential, now, describe)
			}
		})
	}
}
