package contract

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"sluice/authapi/apitest/authtest/idp"
	"sluice/cmd/sluice/sluicetest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// refusalClient tests what the operations answer when a limit is used up, and when the node cannot decide.
type refusalClient struct {
	*providerClient
	operations map[string]operation
	user       harness.Account
	key        harness.APIKey
	refused    map[string]map[int]map[int]bool // nodes by operation and status
}

// refuses is do, and notes where it was refused.
func (w *refusalClient) refuses(k call, status int) harness.Response {
	w.t.Helper()
	node := w.n % len(w.c.URLs)
	if w.only > 0 {
		node = w.only - 1
	}
	res := w.do(k, status)
	if w.refused[k.op] == nil {
		w.refused[k.op] = map[int]map[int]bool{429: {}, 503: {}}
	}
	if res.Status == status {
		w.refused[k.op][status][node] = true
	}
	return res
}

const (
	opRegister = "POST /api/v1/auth/register"
	opLogin    = "POST /api/v1/auth/login"
	opPassword = "POST /api/v1/auth/password"
	opResource = "GET /.well-known/oauth-protected-resource"
)

// documents and signIns have policies by address of their own.
var (
	documents = []string{"GET /.well-known/jwks.json", "GET /.well-known/oauth-authorization-server", "GET /.well-known/openid-configuration", "GET /openapi.json",
		opResource, opResource + "/{path}"}
	signIns = []string{opLogin, opBegin, opCallback, opExchange, opForgot}
)

// TestContract_Refusals_Long uses limits up at one node and finds them used up at the next one, for every operation, and then
// takes a node's cluster away: each 429 and 503 that the document knows, at two nodes at least, and what a gateway answers
// for its upstream.
func TestContract_Refusals_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	dead, hanging := upstreams(t)
	provider := idp.Start(t, time.Now)
	// Short windows, because a node that is cut off decides to the end of those that it was in; and none of the others is
	// taken for dead meanwhile.
	c := harness.StartCluster(t, harness.Options{Variables: []string{
		"SLUICE_AUTH__INVITATIONS=false",
		"SLUICE_LIMITS__ANONYMOUS__WINDOW=5s", "SLUICE_LIMITS__USER__LIMIT=40", "SLUICE_LIMITS__USER__WINDOW=5s", "SLUICE_LIMITS__DOCUMENTS__LIMIT=60",
		"SLUICE_LIMITS__DOCUMENTS__WINDOW=5s",
		// A sliding window would free a unit between two requests now and then.
		"SLUICE_LIMITS__ANONYMOUS__ALGORITHM=fixed_window", "SLUICE_LIMITS__USER__ALGORITHM=fixed_window", "SLUICE_LIMITS__DOCUMENTS__ALGORITHM=fixed_window",
		"SLUICE_LIMITS__DEAD_AFTER=60s", "SLUICE_PUBLIC_URL=http://sluice.example",
		"SLUICE_OAUTH__GOOGLE__CLIENT_ID=" + idp.ClientID, "SLUICE_OAUTH__GOOGLE__CLIENT_SECRET=" + idp.ClientSecret, "SLUICE_OAUTH__GOOGLE__ISSUER=" + provider.URL,
		"SLUICE_OAUTH__GITHUB__CLIENT_ID=" + idp.ClientID, "SLUICE_OAUTH__GITHUB__CLIENT_SECRET=" + idp.ClientSecret,
		fmt.Sprintf(`SLUICE_ROUTES=[
			{ name = "dead", path = "/dead", upstream = "http://%s", rules = [{ methods = ["*"], anonymous = true }] },
			{ name = "hanging", path = "/hanging", upstream = "http://%s", timeout = "300ms", rules = [{ methods = ["*"], anonymous = true }] }]`, dead, hanging),
	}})
	w := &refusalClient{providerClient: &providerClient{contractClient: &contractClient{t: t, c: c, seen: map[string]map[int]bool{}}, google: provider, github: provider},
		refused: map[string]map[int]map[int]bool{}}
	w.operations = w.document()
	w.user = harness.Register(t, c.URLs[0])
	w.key = w.user.NewKey(t, c.URLs[1], 0, "*")
	for _, base := range c.URLs {
		harness.Eventually(t, harness.ReadyWithin, "the provider is known", func() error {
			if res, err := harness.Send(base, harness.Request{Path: "/api/v1/auth/google", Address: harness.NewAddress()}); err != nil || res.Status != http.StatusFound {
				return fmt.Errorf("%v, %v", res, err)
			}
			return nil
		})
	}

	w.gateway()
	w.addressUsedUp()
	w.keyUsedUp()
	w.userUsedUp()
	w.signInGuard()
	for _, survivor := range []int{1, 3} {
		w.cutOff(survivor)
	}
	for _, op := range slices.Sorted(maps.Keys(w.operations)) {
		for _, status := range []int{429, 503} {
			if n := len(w.refused[op][status]); w.operations[op].Responses[fmt.Sprint(status)] != nil && n < 2 {
				t.Errorf("%s answered %d at %d nodes, want 2", op, status, n)
			}
		}
	}
	t.Logf("%d requests", w.n)
}

