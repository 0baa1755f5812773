package arena

import (
	"math/rand/v2"
	"testing"
)

func TestArena_ReusesBlocks(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(6, 6))
	var a Arena
	lengths := map[Block]int{}
	var blocks []Block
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

func TestArena_KeepsQueuesApart(t *testing.T) {
	t.Parallel()
	var a Arena
	want := map[Block]int{}
	for i := range 1000 {
		at := a.Alloc(16)
		if want[at] = i%(Queues+1) - 1; want[at] >= 0 {
			a.SetDirty(at, want[at])
		}
	}
	for kind := range Queues {
		found := 0
		for at := a.NextDirty(0, kind); at != 0; at = a.NextDirty(at+1, kind) {
			if found++; want[at] != kind {
				t.Fatalf("block %x is found in queue %d, want %d", at, kind, want[at])
			}
		}
		if found == 0 || found != a.Dirty[kind] {
			t.Errorf("queue %d has %d blocks, and counts %d", kind, found, a.Dirty[kind])
		}
	}
	for at, kind := range want {
		if got := a.ClearDirty(at); got != kind || a.ClearDirty(at) != -1 {
			t.Fatalf("block %x leaves queue %d, want %d", at, got, kind)
		}
	}
}
