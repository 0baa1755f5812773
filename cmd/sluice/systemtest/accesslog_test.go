package systemtest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/authapi/requestlog"
	"sluice/limiter/longtest"
)

// spent is a row of usage with its units.
type spent struct {
	used
	Units int64
}

func (s *spent) add(r *requestlog.Record) {
	switch {
	case r.Status == http.StatusTooManyRequests:
		s.Refused++
	case r.Code != "":
		s.Failed++
	default:
		s.Admitted++
	}
	for _, c := range r.Costs {
		if c.Policy == "metered" {
			s.Units += c.Units
		}
	}
}

// readAccessLog returns the records in all files of a directory.
func readAccessLog(dir string) (records []requestlog.Record, err error) {
	files, _ := filepath.Glob(filepath.Join(dir, "access.log*"))
	for _, file := range files {
		text, _ := os.ReadFile(file)
		for line := range strings.Lines(string(text)) {
			var r requestlog.Record
			if err := json.Unmarshal([]byte(line), &r); err != nil {
				return nil, fmt.Errorf("%s has the line %q: %w", file, line, err)
			}
			records = append(records, r)
		}
	}
	return records, nil
}

// rotate runs logrotate with the shipped rule. A script stands in for systemctl, and reloads the cluster's nodes.
func rotate(t *testing.T, c *cluster, logs string) {
	t.Helper()
	dir := t.TempDir()
	rule := strings.NewReplacer("/var/log/sluice", logs, "su sluice sluice", "").Replace(readDeploy(t, "systemd/sluice.logrotate"))
	reload := fmt.Sprintf("#!/bin/sh\n[ \"$*\" != 'reload sluice' ] || kill -HUP $(cat %s/node?.pid)\n", c.dir)
	os.WriteFile(filepath.Join(dir, "rule"), []byte(rule), 0o600)
	os.WriteFile(filepath.Join(dir, "systemctl"), []byte(reload), 0o700)
	cmd := exec.CommandContext(t.Context(), needProgram(t, "logrotate"), "--force", "--state", filepath.Join(dir, "state"), filepath.Join(dir, "rule"))
	cmd.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("logrotate: %v: %s", err, out)
	}
}

// Three nodes append to one file, which is rotated in the middle.
func TestAccessLog_AgreesWithTheUsageReport_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const requests, clients = 10_000, 8
	logs := t.TempDir()
	c := startCluster(t, options{variables: append([]string{
		"SLUICE_ACCESS_LOG__PATH=" + filepath.Join(logs, "access.log"),
		`SLUICE_LIMITS__POLICIES=[{name = "metered", by = ["key"], limit = 1000000, window = "month"}]`,
	}, wide...)})
	a, seller := register(t, c.urls[0]), register(t, c.urls[0])
	keys := []apiKey{a.newKey(t, c.urls[0], 100_000, "events:read"), a.newKey(t, c.urls[0], 100, "events:read"), seller.newKey(t, c.urls[0], 100_000, "events:read")}
	service := seller.newKey(t, c.urls[0], 100_000, "tokens:introspect")
	kinds := []func(key string) request{
		func(key string) request { return request{path: "/api/v1/events", key: key} },
		func(key string) request { return request{path: "/api/v1/triggers", key: key} }, // the key lacks this scope
		func(key string) request { return request{path: "/api/v1/auth/me", key: key} },
		func(key string) request {
			return request{path: "/api/v1/auth/verify", key: key, header: map[string]string{"X-Forwarded-Method": "GET", "X-Forwarded-Uri": "/api/v1/events"}}
		},
		func(string) request {
			return request{method: "POST", path: "/api/v1/keys/verify", key: service.secret, body: map[string]any{"credential": keys[2].secret, "cost": 3}}
		},
	}
	var mu sync.Mutex
	sent := map[string]bool{} // request ids
	var group sync.WaitGroup
	for client := range clients {
		group.Go(func() {
			for i := client; i < requests; i += clients {
				if i == requests/2 {
					rotate(t, c, logs)
				}
				res, err := send(c.urls[i/30%3], kinds[i%len(kinds)](keys[i%len(keys)].secret))
				if err != nil {
					t.Errorf("request %d: %v", i, err)
					return
				}
				mu.Lock()
				sent[res.header.Get("X-Request-Id")] = true
				mu.Unlock()
			}
		})
	}
	group.Wait()
	ended := time.Now()

	logged := map[string]spent{}
	eventually(t, usagePatience, "each request has one line", func() error {
		records, err := readAccessLog(logs)
		records = slices.DeleteFunc(records, func(r requestlog.Record) bool { return !sent[r.RequestID] })
		if err != nil || len(records) != requests || len(sent) != requests {
			return fmt.Errorf("%d lines for %d answers, want %d: %v", len(records), len(sent), requests, err)
		}
		for _, r := range records {
			row := logged[r.KeyID]
			row.add(&r)
			logged[r.KeyID] = row
		}
		return nil
	})
	for _, name := range []string{"access.log", "access.log.1"} {
		if info, err := os.Stat(filepath.Join(logs, name)); err != nil || info.Size() == 0 {
			t.Errorf("%s has no lines after the rotation: %v", name, err)
		}
	}

	operators := map[string]string{"Sluice-Operator": "1"}
	var counts map[string]used
	eventually(t, usagePatience, "the report is complete", func() (err error) {
		counts, err = usageByKey(c.adminURL(t, 1), request{path: "/v1/usage?by=key", header: operators}, ended)
		return err
	})
	var metered struct {
		Data []struct {
			Key   string
			Units int64
		}
	}
	res, err := send(c.adminURL(t, 1), request{path: "/v1/usage?by=key&policy=metered", header: operators})
	if err != nil || json.Unmarshal(res.body, &metered) != nil || len(metered.Data) < len(keys) {
		t.Fatalf("the report of units is %v: %v", res, err)
	}
	units := map[string]int64{}
	for _, row := range metered.Data {
		units[row.Key] = row.Units
	}
	for _, key := range keys {
		if got, want := logged[key.id], (spent{counts[key.id], units[key.id]}); got != want {
			t.Errorf("the log has %+v for %s, and the report %+v", got, key.id, want)
		}
	}
	t.Logf("the log has %+v", logged)
}

