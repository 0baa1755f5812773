package harness

import (
	"testing"
	"time"

	"sluice/limiter/base/longtest"
)

// Bounds of waiting. A cluster is promised to be ready within 10 s of its start.
const (
	ReadyWithin = 10 * time.Second
	StopWithin  = 30 * time.Second
	// GiveUpAfter ends a wait for which no time is promised. Only a failing test waits this long.
	GiveUpAfter = 2 * time.Minute
)

// Eventually waits until check finds nothing wrong.
func Eventually(t *testing.T, within time.Duration, what string, check func() error) {
	t.Helper()
	longtest.WaitFor(t, within, what, check)
}

// RoomInMinute waits for the next minute, unless this one has room for need and a stall. It is for tests that count what fits
// into one window.
func RoomInMinute(t *testing.T, need time.Duration) {
	t.Helper()
	now := time.Now()
	if left := now.Truncate(time.Minute).Add(time.Minute).Sub(now); left < need+longtest.Stall {
		t.Logf("waiting %v for the next minute", left.Round(time.Millisecond))
		<-time.After(left)
	}
}

// HoldsWithin is how soon a revocation holds on every connected node.
const HoldsWithin = 200 * time.Millisecond

// Everywhere sends the request to each node, and wants this status from all.
func Everywhere(t *testing.T, c *Cluster, r Request, status int) {
	t.Helper()
	for _, url := range c.URLs {
		Must(t, url, r, status)
	}
}
