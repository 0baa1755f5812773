package systemtest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestReplace_ThreeNodes_Long spends 4 of 10 and replaces all three nodes, one after another: exactly 6 more pass,
// spread over the new ones.
func TestReplace_ThreeNodes_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Variables: []string{"SLUICE_LIMITS__ANONYMOUS__WINDOW=" + harness.LongWindow()}})
	r := harness.Request{Path: "/api/v1/health", Address: harness.NewAddress()}
	for i := range 4 {
		if !harness.Passes(t, c.URLs[i%3], r) {
			t.Fatalf("request %d of the first four is refused", i+1)
		}
	}
	for old := 1; old <= 3; old++ {
		joined := c.Join(t, old)
		// Asked at the node that goes, and elsewhere.
		ask := joined
		if old == 2 {
			ask = old
		}
		begun := time.Now()
		stdout, stderr, err := c.Command(t, ask, "cluster", "remove", fmt.Sprintf("node%d", old))
		if err != nil || !strings.Contains(stdout, "has its share") {
			t.Fatalf("remove node%d: %v\n%s%s", old, err, stdout, stderr)
		}
		t.Logf("node%d left within %v: %s", old, time.Since(begun).Round(time.Millisecond), strings.TrimSpace(stdout))
		harness.Eventually(t, harness.StopWithin, "the node has ended well", func() error {
			want := fmt.Sprintf("node%d (pid %d) ended: exit status 0", old, c.PID(t, old))
			if !strings.Contains(c.Stderr.String(), want) {
				return fmt.Errorf("no %q in %q", want, c.Stderr.String())
			}
			return nil
		})
	}
	if _, stderr, err := c.Command(t, 1, "node"); err == nil || !strings.Contains(stderr, "has left the cluster permanently") {
		t.Errorf("a node that left starts again: %v\n%s", err, stderr)
	}
	harness.Eventually(t, harness.ReadyWithin, "the status finds nothing wrong", func() error {
		stdout, stderr, err := c.Command(t, 5, "cluster", "status", "--output", "json")
		if err != nil {
			return fmt.Errorf("%w: %s%s", err, stdout, stderr)
		}
		var status struct {
			Nodes  []struct{ Name string }
			Leaves []struct{ Node, Heir string }
			Roster struct{ Nodes []string }
		}
		if err := json.Unmarshal([]byte(stdout), &status); err != nil {
			return err
		}
		if len(status.Nodes) != 3 || len(status.Leaves) != 3 || len(status.Roster.Nodes) != 3 {
			return fmt.Errorf("got %s", stdout)
		}
		return nil
	})
	admitted := 0
	for i := range 18 {
		if harness.Passes(t, c.URLs[3+i%3], r) {
			admitted++
		}
	}
	if admitted != 6 {
		t.Errorf("%d more passed, want 6", admitted)
	}
	for _, url := range c.URLs[3:] {
		res, err := harness.Send(url, r)
		if err != nil || res.Status != http.StatusTooManyRequests || res.Header.Get("X-RateLimit-Remaining") != "0" {
			t.Errorf("the next at %s: %v, %v", url, res, err)
		}
	}
}
