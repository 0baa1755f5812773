package clustertest_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"sluice/authapi/operator"
	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/node/nodetest"
	"sluice/node/report/webhook"
	"sluice/raftfsm/state"
)

var secrets = []string{"whsec_" + strings.Repeat("old1", 8), "whsec_" + strings.Repeat("new2", 8)}

// receivers accepts messages at /good, redirects those at /moved, and never answers at /hangs.
type receivers struct {
	t         *testing.T
	redirects atomic.Int64
	mu        sync.Mutex
	ids       []string
}

func (s *receivers) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	for _, secret := range secrets {
		if verifier, _ := standardwebhooks.NewWebhook(secret); verifier.Verify(body, r.Header) != nil {
			s.t.Errorf("the library refuses %v %s", r.Header, body)
		}
	}
	switch r.URL.Path {
	case "/hangs":
		<-r.Context().Done()
	case "/moved":
		s.redirects.Add(1)
		http.Redirect(w, r, "/elsewhere", http.StatusTemporaryRedirect)
	case "/good":
		s.mu.Lock()
		defer s.mu.Unlock()
		s.ids = slices.Compact(append(s.ids, r.Header.Get("Webhook-Id")))
	default:
		s.t.Error("a redirect was followed")
	}
}

func (s *receivers) want(ids ...string) {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Equal(s.ids, ids) {
		s.t.Errorf("received %v, want %v", s.ids, ids)
	}
	s.ids = nil
}

// waitStatus waits until the status lists these webhooks, each as its name, its pending events and its problem.
func waitStatus(t *testing.T, m *nodetest.Member, want ...string) (status adminapi.ClusterStatus) {
	t.Helper()
	nodetest.WaitFor(t, fmt.Sprintf("the webhooks are %q", want), func() (err error) {
		if status, err = nodetest.ClusterStatus(m); err != nil {
			return err
		}
		var got []string
		for _, w := range status.Webhooks {
			got = append(got, strings.TrimSpace(fmt.Sprintln(w.Name, w.Pending, w.Problem)))
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("they are %q", got)
		}
		return nil
	})
	return status
}

func TestDelivery_ACorrectedURLGetsThePendingEvents(t *testing.T) {
	t.Parallel()
	got := &receivers{t: t}
	server := httptest.NewServer(got)
	t.Cleanup(server.Close)
	file := filepath.Join(t.TempDir(), "secret")
	nodetest.WriteFiles(t, map[string][]byte{file: []byte(strings.Join(secrets, "\n"))})
	m := nodetest.Start(t, 1, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Admin(i, cfg)
		cfg.Webhooks = []webhook.Entry{{URL: server.URL + "/moved", SecretFile: file, Events: []string{"quota.*", "balance.*"}, Organizations: []string{"org_a"}}}
	})).Members[0]
	waitFor := func(path string, pending, delivered uint64) {
		t.Helper()
		nodetest.WaitFor(t, "the only webhook is at "+path, func() error {
			status, err := nodetest.ClusterStatus(m)
			if w := status.Webhooks; err == nil && (len(w) != 1 || w[0].URL != server.URL+path || w[0].Pending != pending || w[0].Delivered != delivered || w[0].Problem != "" && pending == 0) {
				return fmt.Errorf("the webhooks are %+v", w)
			}
			return err
		})
	}
	waitFor("/moved", 0, 0)
	for id, name := range map[string]string{"evt_1": "quota.reached", "evt_2": "balance.low"} {
		event := state.AuditEvent{ID: id, Event: name, OrganizationID: "org_a", At: time.Now().UnixMilli()}
		if _, err := m.Node.Cluster().Propose(nodetest.Context(t), nodetest.RequestID(), state.AppendAudit{Events: []state.AuditEvent{event}}); err != nil {
			t.Fatal(err)
		}
	}
	waitFor("/moved", 2, 0)
	cfg := m.Config
	cfg.Webhooks = []webhook.Entry{{URL: server.URL + "/good", SecretFile: file, Events: []string{"quota.*"}, Organizations: []string{"org_a"}}}
	if err := m.Node.Reload(func() (config.Config, error) { return cfg, nil }); err != nil {
		t.Fatal(err)
	}
	waitFor("/good", 0, 1)
	got.want("evt_1")
}

