package table

import (
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"sluice/limiter/internal/wire"
)

func TestArena_ReusesBlocks(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(6, 6))
	var a arena
	lengths := map[block]int{}
	var blocks []block
	most := 0
	for step := range 60_000 {
		grow := step/10_000%2 == 0
		if len(blocks) == 0 || grow == (rng.IntN(4) > 0) {
			n := 1 + rng.IntN(1<<(3+rng.IntN(9)))
			at := a.Alloc(n)
			if at == 0 || len(a.Bytes(at)) < n {
				t.Fatalf("step %d: no room for %d bytes", step, n)
			}
			if _, twice := lengths[at]; twice {
				t.Fatalf("step %d: block %x is given twice", step, at)
			}
			p := a.Bytes(at)
			for i := range p {
				p[i] = byte(at) ^ byte(at>>8)
			}
			lengths[at] = n
			blocks = append(blocks, at)
			if rng.IntN(3) == 0 {
				a.SetDirty(at, rng.IntN(2))
			}
		} else {
			i := rng.IntN(len(blocks))
			at := blocks[i]
			for _, c := range a.Bytes(at)[:lengths[at]] {
				if c != byte(at)^byte(at>>8) {
					t.Fatalf("step %d: block %x was overwritten", step, at)
				}
			}
			a.Free(at)
			delete(lengths, at)
			blocks[i] = blocks[len(blocks)-1]
			blocks = blocks[:len(blocks)-1]
		}
		pages := 0
		for _, p := range a.Pages {
			if p != nil {
				pages++
			}
		}
		if most = max(most, pages); step == 59_999 && pages >= most {
			t.Errorf("%d pages in use at the end, %d at most: none was given back", pages, most)
		}
	}
	seen := 0
	for at := a.Next(0); at != 0; at = a.Next(at + 1) {
		if _, known := lengths[at]; !known {
			t.Fatalf("block %x is visited though it is free", at)
		}
		seen++
	}
	if seen != len(blocks) {
		t.Fatalf("%d blocks visited of %d", seen, len(blocks))
	}
	if a.Alloc(maxBlock+1) != 0 {
		t.Error("a block longer than a page was given")
	}
}

// Whoever adds a field to what a bucket is made of has to say what becomes of it when the bucket is packed: kept by
// AppendPacked and Unpack, a reason for Packable to return false, or computed again.
func TestPacked_KnowsEveryField(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		of   any
		want string
	}{
		{Bucket{}, "ID Span Alg Overflow Live Dirty recent Index dirtyKind ListAt Limit Subwindows Headroom Slots rank Peers transfers Ask Tokens Spare First"},
		{Subwindow{}, "N Used Given Received Transfers Slot Lost Inexact Audited Refused"},
		{wire.TransferCounter{}, "Value Inc Peer Out Kind After"},
		{wire.Counters{}, "N Limit Base Wait Lost Inexact Ages Subwindows"},
		{PeerState{}, "Peer Denied Unanswered Inc Seq AskSeq AskSubwindow AskWant AskSent BackoffUntil Counters"},
		{ask{}, "BackoffUntil Waiting BySubwindow Queued OverdueAt Waiters Missed FailedSearches SearchedAt SearchFrom RepeatFrom"},
		{Tokens{}, "Content Frac At Limit Burst Spent SpentAt SpentLimit Highest Due Missing Filled Birth Generation Counted CountFrom Loans"},
		{TokenLoans{}, "In Out Levels Listed FailedBorrows YieldTo"},
		{Lease{}, "Amount End Inc Seq Peer"},
		{Level{}, "Content Heard Inc Seq AskSeq AskMono AskSent AskWant AskSilent Replaced ServedInc ServedSeq BackoffUntil Counted CountFrom Denied Peer"},
	} {
		var fields []string
		kind := reflect.TypeOf(c.of)
		for i := range kind.NumField() {
			fields = append(fields, kind.Field(i).Name)
		}
		if got := strings.Join(fields, " "); got != c.want {
			t.Errorf("%s has the fields %q, its packed form knows of %q", kind, got, c.want)
		}
	}
}
