package tokenbucket_test

import (
	"testing"

	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
)

func FuzzTokenFile(f *testing.F) {
	f.Add(uint8(4), uint64(1<<63), true)
	f.Add(uint8(mapped.TokenWays), uint64(1<<40), false)
	f.Fuzz(func(t *testing.T, at uint8, word uint64, header bool) {
		rl := rule.Rule{Limit: 5, Window: 3600, Algorithm: rule.TokenBucket, Burst: 5}
		s := sim.New(1, sim.SimOptions{Nodes: 1, Slots: 8, Buckets: []sim.SimBucket{{ID: rule.BucketID{}, Rule: rl}}})
		n := s.Nodes[0]
		s.Attempt(n, s.One(0))
		n.Led.Tokens.Evidence.TokenFile.Words[int(at)+mapped.HeaderWords*sim.Btoi(!header)] = word
		s.Start(n, sim.StartKeep)
		if v := n.Led.Peek(s.Instant(n), s.One(0).Charges[0]); v.Remaining < 0 || v.Remaining > rl.Burst {
			t.Fatalf("got %+v", v)
		}
	})
}
