package systemtest

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"sluice/bench/load"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestBench_FindsANodeWithADomain_Long measures a node whose certificate is not valid for its address.
func TestBench_FindsANodeWithADomain_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := harness.NewHTTPSSite(t, 1, harness.NinetyDays, harness.SiteName)
	s.StartAll()
	s.WaitCertificate(nil)
	root := filepath.Join(t.TempDir(), "root.pem")
	harness.WriteExample(t, root, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Authority.Root.Raw})))
	const run = "run --rate 20 --keys 1 --duration 1s --warmup 0s"
	trusted := " --ca " + root
	for _, test := range []struct{ line, want string }{
		{run + trusted, "1 node handled"},
		{run + trusted + " --scenario limits-check", "1 node handled"},
		{run + trusted + " --scenario gateway --path /orders", "1 node handled"},
		{run, "failed to verify certificate"},
		{run + trusted + " --target https://" + s.Front, "pass a name from the certificate (" + harness.SiteName + ") in --target"},
	} {
		got, err := benchCommand(t, test.line+" --admin "+s.AdminURL(t, 1)).CombinedOutput()
		if !strings.Contains(string(got), test.want) {
			t.Errorf("%s: got %v and %q, want %q", test.line, err, got, test.want)
		}
	}
}

// TestBench_NamesSkippedPolicies_Long runs each kind of limit with and without an owner and a route.
func TestBench_NamesSkippedPolicies_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.Control{Cluster: harness.StartInitCluster(t, 1), T: t}
	application := httptest.NewServer(http.HandlerFunc(harness.StreamIfAsked))
	defer application.Close()
	settings := fmt.Sprintf(`routes = [
  { name = "app", path = "/", upstream = %q, rules = [{ methods = ["GET"] }] },
  { name = "paid", path = "/paid", upstream = %[1]q, rules = [{ methods = ["GET"] }] },
]
limits.policies = [
  { name = "everywhere", by = ["key"], limit = 100000, window = "1m" },
  { name = "routed", by = ["key"], routes = ["app"], limit = 100000, window = "1m" },
  { name = "daily", by = ["owner"], limit = 100000, window = "day" },
  { name = "streams", by = ["owner"], routes = ["app"], algorithm = "slots", limit = 100 },
  { name = "credits", by = ["owner"], routes = ["paid"], algorithm = "balance" },
  { name = "trial", by = ["key"], shadow = true, limit = 100000, window = "1m" },
  { name = "visitors", by = ["address"], routes = ["paid"], limit = 100000, window = "1m" },
]`, application.URL)
	file := filepath.Join(t.TempDir(), "settings.toml")
	harness.WriteExample(t, file, settings)
	c.Run(1, "settings", "apply", file, "--yes", "--prune")
	secret, stderr, err := c.Command(t, 1, "key", "create", "load", "--owner", "acme")
	if err != nil {
		t.Fatal(err, stderr)
	}
	key := " --key " + strings.TrimSpace(secret)
	c.Run(1, "balance", "create", "default", "credits", "--owner", "acme", "--refill", "1000")

	const gateway = " --scenario gateway --path "
	names := regexp.MustCompile("everywhere|routed|daily|streams|credits|trial|visitors")
	for flags, want := range map[string]string{
		"":                        "routed daily streams credits",
		key:                       "routed streams credits",
		gateway + "/orders":       "daily streams credits",
		key + gateway + "/orders": "credits",
		key + gateway + "/paid":   "routed streams",
	} {
		report := benchJSON[load.Report](t, "run --rate 10 --duration 1s --warmup 0s --admin "+c.AdminURL(t, 1)+flags)
		got := strings.Join(names.FindAllString(strings.Join(report.Notes, "\n"), -1), " ")
		if got != want {
			t.Errorf("with %q: got the skipped policies %q, want %q", flags, got, want)
		}
	}
}
