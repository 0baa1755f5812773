package consensus

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func newTestDisks() *Disks {
	return NewDisks(DefaultStorageSettings(), ReadDiskSpace, "", "", "", slog.New(slog.DiscardHandler))
}

func TestPace_NoiseIsNotASlowDisk(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		millis []int
		slow   bool
	}{
		"a paused process":     {[]int{1, 20_000, 300}, false},
		"a short burst":        {[]int{400, 400, 400, 400, 400}, false},
		"a fast write between": {[]int{900, 900, 900, 5, 900, 900}, false},
		"throttled":            {[]int{600, 600, 600, 600, 600}, true},
		"recovered":            {[]int{1600, 1600, 1600, 5}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newTestDisks()
			for _, ms := range tt.millis {
				end := s.appends.begin()
				time.Sleep(time.Duration(ms) * time.Millisecond)
				end()
			}
			if _, slow := s.pace(); slow != tt.slow {
				t.Errorf("%s: slow is %t", name, slow)
			}
		})
	}
}

func TestSpeed_StepsAsideOnlyForAFasterMajority(t *testing.T) {
	t.Parallel()
	fast, allSlow, oneDead := comparison{voters: 3, faster: 2}, comparison{voters: 3, similar: 2}, comparison{voters: 3, faster: 1}
	var s speed
	now := time.Now()
	for _, step := range []struct {
		name            string
		after           time.Duration
		slow            bool
		others          comparison
		aside, reported bool
	}{
		{"one long write", 0, false, fast, false, false},
		{"all become slow", time.Second, true, allSlow, false, false},
		{"all stay slow", reportAfter, true, allSlow, false, true},
		{"the others recover", time.Second, true, fast, true, true},
		{"one answer is missing", time.Second, true, oneDead, true, true},
		{"the majority needs this node", returnAfter, true, oneDead, false, true},
		{"the dead node returns", time.Second, true, fast, true, true},
		{"one fast write", time.Second, false, fast, true, true},
		{"recovered", returnAfter, false, fast, false, false},
	} {
		now = now.Add(step.after)
		s = s.next(now, time.Second, step.slow, step.others)
		if s.aside() != step.aside || (s.problem() != "") != step.reported {
			t.Fatalf("%s: aside is %t, and the problem is %q", step.name, s.aside(), s.problem())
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
		s.speed.Store(new(speed{}.next(time.Now(), time.Minute, true, others)))
		if reason := s.unfit(); (reason == "") != stays {
			t.Errorf("%+v: the reason to stand back is %q", others, reason)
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
				if reason := s.retired(); (reason != "") != (others.faster > 0 && took > time.Second) {
					t.Errorf("%+v: after a write of %v, the reason to stand back is %q", others, took, reason)
				}
			}
		})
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
