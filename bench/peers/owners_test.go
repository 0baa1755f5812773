package main

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"sluice/bench/local"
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

// The load of a single owner uses up a free tier, whatever -owner-limits says.
func TestTable_FreeTier(t *testing.T) {
	if _, err := local.Find("redis-server", "redis-server"); err != nil {
		t.Skip(err)
	}
	file := filepath.Join(t.TempDir(), "table.json")
	runErr := run(t.Context(), []string{
		"-table", "-sluice", built, "-only", "100 a day, to Redis", "-owners", "1", "-owner-limits", "1000000/day",
		"-rounds", "1", "-duration", "1s", "-warmup", "0s", "-concurrency", "3", "-output", file,
	}, io.Discard, io.Discard)
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err, runErr)
	}
	var report struct{ Rows []row }
	if err := json.Unmarshal(data, &report); err != nil || len(report.Rows) != 2 {
		t.Fatalf("%v, %v: %s", runErr, err, data)
	}
	for _, r := range report.Rows {
		for _, admitted := range []int64{r.Reference.Rounds[0].Admitted, r.Subject.Rounds[0].Admitted} {
			if admitted == 0 || admitted > 2*100 { // a day may end during the round
				t.Errorf("%s: %d checks were admitted", r.Name, admitted)
			}
		}
	}
}
