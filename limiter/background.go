package limiter

import (
	"sync/atomic"
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/window"
	"sluice/limiter/internal/wire"
)

const (
	// sweepRounds is the number of gossip rounds between two sweeps, which free expired buckets. If sweepRounds rounds in a row
	// have no work, the gossip goroutine becomes idle.
	sweepRounds = 4
	// idleRounds is the length of one sleep of the idle gossip goroutine, in gossip intervals.
	idleRounds = 10
	// maxIdleSleep is the longest sleep of the idle gossip goroutine. The goroutine must wake in time to send heartbeats, because
	// peers stop expecting answers from a node that is silent for a second (window.MaxHolderSilence).
	maxIdleSleep = time.Duration(window.MaxHolderSilence / 2)
)

// gossipSignal tells the gossip goroutine whether there is work. Gossip rounds only send updates and free memory, so slower
// rounds never let a limit be exceeded.
type gossipSignal struct {
	pending atomic.Bool   // set by wakeGossip; gossipLoop clears it once in every sweepRounds rounds
	wake    chan struct{} // receives a signal when pending becomes true; its capacity is 1
}

// wakeGossip ensures that a gossip round follows within one gossip interval. Call it after each change to a bucket. It is cheap,
// because nearly all calls only read a flag.
func (l *Limiter) wakeGossip() {
	if l.signal.pending.Load() || l.signal.pending.Swap(true) {
		return
	}
	select {
	case l.signal.wake <- struct{}{}:
	default:
	}
}

// gossipLoop is the goroutine that sends updates to the peers and frees expired buckets. It runs until Close.
func (l *Limiter) gossipLoop() {
	defer l.done.Done()
	every := l.cfg.GossipInterval
	ticker := time.NewTicker(every)
	defer ticker.Stop()
	for {
		l.signal.pending.Store(false)
		for range sweepRounds {
			if !l.awaitRound(ticker.C) {
				return
			}
			l.gossip()
			l.tick()
		}
		if busy := l.tidy(sweepRounds); !busy && every < maxIdleSleep {
			l.sleepWhileIdle(min(idleRounds*every, maxIdleSleep))
		}
	}
}

// awaitRound runs extra rounds until the next regular round is due. It returns false if the limiter closes.
func (l *Limiter) awaitRound(due <-chan time.Time) bool {
	for {
		select {
		case <-l.stop:
			return false
		case <-due:
			return true
		case id := <-l.ledger.Announced():
			l.ledger.ExtraRound(l.instant(), id, l.sendGossip)
		}
	}
}

// sleepWhileIdle runs gossip rounds at a slower pace, and returns when there is work or the limiter closes. The parameter every
// is the time between two rounds. The rounds are aligned to the wall clock, so that the goroutine wakes together with the node's
// other periodic work.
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

// untilMultiple returns the time until the wall clock next reaches a multiple of the given interval. For an interval of 2 s, the
// result at 12:00:00.5 is 1.5 s.
func untilMultiple(every time.Duration) time.Duration {
	now := time.Now()
	return now.Truncate(every).Add(every).Sub(now)
}

// repeat calls work whenever the clock reaches a multiple of the given interval, and whenever kick receives a signal. It returns
// when stop is closed. If the next multiple passes while work is running, the next call follows at once.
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

// tidy frees expired buckets. The parameter intervals is the number of gossip intervals since the last call. The result busy is
// true if gossip must not slow down yet, for example because updates are still unsent.
func (l *Limiter) tidy(intervals int) (busy bool) {
	return l.sweep(intervals) || !l.ledger.Steady(l.instant())
}

// isHeartbeat reports whether packet is a heartbeat, which is an update packet without entries.
func isHeartbeat(packet []byte) bool { return len(packet) == wire.HeaderLen+1 }

// gossip runs one gossip round. It sends the changed counters within the budget of Config.GossipBytes, and then the heartbeats
// that are due.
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
	l.standIns.tend()
}

// sendGossip sends a packet to a peer, and counts it as gossip in the statistics.
func (l *Limiter) sendGossip(peer uint16, packet []byte) {
	l.gossipBytes.Add(uint64(len(packet)))
	l.gossipPackets.Add(1)
	l.standIns.send(l.ledger.Peers.At(peer).ID, packet)
}

// tick does the periodic work of the token buckets: it applies any change of the roster, and returns unused loans.
func (l *Limiter) tick() {
	var out wire.Outbox
	l.ledger.Tokens.Tick(l.instant(), &out)
	l.flush(&out)
}

// sweep examines a few buckets of each shard. It audits them, frees the expired ones, and packs (serializes) the idle ones to
// save memory. It logs an error if the auditor has found a limit exceeded. The result unsent is true if any update still waits
// for gossip.
//
// The parameter intervals is the number of gossip intervals since the last sweep. The work is proportional to that time.
func (l *Limiter) sweep(intervals int) (unsent bool) {
	now := l.instant()
	var over uint64
	for i := range l.ledger.Shards {
		sh := &l.ledger.Shards[i]
		sh.Mu.Lock()
		l.ledger.Advance(sh, now.Millis)
		l.ledger.Tidy(sh, intervals)
		l.ledger.SweepOverflows(sh)
		l.ledger.PackIdle(sh, now.Mono, intervals*packEach)
		unsent = unsent || sh.Pending()
		over += sh.Stats.Audit.Over
		sh.Mu.Unlock()
	}
	l.ledger.ExpireHandoffs()
	l.doubt.Counts.Sweep(now.Millis - l.ledger.SlackMillis)
	if l.ledger.Records != nil && l.ledger.Records.NeedsGrow() {
		l.wakeHighWater()
	}
	l.recent.turn(now.Mono, l.audited)
	if over != l.overadmitted && now.Mono-l.overLogged >= int64(time.Second) {
		l.log.Error("more was admitted than a limit allows", "units", (over-l.overadmitted+rule.Unit-1)/rule.Unit)
		l.overadmitted, l.overLogged = over, now.Mono
	}
	return unsent && len(l.ledger.GossipPeers()) > 0
}
