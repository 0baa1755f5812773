package ratelimit_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/check/gubernatorpb"
	"sluice/authapi/check/ratelimit"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// answerGubernator returns the answer to a call on the listener that requires no key.
func answerGubernator(srv *authapi.Server, body []byte) (status int, answer []byte) {
	var req fasthttp.Request
	req.Header.SetMethod(http.MethodPost)
	req.Header.SetHost("localhost")
	req.SetRequestURI("/v1/GetRateLimits")
	req.SetBody(body)
	var ctx fasthttp.RequestCtx
	ctx.Init(&req, nil, nil)
	srv.Checks.NewGubernatorServer().Handler(&ctx)
	return ctx.Response.StatusCode(), ctx.Response.Body()
}

const gubernatorPath = "/v1/GetRateLimits"

// rateLimits is what a call's answer says, numbers as the strings that they come as.
type rateLimits struct {
	Responses []struct {
		Status    string            `json:"status"`
		Limit     string            `json:"limit"`
		Remaining string            `json:"remaining"`
		ResetTime string            `json:"reset_time"`
		Error     string            `json:"error"`
		Metadata  map[string]string `json:"metadata"`
	} `json:"responses"`
}

func decodeRateLimits(a apitest.Answer, t *testing.T) (out rateLimits) {
	t.Helper()
	if err := json.Unmarshal([]byte(a.Body), &out); err != nil {
		t.Fatalf("decode %q: %v", a.Body, err)
	}
	return out
}

func getRateLimits(e *apitest.API, key, body string) rateLimits {
	e.T.Helper()
	a := e.Do("POST", gubernatorPath, body, "X-API-Key", key, "Content-Type", "application/json")
	e.Want(a, 200, "")
	apitest.WantHeaders(e.T, a)
	return decodeRateLimits(a, e.T)
}

func TestGetRateLimits_CountsDown(t *testing.T) {
	t.Parallel()
	e, key := newChecks(t, nil)
	reset := fmt.Sprint(apitest.Epoch.Truncate(time.Minute).Add(time.Minute).UnixMilli())
	// Both spellings of names, and of numbers.
	for i, body := range []string{
		`{"requests":[{"name":"logins","unique_key":"ada","hits":"1","limit":"3","duration":"60000"}]}`,
		`{"requests":[{"name":"logins","uniqueKey":"ada","hits":1,"limit":3,"duration":60000,"algorithm":"TOKEN_BUCKET","behavior":"NO_BATCHING","createdAt":"1"}]}`,
		`{"requests":[{"name":"logins","unique_key":"ada","hits":1,"limit":3,"duration":60000,"algorithm":0,"behavior":19,"created_at":5,"metadata":{"a":"b"}}]}`,
	} {
		r := getRateLimits(e, key, body).Responses
		switch {
		case len(r) != 1:
			t.Fatalf("call %d: number of responses is %v, want 1", i, len(r))
		case r[0].Status != "UNDER_LIMIT":
			t.Fatalf("call %d: status is %q, want %q", i, r[0].Status, "UNDER_LIMIT")
		case r[0].Limit != "3":
			t.Fatalf("call %d: limit is %q, want %q", i, r[0].Limit, "3")
		case r[0].Remaining != fmt.Sprint(2-i):
			t.Fatalf("call %d: remaining is %q, want %q", i, r[0].Remaining, fmt.Sprint(2-i))
		case r[0].ResetTime != reset:
			t.Fatalf("call %d: reset time is %q, want %q", i, r[0].ResetTime, reset)
		case r[0].Error != "":
			t.Fatalf("call %d: error is %q, want it empty", i, r[0].Error)
		case r[0].Metadata == nil:
			t.Fatalf("call %d: metadata is nil, want an object", i)
		}
	}
	r := getRateLimits(e, key, `{"requests":[
		{"name":"logins","unique_key":"ada","hits":1,"limit":3,"duration":60000},
		{"name":"logins","unique_key":"ada","hits":0,"limit":3,"duration":60000},
		{"name":"logins","unique_key":"bob","hits":0,"limit":3,"duration":60000},
		{"name":"mails","unique_key":"ada","hits":2,"limit":3,"duration":60000},
		{"name":"loginsa","unique_key":"da","hits":2,"limit":3,"duration":60000},
		{"name":"logins","unique_key":"ada","hits":1,"limit":3,"duration":60000,"behavior":"DURATION_IS_GREGORIAN"},
		{"name":"logins","unique_key":"ada","hits":4,"limit":3,"duration":120000}
	]}`).Responses
	for i, want := range []string{"OVER_LIMIT 0", "OVER_LIMIT 0", "UNDER_LIMIT 3", "UNDER_LIMIT 1", "UNDER_LIMIT 1", "", "OVER_LIMIT 3"} {
		got := r[i].Status + " " + r[i].Remaining
		if i == 5 {
			got = r[i].Status // 60000 is no kind of interval
			want = "UNDER_LIMIT"
			if !strings.Contains(r[i].Error, "DURATION_IS_GREGORIAN") {
				t.Errorf("response %d: error %q", i, r[i].Error)
			}
		}
		if got != want {
			t.Errorf("response %d: %s, want %s", i, got, want)
		}
	}
	if got := apitest.Decisions(t, e.Server, "gubernator"); got.Admitted != 5 || got.Refused != 2 {
		t.Errorf("counts %+v, want 5 admitted and 2 refused: looks do not count", got)
	}
	// Another organization's are others.
	e.PutOrganization("org_2", "")
	other := e.PutKey(func(k *state.APIKey) { k.OrganizationID = "org_2" }, "limits:check")
	if r := getRateLimits(e, other, `{"requests":[{"name":"logins","unique_key":"ada","hits":1,"limit":3,"duration":60000}]}`).Responses; r[0].Remaining != "2" {
		t.Errorf("another organization: %+v", r)
	}
}

