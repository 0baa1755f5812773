package systemtest

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

var restoreAfter = flag.Duration("restore-after", 5*time.Second, "restore_shares_after in TestInit_PowerCut_Long; 0 keeps what init writes")

// TestInit_PowerCut_Long cuts the power under an hourly limit. Clients get the whole limit again without an operator.
func TestInit_PowerCut_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const limit = 5000
	for _, tt := range []struct {
		nodes   int
		cut     []int
		percent int
	}{{1, []int{1}, 100}, {3, []int{2}, 34}, {3, []int{1, 2, 3}, 100}} {
		t.Run(fmt.Sprintf("%d of %d", len(tt.cut), tt.nodes), func(t *testing.T) {
			t.Parallel()
			delay, variables := time.Minute, []string{fmt.Sprint("SLUICE_LIMITS__API_KEY__LIMIT=", limit), "SLUICE_LIMITS__API_KEY__WINDOW=1h"}
			if *restoreAfter != 0 {
				delay, variables = *restoreAfter, append(variables, fmt.Sprint("SLUICE_RESTORE_SHARES_AFTER=", *restoreAfter))
			}
			within := delay + 30*time.Second
			c := harness.Control{Cluster: harness.StartInitCluster(t, tt.nodes, variables...), T: t}
			newCall := func() harness.Request {
				return harness.Request{Method: "GET", Path: "/orders", Key: strings.TrimSpace(c.Operate(t, 1, "key", "create", harness.Unique("key")))}
			}
			call := newCall()
			harness.Must(t, c.URLs[0], call, http.StatusOK)

			cut := time.Now()
			c.CutPower(tt.cut...)
			c.Start(tt.cut...)
			harness.Eventually(t, time.Until(cut.Add(within)), "the client passes, and the status is clean and names the excess", func() error {
				res, err := harness.Send(c.URLs[0], call)
				if err != nil {
					return err
				}
				if wait, _ := strconv.Atoi(res.Header.Get("Retry-After")); float64(wait) > within.Seconds() {
					t.Fatalf("Retry-After is %d, want at most %v: %v", wait, within, res)
				}
				if res.Status != http.StatusOK {
					return fmt.Errorf("the client gets %v, want 200", res)
				}
				status, _, err := c.Command(t, 1, "cluster", "status")
				// If the nodes start far apart, each is restored by itself, and the rounded parts add up to a little more.
				excess := regexp.MustCompile(fmt.Sprintf(`warning: lost shares were last restored .* by up to %d\d %%`, tt.percent/10))
				if err != nil || !excess.MatchString(status) {
					return fmt.Errorf("the status ends with %v, want success and %q: %s", err, excess, status)
				}
				return nil
			})
			t.Logf("the shares are back %v after the power cut", time.Since(cut).Round(time.Second))

			previous := cut
			lines := strings.Split(strings.TrimSpace(c.Operate(t, 1, "audit", "--event", "limit.restored", "--output", "json")), "\n")
			for i := range lines {
				line := lines[len(lines)-1-i] // the oldest first
				var event struct {
					Actor  struct{ Type string }
					At     time.Time
					Detail map[string]string
				}
				if err := json.Unmarshal([]byte(line), &event); err != nil {
					t.Fatalf("%q: %v", line, err)
				}
				if event.Actor.Type != "system" || event.Detail["max_percent"] == "" || event.Detail["until"] == "" {
					t.Errorf("the event is %s, want one by the system, with max_percent and until", line)
				}
				if waited := event.At.Sub(previous); waited < delay-time.Second {
					t.Errorf("a restore came %v after the power cut or the previous restore, want %v", waited, delay)
				}
				previous = event.At
			}
			if len(lines) > len(tt.cut) {
				t.Errorf("the shares were restored %d times, want at most once for each of %d nodes", len(lines), len(tt.cut))
			}

			call, passed := newCall(), 0
			for i := range limit + 100 {
				if res, err := harness.Send(c.URLs[i%tt.nodes], call); err == nil && res.Status == http.StatusOK {
					passed++
				}
			}
			if passed < limit*99/100 || passed > limit {
				t.Errorf("a new client got %d requests through, want 99 to 100 %% of %d", passed, limit)
			}
		})
	}
}
