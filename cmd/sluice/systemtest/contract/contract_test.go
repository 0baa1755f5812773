package contract

import (
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"sluice/authapi/apitest/authtest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// contractClient calls the operations of the OpenAPI document, each request at another node and from another address, and notes
// what was answered.
type contractClient struct {
	t    *testing.T
	c    *harness.Cluster
	n    int
	only int                     // the one node to ask, from 1; 0: each in turn
	seen map[string]map[int]bool // statuses by operation
}

// call is one request of an operation: "GET /api/v1/organizations/{id}", whose names args stand for in order.
type call struct {
	op     string
	args   []string
	query  string
	body   any
	raw    string // a body as it is, with the type of content in header
	token  string
	key    string
	from   string // the client's address; "" for a new one
	header map[string]string
	code   string // of the problem; "" where there is none
}

func (k call) path(t *testing.T) (method, path string) {
	t.Helper()
	method, path, _ = strings.Cut(k.op, " ")
	args := k.args
	for strings.Contains(path, "{") {
		from, to := strings.IndexByte(path, '{'), strings.IndexByte(path, '}')
		if len(args) == 0 {
			t.Fatalf("%s: not enough arguments", k.op)
		}
		path, args = path[:from]+args[0]+path[to+1:], args[1:]
	}
	return method, path + k.query
}

// do makes a call at the next node, which has to be answered so.
func (w *contractClient) do(k call, status int) harness.Response {
	w.t.Helper()
	method, path := k.path(w.t)
	node := w.n % len(w.c.URLs)
	if w.only > 0 {
		node = w.only - 1
	}
	w.n++
	r := harness.Request{Method: method, Path: path, Body: k.body, Raw: k.raw, Token: k.token, Key: k.key, Address: k.from, Header: k.header}
	if r.Address == "" {
		r.Address = harness.NewAddress()
	}
	res, err := harness.Send(w.c.URLs[node], r)
	if err != nil {
		w.t.Fatalf("%s: %v", k.op, err)
	}
	if w.seen[k.op] == nil {
		w.seen[k.op] = map[int]bool{}
	}
	w.seen[k.op][res.Status] = true
	if res.Status != status {
		w.t.Errorf("%s %s at node %d: %v, want %d %s", method, path, node+1, res, status, k.code)
		return res
	}
	w.checkAnswer(k, res)
	return res
}

// checkAnswer finds what every answer has.
func (w *contractClient) checkAnswer(k call, res harness.Response) {
	w.t.Helper()
	if !strings.HasSuffix(k.op, "z") { // /livez and /readyz are not limited
		if err := harness.CheckLimitHeaders(res); err != nil {
			w.t.Errorf("%s: %d: %v", k.op, res.Status, err)
		}
		for _, name := range []string{"RateLimit", "RateLimit-Policy", "X-Content-Type-Options"} {
			if res.Header.Get(name) == "" {
				w.t.Errorf("%s: %d has no %s", k.op, res.Status, name)
			}
		}
	}
	if res.Status < 400 {
		return
	}
	var p map[string]any
	kind := "application/problem+json"
	if strings.Contains(k.op, " /oauth2/") {
		kind = "application/json"
	}
	if err := json.Unmarshal(res.Body, &p); err != nil || res.Header.Get("Content-Type") != kind {
		w.t.Errorf("%s: %v is no problem", k.op, res)
		return
	}
	for _, name := range []string{"type", "title", "detail", "code", "request_id"} {
		if text, ok := p[name].(string); !ok || text == "" {
			w.t.Errorf("%s: no %s in %v", k.op, name, res)
		}
	}
	if k.code != "" && p["code"] != k.code {
		w.t.Errorf("%s: %v, want the code %s", k.op, res, k.code)
	}
	if p["status"] != float64(res.Status) || p["request_id"] != res.Header.Get("X-Request-Id") {
		w.t.Errorf("%s: %v does not say its status and its request", k.op, res)
	}
	if res.Status == http.StatusUnauthorized && res.Header.Get("WWW-Authenticate") == "" {
		w.t.Errorf("%s: a 401 without a challenge", k.op)
	}
	if res.Status == http.StatusUnprocessableEntity && p["code"] == "invalid_input" && p["errors"] == nil {
		w.t.Errorf("%s: %v names no field", k.op, res)
	}
}

// document is what the cluster serves of its operations.
func (w *contractClient) document() (operations map[string]operation) {
	w.t.Helper()
	var doc struct {
		Paths map[string]map[string]operation
	}
	if err := json.Unmarshal(w.do(call{op: "GET /openapi.json"}, 200).Body, &doc); err != nil {
		w.t.Fatal(err)
	}
	operations = map[string]operation{}
	for path, item := range doc.Paths {
		for method, op := range item {
			operations[strings.ToUpper(method)+" "+path] = op
		}
	}
	return operations
}

type operation struct {
	Responses   map[string]json.RawMessage
	Security    []map[string]any
	RequestBody *struct {
		Required bool
		Content  map[string]json.RawMessage
	}
}

// call is a request of the operation op, with an empty body where it takes one.
func (o operation) call(op, organization, user, key string) call {
	k := call{op: op, args: []string{organization, user}}
	switch {
	case strings.Contains(op, "{provider}"):
		k.args = []string{"github"}
	case strings.Contains(op, "sessions/"):
		k.args = []string{"ses_none"}
	case strings.Contains(op, "/api-keys/{id}"):
		k.args = []string{key}
	case strings.Contains(op, "{path}"):
		k.args = []string{"api/v1/events/1"}
	}
	if o.RequestBody != nil {
		for content := range o.RequestBody.Content {
			k.raw, k.header = "{}", map[string]string{"Content-Type": content}
		}
	}
	return k
}

// takes says whether it knows a kind of credential: "bearer", "apiKey", "session".
func (o operation) takes(kind string) bool {
	return slices.ContainsFunc(o.Security, func(s map[string]any) bool { return s[kind] != nil })
}

// needsCredential says whether nobody may call it without one.
func (o operation) needsCredential() bool {
	return len(o.Security) > 0 && !slices.ContainsFunc(o.Security, func(s map[string]any) bool { return len(s) == 0 })
}

// place is an organization with a member of each role, one more to do things to, and keys.
type place struct {
	id, key string
	extra   harness.Account
	keys    map[string]string // secrets by scope
}

// people are the callers.
type people struct {
	byRole         map[string]harness.Account
	stranger, free harness.Account
	foreign        string // a stranger's key with every scope
}

var roles = []string{"owner", "admin", "member", "viewer"}

func (w *contractClient) people() people {
	w.t.Helper()
	who := people{byRole: map[string]harness.Account{}, stranger: harness.Register(w.t, w.c.URLs[0]), free: harness.Register(w.t, w.c.URLs[1])}
	for i, role := range roles {
		who.byRole[role] = harness.Register(w.t, w.c.URLs[i%len(w.c.URLs)])
	}
	who.foreign = who.stranger.NewKey(w.t, w.c.URLs[1], 0, "*").Secret
	return who
}

func (w *contractClient) place(who people) *place {
	w.t.Helper()
	owner := who.byRole["owner"].Token
	p := &place{extra: who.free, keys: map[string]string{}}
	p.id = w.do(call{op: "POST /api/v1/organizations", token: owner, body: harness.Object{"name": "Team"}}, 201).Field(w.t, "id")
	members := harness.Object{who.free.Username: "viewer"}
	for _, role := range roles[1:] {
		members[who.byRole[role].Username] = role
	}
	for name, role := range members {
		w.do(call{op: "POST /api/v1/organizations/{id}/members", args: []string{p.id}, token: owner, body: harness.Object{"username": name, "role": role}}, 201)
	}
	for _, scope := range []string{"api-keys:manage", "organizations:manage", "audit-logs:read", "*", "events:read"} {
		res := w.do(call{op: "POST /api/v1/api-keys", token: owner, body: harness.Object{"name": scope, "organization_id": p.id, "scopes": []string{scope}}}, 201)
		p.keys[scope] = res.Field(w.t, "key")
		if scope == "events:read" {
			p.key = res.Field(w.t, "id")
		}
	}
	return p
}

// organizationRow is an operation on an organization, and who may call it.
type organizationRow struct {
	op     string
	roles  string // first letters
	good   int
	spends bool // a place is used up by it
	query  bool // the id stands in the query
	body   func(p *place) any
}

var organizationRows = []organizationRow{
	{op: "GET /api/v1/organizations/{id}", roles: "oamv", good: 200},
	{op: "PATCH /api/v1/organizations/{id}", roles: "oa", good: 200, body: func(*place) any { return harness.Object{"name": "New"} }},
	{op: "DELETE /api/v1/organizations/{id}", roles: "o", good: 204, spends: true},
	{op: "POST /api/v1/organizations/{id}/transfer", roles: "o", good: 200, spends: true,
		body: func(p *place) any { return harness.Object{"user_id": p.extra.UserID} }},
	{op: "POST /api/v1/organizations/{id}/why", roles: "oamv", good: 200, body: func(*place) any { return harness.Object{"subject": "192.0.2.1"} }},
	{op: "GET /api/v1/organizations/{id}/members", roles: "oamv", good: 200},
	{op: "POST /api/v1/organizations/{id}/members", roles: "oa", good: 409, // a member already
		body: func(p *place) any { return harness.Object{"user_id": p.extra.UserID, "role": "viewer"} }},
	{op: "GET /api/v1/organizations/{id}/members/{user_id}", roles: "oamv", good: 200},
	{op: "PATCH /api/v1/organizations/{id}/members/{user_id}", roles: "oa", good: 200,
		body: func(*place) any { return harness.Object{"role": "member"} }},
	{op: "DELETE /api/v1/organizations/{id}/members/{user_id}", roles: "oa", good: 204, spends: true},
	{op: "GET /api/v1/organizations/{id}/invitations", roles: "oamv", good: 200},
	{op: opWithdraw, roles: "oa", good: 404}, // not invited
	{op: "GET /api/v1/organizations/{id}/api-keys/stats", roles: "oa", good: 200},
	{op: "POST /api/v1/api-keys", roles: "oa", good: 201,
		body: func(p *place) any {
			return harness.Object{"name": "k", "organization_id": p.id, "scopes": []string{"api-keys:manage"}}
		}},
	{op: "GET /api/v1/api-keys", roles: "oa", good: 200, query: true},
	{op: "GET /api/v1/api-keys/{id}", roles: "oa", good: 200},
	{op: "DELETE /api/v1/api-keys/{id}", roles: "oa", good: 204, spends: true},
	{op: "GET /api/v1/audit-logs", roles: "oa", good: 200, query: true},
	{op: "GET /api/v1/organizations/{id}/usage", roles: "oa", good: 200},
	{op: "GET /api/v1/organizations/{id}/usage/periods", roles: "oa", good: 200},
	{op: "GET /api/v1/organizations/{id}/usage/top", roles: "oa", good: 200},
}

// call is the row's request at a place.
func (r organizationRow) call(p *place) call {
	k := call{op: r.op, args: []string{p.id, p.extra.UserID}}
	if strings.Contains(r.op, "/api-keys/{id}") {
		k.args = []string{p.key}
	}
	if r.query {
		k.query = "?organization_id=" + p.id
	}
	if r.body != nil {
		k.body = r.body(p)
	}
	return k
}

// TestContract_Long walks through the API on a real cluster, and sends each request to the next node. What one node has changed
// must hold at the others. The tests of authapi provoke the refusals that need only one server.
func TestContract_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	inbox := authtest.StartMailServer(t)
	c := harness.StartCluster(t, harness.Options{Variables: []string{
		"SLUICE_AUTH__INVITATIONS=false", // TestContract_Closed_Long walks through the invitations
		"SLUICE_LIMITS__USER__LIMIT=100000", "SLUICE_LIMITS__API_KEY__LIMIT=100000", creditsPolicy,
		"SLUICE_MAIL__URL=" + inbox.URL, "SLUICE_MAIL__FROM=accounts@example.com", "SLUICE_MAIL__LINK=" + webPage, "SLUICE_AUTH__REQUIRE_VERIFIED_EMAIL=false",
		"SLUICE_AUTH__COOKIE_SESSIONS=true", "SLUICE_CORS__ORIGINS=[\"" + webPage + "\"]",
		"SLUICE_PUBLIC_URL=http://sluice.example", "SLUICE_OAUTH__GITHUB__CLIENT_ID=client", "SLUICE_OAUTH__GITHUB__CLIENT_SECRET=secret",
	}})
	w := &contractClient{t: t, c: c, seen: map[string]map[int]bool{}}
	who := w.people()
	at := w.place(who)

	w.rows(who, at)
	w.accounts(who)
	w.choice(who, at)
	w.secondFactor()
	w.addresses(inbox)
	w.keyTokens(at)
	w.organizations(who, at)
	w.keys(who, at)
	w.keyFields(who, at)
	w.restoreKeys(who, at)
	w.tokens(who, at)
	w.checks(who, at)
	w.providers()
	w.cookies()
	w.documents()
	w.seller(at)
	w.blocked(at)
	w.onlyDocumented()
	t.Logf("%d requests", w.n)
}