func TestGetRateLimits_Malformed(t *testing.T) {
	t.Parallel()
	e, key := newChecks(t, nil)
	good := `{"name":"n","unique_key":"k","hits":1,"limit":9,"duration":60000}`
	for _, tt := range []struct {
		name, body string
		status     int
		code, want string
	}{
		{"nothing", ``, 400, "invalid_json", ""},
		{"no object", `[]`, 400, "invalid_json", ""},
		{"a name twice", `{"requests":[` + good[:len(good)-1] + `,"hits":3}]}`, 400, "invalid_json", "hits"},
		{"a number that is none", `{"requests":[{"hits":"many"}]}`, 400, "invalid_json", "many"},
		{"no number of 64 bits", `{"requests":[{"hits":"9223372036854775808"}]}`, 400, "invalid_json", ""},
		{"two bodies", `{"requests":[` + good + `]}{}`, 400, "invalid_json", ""},
		{"no UTF-8", "{\"requests\":[{\"name\":\"\xff\"}]}", 400, "invalid_json", ""},
		{"too deep", strings.Repeat(`{"requests":[`, 40), 400, "invalid_json", "nested"},
		{"too many", `{"requests":[` + strings.Repeat("{},", ratelimit.MaxGubernatorRequests) + `{}]}`, 422, "invalid_input", ""},
		{"a body too long", `{"requests":[{"name":"` + strings.Repeat("x", 65<<10) + `"}]}`, 413, "body_too_large", ""},
	} {
		a := e.Do("POST", gubernatorPath, tt.body, "X-API-Key", key, "Content-Type", "application/json")
		if a.Status != tt.status || a.Problem(t).Code != tt.code || !strings.Contains(a.Body, tt.want) || len(a.Body) > 1000 {
			t.Errorf("%s: %d %s", tt.name, a.Status, a.Body)
		}
	}
	r := getRateLimits(e, key, `{"requests":[`+good+`,{"unique_key":"k"},{"name":"n"},{"name":"`+strings.Repeat("n", 1500)+`","unique_key":"`+strings.Repeat("x", 1500)+`"},`+good+`]}`).Responses
	for i, want := range []string{"", "'namespace' cannot be empty", "'unique_key' cannot be empty", "'duration'", ""} {
		if want == "" && r[i].Error != "" || !strings.Contains(r[i].Error, want) {
			t.Errorf("response %d: error %q, want %q", i, r[i].Error, want)
		}
	}
	if r[4].Remaining != "7" {
		t.Errorf("%s left, want the good ones spent", r[4].Remaining)
	}
	for name, credential := range map[string]string{"nobody": "", "a key without the scope": e.PutKey(nil, "limits:read")} {
		headers := []string{"Content-Type", "application/json"}
		if credential != "" {
			headers = append(headers, "X-API-Key", credential)
		}
		if a := e.Do("POST", gubernatorPath, `{"requests":[`+good+`]}`, headers...); a.Status != 401 && a.Status != 403 {
			t.Errorf("%s: %d", name, a.Status)
		}
	}
}