// upstreams are the addresses of one where nobody listens and of one that never answers.
func upstreams(t *testing.T) (dead, hanging string) {
	t.Helper()
	// Bound and not listening: connections are refused, and nobody else gets the port.
	syscall.ForkLock.RLock() // no process that is started meanwhile inherits it
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(fd)
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Close(fd) })
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		t.Fatal(err)
	}
	bound, err := syscall.Getsockname(fd)
	if err != nil {
		t.Fatal(err)
	}
	silent, err := net.Listen("tcp", "127.0.0.1:0") // the kernel takes connections, nobody reads them
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { silent.Close() })
	return fmt.Sprintf("127.0.0.1:%d", bound.(*syscall.SockaddrInet4).Port), silent.Addr().String()
}

func (w *refusalClient) gateway() {
	for range w.c.URLs {
		w.do(call{op: "GET /dead", code: "bad_gateway"}, 502)
		w.do(call{op: "GET /hanging", code: "gateway_timeout"}, 504)
		w.do(call{op: "GET /dead", key: w.key.Secret, code: "bad_gateway"}, 502)
	}
}

// call is a request of an operation that is refused before its body is looked at.
func (w *refusalClient) call(op string) call {
	return w.operations[op].call(op, w.user.Organization, w.user.UserID, w.key.ID)
}

// usedUp makes a call whose limit is used up, at another node than where it is.
func (w *refusalClient) usedUp(k, spend call, policy string) {
	w.t.Helper()
	method, path := spend.path(w.t)
	// Until every node says that nothing passes for more than a second.
	for closed, deadline := 0, time.Now().Add(harness.ReadyWithin); closed <= len(w.c.URLs); {
		if time.Now().After(deadline) {
			w.t.Fatalf("%s: the limit %s was not used up", spend.op, policy)
		}
		res, err := harness.Send(w.c.URLs[w.n%len(w.c.URLs)], harness.Request{Method: method, Path: path, Token: spend.token, Key: spend.key, Address: spend.from})
		w.n++
		if err != nil {
			w.t.Fatal(err)
		}
		if closed++; res.Status != http.StatusTooManyRequests || res.Header.Get("Retry-After") == "1" {
			closed = 0
		}
	}
	k.code, k.token, k.key, k.from = "rate_limit_exceeded", spend.token, spend.key, spend.from
	var p struct {
		RetryAfter int64    `json:"retry_after"`
		Violated   []string `json:"violated-policies"`
	}
	res := w.refuses(k, 429)
	if err := json.Unmarshal(res.Body, &p); err != nil || res.Status == 429 && (p.RetryAfter < 1 || fmt.Sprint(p.RetryAfter) != res.Header.Get("Retry-After") || !slices.Contains(p.Violated, policy)) {
		w.t.Errorf("%s: %v with Retry-After %q, want one of %s", k.op, res, res.Header.Get("Retry-After"), policy)
	}
}

// limited are the operations that have a limit.
func (w *refusalClient) limited() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(w.operations)), func(op string) bool { return w.operations[op].Responses["429"] == nil })
}

// addressUsedUp: an address that is used up gets nothing more without a credential, or with one that nobody knows; one that
// is known is never refused for its address.
func (w *refusalClient) addressUsedUp() {
	from := harness.NewAddress()
	spend := call{op: opMe, from: from}
	for _, op := range w.limited() {
		for tries := 0; tries < 6 && len(w.refused[op][429]) < 2; tries++ {
			switch {
			case slices.Contains(documents, op), op == opLeaks:
				w.usedUp(w.call(op), call{op: documents[0], from: from}, "documents")
			case slices.Contains(signIns, op):
				w.usedUp(w.call(op), call{op: opBegin, args: []string{"google"}, from: from}, "sign_in")
			default:
				w.usedUp(w.call(op), spend, "anonymous")
			}
		}
	}
	for _, bad := range []call{{op: opMe, key: "sk_live_0000000000000000000000000000000000000000"}, {op: opMe, token: "a.b.c"}} {
		w.usedUp(spend, spend, "anonymous")
		bad.from = from
		w.do(bad, 429)
	}
	w.usedUp(spend, spend, "anonymous")
	w.do(call{op: opMe, token: w.user.Token, from: from}, 200)
	w.do(call{op: opMe, key: w.key.Secret, from: from}, 200)
}

