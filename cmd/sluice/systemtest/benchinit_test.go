package systemtest

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"sluice/bench/accuracy"
	"sluice/bench/capacity"
	"sluice/bench/load"
	"sluice/bench/option"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// benchCommand returns `sluice bench` with the words of line as its arguments.
func benchCommand(t *testing.T, line string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), harness.Binary(), strings.Fields("bench "+line+" --concurrency 4 --deadline 2m --timeout 30s")...)
	cmd.Env = harness.CleanEnvironment()
	return cmd
}

// benchJSON runs a command that must succeed, and returns its report.
func benchJSON[Report any](t *testing.T, line string) (report Report) {
	t.Helper()
	out, err := benchCommand(t, line+" --output json").CombinedOutput()
	if err != nil || json.Unmarshal(out, &report) != nil {
		t.Fatalf("sluice bench %s: %v\n%s", line, err, out)
	}
	return report
}

// interruptBench presses Ctrl-C when the command's progress shows a text.
func interruptBench(t *testing.T, line, at string) {
	t.Helper()
	cmd := benchCommand(t, line+" --progress")
	if last := signalBench(t, cmd, at, os.Interrupt); cmd.ProcessState.ExitCode() != 1 || !strings.Contains(last, "interrupt") {
		t.Errorf("sluice bench %s ended with %v: %s", line, cmd.ProcessState, last)
	}
}

// signalBench runs cmd, and sends a signal whenever its progress shows a text. It returns the last line.
func signalBench(t *testing.T, cmd *exec.Cmd, at string, signal os.Signal) (last string) {
	t.Helper()
	progress, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	for lines := bufio.NewScanner(progress); lines.Scan(); {
		if last = lines.Text(); strings.Contains(last, at) {
			cmd.Process.Signal(signal)
		}
	}
	_ = cmd.Wait() // the callers read ProcessState
	return last
}

func TestBench_CleansUpOrNamesWhatIsLeft_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.StartInitCluster(t, 1)
	line := "run --rate 20 --keys 1 --warmup 0s --admin " + c.AdminURL(t, 1)
	const busy, leftovers = "answers/s", "accounts of other runs: 1, first bench"
	accounts := func() int { return strings.Count(c.Operate(t, 1, "user", "list"), "@bench.example") }

	if last := signalBench(t, benchCommand(t, line+" --progress --duration 1m"), busy, syscall.SIGHUP); accounts() != 0 {
		t.Errorf("a hangup has left accounts: %s", last)
	}
	detached := benchCommand(t, line+" --progress --duration 3s")
	detached.Path, detached.Args = "/bin/sh", append([]string{"sh", "-c", `exec nohup "$@"`, "sh"}, detached.Args...)
	if last := signalBench(t, detached, busy, syscall.SIGHUP); !detached.ProcessState.Success() {
		t.Errorf("under nohup, a hangup has ended the run: %s", last)
	}
	for _, killed := range []bool{false, true} {
		if killed {
			signalBench(t, benchCommand(t, line+" --progress --duration 1m"), busy, syscall.SIGKILL)
		}
		out, err := benchCommand(t, line+" --duration 1s").CombinedOutput()
		if err != nil || strings.Contains(string(out), leftovers) != killed || (accounts() == 1) != killed {
			t.Errorf("after a killed run: %t; got %d accounts, the error %v and %s", killed, accounts(), err, out)
		}
	}
}

