package systemtest

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// refusedCommand runs a command of an operator that is to fail, and gives its exit code and standard error.
func refusedCommand(t *testing.T, c *harness.Cluster, node int, args ...string) (code int, stderr string) {
	t.Helper()
	cmd := exec.Command(harness.Binary(), append(args, "--config", c.ConfigFile(node))...)
	cmd.Env = harness.CleanEnvironment()
	var out bytes.Buffer
	cmd.Stderr = &out
	err := cmd.Run()
	var exit *exec.ExitError
	if !errors.As(err, &exit) {
		t.Fatalf("sluice %s: %v, want a refusal", strings.Join(args, " "), err)
	}
	return exit.ExitCode(), out.String()
}

// TestSettings_ApplyHoldsEverywhere_Long applies settings at one node and sees that all nodes go by them at once, in everything that
// changes live; that wrong ones are refused with their lines and change nothing; that they outlive a kill and can be rolled back;
// and that the audit log has it all.
func TestSettings_ApplyHoldsEverywhere_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{})
	a := c.RegisterSeller(t, 1)
	key := a.NewKey(t, c.URLs[1], 0, "events:read")
	file := func(name, text string) string {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	// holds asks every node about a request and wants a status and a limit, at the latest a second after now.
	holds := func(since time.Time, r harness.Request, status int, limit string) {
		t.Helper()
		for i, url := range c.URLs {
			harness.Eventually(t, max(time.Second-time.Since(since), 50*time.Millisecond), "the settings hold", func() error {
				if r.Key == "" {
					r.Address = harness.NewAddress()
				}
				res, err := harness.Send(url, r)
				if got := res.Header.Get("X-RateLimit-Limit"); err == nil && (res.Status != status || got != limit) {
					err = fmt.Errorf("node %d, %s: got limit %s, %v; want %d and limit %s", i+1, r.Header["X-Forwarded-Uri"], got, res, status, limit)
				}
				return err
			})
		}
	}
	described := func(uri string, r harness.Request) harness.Request {
		r.Path = "/api/v1/auth/verify"
		r.Header = map[string]string{"X-Forwarded-Method": "GET", "X-Forwarded-Uri": uri}
		return r
	}
	byKey := harness.Request{Key: key.Secret, Address: a.Address}
	holds(time.Now(), described("/api/v1/events", byKey), http.StatusOK, "100")
	holds(time.Now(), described("/invoices", byKey), http.StatusForbidden, "100")

	first := `# settings of a test
[limits.anonymous]
limit = 7

[limits.api_key]
limit = 90

[plans.gold]
limit = 5000

[[routes]]
path = "/invoices"
rules = [{ methods = ["GET"], anonymous = true, scopes = ["invoices:read"] }]

[scopes]
resources = ["invoices", "events"]
self_service = ["invoices:*", "events:*"]

[oauth]
redirect_uris = ["https://app.example.com/in"]
`
	good := file("good.toml", first)
	out := c.Operate(t, 1, "settings", "diff", good)
	if !strings.Contains(out, "~ limits.api_key.limit = 100 → 90\n") || !strings.Contains(out, "- routes.triggers.path") || !strings.Contains(out, `+ routes.invoices.path = "/invoices"`) {
		t.Errorf("diff:\n%s", out)
	}
	holds(time.Now(), described("/api/v1/events", byKey), http.StatusOK, "100")
	if out := c.Operate(t, 1, "settings", "apply", good, "--yes", "--prune"); !strings.Contains(out, "version 1 is in force\n") {
		t.Errorf("apply:\n%s", out)
	}
	applied := time.Now()
	holds(applied, described("/api/v1/events", byKey), http.StatusForbidden, "90")
	holds(applied, described("/invoices", harness.Request{}), http.StatusOK, "7")
	holds(applied, described("/invoices", byKey), http.StatusForbidden, "90") // the key has another scope
	other := a.NewKey(t, c.URLs[2], 0, "invoices:read")
	holds(time.Now(), described("/invoices", harness.Request{Key: other.Secret, Address: a.Address}), http.StatusOK, "90")
	c.Operate(t, 2, "org", "set-plan", a.Organization, "gold")
	holds(time.Now(), described("/invoices", byKey), http.StatusForbidden, "5000")

	// Wrong settings: every mistake with its line, and nothing changes.
	bad := file("bad.toml", strings.Replace(first, "limit = 7", "limit = -7", 1)+"\n[http]\nlisten = \":1\"\n")
	code, text := refusedCommand(t, c, 2, "settings", "apply", bad, "--yes")
	if code != 2 || !strings.Contains(text, bad+":3:1: limits.anonymous.limit: ") || !strings.Contains(text, bad+":22:2: http: does not change live") {
		t.Errorf("code %d: %s", code, text)
	}
	if code, text := refusedCommand(t, c, 2, "settings", "apply", good); code != 2 || !strings.Contains(text, "--yes") {
		t.Errorf("without a terminal: code %d: %s", code, text)
	}
	holds(time.Now(), described("/invoices", harness.Request{}), http.StatusOK, "7")
	if got := c.Operate(t, 3, "settings", "show", "--version", "1"); got != first {
		t.Errorf("node 3 shows\n%s", got)
	}

	shown := c.Operate(t, 3, "settings", "show")
	comment, text, _ := strings.Cut(shown, "\n")
	if !strings.HasPrefix(comment, "# Copied from version 1.") || !strings.HasPrefix(text, strings.TrimSpace(first)) || !strings.Contains(shown, "[limits.documents]") {
		t.Errorf("node 3 shows as in force\n%s", shown)
	}
	if out := c.Operate(t, 3, "settings", "apply", "--yes", file("shown.toml", shown)); out != "version 1 is the same\n" {
		t.Errorf("applying the settings in force: %s", out)
	}

	second := file("second.toml", strings.Replace(first, "limit = 7", "limit = 8", 1))
	const shared = " requests a minute for each address (shared by routes without an anonymous_limit)\n"
	const effect = "\nlooser: GET at invoices (/invoices)\n  limit   basic limit, for visitors\n            was  7" + shared + "            now  8" + shared
	if out := c.Operate(t, 3, "settings", "apply", "--yes", second); out != "against version 1:\n~ limits.anonymous.limit = 7 → 8\n"+effect+"version 2 is in force\n" {
		t.Errorf("apply:\n%s", out)
	}
	// A node that is killed goes by them again as soon as it answers.
	c.Kill(t, 2)
	c.StartNode(t, 2)
	c.WaitReadyz(t, 2, harness.ReadyWithin)
	holds(time.Now(), described("/invoices", harness.Request{}), http.StatusOK, "8")
	if out := c.Operate(t, 2, "settings", "rollback", "1", "--yes"); !strings.Contains(out, "version 3 is in force\n") {
		t.Errorf("rollback:\n%s", out)
	}
	holds(time.Now(), described("/invoices", harness.Request{}), http.StatusOK, "7")
	history := c.Operate(t, 1, "settings", "history")
	if lines := strings.Split(strings.TrimSpace(history), "\n"); len(lines) != 4 || !strings.HasPrefix(lines[1], "3 ") {
		t.Errorf("history:\n%s", history)
	}
	log := c.Operate(t, 1, "audit", "--event", "policy.*")
	if strings.Count(log, "policy.applied operator:") != 2 || strings.Count(log, "policy.rolled_back operator:") != 1 {
		t.Errorf("audit log:\n%s", log)
	}
	status := c.Operate(t, 1, "cluster", "status")
	for line := range strings.Lines(status) {
		if strings.HasPrefix(line, "nod_") && !strings.Contains(line, "  3  ") {
			t.Errorf("status:\n%s", status)
		}
	}
	// To none at all: each node's own configuration again.
	c.Operate(t, 1, "settings", "rollback", "0", "--yes")
	holds(time.Now(), described("/api/v1/events", byKey), http.StatusOK, "100")
}
