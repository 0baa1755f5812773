package edge_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/check/ratelimit"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/requestlog"
	"sluice/raftfsm/state"
)

// recorded returns a function that waits for the next n records. It leaves out the fields that differ from run to run.
func recorded(e *apitest.API) func(n int) []requestlog.Record {
	cursor := e.Server.Edge.RequestLog().Find(requestlog.Filter{}, "", 0).Cursor
	return func(n int) []requestlog.Record {
		e.T.Helper()
		var page requestlog.Page
		apitest.WaitFor(e.T, func() error {
			if page = e.Server.Edge.RequestLog().Find(requestlog.Filter{}, cursor, 100); len(page.Records) != n {
				return fmt.Errorf("the records are %+v, want %d", page.Records, n)
			}
			return nil
		})
		cursor = page.Cursor
		for i := range page.Records {
			r := &page.Records[i]
			if r.RequestID == "" {
				e.T.Errorf("%+v has no request id", r)
			}
			r.Time, r.Nanos, r.DurationMS, r.RequestID = "", 0, 0, ""
		}
		return page.Records
	}
}

func TestRecord_IsAlikeOnEveryWay(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) {}, func(c *authapi.Config, _ *route.Route) {
		apitest.TrustLoopback(c)
		c.Limit.Policies = []policy.Policy{apitest.PolicyBy("hourly", apitest.Window(25, 86400), policy.ByKey)}
	})
	var id string
	key := e.PutKey(func(k *state.APIKey) { k.Owner, id = "acme", k.ID }, "events:write")
	next := recorded(e)
	for _, want := range []requestlog.Record{
		{Status: 200, Costs: []requestlog.Cost{{Policy: "api_key", Units: 5, Basis: "fixed"}, {Policy: "hourly", Units: 5, Basis: "fixed"}}},
		{Status: 429, Code: "rate_limit_exceeded", RefusedBy: []string{"hourly"}},
	} {
		want.Method, want.Path, want.Route, want.KeyID, want.OrganizationID, want.Owner = "POST", "/api/v1/events/7", "events", id, "org_1", "acme"
		ways := e.EveryWay("POST", "/api/v1/events/7?page=2", "X-API-Key", key)
		for _, got := range next(len(ways)) {
			got.Client, got.Host, got.Bytes, got.Upstream, got.Terms = "", "", 0, "", nil
			if !reflect.DeepEqual(got, want) {
				t.Errorf("a record is\n%+v, want\n%+v", got, want)
			}
		}
	}
}

func TestRecord_OfOtherResponses(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("a", 300_000)
	e := apitest.StartGateway(t, func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusTeapot)
		w.Write([]byte(long))
		if strings.HasSuffix(r.URL.Path, "/broken") {
			w.(http.Flusher).Flush()
			panic(http.ErrAbortHandler)
		}
	}, func(_ *authapi.Config, r *route.Route) { r.MaxBodyBytes = 4 })
	var revokedID string
	key, revoked := e.PutKey(nil, "events:write"), e.PutKey(func(k *state.APIKey) { k.RevokedAt, revokedID = 1, k.ID })
	next := recorded(e)
	want := func(status int, code, path string) requestlog.Record {
		t.Helper()
		r := next(1)[0]
		if r.Status != status || r.Code != code || r.Path != path || r.Client != "127.0.0.1" {
			t.Errorf("the record is %+v, want %d %q at %q from 127.0.0.1", r, status, code, path)
		}
		return r
	}
	e.Do("GET", "/livez", "")
	a := e.Send("DELETE", "/api/v1/events", key, nil)
	if r := want(405, "method_not_allowed", "/api/v1/events"); r.Bytes != int64(len(a.Body)) {
		t.Errorf("the record has %d bytes, want %d", r.Bytes, len(a.Body))
	}
	e.Do("POST", "/api/v1/events", "12345", "X-API-Key", key)
	want(413, "body_too_large", "/api/v1/events")
	e.Send("GET", "/api/v1/auth/me", revoked, nil)
	if r := want(401, "invalid_credential", "/api/v1/auth/me"); r.KeyID != revokedID {
		t.Errorf("the record names the key %q, want the revoked one, %s", r.KeyID, revokedID)
	}
	e.Raw("no request\r\n\r\n")
	want(400, "malformed_request", "")
	e.Do("GET", "/api/v1/events", "")
	if r := want(418, "", "/api/v1/events"); r.Bytes != int64(len(long)) || !strings.HasPrefix(r.Upstream, "http://127.0.0.1:") {
		t.Errorf("the record has %d bytes from %q, want %d from the upstream", r.Bytes, r.Upstream, len(long))
	}
	e.Raw("GET /api/v1/events/broken HTTP/1.1\r\nHost: a\r\n\r\n")
	want(418, requestlog.BrokenOff, "/api/v1/events/broken")
}

