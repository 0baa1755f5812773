package node_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"sluice/authapi/operator"
	"sluice/authapi/web"
	"sluice/limiter/base/longtest"
	"sluice/node/adminapi"
	"sluice/node/nodetest"
)

func TestAdminAccounts(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Generous))
	first, second, third := c.Members[0], c.Members[1], c.Members[2]
	p := nodetest.SignUp(t, first, "anna")
	var key struct{ Key string }
	nodetest.Exchange(t, "POST", nodetest.PublicURL(second)+"/api/v1/api-keys", p.Token, map[string]any{
		"name": "k", "organization_id": p.Org, "scopes": []string{"organizations:read"}}, &key, 201)
	everywhere := func(credential string, want int) {
		t.Helper()
		for _, m := range c.Members {
			nodetest.Exchange(t, "GET", nodetest.PublicURL(m)+"/api/v1/auth/me", credential, nil, nil, want)
		}
	}
	everywhere(p.Token, 200)
	everywhere(key.Key, 200)

	// Each call at another node than the one before.
	var u operator.User
	nodetest.Exchange(t, "GET", nodetest.AdminURL(third)+"/users/anna", "", nil, &u, 200)
	if u.ID != p.ID || len(u.Organizations) != 1 || u.Organizations[0].ID != p.Org || u.DisabledAt != nil {
		t.Errorf("user: %+v", u)
	}
	nodetest.Exchange(t, "POST", nodetest.AdminURL(first)+"/users/anna@example.com/disable", "", adminapi.NoteRequest{Note: "why"}, &u, 200)
	if u.DisabledAt == nil {
		t.Errorf("disabled: %+v", u)
	}
	eventually401 := func(credential string) {
		t.Helper()
		for i, m := range c.Members {
			nodetest.WaitFor(t, fmt.Sprintf("a dead credential on node %d", i), func() error {
				if status, _, text := nodetest.Send(t, "GET", nodetest.PublicURL(m)+"/api/v1/auth/me", credential, nil); status != 401 {
					return fmt.Errorf("%d %s", status, text)
				}
				return nil
			})
		}
	}
	eventually401(p.Token)
	eventually401(key.Key)
	nodetest.Exchange(t, "POST", nodetest.AdminURL(second)+"/users/"+p.ID+"/password", "", struct{}{}, nil, 409)
	nodetest.Exchange(t, "POST", nodetest.AdminURL(third)+"/users/"+p.ID+"/enable", "", struct{}{}, &u, 200)
	for _, m := range c.Members {
		nodetest.WaitFor(t, "a key that lives again", func() error {
			if status, _, text := nodetest.Send(t, "GET", nodetest.PublicURL(m)+"/api/v1/auth/me", key.Key, nil); status != 200 {
				return fmt.Errorf("%d %s", status, text)
			}
			return nil
		})
	}
	eventually401(p.Token)

	var once operator.OneTimePassword
	nodetest.Exchange(t, "POST", nodetest.AdminURL(second)+"/users/anna/password", "", struct{}{}, &once, 200)
	login := map[string]string{"username": "anna", "password": once.Password}
	nodetest.Exchange(t, "POST", nodetest.PublicURL(third)+"/api/v1/auth/login", "", login, nil, 403)
	login["new_password"] = "another fine password"
	var in struct{ Token string }
	nodetest.Exchange(t, "POST", nodetest.PublicURL(first)+"/api/v1/auth/login", "", login, &in, 200)
	nodetest.Exchange(t, "POST", nodetest.PublicURL(second)+"/api/v1/auth/login", "", login, nil, 401)
	everywhere(in.Token, 200)

	plan := "gold"
	var change operator.PlanChange
	nodetest.Exchange(t, "POST", nodetest.AdminURL(third)+"/organizations/"+p.Org+"/plan", "", adminapi.PlanRequest{Plan: &plan}, &change, 200)
	if change.Plan == nil || *change.Plan != plan {
		t.Errorf("plan: %+v", change)
	}
	for _, m := range c.Members {
		nodetest.WaitFor(t, "the plan's limit", func() error {
			_, header, _ := nodetest.Send(t, "GET", nodetest.PublicURL(m)+"/api/v1/auth/me", key.Key, nil)
			if got := header.Get("X-RateLimit-Limit"); got != "5000" {
				return fmt.Errorf("limit %s", got)
			}
			return nil
		})
	}

	var page operator.AuditPage
	nodetest.Exchange(t, "GET", nodetest.AdminURL(first)+"/audit?limit=100", "", nil, &page, 200)
	operators := map[string]bool{}
	for _, e := range page.Data {
		if e.Actor.Type == "operator" {
			operators[e.Event] = true
			if e.IP == nil || *e.IP != "127.0.0.1" {
				t.Errorf("event: %+v", e)
			}
		}
		if strings.Contains(fmt.Sprint(e), once.Password) {
			t.Errorf("a password is in the audit log: %+v", e)
		}
	}
	for _, name := range []string{"user.disabled", "user.enabled", "user.password_changed", "organization.plan_changed"} {
		if !operators[name] {
			t.Errorf("no event %s by an operator in %+v", name, page.Data)
		}
	}

	for _, test := range []struct {
		method, path string
		body         any
		status       int
		code         string
	}{
		{"GET", "/users/nobody", nil, 404, "not_found"},
		{"POST", "/users/nobody/disable", struct{}{}, 404, "not_found"},
		{"POST", "/users/anna/disable", map[string]string{"reason": "x"}, 400, "invalid_json"},
		{"POST", "/users/anna/disable", map[string]string{"note": strings.Repeat("x", 501)}, 422, "invalid_input"},
		{"GET", "/users/anna/disable", nil, 404, "not_found"},
		{"POST", "/organizations/" + p.Org + "/plan", struct{}{}, 422, "invalid_input"},
		{"POST", "/organizations/" + p.Org + "/plan", map[string]string{"plan": "lead"}, 422, "invalid_input"},
		{"POST", "/organizations/org_none/plan", map[string]string{"plan": "gold"}, 404, "not_found"},
		{"GET", "/audit?event=x", nil, 422, "invalid_input"},
	} {
		var problem web.AdminProblem
		nodetest.Exchange(t, test.method, nodetest.AdminURL(second)+test.path, "", test.body, &problem, test.status)
		if problem.Code != test.code || problem.Status != test.status {
			t.Errorf("%s %s: %+v, want %s", test.method, test.path, problem, test.code)
		}
	}
}

