package systemtest

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"sluice/bench/load"
	"sluice/bench/report"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
	"sluice/node/base/porttest"
)

// runBench runs `sluice bench run` as a user would.
func runBench(t *testing.T, args ...string) (stdout []byte, stderr string, err error) {
	t.Helper()
	run := exec.CommandContext(t.Context(), harness.Binary(), append([]string{"bench", "run"}, args...)...)
	run.Env = harness.CleanEnvironment()
	var errs harness.LockedBuffer
	run.Stderr = &errs
	stdout, err = run.Output()
	return stdout, errs.String(), err
}

// TestBenchRun_EveryScenario_Long runs each for a second and looks at what the report says of it.
func TestBenchRun_EveryScenario_Long(t *testing.T) {
	longtest.Skip(t)
	c := harness.StartCluster(t, harness.Options{Nodes: 2, Variables: []string{
		"SLUICE_LIMITS__ANONYMOUS__LIMIT=1000000", "SLUICE_LIMITS__USER__LIMIT=1000000",
	}})
	targets := strings.Join(c.URLs, ",")
	run := func(name string, args ...string) load.Report {
		t.Helper()
		html, output := filepath.Join(t.TempDir(), "report.html"), filepath.Join(t.TempDir(), "report.json")
		stdout, stderr, err := runBench(t, append([]string{"--target", targets, "--scenario", name, "--duration", "1s", "--warmup", "0s", "--concurrency", "4",
			"--admin", harness.NodeSetting(t, c, 1, "admin"),
			"--users", "2", "--keys", "5", "--json", "--html", html, "--output", output}, args...)...)
		if err != nil {
			t.Fatalf("%s: %v\n%s%s", name, err, stdout, stderr)
		}
		var got, written load.Report
		if err := json.Unmarshal(stdout, &got); err != nil {
			t.Fatalf("%s: %v\n%s", name, err, stdout)
		}
		file, err := os.ReadFile(output)
		if err != nil || json.Unmarshal(file, &written) != nil || written.Seed != got.Seed {
			t.Errorf("%s: --output holds another report: %v", name, err)
		}
		page, err := os.ReadFile(html)
		if err != nil || !strings.Contains(string(page), "<polyline") || !strings.Contains(string(page), "Sluice bench run: "+name) {
			t.Errorf("%s: the page has no plot: %v", name, err)
		}
		p := got.Provenance
		switch {
		case got.Kind != report.KindLoad:
			t.Errorf("%s: Kind is %v, want %v", name, got.Kind, report.KindLoad)
		case p.Cluster.Seen != 2:
			t.Errorf("%s: Cluster.Seen is %v, want 2", name, p.Cluster.Seen)
		case p.Cluster.Nodes != 2:
			t.Errorf("%s: Cluster.Nodes is %v, want 2", name, p.Cluster.Nodes)
		case p.Cluster.Fsync != "always":
			t.Errorf("%s: Cluster.Fsync is %q, want %q", name, p.Cluster.Fsync, "always")
		case len(p.Cluster.Versions) != 1:
			t.Errorf("%s: Cluster.Versions is %v, want one version", name, p.Cluster.Versions)
		case p.Go == "":
			t.Errorf("%s: Go is empty, want a version", name)
		case p.CPUs < 1:
			t.Errorf("%s: CPUs is %v, want at least 1", name, p.CPUs)
		case len(p.Command) < 3:
			t.Errorf("%s: Command is %v, want at least 3 words", name, p.Command)
		case p.Started.IsZero():
			t.Errorf("%s: Started is zero, want a time", name)
		}
		if len(got.Notes) > 0 {
			t.Errorf("%s: got the notes %q, want none", name, got.Notes)
		}
		for _, s := range got.Steps {
			switch {
			case s.Admitted == 0:
				t.Errorf("%s: Admitted is 0, want more\n%s", name, stdout)
			case s.Failed > 0:
				t.Errorf("%s: Failed is %v, want 0\n%s", name, s.Failed, stdout)
			case len(s.Nodes) != 2:
				t.Errorf("%s: number of nodes is %v, want 2\n%s", name, len(s.Nodes), stdout)
			case s.Requests > 1 && len(s.Percentiles) < 2:
				t.Errorf("%s: number of percentiles is %v, want at least 2\n%s", name, len(s.Percentiles), stdout)
			case len(s.Series) == 0:
				t.Errorf("%s: Series is empty, want entries\n%s", name, stdout)
			case s.Latency.P50Micros <= 0:
				t.Errorf("%s: P50Micros is %v, want more than 0\n%s", name, s.Latency.P50Micros, stdout)
			case s.Latency.MaxMicros < s.Latency.P99Micros:
				t.Errorf("%s: MaxMicros is %v, want at least P99Micros, %v\n%s", name, s.Latency.MaxMicros, s.Latency.P99Micros, stdout)
			case s.Throughput <= 0:
				t.Errorf("%s: Throughput is %v, want more than 0\n%s", name, s.Throughput, stdout)
			case s.Requests != s.Nodes[0].Requests+s.Nodes[1].Requests:
				t.Errorf("%s: Requests is %v, want %v\n%s", name, s.Requests, s.Nodes[0].Requests+s.Nodes[1].Requests, stdout)
			}
		}
		return got
	}
	for _, s := range load.Scenarios() {
		if r := run(s.Name); len(r.Steps) != 1 || r.Loop != "closed" || r.Steps[0].Rate != 0 {
			t.Errorf("%s: want one step of a closed loop: %+v", s.Name, r)
		}
	}
	mixed := run("mixed", "--mix", "verify-key=30,verify-jwt=10,login=1", "--rate", "50,100", "--distribution", "zipf")
	if len(mixed.Steps) != 2 || mixed.Loop != "open" || mixed.Steps[1].Rate != 100 || len(mixed.Steps[0].Scenarios) != 3 {
		t.Errorf("mixed: want two steps of three scenarios: %+v", mixed)
	}
	if s := mixed.Steps[1]; s.Requests+s.Unsent != 100 || s.Scenarios[0].Requests <= s.Scenarios[2].Requests {
		t.Errorf("mixed: %d requests and %d unsent of 100, by scenario %+v", s.Requests, s.Unsent, s.Scenarios)
	}
	// Before it measures, the bench sends up to 17 requests, most with random keys. The keys' limits must outlast those.
	refused := run("verify-key", "--limit", "6", "--window", "60", "--rate", "100")
	switch s := refused.Steps[0]; {
	case s.Refused == 0:
		t.Error("five keys with six a minute: Refused is 0, want more")
	case s.Admitted > 30:
		t.Errorf("five keys with six a minute: Admitted is %v, want at most 30", s.Admitted)
	case s.AdmissibleRate == nil:
		t.Error("five keys with six a minute: AdmissibleRate is nil, want a value")
	case *s.AdmissibleRate != 0.5:
		t.Errorf("five keys with six a minute: AdmissibleRate is %v, want 0.5", *s.AdmissibleRate)
	case s.Limit != 6:
		t.Errorf("five keys with six a minute: Limit is %v, want 6", s.Limit)
	case s.Window != 60:
		t.Errorf("five keys with six a minute: Window is %v, want 60", s.Window)
	}
	// No answer comes within a microsecond, whatever the rate.
	found := run("verify-key", "--find-max", "--p99", "1us", "--rate", "4")
	if m := found.Max; m == nil || m.Trials != len(found.Steps) || m.Rate != 0 || m.FailedRate != 1 || !strings.Contains(m.Why, "p99 ") {
		t.Errorf("find-max: %+v after %d steps", found.Max, len(found.Steps))
	}
}

// TestBenchRun_TellsAFailingTarget has one node that is not there from the start.
func TestBenchRun_TellsAFailingTarget(t *testing.T) {
	t.Parallel()
	gone := "http://" + porttest.Closed(t)
	c := harness.SharedCluster(t)
	stdout, stderr, err := runBench(t, "--target", c.URLs[0]+","+gone, "--duration", "1s")
	if err == nil || !strings.Contains(stderr, "target "+gone+" cannot be reached") || strings.Contains(stderr, c.URLs[0]+" cannot") || len(stdout) > 0 {
		t.Errorf("got %v\n%s%s", err, stdout, stderr)
	}
	// A key that nobody knows: the target answers, but not as it should.
	stdout, stderr, err = runBench(t, "--target", c.URLs[0], "--key", "sk_test_unknown", "--duration", "1s", "--rate", "20", "--warmup", "0s")
	if err == nil || !strings.Contains(stderr, "target "+c.URLs[0]+" admitted none of ") ||
		!strings.Contains(string(stdout), "FAILED: step 1, "+c.URLs[0]) || !strings.Contains(stderr, "status 401") || strings.Contains(stderr+string(stdout), "sk_test_unknown") {
		t.Errorf("got %v\n%s%s", err, stdout, stderr)
	}
}
