package gateway

import "time"

// This file applies the lowest speed of a download. Without it, a caller without a credential could keep its connections and buffers for
// ever. And a customer could stall the upstream until it gives up, so that the cost at the response's end would be lost.

const (
	// minDownloadRate is that speed, in bytes per second.
	minDownloadRate = 32 << 10
	// leadTimeouts bounds a client's lead, in units of http.write_timeout. By default that is 30 seconds. With --limit-rate 500k, curl
	// pauses for 20 seconds after each burst. nginx and Apache give up on a write after 60 seconds.
	leadTimeouts = 3
	// awaitedGain is how much longer a response whose cost is awaited may wait for the other streams of an HTTP/2 connection, in all.
	// With the lead, that stays below those 60 seconds.
	awaitedGain = 20 * time.Second
)

// lead is how far a client is ahead of minDownloadRate, and so how long the next write may wait for it. The bound keeps a quick start
// from paying for a long stall.
type lead struct {
	left, most time.Duration
	since      time.Time // when left was last brought up to date
	writing    bool
}

// beginWrite notes that the client is to take n bytes, and returns how long it may need for them. The time in which nothing was there to
// take counts in its favor, so that a slow upstream never makes a client slow.
func (l *lead) beginWrite(n int, now time.Time) time.Duration {
	l.left = min(l.left+now.Sub(l.since)+time.Duration(n)*time.Second/minDownloadRate, l.most)
	l.since, l.writing = now, true
	return l.left
}

// endWrite notes that the client has taken the bytes. Later calls do nothing.
func (l *lead) endWrite(now time.Time) {
	if l.writing {
		l.left -= now.Sub(l.since)
		l.since, l.writing = now, false
	}
}