func TestBench_NamesAPIHostsIfARouteHidesTheAPI_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.StartInitCluster(t, 1, "SLUICE_API_HOSTS=[]")
	for _, application := range []http.HandlerFunc{http.NotFound, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"id":"1"}`) }} {
		server := httptest.NewServer(application)
		defer server.Close()
		file := filepath.Join(t.TempDir(), "settings.toml")
		harness.WriteExample(t, file, harness.ReadPage(t, "docs/reference/trials.md").Blocks("toml")[0].Text+
			fmt.Sprintf("[[routes]]\nname = 'app'\npath = '/'\nupstream = %q\nrules = [{ methods = ['*'] }]\n", server.URL))
		c.Operate(t, 1, "settings", "apply", file, "--yes", "--prune")
		out, err := benchCommand(t, "accuracy --trials top-up --admin "+c.AdminURL(t, 1)).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "set api_hosts") || strings.Contains(string(out), "needs a seller") {
			t.Errorf("got %v, and %s", err, out)
		}
	}
}

// TestBench_NeedsOnlyTheAdminListener_Long measures a cluster of `sluice init`. Its API is not served on the nodes' addresses, and
// its algorithm is not the bench's default.
func TestBench_NeedsOnlyTheAdminListener_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.StartInitCluster(t, 3, `SLUICE_API_HOSTS=["auth.example"]`, "SLUICE_LIMITS__API_KEY__ALGORITHM=fixed_window")
	admin := " --admin " + c.AdminURL(t, 1)
	brief := admin + " --keys 1 --duration 1s --warmup 0s"
	apply := func(settings string) {
		file := filepath.Join(t.TempDir(), "settings.toml")
		harness.WriteExample(t, file, settings)
		harness.Control{Cluster: c, T: t}.Run(1, "settings", "apply", file, "--yes", "--prune")
	}

	run := benchJSON[load.Report](t, "run --rate 150"+brief)
	switch s := run.Steps[0]; {
	case !slices.Equal(slices.Sorted(slices.Values(run.Targets)), slices.Sorted(slices.Values(c.URLs))):
		t.Errorf("Targets is %v, want %v in any order\n%+v", run.Targets, c.URLs, run)
	case run.Provenance.Cluster.Seen != 3:
		t.Errorf("Cluster.Seen is %v, want 3\n%+v", run.Provenance.Cluster.Seen, run)
	case s.Limit != option.MaxLimit:
		t.Errorf("Limit is %v, want %v\n%+v", s.Limit, option.MaxLimit, run)
	case s.Refused > 0:
		t.Errorf("Refused is %v, want 0\n%+v", s.Refused, run)
	case len(s.Usage) != 3:
		t.Errorf("number of nodes in Usage is %v, want 3\n%+v", len(s.Usage), run)
	case s.NodeMicros <= 0:
		t.Errorf("NodeMicros is %v, want more than 0\n%+v", s.NodeMicros, run)
	}
	if usual := benchJSON[load.Report](t, "run --rate 50 --duration 1s --warmup 0s"+admin); usual.Keys != 16 {
		t.Errorf("a run without --keys has created %d keys, want 16", usual.Keys)
	}
	accuracy := benchJSON[accuracy.Report](t, "accuracy --limit 120 --window 2 --requests 200 --patterns round_robin --after 100ms"+admin)
	if len(accuracy.Targets) != 3 || accuracy.Algorithm != "fixed_window" || accuracy.Results[0].Admitted <= 100 {
		t.Errorf("want fixed windows above the default limit: %+v", accuracy)
	}
	interruptBench(t, "run --keys 100000"+admin, "making API keys")
	interruptBench(t, "accuracy --limit 3 --patterns steady"+admin, "1 of 1")

	// The application answers 50 requests a second, so that a search leaves the processors to other tests.
	turn := time.Tick(20 * time.Millisecond)
	slow := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-turn }))
	defer slow.Close()
	apply(fmt.Sprintf(`routes = [{ name = "app", path = "/", upstream = %q, rules = [{ methods = ["GET"], scopes = ["orders:read"] }] }]`, slow.URL))
	mixed := benchJSON[load.Report](t, "run --scenario mixed --mix gateway=4,limits-check=4,create-key=1 --path /orders --rate 40 --seed 1"+brief+" --duration 2s")
	if s := mixed.Steps[0]; s.Admitted != s.Requests || s.Scenarios[0].Admitted == 0 || s.Scenarios[1].Admitted == 0 {
		t.Errorf("want all requests admitted: %+v", s)
	}
	// On a busy machine the bench may blame itself for the bound, and exit with 1.
	out, err := benchCommand(t, "capacity --json --scenario gateway --path /orders --rounds 1 --p99 500ms"+brief).Output()
	var found capacity.Capacity
	decodeErr := json.Unmarshal(out, &found)
	switch {
	case decodeErr != nil:
		t.Errorf("capacity: got %q and error %v, want JSON: %v", out, err, decodeErr)
	case (err != nil) != (found.Limit == capacity.LimitProgram):
		t.Errorf("capacity: got error %v with Limit %v, want an error exactly if Limit is %v\n%+v", err, found.Limit, capacity.LimitProgram, found)
	case found.Unknown != "":
		t.Errorf("capacity: Unknown is %q, want it empty\n%+v", found.Unknown, found)
	case found.Nodes != 3:
		t.Errorf("capacity: Nodes is %v, want 3\n%+v", found.Nodes, found)
	case found.Rate.Rate <= 0 || found.Rate.Rate > 150:
		t.Errorf("capacity: Rate is %v, want about the application's: more than 0 and at most 150\n%+v", found.Rate.Rate, found)
	}

	apply(`limits.policies = [{ name = "tight", by = ["key"], limit = 5, window = "1m" }]`)
	for _, line := range []string{"run --rate 50", "capacity"} {
		if out, err := benchCommand(t, line+brief).CombinedOutput(); err == nil || !strings.Contains(string(out), "not valid: a limit of 5 in 60 s refused") {
			t.Errorf("%s under a policy: %v\n%s", line, err, out)
		}
	}

	apply(harness.ReadPage(t, "docs/reference/trials.md").Blocks("toml")[0].Text)
	if out, err := benchCommand(t, "accuracy --trials top-up"+admin).CombinedOutput(); err == nil || !strings.Contains(string(out), "trusted_proxies") {
		t.Errorf("a trial from an untrusted address: %v\n%s", err, out)
	}

	for _, list := range []string{"key", "user", "org"} {
		if out, stderr, err := c.Command(t, 1, list, "list"); err != nil || strings.Contains(out, "bench") {
			t.Errorf("the bench has left something behind: %v\n%s%s", err, out, stderr)
		}
	}
}

// TestBench_StopsAtTheCeiling_Long has open registration, and the default limit of 100 requests a minute.
func TestBench_StopsAtTheCeiling_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.StartInitCluster(t, 1, "SLUICE_AUTH__REGISTRATION=open", "SLUICE_LIMITS__ANONYMOUS__LIMIT=100")
	for _, line := range []string{"run", "capacity", "accuracy"} {
		out, err := benchCommand(t, line+" --target "+c.URLs[0]).CombinedOutput()
		if err == nil || !strings.HasPrefix(string(out), "sluice: ") || !strings.Contains(string(out), "allows a key 100 requests in 60 s") {
			t.Errorf("%s: %v\n%s", line, err, out)
		}
	}
	low := "run --rate 20 --keys 2 --duration 1s --warmup 0s --target " + c.URLs[0]
	if out, err := benchCommand(t, low).CombinedOutput(); err == nil || !strings.Contains(string(out), "pass --admin") {
		t.Errorf("checks for an account that nobody has admitted: %v\n%s", err, out)
	}
	if run := benchJSON[load.Report](t, low+" --scenario limits-check"); run.Steps[0].Admitted == 0 {
		t.Errorf("a load below the ceiling: %+v", run)
	}
}