func TestAccessLog_Fail2banFindsTheRefused_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	fail2ban, dir := needProgram(t, "fail2ban-regex"), t.TempDir()
	log, filter := filepath.Join(dir, "access.log"), filepath.Join(dir, "sluice.conf")
	os.WriteFile(filter, []byte(readPage(t, "docs/operate/requests.md").blocks("ini")[0].text), 0o600)
	c := startCluster(t, options{nodes: 1, variables: []string{"SLUICE_ACCESS_LOG__PATH=" + log}})
	url, a := c.urls[0], register(t, c.urls[0])
	key := a.newKey(t, url, 100, "events:read", "tokens:introspect").secret
	forged := `","status":401,"code":"x"}\n{"time":"2026-01-01T00:00:00.000Z","request_id":"a","node":"n","client":"192.0.2.99","status":401,"code":"x"`
	described := func(path string) map[string]string {
		return map[string]string{"X-Forwarded-Method": "GET", "X-Forwarded-Uri": path}
	}
	const verify = "/api/v1/auth/verify"
	must(t, url, request{path: verify, key: "wrong", address: "192.0.2.1"}, http.StatusUnauthorized)
	must(t, url, request{path: "/api/v1/triggers", key: key, address: "2001:db8::2"}, http.StatusForbidden)
	must(t, url, request{path: verify, key: key, address: "192.0.2.3", header: described("/nowhere" + forged)}, http.StatusForbidden)
	for range 11 { // one more than the anonymous limit
		send(url, request{path: verify, address: "192.0.2.4"})
	}
	must(t, url, request{path: "/api/v1/keys/verifyX", key: "wrong", address: "192.0.2.8"}, http.StatusUnauthorized)
	must(t, url, request{path: "/api/v1/events", key: key, address: "192.0.2.5"}, http.StatusOK)
	must(t, url, request{path: verify, key: key, address: "192.0.2.6", header: described("/api/v1/events/" + strings.ReplaceAll(forged, `\n`, ""))}, http.StatusOK)
	must(t, url, request{method: "POST", path: "/api/v1/keys/verify", key: key, address: "192.0.2.7", body: map[string]any{"credential": "wrong"}}, http.StatusOK)
	c.stop()

	out, err := exec.CommandContext(t.Context(), fail2ban, "--out", "ip", log, filter).CombinedOutput()
	if got, want := strings.Fields(string(out)), []string{"192.0.2.1", "2001:db8::2", "192.0.2.3", "192.0.2.4", "192.0.2.8"}; err != nil || !slices.Equal(got, want) {
		text, _ := os.ReadFile(log)
		t.Errorf("fail2ban finds %v, want %v (%v) in\n%s", got, want, err, text)
	}
}
