package authapi_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apiconfig"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest"
	"sluice/authapi/policy"
	"sluice/authapi/web/openapi"
	"sluice/raftfsm/state"
)

// operation is an operation of the OpenAPI document.
type operation struct {
	Responses   map[string]json.RawMessage
	Security    []map[string]any
	RequestBody struct{ Content map[string]json.RawMessage }

	method, pattern string
}

// takes reports whether the operation accepts a kind of credential: "bearer", "apiKey" or "session".
func (o operation) takes(kind string) bool {
	return slices.ContainsFunc(o.Security, func(s map[string]any) bool { return s[kind] != nil })
}

func (o operation) needsCredential() bool {
	return len(o.Security) > 0 && !slices.ContainsFunc(o.Security, func(s map[string]any) bool { return len(s) == 0 })
}

// refusalTest is a server with every optional feature, and a seller whose records the paths name.
type refusalTest struct {
	*apitest.API
	owner                  apitest.Person
	secret, keyID, balance string
}

const blockedAddress = "203.0.113.7"

func newRefusalTest(t *testing.T) *refusalTest {
	inbox := authtest.StartMailServer(t)
	e := apitest.StartOAuth(t, func(c *authapi.Config) {
		apitest.UseLog(t, c)
		c.Limit.Policies = []policy.Policy{apitest.Balance("credits", policy.ByOwner)}
		c.Mail = apiconfig.Mail{URL: inbox.URL, From: "accounts@example.com", Link: apitest.MailLink}
	}).API
	owner := e.Register()
	if _, err := e.Server.Operator.SetSeller(t.Context(), apitest.Operator, owner.Org, true, ""); err != nil {
		t.Fatal(err)
	}
	if result, err := e.Cluster.Propose(t.Context(), [16]byte{}, state.SetBlock{Block: state.Block{Network: blockedAddress + "/32"}}); err != nil || result.Refused != "" {
		t.Fatal(result, err)
	}
	key := e.CreateKey(owner.Token, owner.Org, "*")
	balance := e.Send("POST", "/api/v1/balances", owner.Token, object{"organization_id": owner.Org, "policy": "credits", "owner": "acme"})
	e.Want(balance, 201, "")
	return &refusalTest{e, owner, apitest.SecretOf(key), key["id"].(string), balance.Object(t)["id"].(string)}
}

// refuses sends a request of the operation, and checks the problem that it gets.
func (r *refusalTest) refuses(o operation, body string, status int, code string, headers ...string) {
	r.T.Helper()
	path := strings.NewReplacer(
		"{provider}", "github", "api-keys/{id}", "api-keys/"+r.keyID, "balances/{id}", "balances/"+r.balance, "{id}", r.owner.Org,
	).Replace(o.pattern)
	a := r.Do(o.method, pathParameter.ReplaceAllString(path, r.owner.ID), body, headers...)
	if a.Status != status || a.Problem(r.T).Code != code {
		r.T.Errorf("%s %s: got %d %s, want %d %s", o.method, o.pattern, a.Status, a.Body, status, code)
	}
	if status == 401 && a.Header.Get("WWW-Authenticate") == "" {
		r.T.Errorf("%s %s: the 401 has no challenge", o.method, o.pattern)
	}
	apitest.WantHeaders(r.T, a)
}

func (r *refusalTest) badCredentials(o operation) {
	bearer := "Bearer " + r.owner.Token
	if o.needsCredential() || strings.HasPrefix(o.pattern, "/api/v1/auth/verify") {
		r.refuses(o, "", 401, "invalid_credential", "X-API-Key", "sk_live_"+strings.Repeat("0", 40))
		r.refuses(o, "", 401, "invalid_credential", "Authorization", "Bearer a.b.c")
		r.refuses(o, "", 400, "invalid_request", "Authorization", bearer, "X-API-Key", r.secret)
	}
	if o.needsCredential() {
		r.refuses(o, "", 401, "authentication_required")
	}
	if o.takes("session") && !o.takes("apiKey") {
		r.refuses(o, "", 403, "forbidden", "X-API-Key", r.secret)
	}
}

func (r *refusalTest) badBodies(o operation) {
	var credential []string
	switch {
	case o.takes("session"):
		credential = []string{"Authorization", "Bearer " + r.owner.Token}
	case o.takes("apiKey"):
		credential = []string{"X-API-Key", r.secret}
	}
	refuses := func(mediaType, body string, status int, code string) {
		r.T.Helper()
		r.refuses(o, body, status, code, slices.Concat(credential, []string{"Content-Type", mediaType})...)
	}
	const form, leaks = "application/x-www-form-urlencoded", "/api/v1/keys/leaks"
	mediaType, limit := "application/json", 64<<10
	if o.RequestBody.Content[form] != nil {
		mediaType = form
	}
	if o.pattern == leaks {
		limit = 1 << 20
	}
	refuses("text/plain", "a=b", 415, "unsupported_media_type")
	refuses(mediaType, `{"a":"`+strings.Repeat("x", limit)+`"}`, 413, "body_too_large")
	if mediaType == form {
		return
	}
	refuses(mediaType, `{`, 400, "invalid_json")
	if o.pattern != leaks && o.pattern != "/v1/GetRateLimits" { // these two ignore unknown fields
		refuses(mediaType, `{"is_admin":true}`, 400, "invalid_json")
	}
}

// TestOpenAPI_CommonRefusals makes the mistakes that all operations refuse alike: a blocked address, bad credentials and bad bodies.
func TestOpenAPI_CommonRefusals(t *testing.T) {
	t.Parallel()
	var doc struct {
		Paths map[string]map[string]operation
	}
	if err := json.Unmarshal(openapi.Document(), &doc); err != nil {
		t.Fatal(err)
	}
	r := newRefusalTest(t)
	for pattern, methods := range doc.Paths {
		if pattern == "/livez" || pattern == "/readyz" { // probes refuse no request
			continue
		}
		for method, o := range methods {
			o.method, o.pattern = strings.ToUpper(method), pattern
			r.refuses(o, "", 403, "address_blocked", "X-API-Key", r.secret, apitest.ForwardedFor, blockedAddress)
			r.badCredentials(o)
			if o.RequestBody.Content != nil || o.Responses["415"] != nil { // a call without fields may still read a body
				r.badBodies(o)
			}
		}
	}
}

// TestOpenAPI_ChecksRefuseATwinInFlight repeats a check while the first call with its Idempotency-Key is still running.
func TestOpenAPI_ChecksRefuseATwinInFlight(t *testing.T) {
	t.Parallel()
	r := newRefusalTest(t)
	charge := object{"key": "cus_1", "limit": 100, "window_seconds": 60, "charge": "after"}
	hold := object{"credential": apitest.SecretOf(r.KeyWith(r.owner.Token, r.owner.Org, object{"owner": "acme"})), "hold": 1}
	for path, body := range map[string]object{
		"/api/v1/limits/check":      charge,
		"/api/v1/limits/check-many": {"checks": []object{charge}},
		"/api/v1/keys/verify-many":  {"checks": []object{hold, hold}},
	} {
		send := func() apitest.Answer { return r.Send("POST", path, r.secret, body, "Idempotency-Key", path) }
		twin := make(chan apitest.Answer, 1)
		r.Cluster.BeforeNext(state.TypeClaimRequest, func() { twin <- send() })
		r.Want(send(), 200, "")
		select {
		case a := <-twin:
			r.Want(a, 409, "idempotency_key_in_use")
		default:
			t.Errorf("%s has not claimed its Idempotency-Key", path)
		}
	}
}