func TestRecord_OfAClientThatLeavesDuringItsBody(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, func(_ http.ResponseWriter, r *http.Request) { io.Copy(io.Discard, r.Body) }, nil)
	key, next := e.PutKey(nil, "events:write"), recorded(e)
	for rest, want := range map[string]string{
		"Expect: 100-continue\r\nContent-Length: 100\r\n\r\n":          requestlog.ClientClosed,
		"Content-Length: 100000\r\n\r\n" + strings.Repeat("a", 30_000): "invalid_body",
	} {
		conn, err := e.Open()
		if err != nil {
			t.Fatal(err)
		}
		conn.SetDeadline(time.Now().Add(apitest.Timeout))
		fmt.Fprintf(conn, "POST /api/v1/events HTTP/1.1\r\nHost: a\r\nX-API-Key: %s\r\n%s", key, rest)
		conn.(*net.TCPConn).CloseWrite()
		io.Copy(io.Discard, conn) // until the server has done all that it does for the request
		conn.Close()
		if r := next(1)[0]; r.Code != want || r.KeyID == "" {
			t.Errorf("%.40q: the record is %+v, want %s and the key", rest, r, want)
		}
	}
}

func TestRecord_OfABodyThatStalls(t *testing.T) {
	apitest.InBubble(t, func(t *testing.T) {
		read := func(_ http.ResponseWriter, r *http.Request) { io.Copy(io.Discard, r.Body) }
		e := apitest.StartGateway(t, read, func(c *authapi.Config, r *route.Route) {
			apitest.TrustLoopback(c)
			c.ReadTimeout, r.IdleTimeout = 2*time.Second, 2*time.Second
		})
		key, next := e.PutKey(nil, "*"), recorded(e)
		for path, status := range map[string]int{"/api/v1/events": 400, "/api/v1/limits/check": 408} {
			e.Raw("POST " + path + " HTTP/1.1\r\nHost: a\r\nX-Forwarded-For: 192.0.2.7\r\nX-API-Key: " + key +
				"\r\nContent-Length: 100\r\n\r\nabc")
			if r := next(1)[0]; r.Status != status || r.Path != path || r.KeyID == "" || r.Client != "192.0.2.7" {
				t.Errorf("the record is %+v, want a %d at %s with the key and the client", r, status, path)
			}
		}
	})
}

func TestRecord_OfAStreamThatIsCutOff(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	}, nil)
	var record state.APIKey
	key, next := e.PutKey(func(k *state.APIKey) { record = *k }, "events:write"), recorded(e)
	req, _ := http.NewRequestWithContext(t.Context(), "POST", "http://"+e.Addr+"/api/v1/events", nil)
	req.Header.Set("X-API-Key", key)
	res, err := e.Client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	record.RevokedAt = 1
	e.Cluster.PutKey(record)
	if r := next(1)[0]; r.Status != 200 || r.Code != requestlog.BrokenOff {
		t.Errorf("the record is %+v, want a 200 that broke off", r)
	}
}

func TestRecord_OfAWebSocketIsMadeAtItsEnd(t *testing.T) {
	t.Parallel()
	e, _ := apitest.StartSocketGateway(t, nil)
	next := recorded(e)
	conn := e.MustSocket(e.PutKey(nil, "events:read"))
	if err := apitest.Echo(t, conn, "hello"); err != nil {
		t.Fatal(err)
	}
	next(0)
	conn.CloseNow()
	if r := next(1)[0]; r.Status != 101 || r.KeyID == "" || r.Path == "" {
		t.Errorf("the record is %+v, want a 101 with its key and path", r)
	}
}

func TestRefusals_OutlastAFloodOfMistakes(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(c *authapi.Config) { c.Limit.Anonymous = apitest.Rule(1e6) })
	id := e.Do("GET", "/api/v1/auth/me", "").Header.Get("X-Request-Id")
	flood := apitest.NewHot(t, e.Server.Handler(), "GET /nothing HTTP/1.1\r\nHost: a\r\n\r\n")
	for range 5000 {
		flood.Run()
	}
	for range 5 { // from the address of the first request
		e.Do("GET", "/nothing", "")
	}
	if got := e.Server.RefusedRequests(id); len(got) != 1 {
		t.Errorf("the node remembers %+v of the 401, want its refusal", got)
	}
}

