package edge_test

import (
	"fmt"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
)

// TestRefusedRequests_ById finds each kind of refusal by the id of its response.
func TestRefusedRequests_ById(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) {
		cfg.Limit.Anonymous = apitest.Rule(3)
		cfg.Routes = []route.Route{{Name: "events", PathPrefix: "/events", Upstream: "http://127.0.0.1:1", Rules: []route.RouteRule{{Methods: []string{"*"}, Scopes: []string{"events:read"}, Cost: 1}}}}
	})
	from := func(n int) string { return fmt.Sprintf("198.51.100.%d", n) }
	register := e.Do("POST", "/api/v1/auth/register", apitest.Encode(object{"username": "ada", "email": "ada@example.com", "password": apitest.GoodPassword}), "Content-Type", "application/json",
		"X-Forwarded-For", from(1)).Object(t)
	token, org := register["token"].(string), register["organization"].(object)["id"].(string)
	weak := e.CreateKey(token, org, "limits:read")
	key := weak["key"].(string)
	find := func(id, status, code, actor, subject string) {
		t.Helper()
		for _, r := range e.Server.RefusedRequests(id) {
			if r.Detail["status"] == status && r.Detail["code"] == code && r.Actor.Type == actor && *r.Subject.ID == subject && *r.RequestID == id {
				return
			}
		}
		t.Errorf("%s: %+v, want %s %s of %s at %s", id, e.Server.RefusedRequests(id), status, code, actor, subject)
	}
	id := func(a apitest.Answer, status int) string {
		t.Helper()
		e.Want(a, status, "")
		return a.Header.Get("X-Request-Id")
	}
	find(id(e.Do("GET", "/api/v1/auth/me", "", "X-Forwarded-For", from(2)), 401), "401", "authentication_required", "anonymous", "GET /api/v1/auth/me")
	find(id(e.Do("GET", "/api/v1/api-keys", "", "X-API-Key", key), 403), "403", "insufficient_scope", "api_key", "GET /api/v1/api-keys")
	find(id(e.Do("GET", "/events", "", "X-API-Key", key), 403), "403", "insufficient_scope", "api_key", "route events")
	find(id(e.Do("GET", "/api/v1/auth/verify", "", "X-Forwarded-For", from(3), "X-API-Key", "bad", "X-Request-Id", "chosen.by-a_proxy"), 401), "401",
		"invalid_credential", "anonymous", "ANY /api/v1/auth/verify")
	if len(e.Server.RefusedRequests("chosen.by-a_proxy")) != 1 {
		t.Error("the id that a proxy chose is not known")
	}
	strong := e.CreateKey(token, org, "events:read")["key"].(string)
	find(id(e.Do("GET", "/events", "", "X-API-Key", strong), 502), "502", "bad_gateway", "api_key", "route events")

	// A flood of one client hides no other's.
	var quiet, last string
	for range 4 {
		quiet = e.Do("GET", "/api/v1/health", "", "X-Forwarded-For", from(4)).Header.Get("X-Request-Id")
	}
	for range 100 {
		last = e.Do("GET", "/api/v1/health", "", "X-Forwarded-For", from(5)).Header.Get("X-Request-Id")
	}
	find(quiet, "429", "rate_limit_exceeded", "anonymous", "GET /api/v1/health")
	find(last, "429", "rate_limit_exceeded", "anonymous", "GET /api/v1/health")
	subject, err := e.Server.Operator.Subject(from(5))
	if err != nil || e.Server.Edge.Refusals().Last(subject.Buckets[0].Bucket) != last {
		t.Errorf("the last one of the bucket is %q, want %q (%v)", e.Server.Edge.Refusals().Last(subject.Buckets[0].Bucket), last, err)
	}
	if named, err := e.Server.Operator.Subject("ada"); err != nil || named.Kind != "user" {
		t.Errorf("by a user name: %+v, %v", named, err)
	}
}

func TestRefusedRequests_AMistakeIsNotHiddenByTheAddressLimit(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(cfg *authapi.Config) { cfg.Limit.Anonymous = apitest.Rule(1) })
	key := e.PutKey(nil)
	for range 3 {
		e.Want(e.Do("GET", "/a//b", "", "X-API-Key", key), 400, "invalid_path")
	}
	e.Want(e.Do("GET", "/api/v1/auth/me", "", "X-API-Key", "wrong"), 429, "rate_limit_exceeded")
}
