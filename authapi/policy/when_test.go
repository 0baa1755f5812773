package policy_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/operator/explain"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

type when = map[policy.Dimension][]string

func policyWhen(name string, rule limiter.Rule, conditions when, by ...policy.Dimension) policy.Policy {
	p := apitest.PolicyBy(name, rule, by...)
	p.When = conditions
	return p
}

var renders = when{"json:method": {"tools/call"}, "json:params.name": {"render", "draw*"}}

// startTools starts a gateway whose upstream returns the body that it gets.
func startTools(t *testing.T, change func(*authapi.Config), policies ...policy.Policy) (e *apitest.API, key string) {
	up := apitest.StartUpstream(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.Write(body)
	})
	e = apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		apitest.UseQuotas(t, c)
		c.Limit.APIKey = apitest.Rule(1000)
		rules := []route.RouteRule{{Methods: []string{"*"}, Scopes: []string{"events:write"}}}
		c.Routes = []route.Route{{Name: "app", PathPrefix: "/", Upstream: up, MaxBodyBytes: 1 << 20, WebSocket: true, Rules: rules}}
		c.Limit.Policies = policies
		if change != nil {
			change(c)
		}
	})
	return e, e.PutKey(nil, "events:write")
}

func toolCall(name string, padding int) string {
	return fmt.Sprintf(`{"method":"tools/call","params":{"arguments":{"name":"%s"},"name":"%s"}}`, strings.Repeat("x", padding), name)
}

func TestWhen_SelectsRatesAndQuotas(t *testing.T) {
	t.Parallel()
	for _, rule := range []limiter.Rule{apitest.Rule(4), apitest.Monthly(4)} {
		e, key := startTools(t, nil, policyWhen("renders", rule, renders, policy.ByKey))
		send := func(body string, status int) {
			t.Helper()
			if a := e.Do("POST", "/mcp", body, "X-API-Key", key); a.Status != status || status == 200 && a.Body != body {
				t.Errorf("%.80s: got %d %.200s, want %d and the same body", body, a.Status, a.Body, status)
			}
		}
		for _, padding := range []int{0, 9 << 10, 100 << 10} {
			send(toolCall("render", padding), 200)
		}
		send(toolCall(`dr\u0061wing`, 0), 200)
		for _, padding := range []int{0, 9 << 10, 100 << 10} {
			send(toolCall("render", padding), 429)
			send(toolCall("renders", padding), 200)
		}
		send("", 200)
		send(`{"method":"prompts/get","params":{"name":"render"}}`, 200)
		send(`{"method":"sum","params":[1,2]}`, 200) // the policy is not about this method, so it refuses nothing
	}
}

func TestWhen_UnclearRequestsAreRefused(t *testing.T) {
	t.Parallel()
	const good = `{"model":"a"}`
	for _, shadow := range []bool{false, true} {
		p := apitest.PolicyBy("each", apitest.Rule(900), "json:model", "query:q")
		p.Shadow = shadow
		e, key := startTools(t, nil, p)
		for _, test := range []struct {
			query, body, header, value string
			status                     int
			cause                      string
		}{
			{"q=1&q=1", good, "", "", 400, "more than once"},
			{"%51=1", good, "", "", 400, "resembles q"},
			{"q[]=1", good, "", "", 400, "resembles q"},
			{"a=1;q=1", good, "", "", 400, "%3B"},
			{"q=%zz", good, "", "", 400, "broken escape"},
			{strings.Repeat("&", 1000) + "q=1", good, "", "", 400, "1,000"},
			{"", `{"model":"s3cret","m\u006fdel":"b"}`, "", "", 400, "more than once"},
			{"", `{"MODEL":"s3cret"}`, "", "", 400, "resembles model"},
			{"", `[` + good + `]`, "", "", 400, "batch"},
			{"", `{"model":["a"]}`, "", "", 400, "a list"},
			{"", `{"model":9007199254740993}`, "", "", 400, "round"},
			{"", good + good, "", "", 400, "one JSON object"},
			{"", `{"model":"a","b":"` + "\xff" + `"}`, "", "", 400, "UTF-8"},
			{"", `{"a":` + strings.Repeat("[", 100_000), "", "", 400, "nested"},
			{"", good, "Content-Encoding", "gzip", 415, "compressed"},
			{"", good, "Content-Type", "application/json; charset=utf-7", 415, "UTF-8"},
			{"", good, "Content-Type", "application/x-www-form-urlencoded", 415, "application/json"},
			{"Query=1&x=a;b", "\ufeff" + `{"_model":1,"models":[],"model":null}`, "Content-Type", "text/plain;charset=UTF-8", 200, ""},
		} {
			headers := []string{"X-API-Key", key}
			if test.header != "" {
				headers = append(headers, test.header, test.value)
			}
			a := e.Do("POST", "/?"+test.query, test.body, headers...)
			if shadow || test.status == 200 {
				if a.Status != 200 || a.Body != test.body {
					t.Errorf("shadow %v, %.60q: got %d %.200s, want it to pass unchanged", shadow, test.query+test.body, a.Status, a.Body)
				}
			} else if a.Status != test.status || !strings.Contains(a.Body, test.cause) || strings.Contains(a.Body, "s3cret") {
				t.Errorf("%.60q: got %d %.200s, want %d and %q", test.query+test.body, a.Status, a.Body, test.status, test.cause)
			}
		}
	}
}

