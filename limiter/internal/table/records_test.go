package table

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/rule"
)

// recordTruth is what a window's record has to cover: what was answered for, and what came at most.
type recordTruth struct{ spent, received int64 }

// Whatever store was the last before the process died, the records cover all that was answered for, and count on
// nothing that did not come.
func TestRecords_EveryMomentIsSafe(t *testing.T) {
	t.Parallel()
	stores := 0
	for seed := range uint64(60) {
		stores += checkMoments(t, seed)
	}
	if stores < 10_000 {
		t.Fatalf("only %d stores", stores)
	}
}

func checkMoments(t *testing.T, seed uint64) (stores int) {
	rng := rand.New(rand.NewPCG(seed, 9))
	slots := 2 + rng.IntN(6)
	r := NewRecords(make([]uint64, mapped.HeaderWords+slots*mapped.SlotWords), slots, "boot", 0)
	type key struct {
		id rule.BucketID
		n  int64
	}
	truth := map[key]recordTruth{}
	var buckets []*Bucket
	for i := range 4 {
		buckets = append(buckets, &Bucket{ID: rule.BucketID{1, byte(i), 15: byte(i)}, Span: 60_000, Alg: rule.FixedWindow})
	}
	var doing string
	r.Stored = func() {
		stores++
		_, restored, lostThrough, ok := OpenRecords(slices.Clone(r.Words), "boot")
		if !ok {
			t.Fatalf("seed %d, store %d (%s): the records prove nothing", seed, stores, doing)
		}
		proven := map[key]Record{}
		for _, w := range restored {
			k := key{w.ID, w.N}
			if first, twice := proven[k]; twice && (w.Ceiling != first.Ceiling || w.Received != first.Received || w.Lost != first.Lost) {
				t.Fatalf("seed %d, store %d (%s): window %d has two records that differ", seed, stores, doing, w.N)
			}
			proven[k] = w
			if w.Received > truth[k].received {
				t.Fatalf("seed %d, store %d (%s): window %d counts on %d received of %d", seed, stores, doing, w.N, w.Received, truth[k].received)
			}
		}
		for k, want := range truth {
			w, found := proven[k]
			if !found && rule.Span(60_000).Begin(k.n) <= lostThrough {
				continue // lost: there is no base share in it
			}
			if w.Ceiling-w.Received < want.spent-want.received {
				t.Fatalf("seed %d, store %d (%s): window %d proves %+v, less than %+v", seed, stores, doing, k.n, w, want)
			}
		}
	}
	newest := int64(28_333_334)
	for range 600 {
		b := buckets[rng.IntN(len(buckets))]
		switch k := rng.IntN(10); {
		case k == 0:
			newest++
			continue
		case k == 1 && len(b.Subwindows) > 0: // what is gone is forgotten: it counts as lost, and the file need not say so
			i := rng.IntN(len(b.Subwindows))
			w := b.Subwindows[i]
			doing = fmt.Sprintf("release of window %d, or what follows", w.N)
			delete(truth, key{b.ID, w.N})
			b.Subwindows = slices.Delete(b.Subwindows, i, i+1)
			if w.Slot != NoSlot {
				r.Erase(w.Slot, w.N)
			}
			r.compact(b)
			continue
		}
		n := newest - rng.Int64N(3)
		win := b.Open(n)
		switch rng.IntN(3) {
		case 0:
			win.Used += rng.Int64N(1 << rng.IntN(50))
		case 1:
			win.Given += rng.Int64N(1 << rng.IntN(50))
		default:
			win.Received += rng.Int64N(1 << rng.IntN(50))
		}
		// What came may be counted on from now on; what was spent is answered for once it is written.
		at := key{b.ID, n}
		was := truth[at]
		was.received = win.Received
		truth[at] = was
		doing = fmt.Sprintf("window %d", n)
		if win.Slot == NoSlot {
			win.Slot = r.Claim(b, win)
		} else {
			r.update(win)
		}
		if win.Slot == NoSlot { // the file says so, for good
			delete(truth, at)
			continue
		}
		was.spent = win.Used + win.Given
		truth[at] = was
	}
	for _, b := range buckets {
		for _, w := range b.Subwindows {
			if w.Slot != NoSlot {
				delete(truth, key{b.ID, w.N})
				r.Erase(w.Slot, w.N)
			}
		}
		b.Subwindows = nil
	}
	if used, _ := r.Usage(); used != 0 {
		t.Fatalf("seed %d: %d slots are in use after all was released", seed, used)
	}
	return stores
}

