package systemtest

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"sluice/bench/accuracy"
	"sluice/bench/report"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestBenchAccuracy_FindsNothing_Long runs the measurement as a user would, on nodes that say whether they waited.
func TestBenchAccuracy_FindsNothing_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Variables: []string{"SLUICE_LIMITS__DEBUG_HEADER=true"}})
	report := benchAccuracy(t, c, "--window", "4", "--patterns", "edge,hopping")
	for _, r := range report.Results {
		if r.Admitted < 10 || r.Failed > 0 || r.WastedPercent == nil || *r.WastedPercent > 0 || r.WaitedPercent == nil {
			t.Errorf("%s: not all of the limit, a failure, or not said whether a decision waited: %+v", r.Pattern, r)
		}
	}
}

// TestBenchAccuracy_TokenBucket_Long is the same of token buckets, which have no windows to be used up in.
func TestBenchAccuracy_TokenBucket_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Variables: []string{"SLUICE_LIMITS__DEBUG_HEADER=true", "SLUICE_LIMITS__API_KEY__ALGORITHM=token_bucket"}})
	report := benchAccuracy(t, c, "--algorithm", "token_bucket", "--window", "4", "--patterns", "hopping,sustained", "--duration", "3s")
	for _, r := range report.Results {
		switch {
		case r.Admitted < 10:
			t.Errorf("%s: Admitted is %v, want at least 10\n%+v", r.Pattern, r.Admitted, r)
		case r.Failed > 0:
			t.Errorf("%s: Failed is %v, want 0\n%+v", r.Pattern, r.Failed, r)
		case r.Burst != 10:
			t.Errorf("%s: Burst is %v, want 10\n%+v", r.Pattern, r.Burst, r)
		case r.WastedPercent == nil:
			t.Errorf("%s: WastedPercent is nil, want a value\n%+v", r.Pattern, r)
		case *r.WastedPercent > 20:
			t.Errorf("%s: WastedPercent is %v, want at most 20\n%+v", r.Pattern, *r.WastedPercent, r)
		case r.WaitedPercent == nil:
			t.Errorf("%s: WaitedPercent is nil, want a value\n%+v", r.Pattern, r)
		}
	}
}

// benchAccuracy measures a limit of 10 with two patterns.
func benchAccuracy(t *testing.T, c *harness.Cluster, args ...string) (got accuracy.Report) {
	t.Helper()
	html := filepath.Join(t.TempDir(), "report.html")
	args = append([]string{"bench", "accuracy", "--json", "--target", strings.Join(c.URLs, ","), "--limit", "10", "--requests", "300", "--deadline", "1m", "--html", html}, args...)
	args = append(args, "--admin", harness.NodeSetting(t, c, 1, "admin"))
	run := exec.CommandContext(t.Context(), harness.Binary(), args...)
	run.Env = harness.CleanEnvironment()
	var stderr harness.LockedBuffer
	run.Stderr = &stderr
	stdout, err := run.Output()
	if err != nil {
		t.Fatalf("sluice bench accuracy: %v\n%s%s", err, stdout, stderr.String())
	}
	if err := json.Unmarshal(stdout, &got); err != nil {
		t.Fatalf("report: %v\n%s", err, stdout)
	}
	if len(got.Results) != 2 || got.OverAdmitted {
		t.Errorf("%d results, over-admitted %v, want 2 and false", len(got.Results), got.OverAdmitted)
	}
	if p := got.Provenance; got.Kind != report.KindAccuracy || got.Schema != report.SchemaReport || p.Cluster.Seen != 3 || p.Cluster.Fsync != "always" || len(p.Command) < 3 {
		t.Errorf("%s %d, provenance %+v", got.Kind, got.Schema, p)
	}
	if page, err := os.ReadFile(html); err != nil || !strings.Contains(string(page), "<span>hopping</span>") || !strings.Contains(string(page), "no limit was exceeded") {
		t.Errorf("the page: %v\n%s", err, page)
	}
	return got
}
