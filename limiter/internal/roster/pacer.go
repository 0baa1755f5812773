package roster

import (
	"sync/atomic"

	"sluice/limiter/internal/rule"
)

const (
	// maxUnconfirmed is the most bytes that a Pacer allows between two prompt answers. At 1 Mbit/s, they take 65 ms.
	maxUnconfirmed = 8192
	// packetOverhead is about the number of bytes that encryption, UDP, IP and Ethernet add to a packet.
	packetOverhead = 128
	// promptNanos is the longest round trip of a prompt answer. On a slower link, an extra round gains little over a regular one.
	promptNanos = int64(rule.DefaultGossipInterval)
	// probeAgainNanos is the time between two probes of a peer that does not answer promptly.
	probeAgainNanos = int64(250e6)
)

// Pacer keeps extra gossip rounds from filling a slow link, on which they would delay loans. It allows a few kilobytes, and more only
// after the peer has promptly answered a probe that was sent behind them. The zero value is ready for use.
type Pacer struct {
	unconfirmed atomic.Int64 // the bytes sent since the last prompt answer
	probedAt    int64        // the monotonic time of the last probe; only Take uses it
}

// Take reports whether a packet of the given length may be sent at the monotonic time mono, and whether a probe must follow. Only the
// gossip goroutine calls it.
func (p *Pacer) Take(length int, mono int64) (allowed, probe bool) {
	allowed = p.unconfirmed.Load() < maxUnconfirmed
	if allowed {
		size := int64(length + packetOverhead)
		after := p.unconfirmed.Add(size)
		probe = after-size < maxUnconfirmed/2 && after >= maxUnconfirmed/2
	} else {
		probe = mono-p.probedAt >= probeAgainNanos
	}
	if probe {
		p.probedAt = mono
	}
	return allowed, probe
}

// Answered notes that the peer has answered a probe after a round trip of the given nanoseconds.
func (p *Pacer) Answered(trip int64) {
	if trip <= promptNanos {
		p.unconfirmed.Store(0)
	} else {
		p.unconfirmed.Store(maxUnconfirmed)
	}
}
