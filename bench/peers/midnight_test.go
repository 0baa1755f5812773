package main

import (
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"sluice/bench/local"
)

// TestMidnight_RenewsTheQuota has one owner, whose quota is spent by the first use. So a check passes only if a period really begins.
func TestMidnight_RenewsTheQuota(t *testing.T) {
	t.Parallel()
	p := &plan{sluice: built, owners: 1, rate: 100, rounds: 1, concurrency: 4, limit: manyLimit, window: 60, stderr: io.Discard}
	for _, r := range p.midnightRows() {
		t.Run(r.Name, func(t *testing.T) {
			t.Parallel()
			m := r.Midnight
			m.Quota, m.Before = 2, 1
			err := p.measureMidnights(t.Context(), &r, t.TempDir())
			if _, missing := errors.AsType[*local.MissingError](err); missing {
				t.Skip(err)
			}
			if err != nil {
				t.Fatal(err)
			}
			// A busy machine can move a check into another span, so only the sum is certain.
			n := m.Rounds[0]
			if admitted := n[0].Admitted + n[1].Admitted + n[2].Admitted; admitted < m.Quota || admitted > 2*m.Quota {
				t.Errorf("%d checks were admitted, want the new period's %d and at most as many before: %+v", admitted, m.Quota, n)
			}
			if r.Failed == 0 {
				t.Error("no check failed, want those above the quota")
			}
		})
	}
}

func TestMidnight_SpanOf(t *testing.T) {
	t.Parallel()
	m := &midnight{Before: 60, After: 10}
	for second, want := range map[int]int{-59: 0, 0: 0, 1: 1, 10: 1, 11: 2, 20: 2} {
		if got, counts := m.spanOf(second); got != want || !counts {
			t.Errorf("the second that ends at %d is in span %d (counts: %v), want %d", second, got, counts, want)
		}
	}
	if _, counts := m.spanOf(-60); counts {
		t.Error("the second that ends at -60 counts, want it in the warm-up")
	}
}

func TestWindowEndingAt(t *testing.T) {
	t.Parallel()
	const prime = 1_000_000_007 // no window ends then
	end, seconds := windowEndingAt(time.Unix(prime-1, 1))
	if at := end.Unix(); at <= prime || at > prime+10 || seconds <= 3600 || at%seconds != 0 {
		t.Errorf("a window of %d s ends at %d, want one of more than an hour that ends soon after %d", seconds, at, prime)
	}
}

func TestPrintRows_MidnightAndDisk(t *testing.T) {
	t.Parallel()
	n := night{
		{Seconds: 60, Admitted: 6000, CPUMicros: 600_000, P50Micros: 200, P99Micros: 1000},
		{Seconds: 10, Admitted: 500, Failed: 3, CPUMicros: 150_000, P50Micros: 1000, P99Micros: 7000},
		{Seconds: 10, Admitted: 1000, CPUMicros: 110_000, P50Micros: 300, P99Micros: 2000},
	}
	m := &midnight{Before: 60, After: 10, MostCPU: 1.3, MostP50: 2, Rounds: []night{n, n}}
	d := &disk{Most: 200, Rounds: []written{{1, 10, 1000}, {1, 10, 2000}, {1, 10, 9000}}}
	var table strings.Builder
	if err := errors.Join(printMidnights(&table, []row{{Name: "m", Midnight: m, Failed: 6}}), printDisks(&table, []row{{Name: "d", Disk: d}})); err != nil {
		t.Fatal(err)
	}
	got := strings.Join(strings.Fields(table.String()), " ")
	for _, want := range []string{
		"m -60 to 0 100 100 200 1000 0 m 0 to 10 50 300 1000 7000 6 m 10 to 20 100 110 300 2000 0",
		"m 3.00 (3.00-3.00) <=1.30 5.00 (5.00-5.00) <=2.00 7.00 (7.00-7.00) 6",
		"d 10 200 (100-900) 400 <=200.00 0",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the tables are %q, want them to contain %q", got, want)
		}
	}
}
