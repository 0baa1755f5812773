package limiter

import (
	"sync/atomic"
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/window"
	"sluice/limiter/internal/wire"
)

const (
	// sweepRounds is how many gossip intervals share one sweep. If they pass without work, the limiter rests.
	sweepRounds = 4
	// idleRounds is how many gossip intervals a resting limiter sleeps at a time. maxIdleSleep bounds that sleep, so that signs of
	// life arrive well within GuestHeard.
	idleRounds   = 10
	maxIdleSleep = time.Duration(window.MaxHolderSilence / 2)
)

// gossipSignal tells the gossip goroutine whether there is work. Rounds only spread knowledge and free memory, so no limit depends on
// their pace.
type gossipSignal struct {
	pending atomic.Bool   // something has happened since the last sweep
	wake    chan struct{} // buffered 1: stirred was set
}

// wakeGossip makes sure that a round follows within a gossip interval. Call it after a change to a bucket. Nearly all calls only read
// a flag.
func (l *Limiter) wakeGossip() {
	if l.signal.pending.Load() || l.signal.pending.Swap(true) {
		return
	}
	select {
	case l.signal.wake <- struct{}{}:
	default:
	}
}

// gossipLoop is the goroutine that sends counters and sweeps; Close ends it.
func (l *Limiter) gossipLoop() {
	defer l.done.Done()
	every := l.cfg.GossipInterval
	ticker := time.NewTicker(every)
	defer ticker.Stop()
	for {
		l.signal.pending.Store(false)
		for range sweepRounds {
			select {
			case <-l.stop:
				return
			case <-ticker.C:
			}
			l.gossip()
			l.tick()
		}
		if busy := l.tidy(sweepRounds); !busy && every < maxIdleSleep {
			l.sleepWhileIdle(min(idleRounds*every, maxIdleSleep))
		}
	}
}

// sleepWhileIdle makes a round whenever the clock reaches a multiple of every, as a node's other periodic work does. It returns when there
// is work or the limiter closes.
func (l *Limiter) sleepWhileIdle(every time.Duration) {
	timer := stoppedTimer()
	defer timer.Stop()
	for !l.signal.pending.Load() {
		timer.Reset(untilMultiple(every))
		select {
		case <-l.stop:
			return
		case <-l.signal.wake:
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
	return l.sweep(intervals) || !l.ledger.Steady(l.instant())
}

// isHeartbeat reports whether a packet is news without entries.
func isHeartbeat(packet []byte) bool { return len(packet) == wire.HeaderLen+1 }

func (l *Limiter) gossip() {
	t := l.instant()
	if !l.ledger.History.Load().Allows(t.Millis) {
		l.wakeHighWater()
	}
	send := func(peer uint16, packet []byte) {
		l.ledger.Peers.At(peer).SentAt = t.Mono
		l.sendGossip(peer, packet)
	}
	l.ledger.Gossip(t, int(int64(l.cfg.GossipBytes)*int64(l.cfg.GossipInterval)/int64(time.Second)), send)
	l.ledger.SendHeartbeats(t, send)
}

func (l *Limiter) sendGossip(peer uint16, packet []byte) {
	l.gossipBytes.Add(uint64(len(packet)))
	l.gossipPackets.Add(1)
	l.cfg.Transport.Send(l.ledger.Peers.At(peer).ID, packet)
}

// tick does what token buckets need.
func (l *Limiter) tick() {
	var out wire.Outbox
	l.ledger.Tokens.Tick(l.instant(), &out)
	l.flush(&out)
}

// sweep looks at a few buckets of each shard, so that all are seen every minute or so and no lock is held long. It does
// the work of so many gossip intervals, and reports whether anything waits to be sent to another node.
func (l *Limiter) sweep(intervals int) (unsent bool) {
	now := l.instant()
	var over uint64
	for i := range l.ledger.Shards {
		sh := &l.ledger.Shards[i]
		sh.Mu.Lock()
		l.ledger.Advance(sh, now.Millis)
		l.ledger.SweepShard(sh, 8*sweepRounds+intervals*sh.Live/1000)
		l.ledger.SweepOverflows(sh)
		l.ledger.PackIdle(sh, now.Mono, intervals*packEach)
		unsent = unsent || sh.Pending()
		over += sh.Stats.Audit.Over
		sh.Mu.Unlock()
	}
	l.ledger.ExpireHandoffs()
	l.recent.turn(now.Mono, l.audited)
	if over != l.overadmitted && now.Mono-l.overLogged >= int64(time.Second) {
		l.log.Error("more was admitted than a limit allows", "units", (over-l.overadmitted+rule.Unit-1)/rule.Unit)
		l.overadmitted, l.overLogged = over, now.Mono
	}
	return unsent && len(l.ledger.GossipPeers()) > 0
}
