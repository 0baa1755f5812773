package checksum

import (
	"math/rand/v2"
	"testing"
)

// The process may be killed before or after the store of a count. Afterwards, not even the previous value fits.
func TestWord_FitsAtEveryStep(t *testing.T) {
	var w Word
	counts, random := make([]uint64, 8), rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		i, before := random.IntN(len(counts)), Of(counts)
		value := counts[i] ^ 1<<random.IntN(64)
		fits := true
		w.Change(i, counts[i], value, func() {
			fits = w.Fits(Of(counts))
			counts[i] = value
			fits = fits && w.Fits(Of(counts))
		})
		if !fits || !w.Fits(Of(counts)) || w.Fits(before) {
			t.Fatalf("%x has the word %x; it fitted during the change: %t", counts, w, fits)
		}
	}
}

// The checksums are on disk.
func TestOf_Golden(t *testing.T) {
	if got := Of([]uint64{0, 37, 1 << 63}); got != 0x13c82684 {
		t.Errorf("got %#x", got)
	}
}
