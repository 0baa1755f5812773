package systemtest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
	"sluice/node/adminapi"
)

// limits runs `sluice limits` against a node, counted from 1, and wants it to succeed.
func limits(t *testing.T, c *harness.Cluster, at int, args ...string) string {
	t.Helper()
	cmd := exec.Command(harness.Binary(), append(append([]string{"limits"}, args...), "--admin", harness.NodeSetting(t, c, at, "admin"))...)
	cmd.Env = harness.CleanEnvironment()
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		t.Fatalf("sluice limits %v: %v\n%s", args, err, &stderr)
	}
	return stdout.String()
}

// explained is one policy of `sluice limits explain --output json`.
func explained(t *testing.T, c *harness.Cluster, at int, subject, policy string) adminapi.PolicyExplained {
	t.Helper()
	var out adminapi.LimitsExplained
	if err := json.Unmarshal([]byte(limits(t, c, at, "explain", subject, "--output", "json")), &out); err != nil {
		t.Fatal(err)
	}
	for _, p := range out.Policies {
		if p.Policy == policy {
			if len(p.Nodes) != len(c.URLs) || !p.Complete {
				t.Fatalf("not all nodes answered: %+v", p)
			}
			return p
		}
	}
	t.Fatalf("no policy %s in %+v", policy, out)
	return adminapi.PolicyExplained{}
}

// pass sends count requests round the nodes and says how many each let through.
func pass(t *testing.T, c *harness.Cluster, r harness.Request, count int) (each []int, all int) {
	t.Helper()
	each = make([]int, len(c.URLs))
	for i := range count {
		res, err := harness.Send(c.URLs[i%len(c.URLs)], r)
		if err != nil {
			t.Fatal(err)
		}
		switch res.Status {
		case http.StatusOK:
			each[i%len(c.URLs)]++
			all++
		case http.StatusTooManyRequests:
		default:
			t.Fatalf("got %v", res)
		}
	}
	return each, all
}

