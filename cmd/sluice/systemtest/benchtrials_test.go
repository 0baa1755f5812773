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
	"sluice/limiter/longtest"
)

// boundsWhenBusy replace the bounds that depend on the machine's speed, because other tests share its processors. They still
// notice a node that remembers a refusal for a second despite a top-up, or that asks the log for each request.
var boundsWhenBusy = map[string]float64{
	"ms until spent at every node, median":  700,
	"ms until spent at every node, longest": math.Inf(1),
	"% of requests that waited":             20,
	"processor time ÷ that of a rate":       2.5,
}

// TestBenchAccuracy_Balances_Long runs all trials as docs/operate/bench.md describes them, with real faults. With -v it prints the report.
func TestBenchAccuracy_Balances_Long(t *testing.T) {
	longtest.Skip(t)
	// A dead node's slots return after dead_after, so that is short.
	c := control{startCluster(t, options{variables: []string{"SLUICE_LIMITS__LEASE=6s", "SLUICE_LIMITS__DEAD_AFTER=9s"}}), t}
	port, err := sluicetest.Ports(1)
	if err != nil {
		t.Fatal(err)
	}
	upstream, settings, output := fmt.Sprint("127.0.0.1:", port), filepath.Join(t.TempDir(), "trials.toml"), filepath.Join(t.TempDir(), "report.json")
	writeExample(t, settings, strings.ReplaceAll(readPage(t, "docs/operate/bench.md").blocks("toml")[0].text, "127.0.0.1:9777", upstream))
	seller := register(t, c.urls[0])
	c.run(1, "settings", "apply", settings, "--yes")
	c.run(1, "org", "set-seller", seller.organization)
	c.run(1, "org", "set-plan", seller.organization, "bench")

	args := []string{"bench", "accuracy", "--trials", "all", "--token", seller.token, "--upstream", upstream, "--output", output,
		"--duration", "3s", "--concurrency", "24", "--timeout", "30s", "--deadline", "5m"}
	for i, url := range c.urls {
		args = append(args, "--target", url, "--admin", strings.TrimPrefix(c.adminURL(t, i+1), "http://"))
	}
	exit := c.runWithFaults(args)
	var report balances.Report
	if err := json.Unmarshal(read(t, output), &report); err != nil || len(report.Results) != len(balances.Names()) {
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
func (c control) runWithFaults(args []string) error {
	asked, done, ctx := make(chan *http.Request), make(chan struct{}, 1), c.t.Context()
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		select {
		case asked <- r:
			<-done
		case <-ctx.Done():
		}
	}))
	c.t.Cleanup(server.Close)
	defer close(done)
	script := filepath.Join(c.t.TempDir(), "fault")
	if err := os.WriteFile(script, fmt.Appendf(nil, "#!/bin/sh\nexec curl -fsS --noproxy '*' \"%s/?action=$1&target=$2\"\n", server.URL), 0o700); err != nil {
		c.t.Fatal(err)
	}
	var output lockedBuffer
	defer func() { c.t.Log(output.String()) }()
	run, exit := exec.CommandContext(ctx, binary, append(args, "--fault-command", script)...), make(chan error, 1)
	run.Env, run.Stdout, run.Stderr = cleanEnvironment(), &output, &output
	go func() { exit <- run.Run() }()
	for {
		select {
		case err := <-exit:
			return err
		case r := <-asked:
			c.cause(balances.Action(r.FormValue("action")), 1+slices.Index(c.urls, r.FormValue("target")))
			done <- struct{}{}
		}
	}
}

func (c control) cause(action balances.Action, node int) {
	switch action {
	case balances.Kill:
		c.end(syscall.SIGKILL, node)
	case balances.CutPower:
		c.cutPower(node)
	case balances.Start:
		c.start(node)
	case balances.Remove:
		c.run(c.leading(), "cluster", "remove", fmt.Sprint("node", node))
	}
}