func (w *refusalClient) keyUsedUp() {
	key := w.user.NewKey(w.t, w.c.URLs[2], 3, "*").Secret
	for _, op := range w.limited() {
		if w.operations[op].takes("apiKey") {
			w.usedUp(w.call(op), call{op: opMe, key: key}, "api_key")
		}
	}
	w.do(call{op: opMe, key: w.key.Secret}, 200) // another of the same organization
}

// revoking are the operations that take access away. The user's limit counts them by session.
var revoking = []string{
	"POST /api/v1/auth/logout", "POST /api/v1/auth/logout-all", opPassword, "DELETE /api/v1/auth/me", "DELETE /api/v1/auth/sessions/{id}",
	"DELETE /api/v1/auth/identities/{provider}", "DELETE /api/v1/api-keys/{id}", "DELETE /api/v1/organizations/{id}",
	"DELETE /api/v1/organizations/{id}/members/{user_id}", "DELETE /api/v1/organizations/{id}/invitations/{user_id}",
	"DELETE /api/v1/organizations/{id}/owners/{owner}",
}

func (w *refusalClient) userUsedUp() {
	for _, op := range w.limited() {
		spend := call{op: opMe, token: w.user.Token}
		if slices.Contains(revoking, op) {
			spend.op, spend.args = "DELETE /api/v1/auth/sessions/{id}", []string{"unknown-id"}
		}
		if w.operations[op].takes("bearer") {
			w.usedUp(w.call(op), spend, "user")
		}
	}
	w.do(call{op: opMe, key: w.key.Secret}, 200) // which has a limit of its own
}

// signInGuard: who guesses a password is slowed down wherever the guesses are made, and nobody else is.
func (w *refusalClient) signInGuard() {
	a := harness.Register(w.t, w.c.URLs[0])
	from := harness.NewAddress()
	change := func(password string, status int, code string) harness.Response {
		w.t.Helper()
		return w.do(call{op: opPassword, token: a.Token, from: from, code: code, body: harness.Object{"current_password": password, "new_password": "nine lamps by the tide"}}, status)
	}
	for i := range 10 {
		change(fmt.Sprint("not the password ", i), 401, "invalid_credentials")
	}
	for range w.c.URLs {
		res := change(a.Password, 429, "rate_limit_exceeded")
		if !strings.Contains(string(res.Body), `"sign_in"`) || res.Header.Get("X-RateLimit-Remaining") == "0" || strings.Contains(res.Header.Get("RateLimit"), "sign_in") {
			w.t.Errorf("the guard: %v, %q left of %q", res, res.Header.Get("X-RateLimit-Remaining"), res.Header.Get("RateLimit"))
		}
	}
	w.do(call{op: opLogin, body: harness.Object{"username": a.Username, "password": a.Password}}, 200) // the owner, from elsewhere
}

// signalNode sends a signal to a node's process.
func signalNode(t *testing.T, c *harness.Cluster, node int, s syscall.Signal) {
	t.Helper()
	if err := syscall.Kill(c.PID(t, node), s); err != nil {
		t.Fatalf("signal node%d: %v", node, err)
	}
}

