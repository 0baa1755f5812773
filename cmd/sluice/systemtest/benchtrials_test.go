package systemtest

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"sluice/bench/balances"
	"sluice/cmd/sluice/sluicetest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// boundsWhenBusy replace the bounds that depend on the machine's speed, because other tests share its processors. They still
// notice a node that remembers a refusal for a second despite a top-up, or that asks the log for each request.
var boundsWhenBusy = map[string]float64{
	"ms until spent at every node, median":  700,
	"ms until spent at every node, longest": math.Inf(1),
	"% of requests that waited":             20,
	"processor time ÷ that of a rate":       2.5,
}

// TestBenchAccuracy_Balances_Long runs all trials as docs/reference/trials.md describes them, with real faults. With -v it prints the report.
func TestBenchAccuracy_Balances_Long(t *testing.T) {
	longtest.Skip(t)
	// A dead node's slots return after dead_after, so that is short.
	c := harness.Control{Cluster: harness.StartCluster(t, harness.Options{Variables: []string{"SLUICE_LIMITS__LEASE=6s", "SLUICE_LIMITS__DEAD_AFTER=9s"}}), T: t}
	port, err := sluicetest.Ports(1)
	if err != nil {
		t.Fatal(err)
	}
	upstream, settings, output := fmt.Sprint("127.0.0.1:", port), filepath.Join(t.TempDir(), "trials.toml"), filepath.Join(t.TempDir(), "report.json")
	harness.WriteExample(t, settings, strings.ReplaceAll(harness.ReadPage(t, "docs/reference/trials.md").Blocks("toml")[0].Text, "127.0.0.1:9777", upstream))
	seller := harness.Register(t, c.URLs[0])
	c.Run(1, "settings", "apply", settings, "--yes", "--prune")
	c.Run(1, "org", "set-seller", seller.Organization)
	c.Run(1, "org", "set-plan", seller.Organization, "bench")

	args := []string{"bench", "accuracy", "--trials", "all", "--token", seller.Token, "--upstream", upstream, "--output", output,
		"--duration", "3s", "--concurrency", "24", "--timeout", "30s", "--deadline", "5m"}
	for i, url := range c.URLs {
		args = append(args, "--target", url, "--admin", strings.TrimPrefix(c.AdminURL(t, i+1), "http://"))
	}
	exit := runWithFaults(c, args)
	var report balances.Report
	if err := json.Unmarshal(harness.ReadFile(t, output), &report); err != nil || len(report.Results) != len(balances.Names()) {
		t.Fatalf("%d trials have run: %v", len(report.Results), err)
	}
	if passed := report.Failures() == nil; passed != (exit == nil) || passed != report.Passed {
		t.Errorf("the command ended with %v, but these checks have failed: %q", exit, report.Failures())
	}
	faults := map[string]int{"spend": 6, "settle": 2, "slots": 2, "power-cut": 2, "lost-node": 2}
	for _, r := range report.Results {
		if len(r.Checks) == 0 || len(r.Faults) != faults[r.Trial] {
			t.Errorf("%s has %d checks, and the faults %q", r.Trial, len(r.Checks), r.Faults)
		}
		for _, check := range r.Checks {
			if bound, ok := boundsWhenBusy[check.Name]; !check.Passed && (!ok || check.Value > bound) {
				t.Errorf("%s: %+v", r.Trial, check)
			}
			if check.Name == "in doubt" && check.Most > 0 && check.Value == 0 {
				t.Errorf("%s: nothing is in doubt, so the node has lost no allowance", r.Trial)
			}
		}
	}
}

// runWithFaults runs the program with a fault command that hands each action to the test's goroutine.
func runWithFaults(c harness.Control, args []string) error {
	asked, done, ctx := make(chan *http.Request), make(chan struct{}, 1), c.T.Context()
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		select {
		case asked <- r:
			<-done
		case <-ctx.Done():
		}
	}))
	c.T.Cleanup(server.Close)
	defer close(done)
	script := filepath.Join(c.T.TempDir(), "fault")
	if err := os.WriteFile(script, fmt.Appendf(nil, "#!/bin/sh\nexec curl -fsS --noproxy '*' \"%s/?action=$1&target=$2\"\n", server.URL), 0o700); err != nil {
		c.T.Fatal(err)
	}
	var output harness.LockedBuffer
	defer func() { c.T.Log(output.String()) }()
	run, exit := exec.CommandContext(ctx, harness.Binary(), append(args, "--fault-command", script)...), make(chan error, 1)
	run.Env, run.Stdout, run.Stderr = harness.CleanEnvironment(), &output, &output
	go func() { exit <- run.Run() }()
	for {
		select {
		case err := <-exit:
			return err
		case r := <-asked:
			causeFault(c, balances.Action(r.FormValue("action")), 1+slices.Index(c.URLs, r.FormValue("target")))
			done <- struct{}{}
		}
	}
}

func causeFault(c harness.Control, action balances.Action, node int) {
	switch action {
	case balances.Kill:
		c.End(syscall.SIGKILL, node)
	case balances.CutPower:
		c.CutPower(node)
	case balances.Start:
		c.Start(node)
	case balances.Remove:
		c.Run(c.Leading(), "cluster", "remove", fmt.Sprint("node", node))
	}
}
