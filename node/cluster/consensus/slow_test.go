package consensus

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"sluice/node/cluster/problem"
)

func newTestDisks() *Disks {
	return NewDisks(DefaultStorageSettings(), ReadDiskSpace, "", "", "", slog.New(slog.DiscardHandler))
}

// write makes writes that take so many milliseconds. A negative number is a pause.
func write(s *Disks, millis ...int) {
	for _, ms := range millis {
		end := func() {}
		if ms > 0 {
			end = s.appends.begin()
		}
		time.Sleep((time.Duration(ms) * time.Millisecond).Abs())
		end()
	}
}

func TestPace_NoiseIsNotASlowDisk(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		millis []int
		slow   bool
	}{
		"a paused process":     {[]int{1, 20_000, 300}, false},
		"one slow write":       {[]int{5, 1900, 5}, false},
		"a short burst":        {[]int{400, 400, 400, 400, 400}, false},
		"rare slow writes":     {[]int{1200, -8000, 1200, -8000, 1200, -8000, 1200}, false},
		"a fast write between": {[]int{900, 900, 900, 5, 900, 900}, true},
		"slow at times":        {[]int{1200, 5, -2000, 5, 1200, 5, -2000, 5, 1200, 5}, true},
		"throttled":            {[]int{600, 600, 600, 600, 600}, true},
		"recovered":            {[]int{1600, 1600, 1600, 5, -14_000}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newTestDisks()
			write(s, tt.millis...)
			if p := s.pace(); p.slow() != tt.slow {
				t.Errorf("%s: slow is %t after %v in slow writes, want %t", name, p.slow(), p.slowFor, tt.slow)
			}
		})
	}
}

func TestPace_WritesBehindASlowOneCountOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newTestDisks()
		end := s.appends.begin()
		write(s, 1800)
		end()
		if p := s.pace(); p.slowFor != 1800*time.Millisecond {
			t.Errorf("the time in slow writes is %v, want 1.8s", p.slowFor)
		}
	})
}

// If all disks are slow at times, a voter's one fast write must not make the leader transfer leadership.
func TestServeWriteTime_CountsRecentSlowWrites(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ negligible, want time.Duration }{
		"the caller's disk is alike":      {negligible: time.Second, want: 1200 * time.Millisecond},
		"the caller's disk is much worse": {negligible: 4 * time.Second, want: 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			rp := &Replica{disks: newTestDisks()}
			rp.current.Store(&Raft{stable: watchedLog{LogStore: raft.NewInmemStore(), disks: rp.disks}})
			write(rp.disks, 1200, 5, 1200, 5, -3000)
			if got, err := rp.serveWriteTime(t.Context(), "", writeTimeRequest{tt.negligible}); got != tt.want || err != nil {
				t.Errorf("%s: a write takes %v, %v; want %v", name, got, err, tt.want)
			}
		})
	}
}

func TestSpeed_EjectsOnlyForAFasterMajority(t *testing.T) {
	t.Parallel()
	fast, allSlow, oneDead := comparison{voters: 3, faster: 2}, comparison{voters: 3, similar: 2}, comparison{voters: 3, faster: 1}
	var s speed
	now := time.Now()
	for _, step := range []struct {
		name              string
		after, slowFor    time.Duration
		others            comparison
		ejected, reported bool
	}{
		{"one long write", 0, 2 * time.Second, fast, false, false},
		{"all become slow", time.Second, slowAfter, allSlow, false, false},
		{"all stay slow", reportAfter, slowAfter, allSlow, false, true},
		{"all are recovering", time.Second, steadyBelow, fast, false, true},
		{"only the others recover", time.Second, slowAfter, fast, true, true},
		{"one answer is missing", time.Second, slowAfter, oneDead, true, true},
		{"the majority needs this node", returnAfter, slowAfter, oneDead, false, true},
		{"the dead node returns", time.Second, slowAfter, fast, true, true},
		{"fewer slow writes", time.Minute, steadyBelow, fast, true, true},
		{"a moment without any", time.Second, 0, fast, true, true},
		{"recovered", returnAfter, 0, fast, false, false},
	} {
		now = now.Add(step.after)
		s = s.next(now, pace{typical: time.Second, slowFor: step.slowFor, slowAt: now}, step.others)
		if s.ejected() != step.ejected || (s.problem() != "") != step.reported {
			t.Fatalf("%s: ejected is %t, and the problem is %q", step.name, s.ejected(), s.problem())
		}
	}
}