func TestGetRateLimits_DrainsAndResets(t *testing.T) {
	t.Parallel()
	e, key := newChecks(t, nil)
	var resets []state.ResetBucket
	e.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
		if c, ok := cmd.(state.ResetBucket); ok {
			resets = append(resets, c)
		}
		return true, nil
	})
	ask := func(hits, behavior int) (status, remaining, problem string) {
		r := getRateLimits(e, key, fmt.Sprintf(`{"requests":[{"name":"n","unique_key":"k","hits":%d,"limit":10,"duration":60000,"behavior":%d}]}`, hits, behavior)).Responses[0]
		return r.Status, r.Remaining, r.Error
	}
	want := func(what string, status, remaining string, hits, behavior int) {
		t.Helper()
		if s, r, problem := ask(hits, behavior); s != status || r != remaining || problem != "" {
			t.Errorf("%s: %s %s %q, want %s %s", what, s, r, problem, status, remaining)
		}
	}
	want("7 of 10", "UNDER_LIMIT", "3", 7, 0)
	want("5 of 3", "OVER_LIMIT", "3", 5, 0)
	want("5 of 3, drained", "OVER_LIMIT", "0", 5, 32)
	want("1 of 0", "OVER_LIMIT", "0", 1, 0)
	want("a reset", "UNDER_LIMIT", "10", 4, 8)
	if len(resets) != 1 || len(resets[0].Buckets) != 1 || resets[0].Buckets[0].Window != 60 {
		t.Errorf("commands %+v, want one reset of one bucket", resets)
	}
	refused := 0
	for range 20 { // within a second of the test's clock
		if _, _, problem := ask(1, 8); problem != "" {
			refused++
		}
	}
	if refused != 11 {
		t.Errorf("%d of 20 resets in a second refused, want 11 after the one before", refused)
	}
	e.Cluster.SetUnavailable(state.ErrUnavailable)
	e.Clock.Advance(2 * time.Second)
	if _, _, problem := ask(1, 8); !strings.Contains(problem, "cannot decide now") {
		t.Errorf("without a leader: error %q", problem)
	}
}

func TestGetRateLimits_ResetsQuotas(t *testing.T) {
	t.Parallel()
	e, key := newChecks(t, nil)
	named := map[int]int{} // resets, by the length of the quota's ID
	e.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
		if c, ok := cmd.(state.ResetBucket); ok {
			named[len(c.Buckets[0].Quota)]++
		}
		return true, nil
	})
	const resetMonth = `{"requests":[{"name":"n","unique_key":"k","limit":10,"duration":4,"behavior":12}]}`
	for range 20 { // within a second of the test's clock
		getRateLimits(e, key, resetMonth)
	}
	if named[0] != 0 || named[len(limiter.QuotaID{})] != 10 {
		t.Errorf("resets by the length of the quota's ID: %v; want ten with an ID", named)
	}
}