// TestLimits_ExplainAndReset_Long spends a key's limit on all nodes, has it explained and reset by others, and holds what was
// said against what then happens.
func TestLimits_ExplainAndReset_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const limit, window = 30, 20 * time.Second
	c := harness.SharedCluster(t)
	a := harness.Register(t, c.URLs[0])
	res := harness.Must(t, c.URLs[1], harness.Request{Method: "POST", Path: "/api/v1/api-keys", Token: a.Token, Address: a.Address, Body: map[string]any{
		"name": harness.Unique("key"), "organization_id": a.Organization, "scopes": []string{"triggers:read"},
		"environment": "test", "rate_limit": map[string]any{"limit": limit, "window_seconds": int(window / time.Second)},
	}}, http.StatusCreated)
	key := harness.APIKey{ID: res.Field(t, "id"), Secret: res.Field(t, "key")}
	r := harness.Request{Path: "/api/v1/triggers", Key: key.Secret, Address: a.Address}
	if left := time.Until(time.Now().Truncate(window).Add(window)); left < 12*time.Second {
		<-time.After(left)
	}
	began := time.Now().Truncate(window)

	if _, all := pass(t, c, r, 3*limit); all != limit {
		t.Fatalf("%d of %d passed", all, limit)
	}
	p := explained(t, c, 2, key.ID, "api_key")
	var used, share adminapi.Units
	for _, n := range p.Nodes {
		used, share = used+n.Used, share+n.Share
		if n.LastRefusal == nil {
			t.Errorf("%s remembers no refusal", n.Node)
		}
	}
	switch {
	case used != limit*1000:
		t.Errorf("the nodes' total use is %v, want %v\n%+v", used, limit, p)
	case share != limit*1000:
		t.Errorf("the nodes' total share is %v, want %v\n%+v", share, limit, p)
	case p.Used != used:
		t.Errorf("Used is %v, want %v\n%+v", p.Used, used, p)
	case p.Remaining != 0:
		t.Errorf("Remaining is %v, want 0\n%+v", p.Remaining, p)
	case p.Generation != 0:
		t.Errorf("Generation is %v, want 0\n%+v", p.Generation, p)
	case p.Source != "the key's own limit":
		t.Errorf("Source is %q, want %q\n%+v", p.Source, "the key's own limit", p)
	}
	if p.LastRefusal == nil || p.LastRefusal.Reason != "used_up" && p.LastRefusal.Reason != "waited_in_vain" {
		t.Errorf("last refusal: %+v", p.LastRefusal)
	}
	if p.NextPass == nil || p.NextPass.Before(began.Add(window)) {
		t.Errorf("the next request passes at %v, says %+v", p.NextPass, p)
	}
	if other := explained(t, c, 3, key.Secret, "api_key"); other.Bucket != p.Bucket || other.Used != p.Used {
		t.Errorf("by its secret: %+v", other)
	}
	if other := explained(t, c, 1, p.Bucket, ""); other.Used != p.Used || other.Limit != limit {
		t.Errorf("by its bucket: %+v", other)
	}
	text := limits(t, c, 1, "explain", key.ID)
	for _, want := range []string{"api_key " + key.ID + " of " + a.Organization, "policy api_key: 30 in 20s, sliding_window (the key's own limit)", "30 used, 0 left", "last refused"} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
	if strings.Contains(text, key.Secret[8:]) {
		t.Errorf("the key itself is in\n%s", text)
	}

	if text := limits(t, c, 3, "reset", key.ID); !strings.Contains(text, "reset: api_key, 30 in 20s") {
		t.Errorf("reset says\n%s", text)
	}
	each, all := pass(t, c, r, 3*limit)
	if all != limit || each[0] == 0 || each[1] == 0 || each[2] == 0 {
		t.Errorf("after the reset %d of %d passed, %v by node", all, limit, each)
	}
	p = explained(t, c, 2, key.ID, "api_key")
	if p.Generation == 0 || p.Used != limit*1000 || p.NextPass == nil {
		t.Fatalf("after the reset: %+v", p)
	}
	if now := time.Now().Truncate(window); now != began {
		t.Fatalf("the machine is too slow for this test: it took longer than a window of %v", window)
	}

	// The time that was named holds: nothing passes before it, and then something does.
	<-time.After(time.Until(p.NextPass.Add(-200 * time.Millisecond)))
	for i := 0; ; i++ {
		asked := time.Now()
		res, err := harness.Send(c.URLs[i%len(c.URLs)], r)
		if err != nil {
			t.Fatal(err)
		}
		if res.Status == http.StatusOK {
			if time.Now().Before(*p.NextPass) {
				t.Errorf("a request passed before %v", p.NextPass)
			}
			break
		}
		if asked.After(p.NextPass.Add(time.Second)) {
			t.Fatalf("nothing passed in the second after %v", p.NextPass)
		}
	}

	events := harness.Must(t, c.URLs[0], harness.Request{Path: "/api/v1/audit-logs?event=limit.reset&organization_id=" + a.Organization, Token: a.Token, Address: a.Address}, http.StatusOK)
	var log struct {
		Data []struct {
			Actor, Subject struct{ Type, ID string }
			Detail         map[string]string
		}
	}
	if err := json.Unmarshal(events.Body, &log); err != nil || len(log.Data) != 1 || log.Data[0].Actor.Type != "operator" || log.Data[0].Subject.ID != key.ID || log.Data[0].Detail["policies"] != "api_key" {
		t.Errorf("audit: %v, %v", err, events)
	}
}

// TestLimits_AddressExplained looks at an address, by IPv4 and, as one network, by IPv6.
func TestLimits_AddressExplained(t *testing.T) {
	c := harness.SharedCluster(t)
	for _, address := range []string{harness.NewAddress(), fmt.Sprintf("2001:db8:%x::7", time.Now().UnixNano()&0xffff)} {
		harness.RoomInMinute(t, windowRoom)
		r := harness.Request{Path: "/api/v1/triggers", Address: address}
		if _, all := pass(t, c, r, 30); all != 10 {
			t.Fatalf("%d of 10 passed", all)
		}
		if p := explained(t, c, 2, address, "anonymous"); p.Used != 10_000 || p.Remaining != 0 {
			t.Errorf("%s: %+v", address, p)
		}
		if p := explained(t, c, 2, address, "documents"); p.Used != 0 || p.Remaining != 600 {
			t.Errorf("%s: %+v", address, p)
		}
		limits(t, c, 1, "reset", address, "--policy", "anonymous")
		if _, all := pass(t, c, r, 30); all != 10 {
			t.Errorf("%d of 10 passed after the reset", all)
		}
	}
}
