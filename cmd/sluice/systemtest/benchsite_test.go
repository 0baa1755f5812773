package systemtest

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"sluice/bench"
	"sluice/limiter/longtest"
)

// TestBench_FindsANodeWithADomain_Long measures a node whose certificate is not valid for its address.
func TestBench_FindsANodeWithADomain_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := newHTTPSSite(t, 1, ninetyDays, siteName)
	s.startAll()
	s.waitCertificate(nil)
	root := filepath.Join(t.TempDir(), "root.pem")
	writeExample(t, root, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.authority.Root.Raw})))
	const run = "run --rate 20 --keys 1 --duration 1s --warmup 0s"
	trusted := " --ca " + root
	for _, test := range []struct{ line, want string }{
		{run + trusted, "1 node handled"},
		{run + trusted + " --scenario limits-check", "1 node handled"},
		{run + trusted + " --scenario gateway --path /orders", "1 node handled"},
		{run, "failed to verify certificate"},
		{run + trusted + " --target https://" + s.front, "pass a name from the certificate (" + siteName + ") in --target"},
	} {
		got, err := benchCommand(t, test.line+" --admin "+s.adminURL(t, 1)).CombinedOutput()
		if !strings.Contains(string(got), test.want) {
			t.Errorf("%s: got %v and %q, want %q", test.line, err, got, test.want)
		}
	}
}

// TestBench_NamesSkippedPolicies_Long runs each kind of limit with and without an owner and a route.
func TestBench_NamesSkippedPolicies_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := control{startInitCluster(t, 1), t}
	application := httptest.NewServer(http.HandlerFunc(streamIfAsked))
	defer application.Close()
	settings := fmt.Sprintf("routes = [{ name = 'app', path = '/', upstream = %q, rules = [{ methods = ['GET'] }] }]\n", application.URL)
	var names []string
	add := func(kind, by, where, lines string) {
		name := kind + "-" + by + "-" + where
		if where == "route" {
			lines += "\nroutes = ['app']"
		}
		settings += fmt.Sprintf("[[limits.policies]]\nname = %q\nby = [%q]\n%s\n", name, by, lines)
		names = append(names, name)
	}
	add("rate", "key", "anywhere", "limit = 100000\nwindow = '1m'")
	add("rate", "key", "route", "limit = 100000\nwindow = '1m'")
	add("rate", "owner", "anywhere", "limit = 100000\nwindow = '1m'")
	add("quota", "owner", "anywhere", "limit = 100000\nwindow = 'day'")
	add("slots", "owner", "route", "algorithm = 'slots'\nlimit = 100")
	add("balance", "owner", "route", "algorithm = 'balance'")
	file := filepath.Join(t.TempDir(), "settings.toml")
	writeExample(t, file, settings)
	c.run(1, "settings", "apply", file, "--yes")
	secret, stderr, err := c.command(t, 1, "key", "create", "load", "--owner", "acme")
	if err != nil {
		t.Fatal(err, stderr)
	}
	key := " --key " + strings.TrimSpace(secret)
	c.run(1, "balance", "create", "default", "balance-owner-route", "--owner", "acme", "--refill", "1000")

	const route = " --scenario gateway --path /orders"
	for _, flags := range []string{"", key, route, key + route} {
		report := benchJSON[bench.LoadReport](t, "run --rate 10 --duration 1s --warmup 0s --admin "+c.adminURL(t, 1)+flags)
		for _, name := range names {
			lacksOwner := strings.Contains(name, "owner") && !strings.Contains(flags, key)
			lacksRoute := strings.Contains(name, "route") && !strings.Contains(flags, route)
			got, want := strings.Contains(strings.Join(report.Notes, "\n"), name), lacksOwner || lacksRoute
			if got != want {
				t.Errorf("with %q, the notes name %s: got %t, want %t: %q", flags, name, got, want, report.Notes)
			}
		}
	}
}