func TestWhen_SpellingsOfAValueShareACounter(t *testing.T) {
	t.Parallel()
	e, key := startTools(t, nil, apitest.PolicyBy("tenant", apitest.Rule(50), "json:a.b", "query:q"))
	for i, value := range []string{`70`, `"70"`, `7e1`, `70.0`, `"\u00370"`, `70.00000000000000000001`} {
		query := []string{"q=a+b", "x=1&%71=a%20b"}[i%2]
		wantTenantLeft(t, value, e.Do("POST", "/?"+query, `{"b":1,"a":{"b":`+value+`}}`, "X-API-Key", key), 49-i)
	}
	wantTenantLeft(t, "another term", e.Do("POST", "/?q=A+b", `{"a":{"b":70}}`, "X-API-Key", key), 49)
}

func TestWhen_BodiesInChunksAndAfterContinue(t *testing.T) {
	t.Parallel()
	e, key := startTools(t, nil, policyWhen("renders", apitest.Rule(1), renders, policy.ByKey))
	head := "POST / HTTP/1.1\r\nHost: a\r\nConnection: close\r\nX-API-Key: " + key + "\r\n"
	chunked := func(body string) string {
		return fmt.Sprintf("%sTransfer-Encoding: chunked\r\n\r\n9\r\n%s\r\n%x\r\n%s\r\n0\r\n\r\n", head, body[:9], len(body)-9, body[9:])
	}
	body := toolCall("render", 0)
	for _, test := range []struct {
		request string
		status  int
	}{{chunked(body), 200}, {chunked(body), 429}, {chunked(toolCall("sum", 1<<20)), 413}, {strings.Replace(chunked(body), "\r\n\r\n9", "\r\n\r\nz", 1), 400}} {
		if a, err := e.Raw(test.request); err != nil || a.Status != test.status || a.Status == 200 && a.Body != body {
			t.Errorf("got %d %.200s, %v; want %d", a.Status, a.Body, err, test.status)
		}
	}
	e.Want(e.Do("POST", "/", body, "X-API-Key", key, "Expect", "100-continue"), 429, "rate_limit_exceeded")
	e.Want(e.Do("POST", "/", toolCall("sum", 0), "X-API-Key", key, "Expect", "100-continue"), 200, "")
	e.Want(e.Do("POST", "/", "no JSON", "X-API-Key", e.PutKey(nil, "events:read")), 403, "insufficient_scope")
}

func TestWhen_WhatIsUnseenIsNotAbsent(t *testing.T) {
	t.Parallel()
	for what, statuses := range map[policy.Dimension][3]int{ // at the gateway, at a proxy's check, and at that with the header
		"json:a": {200, 403, 403}, "query:a": {200, 200, 200}, "header:X-A": {200, 403, 200}, "header:X-Auth-Plan": {200, 200, 200},
	} {
		e, key := startTools(t, nil, policyWhen("some", apitest.Rule(0), when{what: {"1"}}, policy.ByKey))
		for i, headers := range [][]string{{"X-API-Key", key}, {"X-API-Key", key, "X-A", "2"}} {
			for way, a := range e.EveryWay("GET", "/", headers...) {
				want := statuses[1+i]
				if way == "gateway" {
					want = statuses[0]
				}
				if a.Status != want {
					t.Errorf("%s, %s, %d headers: got %d %s, want %d", what, way, len(headers)/2, a.Status, a.Body, want)
				}
			}
		}
		for _, dry := range []bool{false, true} {
			verdict := e.VerifyKey(e.PutKey(nil, "tokens:introspect"), object{"credential": key, "route": "app", "method": "GET", "dry_run": dry})
			if want := what == "header:X-Auth-Plan"; verdict["valid"] != want {
				t.Errorf("%s: a service got %v, want valid to be %v", what, verdict, want)
			}
		}
		if what == "query:a" {
			for way, a := range e.EveryWay("GET", "/?a=1", "X-API-Key", key) {
				if a.Status == 200 {
					t.Errorf("%s has not seen the query", way)
				}
			}
		}
		socket := e.Do("GET", "/", "", "X-API-Key", key, "Connection", "Upgrade", "Upgrade", "websocket", "Sec-WebSocket-Key", "a2V5a2V5a2V5a2V5a2V5aw==")
		if refused := strings.Contains(socket.Body, "WebSocket's messages"); refused != (what == "json:a") {
			t.Errorf("%s: a WebSocket got %d %s", what, socket.Status, socket.Body)
		}
	}
}

