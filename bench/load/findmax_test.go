package load

import (
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"sluice/bench/wire"
	"sluice/limiter/base/longtest"
)

func TestSearch_FindsTheHighestRate(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ begin, truth float64 }{{1000, 8700}, {50_000, 8700}, {10, 3.3}, {1, MaxRate * 2}, {1000, 0.2}} {
		s := newSearch(test.begin, searchGrowth)
		for more := true; more; {
			more = s.note(s.next <= test.truth)
		}
		want := min(test.truth, MaxRate)
		if test.truth < searchLowest {
			want = 0
		}
		if !s.done || s.low > want || s.low*1.06 < want {
			t.Errorf("%+v: found %v after %d trials, done %v", test, s.low, s.trials, s.done)
		}
	}
}

// TestSearch_ChanceDecidesNothing has a machine on which one trial in ten fails, and one in fifty holds, for no reason.
func TestSearch_ChanceDecidesNothing(t *testing.T) {
	t.Parallel()
	const truth = 8700.0
	wrong := 0
	for seed := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, 1))
		s := newSearch(4000, searchGrowth)
		for more := true; more; {
			held := s.next <= truth
			if held && random.Float64() < 0.1 || !held && random.Float64() < 0.02 {
				held = !held
			}
			more = s.note(held)
		}
		if s.low < 0.8*truth || s.low > 1.1*truth {
			wrong++
		}
	}
	if wrong > 25 {
		t.Errorf("%d of 500 searches are more than a fifth off", wrong)
	}
}

// slowServer answers after a while, however many ask.
func slowServer(t *testing.T, after time.Duration) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		timer := time.NewTimer(after)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-r.Context().Done():
		}
		w.Header().Set("Content-Length", "0")
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// TestFindMax_AddsConnections begins with one connection, which carries ten requests a second.
func TestFindMax_AddsConnections(t *testing.T) {
	t.Parallel()
	l, err := Load{
		Targets: []string{slowServer(t, 100*time.Millisecond)}, Scenario: "verify-key", APIKeys: []string{"sk_test_x"}, Warmup: -1, Concurrency: 1, Seed: 1,
		MaxP99: time.Minute, Rates: []float64{40},
	}.withDefaults()
	if err != nil {
		t.Fatal(err)
	}
	l.Duration = 300 * time.Millisecond
	g, err := newGenerator(l)
	if err != nil {
		t.Fatal(err)
	}
	defer g.close()
	p := newPreparer(l)
	g.equip(p.material)
	g.settle(t.Context())
	s := newSearch(40, searchGrowth)
	s.enough, s.tolerance = 1, 1e9
	s.high = 41 // one trial that holds is enough
	found, err := l.searchOnce(t.Context(), g, newReport(l), s, 1)
	if err != nil || found.Rate < 20 || len(g.workers) < 4 {
		t.Errorf("found %+v with %d connections, %v", found, len(g.workers), err)
	}
}

// busyLoad has too few connections for its rate, if the target takes 100 ms.
func busyLoad(target string, length time.Duration) Load {
	return Load{
		Targets: []string{target}, Scenario: "verify-key", APIKeys: []string{"sk_test_x"}, Rates: []float64{200}, Duration: length,
		Warmup: -1, Concurrency: 2, Seed: 1,
	}
}

const busyConnections = "all 2 connections were busy, and responses took no longer than before: raise --concurrency"

// TestLoad_TellsBusyConnections makes up the times of the responses, so that a stall cannot change the verdict.
func TestLoad_TellsBusyConnections(t *testing.T) {
	t.Parallel()
	const idle, sent, due = 100 * time.Millisecond, 20, 200
	for service, overloaded := range map[time.Duration]bool{idle: false, 149 * time.Millisecond: false, 151 * time.Millisecond: true} {
		t.Run(service.String(), func(t *testing.T) {
			t.Parallel()
			l, err := busyLoad("http://127.0.0.1:1", time.Second).withDefaults()
			if err != nil {
				t.Fatal(err)
			}
			g, err := newGenerator(l)
			if err != nil {
				t.Fatal(err)
			}
			defer g.close()
			g.calm = micros(float64(idle))
			for range sent {
				g.lanes[0].note(0, 0, 0, 0, int64(service), outcome{})
			}
			c := newCollector(g)
			c.collect(g, 1)
			step := c.step(g, due, 1, passed{seconds: 1, sending: 1, unsent: due - sent, client: ClientSide{Connections: 2, InUse: 2, Waited: due - 2}})
			got := strings.Join(step.remarks("step 1"), "\n")
			if strings.Contains(got, busyConnections) == overloaded || strings.Contains(got, "OVERLOADED") != overloaded {
				t.Errorf("got %q, want the target to be blamed: %t", got, overloaded)
			}
		})
	}
}

