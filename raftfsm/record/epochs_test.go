package record_test

import (
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"

	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

func nth(i int) state.Dependency { return state.OnRecord("key_" + strconv.Itoa(i)) }

func TestEpochs_TellWhatHasChanged(t *testing.T) {
	t.Parallel()
	e := new(record.Epochs)
	if e.Raise(); e.Now() != 0 {
		t.Fatalf("epoch %d after no change, want 0", e.Now())
	}
	e.Raise(nth(1), nth(2))
	e.Raise(nth(2))
	for _, tt := range []struct {
		key   int
		since uint64
		want  bool
	}{{1, 0, true}, {1, 1, false}, {2, 1, true}, {2, 2, false}, {3, 0, false}} {
		if got := e.Changed(nth(tt.key), tt.since); got != tt.want {
			t.Errorf("key %d changed since epoch %d: %v, want %v", tt.key, tt.since, got, tt.want)
		}
	}
	if e.Raise(state.OnEverything); !e.Changed(nth(3), 2) || e.Changed(nth(3), 3) {
		t.Error("a change of everything does not count in exactly its epoch")
	}
}

// Far more changes happen than the table holds. None is lost, and recent ones seldom make other dependencies look changed.
func TestEpochs_ForgetSafely(t *testing.T) {
	t.Parallel()
	const keys, recent = 200_000, 10_000
	e, last, random := new(record.Epochs), map[int]uint64{}, rand.New(rand.NewPCG(1, 2))
	for range 2 * keys {
		i := random.IntN(keys)
		e.Raise(nth(i))
		last[i] = e.Now()
	}
	for i, epoch := range last {
		if !e.Changed(nth(i), epoch-1) {
			t.Fatalf("the change of key %d in epoch %d is lost", i, epoch)
		}
	}
	wrong := 0
	for i := range keys {
		if e.Changed(nth(keys+i), e.Now()-recent) {
			wrong++
		}
	}
	if wrong > keys/1000 {
		t.Errorf("%d of %d keys look changed after %d changes of others, want at most one in a thousand", wrong, keys, recent)
	}
}

func TestEpochs_ReadersSeeAllChangesUpToTheirEpoch(t *testing.T) {
	t.Parallel()
	const changes = 200_000
	e := new(record.Epochs)
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() {
		for i := 1; i <= changes; i++ {
			e.Raise(nth(i))
		}
	})
	for now := uint64(0); now < changes; now = e.Now() {
		for _, epoch := range []uint64{now, now / 2} {
			if epoch > 0 && !e.Changed(nth(int(epoch)), epoch-1) {
				t.Fatalf("in epoch %d, the change of epoch %d is missing", now, epoch)
			}
		}
	}
}
