package consensus

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/tick"
	"sluice/node/peer"
	"sluice/node/timeouts"
	"sluice/raftfsm/state"
)

const (
	pathWriteTime = "/v1/write-time"

	// slowAfter is how long all writes must have been slow before the disk counts as slow. Anything less is noise.
	slowAfter = 3 * time.Second
	// A node steps aside if a majority is muchFaster times as fast, and stays aside while that is stillFaster times as fast.
	muchFaster  = 3
	stillFaster = 2
	// compareInterval is how often a node with slow writes asks the voters about their disks. A voter waits as long for a write.
	compareInterval = 2 * timeouts.SlowWrite
	// unfinished is the duration that a voter reports for a write that has not ended in time.
	unfinished = time.Hour
	// A node that has stepped aside returns if its disk has not been slow, or no majority has been faster, for returnAfter.
	returnAfter = 5 * time.Second
	// refuseAfter gives load balancers time to notice the failed check before the node refuses requests.
	refuseAfter = time.Second
	// reportAfter is how long a disk is slow before a node that stays in service reports it.
	reportAfter = 5 * time.Second
)

// The storage check contains these texts if a disk is slow or stalled. The status chooses its advice by them.
const (
	SlowDiskText    = "the raft log's disk is slow"
	StalledDiskText = "disk has not answered"
)

// keyTrialWrite is the key that a node writes beside Raft's term and vote to time its disk. The value is never read.
var keyTrialWrite = []byte("TrialWrite")

// recentWrites describes the latest finished writes.
type recentWrites struct {
	took  time.Duration // of the last one
	ended time.Time
	// slowFor is the sum of the writes since the last fast one. Each adds at most timeouts.Write, because a pause of the whole
	// process makes one write look very long.
	slowFor time.Duration
}

func (r *recentWrites) add(ended time.Time, took, slowWrite time.Duration) {
	r.took, r.ended = took, ended
	r.slowFor += min(took, timeouts.Write)
	if took < slowWrite {
		r.slowFor = 0
	}
}

// pace returns how long writes take now, and for how long they have been slow. It includes a running write.
func (o *operations) pace(now time.Time) (took, slowFor time.Duration) {
	r := o.latest() // first, or a write that ends in between would count twice
	took = r.took
	if running, _ := o.longest(now); running >= o.slowWrite {
		r.add(now, running, o.slowWrite)
	}
	return max(took, r.took), r.slowFor
}

func (o *operations) latest() recentWrites {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.recent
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
	took   time.Duration // of a write, when the disk was last slow
	others comparison    // the latest

	slowSince, asideSince time.Time // zero if the disk is not slow, or the node is in service
	slowAt, outpacedAt    time.Time // when that was last seen
}

// next returns the conclusion after another look at the disks.
func (s speed) next(now time.Time, took time.Duration, slow bool, c comparison) speed {
	s.others = c
	if slow {
		s.took, s.slowAt = took, now
		if s.slowSince.IsZero() {
			s.slowSince = now
		}
	}
	if c.outpaced() {
		s.outpacedAt = now
	}
	switch {
	case slow && c.outpaced() && !s.aside():
		s.asideSince = now
	case !slow && (!s.aside() || now.Sub(s.slowAt) >= returnAfter):
		return speed{others: c}
	case now.Sub(s.outpacedAt) >= returnAfter:
		s.asideSince = time.Time{}
	}
	return s
}

func (s speed) aside() bool { return !s.asideSince.IsZero() }

// problem describes a slow disk, or returns "".
func (s speed) problem() string {
	const format = SlowDiskText + ": a write takes %s, %s"
	switch took := s.took.Round(10 * time.Millisecond); {
	case s.aside():
		return fmt.Sprintf(format, took, "much longer than on the other nodes: this node neither leads nor serves")
	case s.slowAt.Sub(s.slowSince) >= reportAfter:
		return fmt.Sprintf(format, took, "and no majority is much faster: writes and draws from quotas can fail")
	}
	return ""
}

// RefusesRequests reports whether this node has stepped aside for its slow disk, so that proxies must ask another node. It is
// wait-free.
func (s *Disks) RefusesRequests() bool {
	current := s.speed.Load()
	return current.aside() && time.Since(current.asideSince) >= refuseAfter
}

// pace returns how long writes to the log take, and whether its disk is slow or stalled.
func (s *Disks) pace() (took time.Duration, slow bool) {
	took, slowFor := s.appends.pace(time.Now())
	return took, slowFor >= slowAfter || took > s.config.AppendTimeout.D() && s.stall.Load() != nil
}

// watchSpeed compares the log's disk with those of the voters whenever it seems slow, until ctx ends.
func (rp *Replica) watchSpeed(ctx context.Context) {
	s := rp.disks
	for {
		select {
		case <-tick.Next(compareInterval):
		case <-ctx.Done():
			return
		}
		before := s.speed.Load()
		took, slow := s.pace()
		var c comparison
		switch {
		case before.aside():
			c = rp.compare(ctx, max(took, before.took)/stillFaster)
		case slow, took >= s.config.AppendTimeout.D()/4: // the answer must be known before a write stalls
			c = rp.compare(ctx, took/muchFaster)
		}
		_, still := s.pace() // all disks may have recovered during the comparison
		after := before.next(time.Now(), took, slow && still, c)
		s.speed.Store(&after)
		if after.aside() && !before.aside() {
			s.log.Error("the disk is much slower than those of the other nodes: this node steps aside", "write", took.String())
		} else if before.aside() && !after.aside() {
			s.log.Info("this node no longer steps aside for its disk")
		}
	}
}

// compare asks the other voters whether their writes take at most fast. Releases before level 6 do not answer.
func (rp *Replica) compare(ctx context.Context, fast time.Duration) (c comparison) {
	k := rp.Running()
	if k == nil {
		return c
	}
	servers, err := k.Servers()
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
		if !m.Voter || m.ID == rp.self {
			continue
		}
		wg.Go(func() {
			took, err := peer.Call[time.Duration](ctx, rp.network.Client(), m.ID, pathWriteTime, struct{}{}, peer.MaxSmallBody)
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
// because a stalled leader sends no entries. So an idle node makes a trial write.
func (rp *Replica) serveWriteTime(ctx context.Context, _ string, _ struct{}) (time.Duration, error) {
	s, k := rp.disks, rp.Running()
	if k == nil || s.unwritable() != "" {
		return 0, state.ErrUnavailable
	}
	ended := s.appends.ended.Wait()
	running, _ := s.appends.longest(time.Now())
	if last := s.appends.latest(); last.slowFor > 0 && time.Since(last.ended) < timeouts.Write {
		return max(last.took, running), nil // a slow disk gets no extra work
	}
	if running == 0 {
		go k.trialWrite()
	}
	select {
	case <-ended:
		return s.appends.latest().took, nil
	case <-time.After(compareInterval):
		return unfinished, nil
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
}

// trialWrite makes a timed write to the log's file, unless one is running or the file is closed.
func (k *Raft) trialWrite() {
	if k.trial.TryLock() {
		defer k.trial.Unlock()
		_ = k.stable.Set(keyTrialWrite, []byte{0}) // watchedLog reports a failure
	}
}
