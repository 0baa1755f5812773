package systemtest

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"sluice/bench/scale"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// benchScale runs one round of a command of `sluice bench` that starts its own clusters, and decodes the report.
func benchScale(t *testing.T, report any, args string) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc")
	}
	temporary, page := t.TempDir(), filepath.Join(t.TempDir(), "report.html")
	run := exec.CommandContext(t.Context(), harness.Binary(), append(strings.Fields("bench "+args), "--rounds", "1", "--json", "--html", page)...)
	run.Env = append(harness.CleanEnvironment(), "TMPDIR="+temporary)
	var stderr harness.LockedBuffer
	run.Stderr = &stderr
	stdout, err := run.Output()
	if err == nil {
		err = json.Unmarshal(stdout, report)
	}
	if err != nil {
		t.Fatalf("%v\n%s%s", err, stdout, stderr.String())
	}
	if html, err := os.ReadFile(page); err != nil || !strings.Contains(string(html), "<svg") {
		t.Errorf("the page has no plot: %v", err)
	}
	if left, err := os.ReadDir(temporary); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

func TestBenchKeys_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for credential, revoke := range map[string]string{"keys": "keys", "tokens": "sessions"} {
		var report scale.KeysReport
		benchScale(t, &report, "keys --nodes 1 --keys 2,1 --distribution zipf --revocations 5 --duration 200ms --concurrency 2 --credential "+credential+" --revoke none,"+revoke)
		if len(report.Rows) != 4 || len(report.FirstUses) != 2 || report.FirstUses[1].Requests != 1 {
			t.Fatalf("%s: want two rows for each size, and one first use of the second credential: %+v", credential, report)
		}
		for _, row := range report.Rows {
			if len(row.Rounds) != 1 || row.Rounds[0].Requests == 0 || len(row.Reference) != 1 || row.Reference[0].Requests == 0 || row.Peak.Private == 0 {
				t.Errorf("%s: %+v", credential, row)
			}
		}
	}
}

func TestBenchLimits_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	var report scale.LimitsReport
	benchScale(t, &report, "keys --limit 100/minute+50/month+2/balance --nodes 1 --keys 3 --duration 2500ms --concurrency 1")
	if len(report.Rows) != 1 || len(report.Rows[0].Rounds) != 1 {
		t.Fatalf("want one run: %+v", report)
	}
	run := report.Rows[0].Rounds[0]
	if admitted := run.First.Requests - run.First.Refused; admitted < 1 || admitted > 6 || run.Refused == 0 || run.AtLeader <= 0 {
		t.Errorf("want three owners who use up balances of 2 units: %+v", run)
	}
}

func TestBenchGateway_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	harness.NeedProgram(t, "nginx")
	var report scale.GatewayReport
	benchScale(t, &report, "gateway --keys 3 --duration 200ms --concurrency 2")
	if len(report.Paths) != 3 || report.Paths[1].Name != "nginx" || report.Paths[1].Ratio.Median <= 0 {
		t.Errorf("want the gateway's ratio to nginx: %+v", report)
	}
}

func TestBenchQuotas_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	var report scale.QuotasReport
	benchScale(t, &report, "quotas --nodes 1 --keys 50 --duration 200ms --concurrency 2")
	if report.FirstUse.Requests != 50 || report.FirstReference.Requests != 50 || len(report.Busy) != 1 || report.Waited <= 0 || report.Waited >= 1 {
		t.Errorf("want 50 first uses, and a busy key whose first request waits: %+v", report)
	}
}

func TestBenchStart_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	var report scale.StartReport
	benchScale(t, &report, "start --keys 50 --organizations 3")
	if len(report.Rows) != 1 || report.Requests != 1 {
		t.Fatalf("want one row, and one key that works after the start: %+v", report)
	}
	if row := report.Rows[0]; len(row.Seconds) != 1 || row.Memory.Private == 0 || row.Disk == 0 {
		t.Errorf("%+v", row)
	}
}
