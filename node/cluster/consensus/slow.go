package consensus

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/base/tick"
	"sluice/node/cluster/peer"
	"sluice/node/cluster/timeouts"
	"sluice/raftfsm/state"
)

const (
	pathWriteTime = "/v1/write-time"

	// A disk is judged by the time that it has spent in slow writes during a window. Real disks are seldom evenly slow, so fast
	// writes in between prove nothing. The window is as long as windowWrites writes that are just slow: 15 s by default.
	windowWrites = 60
	// A disk is slow once that time reaches slowAfter, which one write cannot do. It stays slow until the time is below steadyBelow.
	slowAfter   = 3 * time.Second
	steadyBelow = time.Second
	// A node is ejected if a majority is muchFaster times as fast, and stays ejected while that is stillFaster times as fast.
	muchFaster  = 3
	stillFaster = 2
	// compareInterval is how often a node with slow writes asks the voters about their disks. A voter waits as long for a write.
	compareInterval = 2 * timeouts.SlowWrite
	// unfinished is the duration that a voter reports for a write that has not ended in time.
	unfinished = time.Hour
	// An ejected node returns if no majority has been faster for returnAfter. It also returns if its disk is not
	// slow, and no write has been slow for returnAfter.
	returnAfter = 5 * time.Second
	// refuseAfter gives load balancers time to notice the failed check before the node refuses requests.
	refuseAfter = time.Second
	// reportAfter is how long a disk is slow before a node that stays in service reports it.
	reportAfter = 5 * time.Second
)

// keyTrialWrite is the key that a node writes beside Raft's term and vote to time its disk. The value is never read.
var keyTrialWrite = []byte("TrialWrite")

// finishedWrite is a write that has ended.
type finishedWrite struct {
	took  time.Duration
	ended time.Time
}

// noteWrite records a finished write, and forgets the slow ones that have left the window. The caller holds mu.
func (o *operations) noteWrite(w finishedWrite) {
	o.last = w.took
	o.slow = slices.DeleteFunc(o.slow, func(old finishedWrite) bool { return !o.inWindow(old, w.ended) })
	if o.slowWrite > 0 && w.took >= o.slowWrite {
		o.slow = append(o.slow, w)
	}
}

func (o *operations) inWindow(w finishedWrite, now time.Time) bool {
	return now.Sub(w.ended) < windowWrites*o.slowWrite
}

// pace describes the writes of the window. A running write counts once it is slow.
type pace struct {
	last    time.Duration // of the latest write
	typical time.Duration // the mean of the slow writes, or last if that is longer
	slowFor time.Duration // the time spent in slow writes
	slowAt  time.Time     // when the latest slow write ended; zero if there is none
	stalled bool
}

func (p pace) slow() bool { return p.stalled || p.slowFor >= slowAfter }

// pace sums up the window that ends now. It leaves stalled false.
func (o *operations) pace(now time.Time) pace {
	o.mu.Lock()
	defer o.mu.Unlock()
	p := pace{last: o.last}
	var sum, count time.Duration
	add := func(w finishedWrite) {
		took := min(w.took, timeouts.Write) // a pause of the whole process makes one write look very long
		sum += took
		count++
		p.slowFor += min(took, max(w.ended.Sub(p.slowAt), 0)) // writes that wait for each other count once
		p.slowAt = w.ended
	}
	for _, w := range o.slow {
		if o.inWindow(w, now) {
			add(w)
		}
	}
	if running, _ := o.oldest(now); running >= o.slowWrite {
		add(finishedWrite{took: running, ended: now})
		p.last = max(p.last, running)
	}
	p.typical = max(p.last, sum/max(count, 1))
	return p
}

// latest returns the duration of the last finished write.
func (o *operations) latest() time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.last
}

// comparison counts the voters by the speed of their disks. This node and the voters that did not answer are in neither group.
type comparison struct {
	voters          int
	faster, similar int // much faster than this node, or not
}

// outpaced reports whether a much faster majority can work without this node.
func (c comparison) outpaced() bool { return c.faster > c.voters/2 }

// shared reports whether so many other voters are slow too that an election would gain nothing.
func (c comparison) shared() bool { return c.similar > 0 && c.voters-1-c.similar <= c.voters/2 }

// speed is what a node has concluded about its log's disk. The zero value describes a healthy disk.
type speed struct {
	took     time.Duration // of a typical slow write, when the disk was last slow
	others   comparison    // the latest
	unsteady bool          // the time in slow writes has reached slowAfter, and has not fallen below steadyBelow since

	slowSince, ejectedSince time.Time // zero if the disk is not slow, or the node is in service
	slowAt, outpacedAt      time.Time // when a write was last slow, and a majority last faster
}

// next returns the conclusion after another look at the disks.
func (s speed) next(now time.Time, p pace, c comparison) speed {
	s.others = c
	if p.slowFor >= slowAfter {
		s.unsteady = true
	} else if p.slowFor < steadyBelow {
		s.unsteady = false
	}
	slow := p.stalled || s.unsteady
	if slow {
		s.took, s.slowAt = p.typical, p.slowAt
		if s.slowSince.IsZero() {
			s.slowSince = now
		}
	}
	if c.outpaced() {
		s.outpacedAt = now
	}
	switch {
	case p.slow() && c.outpaced() && !s.ejected():
		s.ejectedSince = now
	case !slow && (!s.ejected() || now.Sub(s.slowAt) >= returnAfter):
		return speed{others: c}
	case now.Sub(s.outpacedAt) >= returnAfter:
		s.ejectedSince = time.Time{}
	}
	return s
}

