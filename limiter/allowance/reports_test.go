package allowance

import (
	"math/rand/v2"
	"testing"
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// reporting is what a node has sent under a steady load.
type reporting struct {
	syncs, items int
	longestLag   time.Duration // from a request to the item that reports it
}

// reportsUnder sends 1,000 requests a second for random customers to one node, for ten seconds. It ends when all are reported.
func reportsUnder(t *testing.T, customers int) (got reporting) {
	c := newCrowd(t, 100_000, DefaultMaxAllowances)
	c.nodes = c.nodes[:1]
	n := c.nodes[0]
	c.round(customers, 0)
	for range 10 {
		c.pass(time.Second)
	}

	unreportedSince := map[quota.ID]int64{}
	c.onSync = func(s *quota.Sync) {
		got.syncs++
		for _, it := range s.Items {
			got.items++
			if since, ok := unreportedSince[it.Quota]; ok {
				got.longestLag = max(got.longestLag, time.Duration(c.now.Mono-since))
				delete(unreportedSince, it.Quota)
			}
		}
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 10 * time.Second / TidyEvery {
		for range TidyEvery / time.Millisecond {
			id := c.id(random.IntN(customers))
			r := &Request{Charge: rule.Charge{Quota: id, Rule: c.rule, Cost: 1}}
			n.Hold(c.now, r, false)
			if ok := n.Commit(c.now, r); !ok {
				t.Fatalf("got %+v, want an admission without a draw", r.Verdict)
			}
			if unreportedSince[id] == 0 {
				unreportedSince[id] = c.now.Mono
			}
		}
		c.pass(TidyEvery)
	}
	for range time.Minute / TidyEvery {
		c.pass(TidyEvery)
	}
	if len(unreportedSince) > 0 {
		t.Fatalf("%d quotas are not reported after a minute, want none", len(unreportedSince))
	}
	return got
}

func TestReports_WithinTheBudgetTakeASecond(t *testing.T) {
	got := reportsUnder(t, 400)
	if got.longestLag > time.Second {
		t.Errorf("a report took %v, want a second", got.longestLag)
	}
}

func TestReports_BeyondTheBudget(t *testing.T) {
	const customers = 2000
	got := reportsUnder(t, customers)
	if want := time.Second + customers*time.Second/routinePerSecond; got.longestLag > want {
		t.Errorf("a report took %v, want at most %v", got.longestLag, want)
	}
	if each := got.items / got.syncs; each < 200 {
		t.Errorf("a Sync has %d items on average, want at least 200", each)
	}
}
