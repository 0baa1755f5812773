package callers_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"sluice/authapi/edge/callers"
)

// crowd sends requests to a table of callers. Credential i belongs to customer(i).
type crowd struct {
	callers.Table
	now      time.Time
	customer func(i int) string
}

func (c *crowd) send(from, to int, o callers.Outcome) {
	for i := from; i < to; i++ {
		if credential := rand.NewPCG(uint64(i), 1).Uint64(); c.Note(credential, o, c.now) {
			c.Add(callers.Caller{Credential: credential, Name: c.customer(i)}, o, c.now)
		}
	}
}

// pass admits the credentials, and waits until that is no longer in the last minute.
func (c *crowd) pass(from, to int) {
	c.send(from, to, callers.Admitted)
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
			c.customer = func(i int) string { return fmt.Sprint(i % 6) }
			c.pass(0, 6)
			c.wait(15 * time.Minute)
			c.send(6, 12, refused)
		}, 6, 6, true},
		"one customer with many keys": {func(c *crowd) {
			c.pass(many, many+50)
			c.send(many, many+50, refused)
		}, 1, 1, false},
		"a customer who fills the table": {func(c *crowd) {
			c.pass(0, 6)
			c.send(many, 50_000, admitted)
			c.send(0, 6, refused)
		}, 7, 6, true},
		"a table that was full": {func(c *crowd) {
			c.send(many, 50_000, admitted)
			c.wait(6 * time.Minute)
			c.send(0, 6, admitted)
		}, 6, 0, false},
		"refusals that have ended": {func(c *crowd) {
			c.pass(0, 6)
			c.send(0, 6, refused)
			c.wait(80 * time.Second)
		}, 6, 0, false},
		"refusals for 50 minutes": {func(c *crowd) {
			c.send(0, 6, admitted)
			c.wait(50 * time.Minute)
			c.send(0, 6, refused)
		}, 6, 6, true},
		"former customers": {func(c *crowd) {
			c.send(0, 6, admitted)
			c.wait(61 * time.Minute)
			c.send(0, 6, refused)
		}, 0, 0, false},
		"a clock that is set back": {func(c *crowd) {
			c.pass(0, 6)
			c.send(0, 6, refused)
			c.wait(-time.Hour)
		}, 0, 0, false},
	} {
		c := &crowd{now: time.Unix(1_800_000_000, 0), customer: func(i int) string { return fmt.Sprint(min(i, many)) }}
		tt.play(c)
		got := c.Count(c.now)
		if got.Recent != tt.recent || got.Had[refused] != tt.refused {
			t.Errorf("%s: %d of %d callers are refused, want %d of %d", name, got.Had[refused], got.Recent, tt.refused, tt.recent)
		}
		if got.Outage(refused) != tt.outage {
			t.Errorf("%s: an outage: %t, want %t", name, got.Outage(refused), tt.outage)
		}
	}
}

// request is one request of generated traffic.
type request struct {
	at       time.Time
	customer int
	outcome  callers.Outcome
}

// model applies the rule to a list of all requests. The table counts whole periods of 20 seconds.
func model(history []request, now time.Time) (counts callers.Counts) {
	type sums struct {
		active, admitted bool
		minute           [len(counts.Had)]int
		all              int
	}
	customers := map[int]sums{}
	for _, r := range history {
		s, age := customers[r.customer], now.Truncate(20*time.Second).Sub(r.at.Truncate(20*time.Second))
		s.active = s.active || age <= 5*time.Minute
		if age <= time.Hour && r.outcome == callers.Admitted {
			s.admitted = true
		}
		if age <= time.Minute {
			s.minute[r.outcome]++
			s.all++
		}
		customers[r.customer] = s
	}
	for _, s := range customers {
		if !s.active || !s.admitted {
			continue
		}
		counts.Recent++
		if refusals := s.minute[1:]; 2*s.minute[callers.Admitted] < s.all {
			counts.Had[1+slices.Index(refusals, slices.Max(refusals))]++
		} else if s.all > 0 {
			counts.Had[callers.Admitted]++
		}
	}
	return counts
}

func TestCallers_FollowTheRuleInGeneratedTraffic(t *testing.T) {
	t.Parallel()
	var outages [callers.Refused + 1]int
	for seed := range uint64(40) {
		r := rand.New(rand.NewPCG(seed, 0))
		refusal := func() callers.Outcome { return 1 + callers.Outcome(r.IntN(int(callers.Refused))) }
		customers := 1 + r.IntN(20)
		c := &crowd{now: time.Unix(1_800_000_000, 0), customer: func(i int) string { return fmt.Sprint(i % customers) }}
		var history []request
		for phase := range 20 {
			// A phase has a share of refusals, and one usual cause. Each customer has three credentials.
			share, usual := []float64{0, 0.05, 0.5, 0.9, 1, 1}[r.IntN(6)], refusal()
			for range r.IntN(200) {
				i, o := r.IntN(3*customers), callers.Admitted
				if r.Float64() < share {
					o = []callers.Outcome{usual, usual, refusal()}[r.IntN(3)]
				}
				c.wait(time.Duration(r.IntN(1500)) * time.Millisecond)
				c.send(i, i+1, o)
				history = append(history, request{c.now, i % customers, o})
			}
			c.wait([]time.Duration{0, 0, time.Minute, 5 * time.Minute, time.Hour}[r.IntN(5)] * time.Duration(r.IntN(120)) / 100)
			got, want := c.Count(c.now), model(history, c.now)
			if got != want {
				t.Fatalf("seed %d, phase %d: the counts are %+v, want %+v", seed, phase, got, want)
			}
			named := false
			for o := callers.Unauthorized; o <= callers.Refused; o++ {
				if got.Outage(o) {
					named = true
					outages[o]++
				}
				if got.Outage(o) && got.Had[o] < got.Had[usual] {
					t.Fatalf("seed %d, phase %d: %+v are named by the rare refusal %d", seed, phase, got, o)
				}
			}
			if n := want.Refused(); named != (n >= 5 && 2*n >= want.Recent) {
				t.Fatalf("seed %d, phase %d: %+v are an outage: %t", seed, phase, got, named)
			}
		}
	}
	if slices.Contains(outages[1:], 0) {
		t.Errorf("the outages by cause are %v, want some of each", outages[1:])
	}
}

func BenchmarkCallers_Note(b *testing.B) {
	for _, keys := range []int{1, 1 << 10, 1 << 20} {
		b.Run(fmt.Sprint(keys, " keys"), func(b *testing.B) {
			table, now := new(callers.Table), time.Now()
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				if credential := uint64(i&(keys-1)+1) * 0x9e3779b97f4a7c15; table.Note(credential, callers.Admitted, now) {
					table.Add(callers.Caller{Credential: credential, Name: "cus_1"}, callers.Admitted, now)
				}
			}
		})
	}
}
