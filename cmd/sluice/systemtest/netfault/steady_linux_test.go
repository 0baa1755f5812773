package netfault

import (
	"fmt"
	"math/rand/v2"
	"time"

	"sluice/cmd/sluice/systemtest/checker"
)

// longLimit has a window that outlasts several groups of faults. Its clients keep to 60 % of it.
var longLimit = loadLimit{checker.Limit{Name: "steady-long", Algorithm: checker.Sliding, Units: 300, Window: 4 * time.Minute}, openCheck, 0.75}

const (
	// steadyClients run at once under longLimit. One ends after each group of faults, so each lives through that many groups.
	steadyClients = 3
	// lostLoans is how many units of longLimit a client may lack, because loans were on their way to a process that ended.
	lostLoans = 30
	// rosterTakesHold is long enough for a change of the roster to divide a whole subwindow of longLimit.
	rosterTakesHold = 45 * time.Second
)

type steadyClient struct {
	loadBucket
	since time.Time
}

// newLongBucket returns a bucket of longLimit that nobody has used.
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
	for l.pause(time.Duration(float64(time.Second) / longLimit.perSecond)) {
		for _, client := range l.steadyNow() {
			to := l.target(rng.Int())
			l.all.Go(func() { l.ask(&longLimit, client.loadBucket, 1, to) })
		}
	}
}

// takeRest spends all that a bucket of longLimit has left, and returns the most that its window can then hold.
func (l *load) takeRest(b loadBucket) int64 {
	begun := time.Now()
	l.exhaust(&longLimit, b)
	return l.snapshot().MostSpent(&longLimit.Limit, b.number, begun)
}

// restartAfterOutage keeps a node down until the others have divided its share, and later kills and starts all nodes in turn. Random
// groups seldom do that without a fault that excuses a loss.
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
	judged := c.wantNoHiddenLoss()
	if !judged {
		c.t.Error("this run proves nothing: the restarts after an outage have excused a loss")
	}
}

// wantNoHiddenLoss holds the clean status to its word: a client that has lived through the faults gets as much as a new one. It
// reports false if a fault excuses a loss.
func (c *campaign) wantNoHiddenLoss() (judged bool) {
	oldest := c.load.steadyNow()[0]
	if c.load.snapshot().MayHideLoss(checker.Span{Call: oldest.since, Return: time.Now()}) {
		c.load.renewSteady(steadyClients)
		return false
	}
	want := min(c.load.takeRest(c.load.newLongBucket()), longLimit.Units)
	if want < longLimit.Units/2 {
		c.t.Errorf("a new client of %q has got %d units, want at least half of %d", longLimit.Name, want, longLimit.Units)
	}
	// With more patience, a loss would leave the window.
	eventually(c.t, longLimit.Window/16, "a steady client gets the rest of its limit, as the clean status says", func() error {
		got := c.load.takeRest(oldest.loadBucket)
		c.logf("the steady client of the last %v has %d units, and a new one %d", time.Since(oldest.since).Round(time.Second), got, want)
		if got < want-lostLoans {
			return fmt.Errorf("bucket %d of %q has got %d units, want at least %d", oldest.number, longLimit.Name, got, want-lostLoans)
		}
		return nil
	})
	c.load.renewSteady(1)
	return true
}
