package main

import (
	"errors"
	"io"
	"testing"

	"sluice/bench/internal/local"
)

// TestOwners_HaveTheSameLimits makes sure that Redis and Sluice both keep the lowest of an owner's limits.
func TestOwners_HaveTheSameLimits(t *testing.T) {
	t.Parallel()
	for _, limits := range []string{"2/hour+9/year", "9/hour+2/year"} {
		for name, start := range map[string]starter{redisName: redisWithOwners, sluiceName: clusterWithOwners(1, limits)} {
			t.Run(name+" "+limits, func(t *testing.T) {
				t.Parallel()
				// The start uses each of the three keys once.
				s, err := start(t.Context(), &plan{sluice: built, keys: 3, ownerLimits: limits, concurrency: 1, stderr: io.Discard}, t.TempDir())
				if _, missing := errors.AsType[*local.MissingError](err); missing {
					t.Skip(err)
				}
				if err != nil {
					t.Fatal(err)
				}
				defer s.stop()
				loop := verifyLoop(s)
				loop.Refusals = true
				for _, refused := range []int64{0, 3} {
					if r, err := loop.Each(t.Context(), 0, 3); err != nil || r.Good != 3 || r.Refused != refused {
						t.Errorf("got %+v and %v, want %d of 3 refused", r, err, refused)
					}
				}
			})
		}
	}
}
