package limiter

import (
	"sync/atomic"
	"time"
)

const (
	// sweepRounds is how many gossip intervals share one sweep. If they pass without work, the limiter rests.
	sweepRounds = 4
	// restRounds is how many gossip intervals a resting limiter sleeps at a time. restMost bounds that sleep, so that signs of
	// life arrive well within guestHeard.
	restRounds = 10
	restMost   = time.Duration(guestHeard / 2)
)

// pace tells the gossip goroutine whether there is work. Rounds only spread knowledge and free memory, so no limit depends on
// their pace.
type pace struct {
	stirred atomic.Bool   // something has happened since the last sweep
	wake    chan struct{} // buffered 1: stirred was set
}

// stir makes sure that a round follows within a gossip interval. Call it after a change to a bucket. Nearly all calls only read
// a flag.
func (l *Limiter) stir() {
	if l.pace.stirred.Load() || l.pace.stirred.Swap(true) {
		return
	}
	select {
	case l.pace.wake <- struct{}{}:
	default:
	}
}

// keepGossip is the goroutine that sends counters and sweeps; Close ends it.
func (l *Limiter) keepGossip() {
	defer l.done.Done()
	every := l.cfg.GossipInterval
	ticker := time.NewTicker(every)
	defer ticker.Stop()
	for {
		l.pace.stirred.Store(false)
		for range sweepRounds {
			select {
			case <-l.stop:
				return
			case <-ticker.C:
			}
			l.gossip()
			l.tick()
		}
		if busy := l.tidy(sweepRounds); !busy && every < restMost {
			l.rest(min(restRounds*every, restMost))
		}
	}
}

// rest makes a round whenever the clock reaches a multiple of every, as a node's other periodic work does. It returns when there
// is work or the limiter closes.
func (l *Limiter) rest(every time.Duration) {
	timer := stoppedTimer()
	defer timer.Stop()
	for !l.pace.stirred.Load() {
		timer.Reset(untilMultiple(every))
		select {
		case <-l.stop:
			return
		case <-l.pace.wake:
		case <-timer.C:
			l.gossip()
			l.tick()
			if l.tidy(int(every / l.cfg.GossipInterval)) {
				return
			}
		}
	}
}

// untilMultiple is the time until the clock next reaches a multiple of every.
func untilMultiple(every time.Duration) time.Duration {
	now := time.Now()
	return now.Truncate(every).Add(every).Sub(now)
}

// repeat calls work at each multiple of every and at each kick, until stop is closed. If work runs past a multiple, the next call
// follows at once.
func repeat(every time.Duration, kick, stop <-chan struct{}, work func()) {
	due := time.NewTimer(untilMultiple(every))
	defer due.Stop()
	for {
		select {
		case <-stop:
			return
		case <-due.C:
		case <-kick:
		}
		due.Reset(untilMultiple(every))
		work()
	}
}

// tidy sweeps for so many gossip intervals. It reports whether the next interval has work even if nothing stirs the limiter.
func (l *Limiter) tidy(intervals int) (busy bool) {
	return l.sweep(intervals) || !l.ledger.steady(l.instant())
}

// steady reports whether time alone brings no work: no change of the roster is under way, and nothing is relayed.
func (l *ledger) steady(t instant) bool {
	ps := l.tokens.entitled(l.view.Load(), t)
	return ps != nil && ps.until == forever && ps.untilMono == forever && len(l.audience()) <= directMost
}

// pending reports whether the shard has news to tell or loans to return. The caller holds its lock.
func (sh *shard) pending() bool {
	for kind := range sh.news {
		if len(sh.news[kind]) > 0 || sh.arena.marked[kind] > 0 {
			return true
		}
	}
	return len(sh.borrowers) > 0
}

// isSignOfLife reports whether a packet is news without entries.
func isSignOfLife(packet []byte) bool { return len(packet) == headerLen+1 }