// cutOff pauses all nodes but one: reads go on while its state is young enough, nothing is written, and then it vouches for
// nobody any more. What was refused has not happened, and happens once when the others are back.
func (w *refusalClient) cutOff(survivor int) {
	w.t.Helper()
	w.only = survivor
	defer func() { w.only = 0 }()
	base := w.c.URLs[survivor-1]
	a := harness.Register(w.t, base)
	key := a.NewKey(w.t, base, 1_000_000, "*")
	byKey := harness.Request{Path: "/api/v1/auth/me", Key: key.Secret, Address: harness.NewAddress()}
	harness.Must(w.t, base, byKey, http.StatusOK)
	w.somebody()
	b := w.browser()
	query := b.begin("google", "")
	cookies := maps.Clone(b.cookies)

	resume := func() {
		for node := range w.c.URLs {
			if node+1 != survivor {
				signalNode(w.t, w.c, node+1, syscall.SIGCONT)
			}
		}
	}
	w.t.Cleanup(resume) // also where the test ends early
	// This answer needs the leader's confirmation, so the node's state is fresh when the others stop.
	w.do(call{op: opMe, key: harness.KnownToNobody, code: "invalid_credential"}, 401)
	paused := time.Now()
	for node := range w.c.URLs {
		if node+1 != survivor {
			if err := sluicetest.Pause(w.c.PID(w.t, node+1)); err != nil {
				w.t.Fatal(err)
			}
		}
	}
	write := harness.Request{Method: "POST", Path: "/api/v1/organizations", Token: a.Token, Address: harness.NewAddress(), Body: harness.Object{"name": "Once"},
		Header: map[string]string{"Idempotency-Key": harness.Unique("once")}}
	written := make(chan harness.Response, 1)
	go func() {
		res, err := harness.Send(base, write)
		if err != nil {
			w.t.Errorf("a write without a cluster: %v", err)
		}
		written <- res
	}()
	// Unknown here, and nobody there to ask: that is no 401.
	w.do(call{op: opMe, key: harness.KnownToNobody, code: "cluster_unavailable"}, 503)
	// Well below auth.max_staleness, because a slow machine may be late.
	reading, stop := context.WithDeadline(w.t.Context(), paused.Add(3*time.Second))
	defer stop()
	harness.KeepReading(reading, w.t, base, byKey)
	harness.Eventually(w.t, 8*time.Second, "the node vouches for nobody any more", func() error {
		res, err := harness.Send(base, byKey)
		if err == nil && res.Status != http.StatusServiceUnavailable {
			err = fmt.Errorf("got %v", res)
		}
		return err
	})
	stale := time.Since(paused)
	if res := <-written; res.Status != http.StatusServiceUnavailable || res.Field(w.t, "code") != "cluster_unavailable" || res.Header.Get("Retry-After") == "" {
		w.t.Errorf("a write without a cluster: %v", res)
	}
	w.do(call{op: "GET /livez"}, 200)
	if harness.Must(w.t, base, harness.Request{Path: "/readyz"}, http.StatusServiceUnavailable); w.refused["GET /readyz"] == nil {
		w.refused["GET /readyz"] = map[int]map[int]bool{503: {}}
	}
	w.refused["GET /readyz"][503][survivor] = true
	retry := func(res harness.Response) {
		w.t.Helper()
		if res.Header.Get("Retry-After") == "" {
			w.t.Errorf("a 503 without Retry-After: %v", res)
		}
	}
	for _, op := range slices.Sorted(maps.Keys(w.operations)) {
		k := w.call(op)
		k.code = "cluster_unavailable"
		if op == "POST /oauth2/revoke" {
			continue // it needs no credential, and ignores one that nobody can vouch for
		}
		if w.operations[op].takes("bearer") {
			k.token = a.Token
			retry(w.refuses(k, 503))
		}
		if w.operations[op].takes("apiKey") {
			k.token, k.key = "", key.Secret
			retry(w.refuses(k, 503))
		}
	}
	// What needs no credential goes on to the end of the window, and no further than that.
	harness.Eventually(w.t, 30*time.Second, "the node admits nobody any more", func() error {
		for _, path := range []string{"/api/v1/health", "/openapi.json"} {
			res, err := harness.Send(base, harness.Request{Path: path, Address: harness.NewAddress()})
			if err != nil {
				return err
			}
			if res.Status != http.StatusServiceUnavailable {
				return fmt.Errorf("%s answers %d", path, res.Status)
			}
		}
		return nil
	})
	shut := time.Since(paused)
	for _, op := range w.limited() {
		if !w.operations[op].needsCredential() {
			k := w.call(op)
			k.code = "cluster_unavailable"
			retry(w.refuses(k, 503))
		}
	}
	b.finish("google", query, 503, "cluster_unavailable")

	resume()
	resumed := time.Now()
	for node := range w.c.URLs {
		w.c.WaitReadyz(w.t, node+1, harness.ReadyWithin)
	}
	w.t.Logf("node%d alone: shut for credentials after %v, for all after %v; back %v after the others",
		survivor, stale.Round(time.Millisecond), shut.Round(time.Millisecond), time.Since(resumed).Round(time.Millisecond))
	w.only = 0
	first := harness.Must(w.t, base, write, http.StatusCreated)
	again := harness.Must(w.t, w.c.URLs[survivor%len(w.c.URLs)], write, http.StatusCreated)
	if string(first.Body) != string(again.Body) {
		w.t.Errorf("repeated: %v and %v", first, again)
	}
	if list := w.do(call{op: "GET /api/v1/organizations", token: a.Token}, 200); strings.Count(string(list.Body), `"Once"`) != 1 {
		w.t.Errorf("it happened not once: %v", list)
	}
	// The sign-in that could not be finished was not spent either.
	b.cookies = cookies
	b.finish("google", query, 200, "")
}
