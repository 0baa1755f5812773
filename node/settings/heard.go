package settings

import (
	"context"
	"slices"
	"time"

	"sluice/authapi/base/tick"
	"sluice/limiter"
)

const (
	// packetGap is a little more than the longest pause between two packets of a peer's limiter.
	packetGap = 1200 * time.Millisecond
	heardPoll = 50 * time.Millisecond
)

// HeardSince reports whether a packet of a peer's limiter has arrived after since. It waits for one, until the peer has been
// silent for longer than a running peer would be.
func (lv *Live) HeardSince(ctx context.Context, id string, since time.Time) bool {
	for lim := lv.limits.Limiter(); lim != nil; {
		elapsed, peers := time.Since(since), lim.Peers()
		i := slices.IndexFunc(peers, func(p limiter.PeerStats) bool { return p.Node == id })
		switch {
		case i < 0 || peers[i].Incarnation == 0 || peers[i].Unheard > packetGap:
			return false
		case peers[i].Unheard < elapsed:
			return true
		case !tick.Pause(ctx, heardPoll):
			return false
		}
	}
	return false
}
