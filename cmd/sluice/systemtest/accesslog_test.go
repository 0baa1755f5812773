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

	"sluice/authapi/traffic/requestlog"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// spent is a row of usage with its units.
type spent struct {
	harness.Used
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
func rotate(t *testing.T, c *harness.Cluster, logs string) {
	t.Helper()
	dir := t.TempDir()
	rule := strings.NewReplacer("/var/log/sluice", logs, "su sluice sluice", "").Replace(readDeploy(t, "systemd/sluice.logrotate"))
	reload := fmt.Sprintf("#!/bin/sh\n[ \"$*\" != 'reload sluice' ] || kill -HUP $(cat %s/node?.pid)\n", c.Dir)
	os.WriteFile(filepath.Join(dir, "rule"), []byte(rule), 0o600)
	os.WriteFile(filepath.Join(dir, "systemctl"), []byte(reload), 0o700)
	cmd := exec.CommandContext(t.Context(), harness.NeedProgram(t, "logrotate"), "--force", "--state", filepath.Join(dir, "state"), filepath.Join(dir, "rule"))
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
	c := harness.StartCluster(t, harness.Options{Variables: append([]string{
		"SLUICE_ACCESS_LOG__PATH=" + filepath.Join(logs, "access.log"),
		`SLUICE_LIMITS__POLICIES=[{name = "metered", by = ["key"], limit = 1000000, window = "month"}]`,
	}, harness.Wide...)})
	a, seller := harness.Register(t, c.URLs[0]), harness.Register(t, c.URLs[0])
	keys := []harness.APIKey{a.NewKey(t, c.URLs[0], 100_000, "events:read"), a.NewKey(t, c.URLs[0], 100, "events:read"), seller.NewKey(t, c.URLs[0], 100_000, "events:read")}
	service := seller.NewKey(t, c.URLs[0], 100_000, "tokens:introspect")
	kinds := []func(key string) harness.Request{
		func(key string) harness.Request { return harness.Request{Path: "/api/v1/events", Key: key} },
		func(key string) harness.Request { return harness.Request{Path: "/api/v1/triggers", Key: key} }, // the key lacks this scope
		func(key string) harness.Request { return harness.Request{Path: "/api/v1/auth/me", Key: key} },
		func(key string) harness.Request {
			return harness.Request{Path: "/api/v1/auth/verify", Key: key, Header: map[string]string{"X-Forwarded-Method": "GET", "X-Forwarded-Uri": "/api/v1/events"}}
		},
		func(string) harness.Request {
			return harness.Request{Method: "POST", Path: "/api/v1/keys/verify", Key: service.Secret, Body: map[string]any{"credential": keys[2].Secret, "cost": 3}}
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
				res, err := harness.Send(c.URLs[i/30%3], kinds[i%len(kinds)](keys[i%len(keys)].Secret))
				if err != nil {
					t.Errorf("request %d: %v", i, err)
					return
				}
				mu.Lock()
				sent[res.Header.Get("X-Request-Id")] = true
				mu.Unlock()
			}
		})
	}
	group.Wait()
	ended := time.Now()

	logged := map[string]spent{}
	harness.Eventually(t, harness.UsagePatience, "each request has one line", func() error {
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
	var counts map[string]harness.Used
	harness.Eventually(t, harness.UsagePatience, "the report is complete", func() (err error) {
		counts, err = harness.UsageByKey(c.AdminURL(t, 1), harness.Request{Path: "/v1/usage?by=key", Header: operators}, ended)
		return err
	})
	var metered struct {
		Data []struct {
			Key   string
			Units int64
		}
	}
	res, err := harness.Send(c.AdminURL(t, 1), harness.Request{Path: "/v1/usage?by=key&policy=metered", Header: operators})
	if err != nil || json.Unmarshal(res.Body, &metered) != nil || len(metered.Data) < len(keys) {
		t.Fatalf("the report of units is %v: %v", res, err)
	}
	units := map[string]int64{}
	for _, row := range metered.Data {
		units[row.Key] = row.Units
	}
	for _, key := range keys {
		if got, want := logged[key.ID], (spent{counts[key.ID], units[key.ID]}); got != want {
			t.Errorf("the log has %+v for %s, and the report %+v", got, key.ID, want)
		}
	}
	t.Logf("the log has %+v", logged)
}

func TestAccessLog_Fail2banFindsTheRefused_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	fail2ban, dir := harness.NeedProgram(t, "fail2ban-regex"), t.TempDir()
	log, filter := filepath.Join(dir, "access.log"), filepath.Join(dir, "sluice.conf")
	os.WriteFile(filter, []byte(harness.ReadPage(t, "docs/operate/requests.md").Blocks("ini")[0].Text), 0o600)
	c := harness.StartCluster(t, harness.Options{Nodes: 1, Variables: []string{"SLUICE_ACCESS_LOG__PATH=" + log}})
	url, a := c.URLs[0], c.RegisterSeller(t, 1)
	key := a.NewKey(t, url, 100, "events:read", "tokens:introspect").Secret
	forged := `","status":401,"code":"x"}\n{"time":"2026-01-01T00:00:00.000Z","request_id":"a","node":"n","client":"192.0.2.99","status":401,"code":"x"`
	described := func(path string) map[string]string {
		return map[string]string{"X-Forwarded-Method": "GET", "X-Forwarded-Uri": path}
	}
	const verify = "/api/v1/auth/verify"
	harness.Must(t, url, harness.Request{Path: verify, Key: "wrong", Address: "192.0.2.1"}, http.StatusUnauthorized)
	harness.Must(t, url, harness.Request{Path: "/api/v1/triggers", Key: key, Address: "2001:db8::2"}, http.StatusForbidden)
	harness.Must(t, url, harness.Request{Path: verify, Key: key, Address: "192.0.2.3", Header: described("/nowhere" + forged)}, http.StatusForbidden)
	for range 11 { // one more than the anonymous limit
		harness.Send(url, harness.Request{Path: "/api/v1/events", Address: "192.0.2.4"})
	}
	harness.Must(t, url, harness.Request{Path: "/api/v1/keys/verifyX", Key: "wrong", Address: "192.0.2.8"}, http.StatusUnauthorized)
	harness.Must(t, url, harness.Request{Path: "/api/v1/events", Key: key, Address: "192.0.2.5"}, http.StatusOK)
	harness.Must(t, url, harness.Request{Path: verify, Key: key, Address: "192.0.2.6", Header: described("/api/v1/events/" + strings.ReplaceAll(forged, `\n`, ""))}, http.StatusOK)
	harness.Must(t, url, harness.Request{Method: "POST", Path: "/api/v1/keys/verify", Key: key, Address: "192.0.2.7", Body: map[string]any{"credential": "wrong"}}, http.StatusOK)
	c.Stop()

	out, err := exec.CommandContext(t.Context(), fail2ban, "--out", "ip", log, filter).CombinedOutput()
	if got, want := strings.Fields(string(out)), []string{"192.0.2.1", "2001:db8::2", "192.0.2.3", "192.0.2.4", "192.0.2.8"}; err != nil || !slices.Equal(got, want) {
		text, _ := os.ReadFile(log)
		t.Errorf("fail2ban finds %v, want %v (%v) in\n%s", got, want, err, text)
	}
}
