package scale

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/bench/local"
	"sluice/bench/option"
	"sluice/bench/stats"
)

// The measurements themselves need the program. Their tests are in cmd/sluice/systemtest.

func TestRun_NamesEveryMistake(t *testing.T) {
	t.Parallel()
	_, keysErr := (&Keys{Setup: Setup{Organizations: 2}, Credential: tokens, Sizes: []int{0}, Nodes: []int{10}, Revoke: []string{"users"}}).Run(t.Context())
	_, gatewayErr := new(Gateway).Run(t.Context())
	_, limitsErr := (&Limits{Cases: []string{"100"}}).Run(t.Context())
	_, startErr := new(Start).Run(t.Context())
	for _, test := range []struct {
		err  error
		want []string
	}{
		{keysErr, []string{"rounds", "keys", "nodes", "distribution", "revoke", "revocations", "concurrency", "duration", "organizations"}},
		{gatewayErr, []string{"organizations", "keys", "concurrency", "duration"}},
		{limitsErr, []string{"limit", "keys", "nodes", "distribution", "duration"}},
		{startErr, []string{"keys", "nodes"}},
	} {
		if _, ok := errors.AsType[*option.Error](test.err); !ok {
			t.Fatalf("got %v, want an error about options", test.err)
		}
		for _, name := range test.want {
			if !strings.Contains(test.err.Error(), name+": ") {
				t.Errorf("%s is not named in:\n%v", name, test.err)
			}
		}
	}
}

// TestRatio_PairsRounds has a machine that changes its speed. The ratio of the medians would be 3.
func TestRatio_PairsRounds(t *testing.T) {
	t.Parallel()
	got := ratio([]Sample{{CPU: 20}, {CPU: 60}, {CPU: 80}}, []Sample{{CPU: 10}, {CPU: 20}, {CPU: 40}}, cpuOf)
	if want := (stats.Spread{Median: 2, Least: 2, Greatest: 3}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestKeysRow_MeanIncludesBursts(t *testing.T) {
	t.Parallel()
	row := KeysRow{Rounds: []Sample{{Requests: 200, CPU: 10}, {Requests: 200, CPU: 10}, {Requests: 100, CPU: 110}}}
	if got := row.meanCPU(); got != 30 {
		t.Errorf("got %v µs, want 30", got)
	}
}

func TestHeader_FailsAboveOnePercent(t *testing.T) {
	t.Parallel()
	var h Header
	sample := h.sample(local.Result{Good: 99, Failed: 1, Failure: "status 503", Elapsed: time.Second}, 99*time.Millisecond)
	if sample.CPU != 1000 || sample.Rate != 99 {
		t.Errorf("got %+v, want figures of the admitted requests alone", sample)
	}
	if remarks := h.remarks(); h.err() != nil || len(remarks) != 1 || !strings.Contains(remarks[0], "1 of 100") {
		t.Errorf("1 %% failed: got the error %v and the remarks %q, want only a remark", h.err(), remarks)
	}
	h.sample(local.Result{Failed: 1, Failure: "status 401", Elapsed: time.Second}, 0)
	if err := h.err(); err == nil || !strings.Contains(err.Error(), "status 401") {
		t.Errorf("2 %% failed: got %v", err)
	}
}

func TestKeysReport_ShowsEveryRow(t *testing.T) {
	t.Parallel()
	r := KeysReport{Credential: keys}
	for _, size := range []int{100, 300_000} {
		for _, revoke := range []string{none, sessions} {
			r.Rows = append(r.Rows, KeysRow{
				Nodes: 3, Size: size, Distribution: zipf, Revoke: revoke, Revocations: 20, Rounds: []Sample{{Requests: 1, CPU: 41.5, P99: 7250}},
				Memory: []Memory{{Private: 321 << 20}}, Ratio: stats.Spread{Median: 1.75, Least: 1.5, Greatest: 2},
			})
		}
	}
	var text, page strings.Builder
	if err := errors.Join(r.WriteText(&text), r.WriteHTML(&page)); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"300,000", "sessions at 20/s", "41.5", "7.25", "321", "1.75 (1.50–2.00)"} {
		if !strings.Contains(text.String(), want) || !strings.Contains(page.String(), want) {
			t.Errorf("the text or the page lacks %q; the text:\n%s", want, text.String())
		}
	}
	if got := strings.Count(page.String(), "<polyline"); got != 8 {
		t.Errorf("the page has %d lines, want 2 in each of 4 plots", got)
	}
}

func TestDip_FindsTheSlowestTenSeconds(t *testing.T) {
	t.Parallel()
	timeline := slices.Repeat([]float64{100}, 60)
	copy(timeline[25:], slices.Repeat([]float64{50}, 10))
	if got, short := dip(timeline), dip(timeline[:9]); got != 0.5 || short != 0 {
		t.Errorf("got %v, and %v for nine seconds; want 0.5 and 0", got, short)
	}
}

func TestLimitsReport_ComparesWithTheFirstLimit(t *testing.T) {
	t.Parallel()
	var r LimitsReport
	r.add([]LimitsRow{
		{Limit: "none", Rounds: []LimitsRun{{First: Sample{CPU: 50}, Steady: Sample{CPU: 40}}}},
		{Limit: "100/day", Rounds: []LimitsRun{{First: Sample{CPU: 360}, Steady: Sample{CPU: 120}, Refused: 4321}}},
		{Limit: "5/balance"}, // the run was interrupted before its turn
	})
	var text strings.Builder
	if err := r.WriteText(&text); err != nil || len(r.Rows) != 2 {
		t.Fatalf("got %d rows and %v, want 2 rows", len(r.Rows), err)
	}
	for _, want := range []string{"9.00 (9.00–9.00)", "3.00 (3.00–3.00)", "4,321"} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("the text lacks %q:\n%s", want, text.String())
		}
	}
}
