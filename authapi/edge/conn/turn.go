package conn

import (
	"net"
	"time"
)

// This file keeps a stream from being blamed for the time in which its siblings use the client's line.

// stepTime is what a stream gains for each step of its siblings. So a line of 32 KiB a second can serve any number of streams.
const stepTime = time.Second / 2

// turn is the wait of one read or write.
type turn struct {
	began    time.Time
	carried  int64 // the connection's count of bytes, beyond which they are the siblings'
	siblings int32 // the most that were seen
}

// earned returns how much of the wait the siblings have caused so far. Streams take turns, so only two steps of each sibling count: one
// before a header, and one before its body.
func (t *turn) earned(now time.Time, carried int64, siblings int32) time.Duration {
	t.siblings = max(t.siblings, siblings)
	theirs := min(max(carried-t.carried, 0), 2*streamStep*int64(t.siblings))
	return min(time.Duration(theirs)*stepTime/streamStep, now.Sub(t.began))
}

// gain is the time by which the siblings postpone a stream's writes.
type gain struct {
	turn                  // of the running write
	noted   time.Duration // what that turn has added to unused
	unused  time.Duration // earned, but not yet added to a deadline
	used    time.Duration
	limited bool
	limit   time.Duration // of used
}

// note adds what the running write has earned since the last call.
func (g *gain) note(now time.Time, carried int64, siblings int32) {
	earned := g.earned(now, carried, siblings)
	g.unused, g.noted = g.unused+earned-g.noted, earned
}

// take returns how far the deadline moves now. A limited gain is spent in small parts and only on a late write, so that none is wasted.
func (g *gain) take(late bool) time.Duration {
	part := g.unused
	switch {
	case g.limited && late:
		part = min(part, max(g.limit-g.used, 0), stepTime)
	case g.limited:
		part = 0
	}
	g.unused, g.used = g.unused-part, g.used+part
	return part
}

// Gained returns by how much its siblings have postponed the write deadlines of a Stream. Without HTTP/2, that is 0.
func Gained(raw net.Conn) time.Duration {
	s, ok := raw.(*Stream)
	if !ok {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.gain.used
}

// LimitGain bounds [Gained]. It never raises an earlier limit.
func LimitGain(raw net.Conn, most time.Duration) {
	s, ok := raw.(*Stream)
	if !ok {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.gain.limited || most < s.gain.limit {
		s.gain.limited, s.gain.limit = true, most
	}
}

// LetReadsGain makes the siblings of a Stream postpone its read deadlines too. Their bytes count in both directions, because the
// renewal of a window waits among the downloads. The caller must interrupt the read if the request loses its access.
// From then on, a timeout may discard the rest of the body.
func LetReadsGain(raw net.Conn) {
	if s, ok := raw.(*Stream); ok {
		s.readsGain.Store(true)
	}
}
