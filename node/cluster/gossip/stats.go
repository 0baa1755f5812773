package gossip

import "sluice/authapi/base/queue"

// Stats are the figures of a node's gossip.
type Stats struct {
	Members        int         // nodes that are seen, including this one
	HealthScore    int         // memberlist's; 0 is healthy
	Inbox          queue.Count // packets that wait for the limiter
	Sent           int64
	Received       int64
	Malformed      int64
	Replayed       int64
	Oversized      int64
	ForeignPackets int64 // made without the cluster's keys
	ForeignStreams int64 // likewise
	CutStreams     int64 // ended because they were too long
}

// Stats returns the current figures.
func (g *Gossip) Stats() Stats {
	return Stats{
		Members:        g.seen(),
		HealthScore:    g.healthScore(),
		Inbox:          queue.Count{Name: "gossip", Length: int64(len(g.inbox)), Max: int64(cap(g.inbox)), Rejected: uint64(g.dropped.Load())},
		Sent:           g.sent.Load(),
		Received:       g.received.Load(),
		Malformed:      g.badPackets.Load(),
		Replayed:       g.transport.replayed.Load() + g.old.Load(),
		Oversized:      g.transport.oversized.Load(),
		ForeignPackets: g.strangePackets(),
		ForeignStreams: g.strangeStreams(),
		CutStreams:     g.transport.cut.Load(),
	}
}
