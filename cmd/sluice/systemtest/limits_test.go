package systemtest

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// Spreads of requests over nodes.
var spreads = []struct {
	name string
	pick func(i, nodes int) int
}{
	{"round robin", func(i, nodes int) int { return i % nodes }},
	{"random", func(_, nodes int) int { return rand.IntN(nodes) }},
	{"one node", func(_, nodes int) int { return nodes - 1 }},
}

const (
	crowd       = 1500 // requests at once
	concurrency = 250  // of them on the way
	windowRoom  = 8 * time.Second
)

func TestLimit_KeyIsNeverExceeded(t *testing.T) {
	attackKey(t, longtest.Stall)
}

// The same without room for a stall.
func TestLimit_KeyIsNeverExceeded_Long(t *testing.T) {
	longtest.Skip(t)
	attackKey(t, 0)
}

func attackKey(t *testing.T, stall time.Duration) {
	c := harness.SharedCluster(t)
	for _, spread := range spreads {
		t.Run(spread.name, func(t *testing.T) {
			a := harness.Register(t, c.URLs[0])
			key := a.NewKey(t, c.URLs[1], 0, "triggers:read")
			attack(t, c, harness.Request{Path: "/api/v1/triggers", Key: key.Secret, Address: a.Address}, spread.pick, 100, 99, stall)
		})
	}
}

func TestLimit_AddressIsNeverExceeded_Long(t *testing.T) {
	longtest.Skip(t)
	c := harness.SharedCluster(t)
	for _, spread := range spreads {
		t.Run(spread.name, func(t *testing.T) {
			attack(t, c, harness.Request{Path: "/api/v1/triggers", Address: harness.NewAddress()}, spread.pick, 10, 10, 0)
		})
	}
}

// tally counts answers by status.
type tally struct {
	mu       sync.Mutex
	statuses map[int]int
	problem  error
}

func (c *tally) add(res harness.Response, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		c.statuses[res.Status]++
		err = harness.CheckLimitHeaders(res)
		if res.Status != http.StatusOK && res.Status != http.StatusTooManyRequests {
			err = fmt.Errorf("got %v", res)
		}
	}
	if err != nil && c.problem == nil {
		c.problem = err
	}
}

func (c *tally) admitted() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.statuses[http.StatusOK]
}

// attack sends the crowd and then asks for a second more: never more than limit may pass in the window, and at least
// least must in the end. While fewer have passed, it asks for up to stall longer.
func attack(t *testing.T, c *harness.Cluster, r harness.Request, pick func(i, nodes int) int, limit, least int, stall time.Duration) {
	t.Helper()
	harness.RoomInMinute(t, windowRoom)
	window := time.Now().Truncate(time.Minute)
	count := &tally{statuses: make(map[int]int)}
	next := make(chan int, crowd)
	for i := range crowd {
		next <- i
	}
	close(next)
	var all sync.WaitGroup
	for range concurrency {
		all.Go(func() {
			for i := range next {
				count.add(harness.Send(c.URLs[pick(i, len(c.URLs))], r))
			}
		})
	}
	begun := time.Now()
	all.Wait()
	took, atOnce := time.Since(begun), count.admitted()
	more := time.Now().Add(time.Second)
	catchingUp := func() bool { return count.admitted() < least && time.Since(more) < stall }
	for i := 0; time.Now().Before(more) || catchingUp(); i++ {
		count.add(harness.Send(c.URLs[i%len(c.URLs)], r))
	}
	got := count.admitted()
	t.Logf("%d at once in %v, %d after a second more; answers by status: %v", atOnce, took.Round(time.Millisecond), got, count.statuses)
	if count.problem != nil {
		t.Error(count.problem)
	}
	if now := time.Now().Truncate(time.Minute); now != window {
		t.Fatalf("the machine is too slow for this test: it took longer than %v", windowRoom)
	}
	if got > limit || got < least {
		t.Errorf("%d requests passed (%d at once), want %d to %d", got, atOnce, least, limit)
	}
}

// TestLimit_SlidesOut_Long spends a limit on one node. The other nodes admit nothing for a whole window, and then all of it.
func TestLimit_SlidesOut_Long(t *testing.T) {
	longtest.Skip(t)
	c := harness.SharedCluster(t)
	t.Parallel() // what follows mostly waits
	const limit = 100
	a := harness.Register(t, c.URLs[0])
	key := a.NewKey(t, c.URLs[0], 0, "triggers:read")
	r := harness.Request{Path: "/api/v1/triggers", Key: key.Secret, Address: a.Address}
	count := &tally{statuses: make(map[int]int)}
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	begun := time.Now()
	for i := 0; count.admitted() < 2*limit; i++ {
		<-tick.C
		url := c.URLs[0]
		if count.admitted() >= limit {
			url = c.URLs[1+i%2]
		}
		count.add(harness.Send(url, r))
		switch took := time.Since(begun); {
		case count.problem != nil:
			t.Fatal(count.problem)
		case count.admitted() > limit && took < time.Minute-time.Millisecond, took > 100*time.Second:
			t.Fatalf("answers by status after %v: %v", took, count.statuses)
		}
	}
}