func TestRecord_OfChecks(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, nil)
	service, customer := e.PutKey(nil, "*"), e.PutKey(func(k *state.APIKey) { k.Owner = "acme" })
	next := recorded(e)

	e.Send("POST", "/api/v1/keys/verify-many", service, apitest.Object{"checks": []apitest.Object{{"credential": customer, "cost": 3}, {"credential": "wrong"}}})
	got := map[int]string{}
	for _, r := range next(2) {
		got[r.Status] = fmt.Sprint(r.Owner, r.Code, r.Costs)
	}
	if got[200] != "acme[{api_key 3 stated}]" || !strings.HasPrefix(got[401], "invalid_credential") {
		t.Errorf("the records of two checks have %v, want the customer's cost and a 401", got)
	}

	e.VerifyKey(service, apitest.Object{"credential": customer, "dry_run": true})
	if r := next(1)[0]; r.Owner != "" || r.KeyID == "" {
		t.Errorf("the record of a dry run is %+v, want the service's own call", r)
	}

	e.Send("POST", "/api/v1/limits/check", service, apitest.Object{"key": "a", "limit": 9, "window_seconds": 60, "cost": 7})
	e.Send("POST", "/api/v1/limits/check", service, apitest.Object{"key": "a", "limit": 9, "window_seconds": 60, "cost": 7})
	if r := next(2); fmt.Sprint(r[1].RefusedBy, r[1].Costs, r[0].RefusedBy, r[0].Costs) !=
		"[] [{check 7 stated} {api_key 1 fixed}] [check] [{api_key 1 fixed}]" {
		t.Errorf("the records of the check API are %+v, want the first with its cost, and the second refused", r)
	}

	e.Server.Checks.LimitDescriptors(t.Context(), "edge", []ratelimit.Descriptor{{Entries: []policy.DescriptorEntry{{Key: "k", Value: "v"}}}})
	if r := next(1)[0]; r.Status != 200 || !strings.HasSuffix(r.Path, "/ShouldRateLimit") {
		t.Errorf("the record of Envoy's call is %+v, want a 200", r)
	}
	e.Server.Checks.LimitDescriptors(t.Context(), "", nil)
	if r := next(1)[0]; r.Status != 400 {
		t.Errorf("the record of an invalid call is %+v, want a 400", r)
	}
}

func TestRecord_HasNoSecret(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) {}, func(c *authapi.Config, r *route.Route) {
		apitest.TrustLoopback(c)
		r.Credentials = []string{"x-api-key", "authorization", "query:key", "basic"}
	})
	key := e.PutKey(nil, "*")
	const word = "hunter2" // a short secret, which only its place gives away
	next := recorded(e)
	n := 0
	for _, secret := range []string{key, word} {
		for _, header := range [][]string{
			{"X-API-Key", secret}, {"Authorization", "Bearer " + secret}, {"Cookie", "session=" + secret},
			{"Authorization", "Basic " + base64.StdEncoding.EncodeToString([]byte("a:"+secret))},
			{"Sec-WebSocket-Protocol", "sluice, sluice.bearer." + secret},
		} {
			n += len(e.EveryWay("GET", "/api/v1/events?key="+secret, header...))
		}
	}
	e.Send("DELETE", "/api/v1/api-keys/"+key, key, nil)
	e.Send("POST", "/api/v1/auth/login", "", apitest.Object{"username": word, "password": word, "code": word, word: 1})
	e.Do("GET", "/api/v1/auth/google/callback?code="+word, "")
	e.Raw("GET http://a:" + word + "@a.example/api/v1/events HTTP/1.1\r\nHost: a:" + word + "@a.example\r\n\r\n")
	e.Do("GET", "/api/v1/auth/verify/nginx", "", "X-Original-Method", "GET", "X-Original-URL", "https://a:"+word+"@a.example/api/v1/events")
	e.Described("GET", "https://a:"+word+"@a.example/api/v1/events")
	all, _ := json.Marshal(next(n + 6))
	for _, secret := range []string{key[len(key)-20:], word, base64.StdEncoding.EncodeToString([]byte("a:" + word))} {
		if strings.Contains(string(all), secret) {
			t.Errorf("a record has %q: %s", secret, all)
		}
	}
}