// onlyDocumented fails the test if an operation has answered with a status that the document does not list.
func (w *contractClient) onlyDocumented() {
	w.t.Helper()
	operations := w.document()
	for op, statuses := range w.seen {
		for status := range statuses {
			if operations[op].Responses[strconv.Itoa(status)] == nil {
				w.t.Errorf("%s answered %d, which the document does not know", op, status)
			}
		}
	}
}

// rows calls every row as the organization's owner. TestMatrix_EveryCell in authapi tries the other callers.
func (w *contractClient) rows(who people, shared *place) {
	for _, row := range organizationRows {
		p := shared
		if row.spends {
			p = w.place(who)
		}
		k := row.call(p)
		k.token = who.byRole["owner"].Token
		w.do(k, row.good)
	}
}

// once repeats a call with an Idempotency-Key at other nodes: the same answer, and a 422 for another body.
func (w *contractClient) once(k call, status int, other any) harness.Response {
	w.t.Helper()
	k.header, k.from = map[string]string{"Idempotency-Key": harness.Unique("once")}, harness.NewAddress() // which is who nobody is
	first, second := w.do(k, status), w.do(k, status)
	if string(first.Body) != string(second.Body) || second.Header.Get("Idempotency-Replayed") != "true" {
		w.t.Errorf("%s: %v, and repeated %v", k.op, first, second)
	}
	k.body, k.code = other, "idempotency_key_reused"
	w.do(k, 422)
	return first
}

// has finds the members of an answer.
func (w *contractClient) has(res harness.Response, names ...string) {
	w.t.Helper()
	var v harness.Object
	if err := json.Unmarshal(res.Body, &v); err != nil {
		w.t.Errorf("%v: %v", res, err)
	}
	for _, name := range names {
		if _, ok := v[name]; !ok {
			w.t.Errorf("no %s in %v", name, res)
		}
	}
}