// Tokens of the key before a rotation verify on every node until they end; the new key signs on every node once it has
// been known for long enough.
func TestRotateSigningKey_OnAllNodes_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	var ahead atomic.Int64
	clock := func(int) func() time.Time {
		return func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	}
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Generous), nodetest.WithClock(clock))
	p := nodetest.SignUp(t, c.Members[0], "anna")
	// A 401 does not say whether the node lacks the key or has another time.
	defer func() {
		if t.Failed() {
			logKeysAndTimes(t, c, clock(0))
		}
	}()
	var made operator.RotatedKey
	for _, i := range c.Followers() { // the second one replaces a key that does not sign yet
		nodetest.Exchange(t, "POST", nodetest.AdminURL(c.Members[i])+"/cluster/rotate-signing-key", "", struct{}{}, &made, 200)
	}
	// Published everywhere before it signs anywhere.
	for _, m := range c.Members {
		nodetest.Exchange(t, "GET", nodetest.PublicURL(m)+"/api/v1/auth/me", p.Token, nil, nil, 200)
		nodetest.WaitFor(t, "the new key", func() error {
			if keys, err := m.Node.State().SigningKeys(); err != nil || len(keys) != 2 || keys[1].ID != made.ID {
				return fmt.Errorf("%d keys, %v", len(keys), err)
			}
			return nil
		})
	}
	// The clocks jump: limits are decided again once the leader has set a horizon for the new time.
	settle := func() {
		t.Helper()
		c.WaitReady()
		for _, m := range c.Members {
			nodetest.WaitFor(t, "a decision after the jump", func() error {
				status, _, text := nodetest.Send(t, "GET", nodetest.PublicURL(m)+"/api/v1/health", "", nil)
				var health struct{ Time time.Time }
				if status != 200 || json.Unmarshal(text, &health) != nil {
					return fmt.Errorf("%d %s", status, text)
				}
				// A ping that spans the jump shows the peer at the old time, and the node follows it until its next comparison.
				// Meanwhile it refuses new tokens, because they seem to be from the future.
				if off := clock(0)().Sub(health.Time); off.Abs() > 10*time.Second {
					return fmt.Errorf("the node's time is off by %v", off)
				}
				return nil
			})
		}
	}
	ahead.Add(int64(2 * time.Minute))
	settle()
	header := ""
	for _, m := range c.Members {
		var in struct{ Token string }
		nodetest.Exchange(t, "POST", nodetest.PublicURL(m)+"/api/v1/auth/login", "", map[string]string{"username": "anna", "password": "a fine long password"}, &in, 200)
		now, _, _ := strings.Cut(in.Token, ".")
		if before, _, _ := strings.Cut(p.Token, "."); now == before || header != "" && now != header {
			t.Errorf("%s signs with the header %q, want that of the new key %s; the old key has %q, and the previous node %q",
				nodetest.PublicURL(m), now, made.ID, before, header)
		}
		header = now
		t.Logf("%s has signed %s", nodetest.PublicURL(m), in.Token[:strings.LastIndexByte(in.Token, '.')])
		for _, other := range c.Members {
			nodetest.Exchange(t, "GET", nodetest.PublicURL(other)+"/api/v1/auth/me", in.Token, nil, nil, 200)
			nodetest.Exchange(t, "GET", nodetest.PublicURL(other)+"/api/v1/auth/me", p.Token, nil, nil, 200)
		}
	}
	ahead.Add(int64(59 * time.Minute)) // past the first token's end
	settle()
	for _, m := range c.Members {
		nodetest.Exchange(t, "GET", nodetest.PublicURL(m)+"/api/v1/auth/me", p.Token, nil, nil, 401)
	}
}

// logKeysAndTimes logs each node's signing keys and its health, which has the node's time.
func logKeysAndTimes(t *testing.T, c *nodetest.Cluster, now func() time.Time) {
	t.Helper()
	for _, m := range c.Members {
		keys, err := m.Node.State().SigningKeys()
		var ids []string
		for _, key := range keys {
			ids = append(ids, key.ID)
		}
		url := nodetest.PublicURL(m)
		status, _, health := nodetest.Send(t, "GET", url+"/api/v1/health", "", nil)
		t.Logf("at %v, %s has the signing keys %q (error: %v) and the health %d %s", now().UTC(), url, ids, err, status, health)
	}
}