// A node that cannot decide about one request answers for none, and nothing is spent.
func TestGetRateLimits_UndecidedGivesAllBack(t *testing.T) {
	t.Parallel()
	var only atomic.Pointer[limiter.BucketID]
	e, key := newChecks(t, func(c *authapi.Config) { c.Limits = undecidedFor{c.Limits, &only} })
	bucket := e.Limits.Bucket("gubernator", limiter.Rule{Window: 60, Algorithm: limiter.FixedWindow}, []byte("org_1\x00\x00\x01nk"))
	only.Store(&bucket)
	bright := `{"name":"n","unique_key":"other","hits":3,"limit":9,"duration":60000}`
	body := `{"requests":[` + bright + `,{"name":"n","unique_key":"k","hits":1,"limit":9,"duration":60000},` + bright + `]}`
	before := e.Limits.Refunded()
	a := e.Do("POST", gubernatorPath, body, "X-API-Key", key, "Content-Type", "application/json")
	e.Want(a, 503, "cluster_unavailable")
	if got := e.Limits.Refunded() - before; got != 6+2 {
		t.Errorf("%d units were given back, want the 6 and the caller's own unit, which two policies count", got)
	}
	only.Store(nil)
	e.Limits.WouldWait.Store(true)
	if r := getRateLimits(e, key, body).Responses; r[0].Status+r[2].Status != "UNDER_LIMITUNDER_LIMIT" || r[1].Remaining != "8" {
		t.Errorf("where every decision waits: %+v", r)
	}
}

// The listener for clients without a key.
func TestServeGubernator(t *testing.T) {
	t.Parallel()
	e, key := newChecks(t, func(c *authapi.Config) { c.Members = func() int { return 3 } })
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- e.Server.ServeGubernator(ln) }()
	t.Cleanup(func() {
		if err := e.Server.Shutdown(context.Background()); err != nil { // which may be called again
			t.Errorf("Shutdown: %v", err)
		}
		if err := <-done; err != nil {
			t.Errorf("ServeGubernator: %v", err)
		}
	})
	do := func(method, path, body string) apitest.Answer {
		t.Helper()
		req, err := http.NewRequest(method, "http://"+ln.Addr().String()+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := e.Client.Do(req)
		if err != nil {
			t.Fatalf("%s %s: %v", method, path, err)
		}
		defer resp.Body.Close()
		b, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return apitest.Answer{Status: resp.StatusCode, Header: resp.Header, Body: string(b)}
	}
	one := `{"requests":[{"name":"n","unique_key":"k","hits":1,"limit":2,"duration":60000}]}`
	for i, want := range []string{"UNDER_LIMIT", "UNDER_LIMIT", "OVER_LIMIT"} {
		a := do("POST", gubernatorPath, one)
		if a.Status != 200 || a.Header.Get("X-RateLimit-Limit") != "" || a.Header.Get("X-Request-Id") == "" {
			t.Fatalf("call %d: %d %v", i, a.Status, a.Header)
		}
		if r := decodeRateLimits(a, t).Responses; r[0].Status != want {
			t.Errorf("call %d: %+v, want %s", i, r, want)
		}
	}
	// An organization's limits are its own.
	if r := getRateLimits(e, key, one).Responses; r[0].Remaining != "1" {
		t.Errorf("with a key: %+v", r)
	}
	if a := do("POST", gubernatorPath, `{"requests":[{"name":"n","unique_key":"k","metadata":{"x":"`+strings.Repeat("y", 200<<10)+`"}}]}`); a.Status != 200 {
		t.Errorf("200 KiB: %d %s", a.Status, a.Body)
	}
	for _, tt := range []struct {
		method, path, body string
		status             int
		code               string
	}{
		{"POST", gubernatorPath, `{"requests":`, 400, "invalid_json"},
		{"POST", gubernatorPath, strings.Repeat(" ", 2<<20), 413, "body_too_large"},
		{"GET", gubernatorPath, "", 405, "method_not_allowed"},
		{"POST", "/v1/HealthCheck", "", 405, "method_not_allowed"},
		{"GET", "/", "", 404, "not_found"},
		{"POST", "/api/v1/limits/check", "{}", 404, "not_found"},
		{"GET", "/api/v1/auth/verify", "", 404, "not_found"},
	} {
		if a := do(tt.method, tt.path, tt.body); a.Status != tt.status || a.Problem(t).Code != tt.code {
			t.Errorf("%s %s: %d %s", tt.method, tt.path, a.Status, a.Body)
		}
	}
	if a := do("GET", "/v1/HealthCheck", ""); a.Status != 200 || a.Object(t)["status"] != "healthy" || a.Object(t)["peer_count"] != float64(3) {
		t.Errorf("health: %d %s", a.Status, a.Body)
	}
	page, err := http.NewRequest("POST", "http://"+ln.Addr().String()+gubernatorPath, strings.NewReader(one))
	if err != nil {
		t.Fatal(err)
	}
	page.Header.Set("Origin", "https://evil.example")
	resp, err := e.Client.Do(page)
	if err != nil {
		t.Fatal(err)
	}
	if resp.Body.Close(); resp.StatusCode != 403 {
		t.Errorf("a web page: %s", resp.Status)
	}
	e.Server.SetDraining()
	if a := do("GET", "/v1/HealthCheck", ""); a.Status != 503 || a.Object(t)["status"] != "unhealthy" || !strings.Contains(a.Body, "draining") {
		t.Errorf("health while draining: %d %s", a.Status, a.Body)
	}
}

