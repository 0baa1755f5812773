package sim

import (
	"math/rand/v2"
	"testing"

	"sluice/limiter/internal/rule"
)

// Script turns bytes from the fuzzer into the choices of a test. When the bytes are used up, it reads zeros.
type Script struct{ Data []byte }

func (s *Script) byte() int64 {
	if len(s.Data) == 0 {
		return 0
	}
	b := s.Data[0]
	s.Data = s.Data[1:]
	return int64(b)
}

// Below returns the next choice as a number from 0 to n−1.
func (s *Script) Below(n int64) int64 {
	v := s.byte()
	for m := n; m > 256; m >>= 8 {
		v = v<<8 | s.byte()
	}
	return v % n
}

// ModelWindows holds the window lengths, in seconds, that the model tests choose from.
var ModelWindows = [...]int64{1, 2, 10, 60, 3600, 2_592_000}

// Limit returns the next choice as a limit. Most limits are small, but some are 0 or close to rule.MaxLimit.
func (s *Script) Limit() int64 {
	switch s.Below(8) {
	case 0:
		return 0
	case 1:
		return rule.MaxLimit - s.Below(5)
	case 2:
		return s.Below(1 << 30)
	}
	return 1 + s.Below(30)
}

// Charges builds a request of one to three charges from the script's next choices. For each charge, the result on holds the index
// of its bucket in rules and ids.
func (s *Script) Charges(rules []rule.Rule, ids []rule.BucketID) (charges []rule.Charge, on []int) {
	for range 1 + max(s.Below(8)-5, 0) {
		b := int(s.Below(int64(len(rules))))
		cost := int64(1)
		switch s.Below(6) {
		case 0:
			cost += s.Below(5)
		case 1:
			cost += s.Below(rules[b].Limit + 2)
		case 2:
			cost += rules[b].Limit / 3
		}
		charges = append(charges, rule.Charge{Bucket: ids[b], Rule: rules[b], Cost: min(cost, rule.MaxCost)})
		on = append(on, b)
	}
	return charges, on
}

// RandomScripts calls check with many random scripts, which it generates from seed. check compares a ledger with an exact model.
func RandomScripts(t *testing.T, seed uint64, check func(*testing.T, []byte)) {
	rng := rand.New(rand.NewPCG(seed, seed+1))
	data := make([]byte, 600)
	for range 3000 / (1 + 9*Btoi(Short())) {
		for i := range data {
			data[i] = byte(rng.Uint32())
		}
		check(t, data[:rng.IntN(len(data))])
	}
}

// FuzzScripts is like RandomScripts, but the fuzzer generates the scripts.
func FuzzScripts(f *testing.F, seed uint64, check func(*testing.T, []byte)) {
	rng := rand.New(rand.NewPCG(seed, seed+1))
	for range 8 {
		data := make([]byte, 400)
		for i := range data {
			data[i] = byte(rng.Uint32())
		}
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if len(data) < 4096 {
			check(t, data)
		}
	})
}