// The records file uses only slots that have disk space. If they have run out, it has more as soon as it is opened again.
func TestRecords_Grow(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	load := func() *RecordFile {
		r, _, _, err := LoadRecords(dir, 1<<20, "boot", 0)
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	fill := func(r *RecordFile) (claimed int) {
		b := &Bucket{Span: rule.SpanOf(60), Alg: rule.FixedWindow}
		for r.Claim(b, &Subwindow{N: 100, Used: rule.Unit}) != NoSlot {
			claimed++
		}
		return claimed
	}
	r := load()
	if r.NeedsGrow() {
		t.Error("a new file needs to grow")
	}
	if got := fill(r); got != spareSlots || !r.NeedsGrow() || r.Words[wordLost] != 100*60_000 {
		t.Errorf("%d slots were claimed and records are lost through %d, want %d and the window's start", got, r.Words[wordLost], spareSlots)
	}
	if err := r.Unmap(); err != nil {
		t.Fatal(err)
	}
	r = load()
	defer r.Unmap()
	if got := fill(r); got != spareSlots {
		t.Errorf("%d more slots were claimed after a restart, want %d", got, spareSlots)
	}
	if used, _ := r.Usage(); used != 2*spareSlots {
		t.Errorf("%d slots are in use, want %d", used, 2*spareSlots)
	}
}

// While the records file cannot grow, it reports only the slots that have disk space. So the node's health shows that it is full.
func TestRecords_GrowFails(t *testing.T) {
	t.Parallel()
	r, _, _, err := LoadRecords(t.TempDir(), 1<<20, "boot", 0)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Unmap()
	r.Words[WordUsed] = spareSlots
	path := r.path
	r.path += ".missing"
	err = r.Grow()
	if _, total := r.Usage(); err == nil || total != spareSlots || r.NeedsGrow() {
		t.Errorf("Grow returned %v, leaving %d slots and NeedsGrow %t; want an error, %d and false", err, total, r.NeedsGrow(), spareSlots)
	}
	r.path = path
	err = r.Grow()
	if _, total := r.Usage(); err != nil || total != r.slots || r.backed != 2*spareSlots {
		t.Errorf("the second Grow returned %v, leaving %d slots of which %d have disk space", err, total, r.backed)
	}
}

// A node that starts with a lower bound, for example because it has less memory, keeps all its records.
func TestRecords_SurviveALowerBound(t *testing.T) {
	t.Parallel()
	const count = 2 * minSlots
	dir := t.TempDir()
	for start, maxBuckets := range []int{count, 1, 1} {
		r, restored, lostThrough, err := LoadRecords(dir, maxBuckets, "boot", 0)
		if err != nil || lostThrough != 0 || start > 0 && len(restored) != count {
			t.Fatalf("start %d: %d of %d records, lost through %d; %v", start, len(restored), count, lostThrough, err)
		}
		for i := len(restored); i < count; i++ {
			b := &Bucket{ID: rule.BucketID{byte(i), byte(i >> 8), 1}, Span: rule.SpanOf(60), Alg: rule.FixedWindow}
			r.Claim(b, &Subwindow{N: 100, Used: rule.Unit})
		}
		if err := r.Unmap(); err != nil {
			t.Fatal(err)
		}
	}
}