// What Gubernator's gateway takes is taken: fields and values that nobody knows are dropped, and a call may ask nothing.
func TestGetRateLimits_TakesWhatTheGatewayTakes(t *testing.T) {
	t.Parallel()
	e, key := newChecks(t, nil)
	for _, body := range []string{`{}`, `{"requests":[]}`, `{"requests":[],"new_field":1}`, `{"new":{"deep":[{"er":null}]}}`} {
		a := e.Do("POST", gubernatorPath, body, "X-API-Key", key, "Content-Type", "application/json")
		if a.Status != 200 || a.Body != `{"responses":[]}` {
			t.Errorf("%s: %d %s", body, a.Status, a.Body)
		}
	}
	r := getRateLimits(e, key, `{"x":1,"requests":[{"name":"n","unique_key":"k","hits":1,"limit":9,"duration":60000,"new_field":{"a":[1]},"behavior":"NEWER"}]}`)
	if len(r.Responses) != 1 || r.Responses[0].Remaining != "8" || r.Responses[0].Error != "" {
		t.Errorf("with a new field: %+v", r)
	}
}

// Whatever a body is, the answer is one that clients know, with numbers that make sense.
func FuzzGetRateLimits(f *testing.F) {
	f.Add(`{"requests":[{"name":"n","unique_key":"k","hits":"1","limit":"3","duration":"60000"}]}`)
	f.Add(`{"requests":[{"name":"n","uniqueKey":"k","hits":1,"limit":3,"duration":100,"algorithm":"LEAKY_BUCKET","behavior":32,"burst":7}]}`)
	f.Add(`{"requests":[{"name":"n","unique_key":"k","duration":2,"behavior":4},null]}`)
	f.Add(`{"requests":[{"hits":-1,"limit":1e3,"duration":9223372036854775807,"algorithm":1}]}`)
	cfg, _, _, _ := apitest.NewConfig(nil)
	srv, err := authapi.New(cfg)
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() {
		if err := srv.Shutdown(context.Background()); err != nil {
			f.Errorf("Shutdown: %v", err)
		}
	})
	f.Fuzz(func(t *testing.T, body string) {
		status, answer := answerGubernator(srv, []byte(body))
		switch status {
		case 400, 422:
			return
		case 200:
		default:
			t.Fatalf("%q: %d %s", body, status, answer)
		}
		var out rateLimits
		if err := json.Unmarshal(answer, &out); err != nil {
			t.Fatalf("%q: %q: %v", body, answer, err)
		}
		for _, r := range out.Responses {
			if r.Error == "" && (r.Limit[0] == '-' || r.Remaining[0] == '-' || r.ResetTime == "0") {
				t.Fatalf("%q: %s", body, answer)
			}
		}
	})
}

