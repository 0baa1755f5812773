package edge_test

import (
	"fmt"
	"math/rand/v2"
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
		c.Note(callers.Caller{Credential: rand.NewPCG(uint64(i), 1).Uint64(), Name: c.customer(i)}, o, c.now)
	}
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
		"five of ten":    {func(c *crowd) { c.send(0, 10, admitted); c.send(0, 5, refused) }, 10, 5, true},
		"five of eleven": {func(c *crowd) { c.send(0, 11, admitted); c.send(0, 5, refused) }, 11, 5, false},
		"four of four":   {func(c *crowd) { c.send(0, 4, admitted); c.send(0, 4, refused) }, 4, 4, false},
		"strangers":      {func(c *crowd) { c.send(0, 1, admitted); c.send(1, 50_000, refused) }, 1, 0, false},
		"one customer with many keys": {func(c *crowd) {
			c.send(many, many+50, admitted)
			c.send(many, many+50, refused)
		}, 1, 1, false},
		"a customer who fills the table": {func(c *crowd) {
			c.send(0, 6, admitted)
			c.send(many, 50_000, admitted)
			c.send(0, 6, refused)
		}, 7, 6, true},
		"a table that was full": {func(c *crowd) {
			c.send(many, 50_000, admitted)
			c.wait(6 * time.Minute)
			c.send(0, 6, admitted)
		}, 6, 0, false},
		"refusals that have ended": {func(c *crowd) {
			c.send(0, 6, admitted)
			c.send(0, 6, refused)
			c.wait(61 * time.Second)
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
			c.send(0, 6, admitted)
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

func BenchmarkCallers_Note(b *testing.B) {
	for _, keys := range []int{1, 1 << 10, 1 << 20} {
		b.Run(fmt.Sprint(keys, " keys"), func(b *testing.B) {
			table, now := new(callers.Table), time.Now()
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				table.Note(callers.Caller{Credential: uint64(i&(keys-1)+1) * 0x9e3779b97f4a7c15, Name: "cus_1"}, callers.Admitted, now)
			}
		})
	}
}
