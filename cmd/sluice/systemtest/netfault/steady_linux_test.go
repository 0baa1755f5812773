package netfault

import (
	"fmt"
	"math/rand/v2"
	"time"

	"sluice/cmd/sluice/systemtest/checker"
)

// longLimits have windows that outlast several groups of faults. After some changes of the roster, a lost node can take most of a
// sliding window with it. A fixed window has only one roster, so its bound stays small.
var longLimits = []loadLimit{
	{Limit: checker.Limit{Name: "steady-long", Algorithm: checker.Sliding, Units: 300, Window: longWindow}, door: openCheck},
	{Limit: checker.Limit{Name: "steady-day", Algorithm: checker.Fixed, Units: 300, Window: day}, door: openCheck},
}

const (
	longWindow = 4 * time.Minute
	// steadyGap is the time between a steady client's requests. It keeps to 60 % of the sliding window.
	steadyGap = longWindow / 180
	// steadyClients run at once under longLimits. One ends after each group of faults, so each lives through that many groups.
	steadyClients = 3
	// lostLoans is how many units of each long limit a client may lack, because loans were on their way to a process that ended.
	lostLoans = 30
	// rosterTakesHold is long enough for a change of the roster to divide a whole subwindow of longWindow.
	rosterTakesHold = 45 * time.Second
)

type steadyClient struct {
	loadBucket
	since time.Time
}

// newLongBucket returns a bucket that is unused under all of longLimits.
func (l *load) newLongBucket() loadBucket {
	return loadBucket{number: int(names.Add(1)), key: l.caller}
}

// renewSteady replaces so many of the oldest steady clients with new ones.
func (l *load) renewSteady(count int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.steady = l.steady[min(count, len(l.steady)):]
	for len(l.steady) < steadyClients {
		l.steady = append(l.steady, steadyClient{l.newLongBucket(), time.Now()})
	}
}

func (l *load) steadyNow() []steadyClient {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.steady
}

// sendSteadily sends the requests of the steady clients to random nodes.
func (l *load) sendSteadily(rng *rand.Rand) {
	for l.pause(steadyGap) {
		for _, client := range l.steadyNow() {
			to := l.target(rng.Int())
			for i := range longLimits {
				l.all.Go(func() { l.ask(&longLimits[i], client.loadBucket, 1, to) })
			}
		}
	}
}

// takeRest spends all that a bucket has left, and returns the most that its window can then hold.
func (l *load) takeRest(limit *loadLimit, b loadBucket) int64 {
	begun := time.Now()
	l.exhaust(limit, b)
	return l.snapshot().MostSpent(&limit.Limit, b.number, begun)
}

// restartAfterOutage keeps a node down until the others have divided its share, and later kills and starts all nodes in turn. Random
// groups seldom do that without a fault that allows a larger loss.
func (c *campaign) restartAfterOutage() {
	c.logf("fault: an outage, then all restart in turn")
	c.end(c.members[0])
	c.load.pause(rosterTakesHold)
	c.restart(c.members[0])
	c.load.pause(rosterTakesHold)
	for _, m := range c.members {
		c.end(m)
		c.restart(m)
		for _, v := range c.recover() {
			c.t.Fatal(v)
		}
	}
	if unlisted := c.wantNoHiddenLoss(); unlisted > 0 {
		c.t.Errorf("this run proves nothing: the restarts after an outage allow a loss of %d units", unlisted)
	}
}

// wantNoHiddenLoss holds the clean status to its word: a client that has lived through the faults gets as much as a new one, less
// the bounded units that nodes took with them. It returns the sum of those bounds.
func (c *campaign) wantNoHiddenLoss() (unlisted int64) {
	oldest := c.load.steadyNow()[0]
	for i := range longLimits {
		limit := &longLimits[i]
		fresh := min(c.load.takeRest(limit, c.load.newLongBucket()), limit.Units)
		if fresh < limit.Units/2 {
			c.t.Errorf("a new client of %q has got %d units, want at least half of %d", limit.Name, fresh, limit.Units)
		}
		history, life := c.load.snapshot(), checker.Span{Call: oldest.since, Return: time.Now()}
		bound := history.MostUnlisted(&limit.Limit, life)
		unlisted += bound
		want := fresh - lostLoans - bound
		if limit.Algorithm == checker.Fixed { // no loss leaves this window, so those of all crashes add up
			want = min(want, fresh-history.MostLostInCrashes(&limit.Limit, life)-bound)
		}
		// With more patience, a loss would leave the sliding window.
		eventually(c.t, longWindow/16, "a steady client gets the rest of its limit, as the clean status says", func() error {
			got := c.load.takeRest(limit, oldest.loadBucket)
			c.logf("%s: the client of the last %v has %d units, and a new one %d; lost nodes may have taken %d",
				limit.Name, time.Since(oldest.since).Round(time.Second), got, fresh, bound)
			if got < want {
				return fmt.Errorf("bucket %d of %q has got %d units, want at least %d", oldest.number, limit.Name, got, want)
			}
			return nil
		})
	}
	c.load.renewSteady(1)
	return unlisted
}