// A customer that resets as many buckets as it may takes no reset from others, nor from callers without a key.
func TestGetRateLimits_ResetsOfOthers(t *testing.T) {
	t.Parallel()
	e, loud := newChecks(t, nil)
	owners := map[string]int{}
	e.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
		if c, ok := cmd.(state.ResetBucket); ok {
			owners[c.Owner] += len(c.Buckets)
		}
		return false, nil
	})
	e.PutOrganization("org_2", "")
	quiet := e.PutKey(func(k *state.APIKey) { k.OrganizationID = "org_2" }, "limits:check")
	reset := func(i int) string {
		return fmt.Sprintf(`{"requests":[{"name":"n","unique_key":"k%d","hits":1,"limit":10,"duration":60000,"behavior":8,"algorithm":1}]}`, i)
	}
	refused := 0
	for i := range 40 { // within a second of the test's clock
		if getRateLimits(e, loud, reset(i)).Responses[0].Error != "" {
			refused++
		}
	}
	if refused != 30 {
		t.Errorf("%d of 40 resets in a second refused, want 30", refused)
	}
	for i := range 5 {
		if r := getRateLimits(e, quiet, reset(i)).Responses[0]; r.Error != "" || r.Remaining != "10" {
			t.Errorf("another customer's reset: %+v", r)
		}
	}
	resp, err := e.Server.Checks.GetRateLimits(t.Context(), "", &gubernatorpb.GetRateLimitsReq{Requests: []*gubernatorpb.RateLimitReq{
		{Name: "n", UniqueKey: "k", Limit: 10, Duration: 60_000, Behavior: gubernatorpb.Behavior_RESET_REMAINING},
	}})
	if err != nil || resp.GetResponses()[0].GetError() != "" {
		t.Errorf("a reset without a key: %v, %v", resp, err)
	}
	if owners["org_1"] != 10 || owners["org_2"] != 5 || owners["-"] != 1 || len(owners) != 3 {
		t.Errorf("resets by customer: %v", owners)
	}
}

func TestServeGubernator_OnlyInternalAddresses(t *testing.T) {
	t.Parallel()
	e, _ := newChecks(t, func(c *authapi.Config) { c.TrustedProxies = []netip.Prefix{apitest.TrustedPeer} })
	const hit = `{"requests": [{"name": "n", "unique_key": "k", "hits": 1, "limit": 100, "duration": 60000}]}`
	for peer, served := range apitest.Peers {
		ln := apitest.ListenFor(t, peer)
		go e.Server.ServeGubernator(ln) // Shutdown ends it
		e.Addr = ln.Addr().String()
		call := func(line, body string) apitest.Answer {
			t.Helper()
			a, err := e.Raw(fmt.Sprintf("%s HTTP/1.1\r\nHost: a\r\nX-Forwarded-For: 10.0.0.1\r\nContent-Length: %d\r\n\r\n%s", line, len(body), body))
			if err != nil {
				t.Fatal(err)
			}
			return a
		}
		a := call("POST /v1/GetRateLimits", hit)
		if (a.Status == http.StatusOK) != served || (a.Status == http.StatusForbidden) == served {
			t.Errorf("from %s: got %d %s; want it served: %t", peer, a.Status, a.Body, served)
		}
		e.Want(call("GET /v1/HealthCheck", ""), http.StatusOK, "")
	}
}