// TestLoad_TellsBusyConnections_Long has a target that would take any rate. In a step of this length, a stall raises the mean time of
// a response by a third at most, which is less than [SlowerBy].
func TestLoad_TellsBusyConnections_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	report, err := busyLoad(slowServer(t, 100*time.Millisecond), 4*longtest.Stall).Run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var text strings.Builder
	if err := report.WriteText(&text); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(text.String(), busyConnections) || strings.Contains(text.String(), "OVERLOADED") {
		t.Errorf("got\n%s", text.String())
	}
	for _, want := range []string{"1 key, this machine's address, uniform", "1 target, size of the cluster not known"} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("no %q in\n%s", want, text.String())
		}
	}
}

// TestLoad_FailingFastIsNotFast has a target that fails at once every second time.
func TestLoad_FailingFastIsNotFast(t *testing.T) {
	t.Parallel()
	n := 0
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if n++; n%2 == 0 { // one connection asks
			w.WriteHeader([]int{http.StatusServiceUnavailable, http.StatusTooManyRequests}[n/2%2])
			return
		}
		time.Sleep(20 * time.Millisecond)
	}))
	defer server.Close()
	report, err := Load{Targets: []string{server.URL}, Scenario: "verify-key", APIKeys: []string{"sk_test_x"}, Duration: time.Second, Warmup: -1, Concurrency: 1}.Run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	s := report.Steps[0]
	if s.Refused == 0 || s.Failed == 0 || s.RefusedLatency.Count != s.Refused || s.FailedLatency.Count != s.Failed {
		t.Errorf("refused %d, failed %d: %+v", s.Refused, s.Failed, s.Figures)
	}
	for what, p50 := range map[string]float64{"step": s.Latency.P50Micros, "node": s.Nodes[0].Latency.P50Micros, "second": s.Series[0].P50Micros, "curve": s.Percentiles[0].LatencyMicros} {
		if p50 < 19_900 {
			t.Errorf("%s: p50 %v µs, but no request was admitted in less than 20 ms", what, p50)
		}
	}
}

func TestStep_TellsPausesOfThisProgram(t *testing.T) {
	t.Parallel()
	s := Step{Rate: 500, Seconds: 10, Figures: Figures{Requests: 5000}, Late: Quantiles{P99Micros: 3_900_000}, Client: ClientSide{StoodStillMillis: 4000}}
	if got := strings.Join(s.remarks("step 1"), "\n"); got != "step 1: this program was stalled for 4 s, so the target is faster than these figures" {
		t.Errorf("got %q", got)
	}
}

// TestStep_TellsFailuresOfThisProgram: they are no failures of the target.
func TestStep_TellsFailuresOfThisProgram(t *testing.T) {
	t.Parallel()
	s := Step{Rate: 500, Figures: Figures{Requests: 5000, Failed: 100, Errors: []ErrorCount{{wire.KindProgram, 100, "dial: too many open files"}}}}
	s.HeldBack = s.heldBack()
	r := Report{Steps: []Step{s}}
	if err := r.failedHere(); err == nil || err.Error() != "this program could not connect for 100 of 5,000 requests: dial: too many open files" {
		t.Errorf("got %v", err)
	}
}

func TestCheckFiles(t *testing.T) {
	t.Parallel()
	if openFiles() == 0 {
		t.Skip("the system does not say how many files may be open")
	}
	if err := checkFiles(1, 1); err != nil {
		t.Error(err)
	}
	if err := checkFiles(1<<40, 1); err == nil || !strings.Contains(err.Error(), "ulimit -n") {
		t.Errorf("got %v", err)
	}
}
