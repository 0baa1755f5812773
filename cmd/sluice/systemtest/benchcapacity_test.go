package systemtest

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"sluice/bench/capacity"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// runCapacity runs `sluice bench capacity` as a user would, with short steps.
func runCapacity(t *testing.T, args ...string) (c capacity.Capacity, stderr string, err error) {
	t.Helper()
	run := exec.CommandContext(t.Context(), harness.Binary(), append([]string{"bench", "capacity", "--json", "--duration", "1s", "--warmup", "200ms"}, args...)...)
	run.Env = harness.CleanEnvironment()
	var errs harness.LockedBuffer
	run.Stderr = &errs
	stdout, err := run.Output()
	if parsed := json.Unmarshal(stdout, &c); parsed != nil {
		t.Fatalf("%v: %v\n%s%s", err, parsed, stdout, errs.String())
	}
	return c, errs.String(), err
}

// TestBenchCapacity_AgreesWithWrk_Long compares the answer with that of another load generator. Whoever else uses the machine
// disturbs both, so only gross disagreement counts.
func TestBenchCapacity_AgreesWithWrk_Long(t *testing.T) {
	longtest.Skip(t)
	wrk := harness.NeedProgram(t, "wrk")
	c := harness.StartCluster(t, harness.Options{Nodes: 1, Variables: []string{"SLUICE_LIMITS__ANONYMOUS__LIMIT=1000000000"}})
	rate := func() float64 {
		out, err := exec.CommandContext(t.Context(), wrk, "-t1", "-c32", "-d2s", c.URLs[0]+"/api/v1/health").Output()
		found := regexp.MustCompile(`Requests/sec: +([0-9.]+)`).FindSubmatch(out)
		if err != nil || found == nil || bytes.Contains(out, []byte("Non-2xx")) {
			t.Fatalf("wrk: %v\n%s", err, out)
		}
		r, err := strconv.ParseFloat(string(found[1]), 64)
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	before := rate()
	found, stderr, err := runCapacity(t, "--target", c.URLs[0], "--admin", strings.TrimPrefix(c.AdminURL(t, 1), "http://"), "--scenario", "verify-anonymous",
		"--p99", "500ms", "--rounds", "2", "--need", "1")
	after := rate()
	switch {
	case err != nil:
		t.Errorf("error is %v, want nil\n%s", err, stderr)
	case found.Nodes != 1:
		t.Errorf("Nodes is %v, want 1\n%s", found.Nodes, stderr)
	case found.Size != 1:
		t.Errorf("Size is %v, want 1\n%s", found.Size, stderr)
	case found.Need == nil:
		t.Errorf("Need is nil, want a value\n%s", stderr)
	case found.Need.Nodes != 1:
		t.Errorf("Need.Nodes is %v, want 1\n%s", found.Need.Nodes, stderr)
	case found.Need.Spare != 3:
		t.Errorf("Need.Spare is %v, want 3\n%s", found.Need.Spare, stderr)
	case found.Growth == nil:
		t.Errorf("Growth is nil, want a value\n%s", stderr)
	}
	if found.Rate.High < min(before, after)/3 || found.Rate.Low > 3*max(before, after) {
		t.Errorf("%+v, and wrk reached %.0f/s before and %.0f/s after it", found.Rate, before, after)
	}
	t.Logf("%+v, and wrk reached %.0f/s before and %.0f/s after it", found.Rate, before, after)
}

// TestBenchRun_TellsItsOwnPause_Long stops the program in the middle of a measurement.
func TestBenchRun_TellsItsOwnPause_Long(t *testing.T) {
	longtest.Skip(t)
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	run := exec.CommandContext(t.Context(), harness.Binary(), "bench", "run", "--progress", "--target", server.URL, "--key", "abc", "--rate", "100", "--duration", "5s", "--warmup", "0s")
	run.Env = harness.CleanEnvironment()
	var stdout, stderr harness.LockedBuffer
	run.Stdout, run.Stderr = &stdout, &stderr
	if err := run.Start(); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(20 * time.Second); !strings.Contains(stderr.String(), "answers/s"); <-time.After(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("nothing is measured: %s", stderr.String())
		}
	}
	if err := run.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	<-time.After(2500 * time.Millisecond)
	if err := run.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	if err := run.Wait(); err == nil || !strings.Contains(stderr.String(), "the run is not valid: the bench was stalled for") {
		t.Fatalf("%v\n%s", err, stderr.String())
	}
	if !regexp.MustCompile(`this program was stalled for [2-4][0-9.]* s, so the target is faster than these figures`).MatchString(stdout.String()) ||
		strings.Contains(stdout.String(), "OVERLOADED") {
		t.Errorf("got\n%s", stdout.String())
	}
}
