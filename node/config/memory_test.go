package config

import (
	"math"
	"testing"
)

func TestFitMemory(t *testing.T) {
	t.Parallel()
	for _, limit := range []int64{64 << 20, 256 << 20, 512 << 20, 2 << 30} {
		c := Default()
		lowered := c.FitMemory(limit)
		total := int64(c.Limits.MaxAllowances*quotaBytes+c.Limits.MaxBuckets*bucketBytes) + c.Auth.CredentialCacheBytes
		if !lowered || total > limit-min(baseMemory, limit/2) || total < limit/3 {
			t.Errorf("with %d MiB, the bounds allow %d MiB; lowered: %t", limit>>20, total>>20, lowered)
		}
	}
	c := Default()
	if c.FitMemory(math.MaxInt64) {
		t.Error("bounds are lowered without a limit")
	}
	c.Limits.MaxAllowances = 1_000_000
	if c.FitMemory(256 << 20); c.Limits.MaxAllowances != 1_000_000 {
		t.Errorf("the operator's bound has become %d", c.Limits.MaxAllowances)
	}
}