func TestDisks_AStalledLeaderStaysIfNoMajorityIsBetter(t *testing.T) {
	t.Parallel()
	for others, stays := range map[comparison]bool{
		{voters: 3, faster: 2}:             false,
		{voters: 3}:                        false, // earlier releases do not answer
		{voters: 5, faster: 3, similar: 1}: false,
		{voters: 3, faster: 1, similar: 1}: true,
		{voters: 3, similar: 2}:            true,
	} {
		s := newTestDisks()
		s.stall.Store(new("stalled"))
		s.speed.Store(new(speed{}.next(time.Now(), pace{typical: time.Minute, stalled: true}, others)))
		if reason := s.unreadyReason(); (reason == "") != stays {
			t.Errorf("%+v: the reason for a fence is %q", others, reason)
		}
	}
}

func TestDisks_AStallOutlastsItsWriteIfOthersCanLead(t *testing.T) {
	t.Parallel()
	for _, others := range []comparison{{voters: 3, faster: 2}, {voters: 1}} {
		synctest.Test(t, func(t *testing.T) {
			s := newTestDisks()
			s.speed.Store(&speed{others: others})
			for _, took := range []time.Duration{2400 * time.Millisecond, time.Millisecond} {
				end := s.appends.begin()
				time.Sleep(took)
				s.noteStalls(time.Now())
				s.noteStalls(time.Now())
				end()
				s.noteStalls(time.Now())
				if reason := s.fenceReason(); (reason != "") != (others.faster > 0 && took > time.Second) {
					t.Errorf("%+v: after a write of %v, the reason for a fence is %q", others, took, reason)
				}
			}
		})
	}
}

func TestDisks_HealthTellsASlowDiskFromAFailedOne(t *testing.T) {
	t.Parallel()
	stall := func(s *Disks, writes *operations) {
		writes.begin()
		s.noteStalls(time.Now().Add(time.Hour))
		s.noteStalls(time.Now().Add(time.Hour))
	}
	for _, test := range []struct {
		name    string
		trouble func(*Disks)
		code    problem.Code
		fails   bool
	}{
		{"a failed store", func(s *Disks) { s.fail(errors.New("EIO")) }, problem.Storage, true},
		{"a stalled log", func(s *Disks) { stall(s, &s.appends) }, problem.SlowDisk, true},
		{"a stalled state", func(s *Disks) { stall(s, &s.applies) }, problem.SlowDisk, true},
		{"the only slow disk", func(s *Disks) { s.speed.Store(&speed{ejectedSince: time.Now()}) }, problem.SlowDisk, true},
		{"one of many slow disks", func(s *Disks) { s.speed.Store(&speed{slowAt: time.Now()}) }, problem.SlowDisk, false},
	} {
		s := newTestDisks()
		test.trouble(s)
		got, fails := s.Health()
		if got.Code != test.code || fails != test.fails {
			t.Errorf("%s: the code is %q and fails is %t, want %q and %t", test.name, got.Code, fails, test.code, test.fails)
		}
	}
}

// countingStore counts the calls of SetUint64, which return err.
type countingStore struct {
	raft.InmemStore
	writes int
	err    error
}

func (s *countingStore) SetUint64([]byte, uint64) error {
	s.writes++
	return s.err
}

func TestWatchedLog_WritesATermOnce(t *testing.T) {
	t.Parallel()
	store := new(countingStore)
	log := watchedLog{LogStore: store, disks: newTestDisks(), numbers: new(storedNumbers)}
	for _, step := range []struct {
		key    string
		value  uint64
		err    error
		writes int
	}{{"term", 7, nil, 1}, {"term", 7, nil, 1}, {"vote", 7, nil, 2}, {"term", 8, errors.New("broken"), 3}, {"term", 8, nil, 4}} {
		store.err = step.err
		if err := log.SetUint64([]byte(step.key), step.value); !errors.Is(err, step.err) || store.writes != step.writes {
			t.Fatalf("%+v: %v after %d writes", step, err, store.writes)
		}
	}
}