func (s speed) ejected() bool { return !s.ejectedSince.IsZero() }

// problem describes a slow disk, or returns "".
func (s speed) problem() string {
	const format = "the raft log's disk is slow: many writes take %s, %s"
	switch took := s.took.Round(10 * time.Millisecond); {
	case s.ejected():
		return fmt.Sprintf(format, took, "much longer than on the other nodes: this node neither leads nor serves")
	case s.slowAt.Sub(s.slowSince) >= reportAfter:
		return fmt.Sprintf(format, took, "and no majority is much faster: writes and draws from quotas can fail")
	}
	return ""
}

// RefusesRequests reports whether this node is ejected for its slow disk, so that proxies must ask another node. It is
// wait-free.
func (s *Disks) RefusesRequests() bool {
	current := s.speed.Load()
	return current.ejected() && time.Since(current.ejectedSince) >= refuseAfter
}

// pace describes the recent writes to the log.
func (s *Disks) pace() pace {
	now := time.Now()
	p := s.appends.pace(now)
	if p.last > s.config.AppendTimeout.D() && s.stall.Load() != nil {
		p.stalled, p.slowAt = true, now
	}
	return p
}

// watchSpeed compares the log's disk with those of the voters whenever it seems slow, until ctx ends.
func (rp *Replica) watchSpeed(ctx context.Context) {
	s := rp.disks
	for tick.Wait(ctx, compareInterval) {
		before, p := s.speed.Load(), s.pace()
		var c comparison
		switch {
		case before.ejected():
			c = rp.compare(ctx, max(p.typical, before.took)/stillFaster, p.slowFor/stillFaster)
		case p.slow(), p.last >= s.config.AppendTimeout.D()/4: // the answer must be known before a write stalls
			c = rp.compare(ctx, p.typical/muchFaster, p.slowFor/muchFaster)
		}
		after := before.next(time.Now(), s.pace(), c) // all disks may have recovered during the comparison
		s.speed.Store(&after)
		if after.ejected() && !before.ejected() {
			s.log.Error("the disk is much slower than those of the other nodes: this node is ejected", "write", after.took.String())
		} else if before.ejected() && !after.ejected() {
			s.log.Info("this node is no longer ejected for its disk")
		}
	}
}

// writeTimeRequest asks a voter how long its writes take.
type writeTimeRequest struct {
	// Negligible is the time in slow writes that the voter may leave out of its answer.
	Negligible time.Duration `cbor:"negligible"`
}

// compare asks the other voters whether their writes take at most fast, apart from a negligible time in slow writes.
func (rp *Replica) compare(ctx context.Context, fast, negligible time.Duration) (c comparison) {
	r := rp.Running()
	if r == nil {
		return c
	}
	servers, err := r.Servers()
	if err != nil {
		return c
	}
	ctx, cancel := context.WithTimeout(ctx, peer.StatusTimeout)
	defer cancel()
	var faster, similar atomic.Int32
	var wg sync.WaitGroup
	for _, m := range servers {
		if m.Voter {
			c.voters++
		}
		if !m.Voter || m.ID == rp.cfg.Self {
			continue
		}
		wg.Go(func() {
			took, err := peer.Call[time.Duration](ctx, rp.cfg.Network.Client(), m.ID, pathWriteTime, writeTimeRequest{negligible}, peer.MaxSmallBody)
			if err == nil && took <= fast {
				faster.Add(1)
			} else if err == nil {
				similar.Add(1)
			}
		})
	}
	wg.Wait()
	c.faster, c.similar = int(faster.Load()), int(similar.Load())
	return c
}

// serveWriteTime returns how long a write to this node's log takes now. Past writes do not show that a disk is still fast,
// because a stalled leader sends no entries. So an idle node makes a trial write. Nor does one fast write show that a disk
// is steady, so the answer is at least the typical slow write, unless those are negligible.
func (rp *Replica) serveWriteTime(ctx context.Context, _ string, req writeTimeRequest) (time.Duration, error) {
	s, r := rp.disks, rp.Running()
	if r == nil || s.unwritable() != "" {
		return 0, state.ErrUnavailable
	}
	ended := s.appends.ended.Wait()
	p := s.pace()
	var least time.Duration
	if p.slowFor > req.Negligible {
		least = p.typical
	}
	if known := max(least, p.last); known >= s.appends.slowWrite && time.Since(p.slowAt) < timeouts.Write {
		return known, nil // a slow disk gets no extra work
	}
	if running, _ := s.appends.longest(time.Now()); running == 0 {
		go r.trialWrite()
	}
	select {
	case <-ended:
		return max(least, s.appends.latest()), nil
	case <-time.After(compareInterval):
		return unfinished, nil
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
}

// trialWrite makes a timed write to the log's file, unless one is running or the file is closed.
func (r *Raft) trialWrite() {
	if r.trial.TryLock() {
		defer r.trial.Unlock()
		_ = r.stable.Set(keyTrialWrite, []byte{0}) // watchedLog reports a failure
	}
}
