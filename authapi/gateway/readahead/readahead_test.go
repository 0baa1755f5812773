package readahead

import (
	"bytes"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
)

// Holder 0 sends one small body at a time. The others take what they can get.
func TestBudget_OnlyTheGreedySuffer(t *testing.T) {
	t.Parallel()
	data := make([]byte, 1<<20)
	rand.NewChaCha8([32]byte{}).Read(data)
	for seed := range uint64(10) {
		r, budget, evictions := rand.New(rand.NewPCG(seed, 0)), NewBudget[int](0), 0
		var open []*Buffer[int]
		for range 200 {
			modest, want := budget.NewBuffer(0, func() bool { return true }), data[:r.IntN(200_000)]
			for piece := range slices.Chunk(want, 1+r.IntN(3*blockSize)) {
				modest.Write(piece)
			}
			running := r.IntN(10) > 0
			greedy := budget.NewBuffer(1+r.IntN(20), func() bool { evictions++; return running })
			greedy.Write(data[:r.IntN(len(data))])
			open = append(open, greedy)
			if got, err := io.ReadAll(modest); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("seed %d: the modest holder got %d bytes and %v, want its %d", seed, len(got), err, len(want))
			}
			open[r.IntN(len(open))].Close()

			total, held := 0, map[int]int{}
			for _, f := range open {
				total += len(f.blocks) * blockSize
				held[f.holder] += len(f.blocks) * blockSize
			}
			if total > 16<<20 || held[greedy.holder] > 2<<20 {
				t.Fatalf("seed %d: got %d bytes in all and %d of one holder, want at most 16 and 2 MiB", seed, total, held[greedy.holder])
			}
		}
		if evictions == 0 {
			t.Errorf("seed %d: got no eviction, want a full budget", seed)
		}
		for _, f := range open {
			f.Close()
		}
		if budget.used != 0 || len(budget.holders) != 0 {
			t.Errorf("seed %d: %d bytes of %d holders are left, want none", seed, budget.used, len(budget.holders))
		}
	}
}