func TestDelivery(t *testing.T) {
	t.Parallel()
	got := &receivers{t: t}
	server := httptest.NewServer(got)
	t.Cleanup(server.Close)
	file := filepath.Join(t.TempDir(), "secret")
	nodetest.WriteFiles(t, map[string][]byte{file: []byte(strings.Join(secrets, "\n"))})
	entry := func(name, path string) webhook.Entry {
		return webhook.Entry{Name: name, URL: server.URL + path + "?code=hush", SecretFile: file, Events: []string{"quota.*"}, Organizations: []string{"org_a"}}
	}
	c := nodetest.Start(t, 3, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Admin(i, cfg)
		cfg.Webhooks = []webhook.Entry{entry("a", "/hangs"), entry("b", "/moved"), entry("c", "/good")}
	}))
	m := c.Members[c.Followers()[0]]
	reload := func(m *nodetest.Member) {
		cfg := m.Config
		cfg.Webhooks = []webhook.Entry{entry("b", "/good")}
		if err := m.Node.Reload(func() (config.Config, error) { return cfg, nil }); err != nil {
			t.Fatal(err)
		}
	}
	waitStatus(t, m, "a 0", "b 0", "c 0")
	ids := []string{"evt_3", "evt_1", "evt_2"}
	for _, id := range ids {
		event := state.AuditEvent{ID: id, Event: "quota.reached", OrganizationID: "org_a", At: time.Now().UnixMilli()}
		if _, err := m.Node.Cluster().Propose(nodetest.Context(t), nodetest.RequestID(), state.AppendAudit{Events: []state.AuditEvent{event}}); err != nil {
			t.Fatal(err)
		}
	}

	// Receivers that fail do not delay another one.
	status := waitStatus(t, m, "a 3", "b 3 the receiver returned 307, and redirects are not followed", "c 0")
	got.want(ids...)
	if text := fmt.Sprint(status.Problems, status.Advice); !strings.Contains(text, "307") || !strings.Contains(text, "webhook test b") || strings.Contains(text, "hush") {
		t.Errorf("the status says %s", text)
	}
	if pending, attempts := nodetest.Metric(t, m.Node, "sluice_webhook_pending_events{}"), got.redirects.Load(); pending != 6 || attempts > 10 {
		t.Errorf("%v events are pending after %d attempts, want 6 after a few", pending, attempts)
	}
	var tested operator.Page[adminapi.WebhookTested]
	if err := nodetest.AdminPost(m, "/v1/webhooks/test", adminapi.WebhookTest{Webhook: "b"}, &tested); err != nil || len(tested.Data) != 1 || tested.Data[0].Error == "" {
		t.Errorf("the test of b: %+v, %v", tested, err)
	}
	if err := nodetest.AdminPost(m, "/v1/webhooks/test", adminapi.WebhookTest{Webhook: server.URL + "/other"}, &tested); !nodetest.Refused(err, "not_found", "") {
		t.Errorf("the test of an address that is not configured: %v", err)
	}

	// Only the first event can be skipped, and only once.
	if w := status.Webhooks[1]; w.NextEventID != ids[0] || w.NextEvent != "quota.reached" {
		t.Errorf("b waits for %q (%s), want %s", w.NextEventID, w.NextEvent, ids[0])
	}
	for _, skip := range []struct{ webhook, event, code string }{
		{"b", "", "invalid_input"}, {"d", ids[0], "not_found"}, {"c", ids[0], "conflict"}, {"b", ids[1], "conflict"},
		{"b", ids[0], ""}, {"b", ids[0], "conflict"},
	} {
		in := adminapi.WebhookSkip{Webhook: skip.webhook, EventID: skip.event}
		if p := nodetest.AdminCall(t, m, "/v1/webhooks/skip", in, new(any)); p.Code != skip.code {
			t.Errorf("skip %v: %q, %s", skip, p.Code, p.Detail)
		}
	}
	var skips operator.AuditPage
	nodetest.AdminCall(t, m, "/v1/audit?event=webhook.event_skipped", nil, &skips)
	if len(skips.Data) != 1 || skips.Data[0].Detail["event_id"] != ids[0] {
		t.Errorf("the audit log has these skips: %+v", skips.Data)
	}

	// A queue survives a new URL, and stays while any node has its webhook.
	reload(c.Members[c.Leader()])
	waitStatus(t, m, "a 3 the leader's configuration does not have it", "b 0", "c 0")
	got.want(ids[1:]...)
	for _, other := range c.Members {
		reload(other)
	}
	waitStatus(t, m, "a 3 the leader's configuration does not have it", "b 0")
	for _, skip := range []struct{ webhook, code string }{{"b", "conflict"}, {"a", ""}} {
		if p := nodetest.AdminCall(t, m, "/v1/webhooks/skip", adminapi.WebhookSkip{Webhook: skip.webhook, EventID: "all"}, new(any)); p.Code != skip.code {
			t.Errorf("skip all of %s: %q, %s", skip.webhook, p.Code, p.Detail)
		}
	}
	waitStatus(t, m, "b 0")
	var log operator.AuditPage
	nodetest.AdminCall(t, m, "/v1/audit?event=webhook.removed", nil, &log)
	if text := fmt.Sprint(log.Data); !strings.Contains(text, "undelivered:3") {
		t.Errorf("the audit log lacks the undelivered events: %s", text)
	}
}