func TestWhen_AClientCannotChooseItsHostAtACheck(t *testing.T) {
	t.Parallel()
	e, key := startTools(t, nil, policyWhen("trial", apitest.Rule(50), when{"host": {"Trial.example"}}, policy.ByKey))
	for _, test := range []struct {
		host, site string
		status     int
		counted    bool
	}{
		{"trial.example:443", "trial.example", 200, true}, {"TRIAL.example", "*.example", 200, true}, {"b.example", "c.example", 200, false},
		{"b.example", "trial.example", 403, false}, {"b.example", "", 403, false}, {"b.test", "*.example", 403, false},
	} {
		a := e.Verify("X-API-Key", key, "X-Forwarded-Method", "GET", "X-Forwarded-Uri", "/", "X-Forwarded-Host", test.host, "X-Forwarded-Site", test.site)
		if a.Status != test.status || strings.Contains(apitest.Left(t, a), "trial=") != test.counted {
			t.Errorf("%+v: got %d %s with %s", test, a.Status, a.Body, apitest.Left(t, a))
		}
	}
}

func TestWhen_OtherRequestsKeepTheBasicLimit(t *testing.T) {
	t.Parallel()
	var policies []policy.Policy
	for i := range 20 { // more than may count one request
		policies = append(policies, policyWhen(fmt.Sprint("model-", i), apitest.Rule(50), when{"json:model": {fmt.Sprint(i)}}, policy.ByOrganization))
	}
	e, key := startTools(t, func(c *authapi.Config) { c.Routes[0].NoBasicLimit = true }, policies...)
	e.WantLeft(e.Do("POST", "/", `{"model":19}`, "X-API-Key", key), 200, "model-19=49")
	e.WantLeft(e.Do("POST", "/", `{"model":20}`, "X-API-Key", key), 200, "api_key=999")
	e.WantLeft(e.Do("POST", "/", `[]`, "X-API-Key", key), 400, "api_key=998")
}

func TestWhen_ValuesAreNamed(t *testing.T) {
	t.Parallel()
	e, _ := startTools(t, nil, apitest.PolicyBy("each", apitest.Rule(1), policy.ByKey, "json:model"), apitest.PolicyBy("pages", apitest.Rule(9), "header:Cookie"))
	var id string
	key := e.PutKey(func(k *state.APIKey) { id = k.ID }, "events:write")
	for _, status := range []int{200, 429} {
		if a := e.Do("POST", "/", `{"model":"a\u001b\"`+strings.Repeat("é", 99)+`"}`, "X-API-Key", key, "Cookie", "s3cret"); a.Status != status {
			t.Fatalf("got %d, want %d", a.Status, status)
		}
	}
	answer, err := e.Server.Explain.ForOperator(t.Context(), explain.Question{Subject: id}, "")
	if err != nil {
		t.Fatal(err)
	}
	want := `json:model="a\x1b\"` + strings.Repeat("é", 29) + `"...`
	if answer.Refusals[0].Values != want {
		t.Errorf("got %s, want %s", answer.Refusals[0].Values, want)
	}
	answer, err = e.Server.Explain.ForOperator(t.Context(), explain.Question{Subject: answer.Refusals[0].RequestID}, "")
	if text, _ := json.Marshal(answer); err != nil || !strings.HasPrefix(answer.Requests[0].Values, want+" header:cookie=#") || strings.Contains(string(text), "s3cret") {
		t.Errorf("got %s, %v; want a record with the model, and a hash of the cookie", text, err)
	}
}
