package contents

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"sluice/raftfsm"
)

// votersOf makes a digest at entry 7 of each letter. A capital is the same hash from another version, '-' a voter without one,
// and '<' a voter with the hash of an earlier entry.
func votersOf(letters string) (voters []digest) {
	for _, letter := range []byte(letters) {
		switch {
		case letter == '-':
			voters = append(voters, digest{})
		case letter == '<':
			voters = append(voters, digest{Index: 6, Sum: [32]byte{'b'}})
		case letter < 'a':
			voters = append(voters, digest{Index: 7, Sum: [32]byte{letter - 'A' + 'a'}, Version: "other"})
		default:
			voters = append(voters, digest{Index: 7, Sum: [32]byte{letter}})
		}
	}
	return voters
}

func TestJudge(t *testing.T) {
	for _, tt := range []struct {
		name, voters string
		want         result
		final        bool
	}{
		{"all agree", "aaa", agreed, true},
		{"another node differs", "aab", agreed, true},
		{"one is down", "aa-", agreed, true},
		{"another version agrees", "aAb", agreed, true},
		{"this node differs", "abb", outvoted, true},
		{"a non-voter differs", "bb-", outvoted, true},
		{"two of five differ", "aabbb", outvoted, true},
		{"all differ", "abc", noMajority, true},
		{"two voters differ", "ab", noMajority, true},
		{"two against two", "aabb", noMajority, true},
		{"the third is down", "ab-", noMajority, false},
		{"two of five are no majority", "abb--", noMajority, false},
		{"a non-voter against the only voter", "b", noMajority, true},
		{"the majority has another version", "aBB", noMajority, true},
		{"half of the majority has another version", "abB", noMajority, true},
		{"the others are of a release that does not compare", "a--", unknown, false},
		{"the others lag", "a<<", unknown, false},
		{"a joining node knows no voter", "", unknown, false},
	} {
		if got, final := judge(votersOf("a")[0], votersOf(tt.voters)); got != tt.want || final != tt.final {
			t.Errorf("%s: result %d, final %t; want %d, %t", tt.name, got, final, tt.want, tt.final)
		}
	}
}

// scripted is a cluster in which this node's hash is "a", and the test says what the voters have.
type scripted struct {
	*comparer
	hashing time.Duration
	voters  func(round int, waited time.Duration) string

	mu        sync.Mutex
	refuse    bool
	proposed  []time.Time
	published time.Time
	results   []result
	open      int // checkpoints that were not closed
}

type scriptedCheckpoint struct{ *scripted }

func (scriptedCheckpoint) Header() raftfsm.SnapshotHeader { return raftfsm.SnapshotHeader{Index: 7} }

func (c scriptedCheckpoint) Digest(ctx context.Context) ([32]byte, error) {
	select {
	case <-time.After(c.hashing):
		return [32]byte{'a'}, nil
	case <-ctx.Done():
		return [32]byte{}, ctx.Err()
	}
}

func (c scriptedCheckpoint) Close() { c.locked(func() { c.open-- }) }

func (s *scripted) locked(fn func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fn()
}

func (s *scripted) alone() bool { return false }

func (s *scripted) commit() {
	s.locked(func() { s.open++ })
	s.offer(scriptedCheckpoint{s})
}

func (s *scripted) propose(context.Context) error {
	if s.refuse {
		s.refuse = false
		return errors.New("no leader")
	}
	s.proposed = append(s.proposed, time.Now())
	s.commit()
	return nil
}

func (s *scripted) publish(index uint64, sum [32]byte) digest {
	s.published = time.Now()
	return digest{Index: index, Sum: sum}
}

func (s *scripted) ask(context.Context, uint64) []digest {
	return votersOf(s.voters(len(s.proposed), time.Since(s.published)))
}

func (s *scripted) conclude(_ uint64, found result) { s.results = append(s.results, found) }

// play runs the comparer for d of a fake clock, and meanwhile beside it.
func (s *scripted) play(t *testing.T, d time.Duration, meanwhile func()) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s.comparer = newComparer(s, slog.New(slog.DiscardHandler))
		ctx, cancel := context.WithTimeout(t.Context(), d)
		defer cancel()
		var wg sync.WaitGroup
		wg.Go(meanwhile)
		s.run(ctx)
		wg.Wait()
		s.commit() // Raft goes on for a moment after the node's stop has begun
	})
	if s.open != 0 {
		t.Errorf("%d checkpoints are still open, so the database cannot be closed", s.open)
	}
}

func always(voters string) func(int, time.Duration) string {
	return func(int, time.Duration) string { return voters }
}

func TestComparer_Results(t *testing.T) {
	for _, tt := range []struct {
		name   string
		voters func(round int, waited time.Duration) string
		want   []result
	}{
		{"equal contents", always("aaa"), []result{agreed}},
		{"a lasting difference", always("abb"), []result{outvoted}},
		{"a difference while the third voter is down", always("ab-"), []result{noMajority}},
		{"no other node compares", always("a--"), nil},
		{"one faulty read", func(round int, _ time.Duration) string {
			if round == 1 {
				return "abb"
			}
			return "aaa"
		}, []result{agreed}},
		{"the node that differs answers first", func(_ int, waited time.Duration) string {
			if waited < patience/2 {
				return "ab-"
			}
			return "aba"
		}, []result{agreed}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := &scripted{voters: tt.voters, refuse: true}
			s.play(t, 3*time.Minute, func() {})
			if got := slices.Compact(s.results); !slices.Equal(got, tt.want) {
				t.Errorf("results %v, want %v", got, tt.want)
			}
		})
	}
}

// A difference is named within 15 minutes, and hashing takes at most 2 % of the time.
func TestComparer_Pace(t *testing.T) {
	for _, hashing := range []time.Duration{time.Millisecond, time.Second, 10 * time.Second} {
		s := &scripted{hashing: hashing, voters: always("aaa")}
		s.play(t, time.Hour, func() {})
		if len(s.proposed) < 5 {
			t.Fatalf("hashing for %s: %d checkpoints in an hour, want at least 5", hashing, len(s.proposed))
		}
		for i, at := range s.proposed[1:] {
			pause := at.Sub(s.proposed[i])
			if named := pause + 2*(hashing+patience+maxAskPause+maxJitter); pause < 50*hashing || named > 15*time.Minute {
				t.Errorf("hashing for %s: a pause of %s, after which a difference is named within %s", hashing, pause, named)
			}
		}
	}
}

// A node that replays its log finds checkpoints that the others have forgotten. They must not put its first result off.
func TestComparer_OldCheckpoints(t *testing.T) {
	s := &scripted{hashing: time.Second, voters: func(round int, _ time.Duration) string {
		if round == 0 {
			return "a--"
		}
		return "aaa"
	}}
	s.play(t, 2*retryPause, func() {
		for range 100 {
			s.commit()
		}
	})
	if !slices.Equal(s.results, []result{agreed}) {
		t.Errorf("results %v, want one agreement", s.results)
	}
}
