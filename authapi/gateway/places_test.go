package gateway_test

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/edge"
	"sluice/authapi/policy/route"
	"sluice/raftfsm/state"
)

// echoHeader responds with the request's target and headers.
func echoHeader(w http.ResponseWriter, r *http.Request) {
	fmt.Fprintln(w, r.RequestURI)
	r.Header.Write(w)
}

func TestNamedCredentials(t *testing.T) {
	t.Parallel()
	const path, key, escaped = "/api/v1/events", "an+old/key0123456789==", "an%2Bold%2Fkey0123456789%3D%3D"
	e := apitest.StartGateway(t, echoHeader, func(c *authapi.Config, r *route.Route) {
		apitest.TrustLoopback(c)
		r.Credentials = []string{"authorization", "header:X-Goog-Api-Key", "query:apikey"}
		r.Rules[0].Anonymous = false
	})
	hash := sha256.Sum256([]byte(key))
	e.PutKey(func(k *state.APIKey) { k.Hash = hash[:] }, "events:read")
	for name, tt := range map[string]struct {
		query   string
		headers []string
		status  int
		kept    string
	}{
		"header":         {"?a=1", []string{"x-goog-api-key", key, "X_Goog_Api_Key", key}, 200, "?a=1"},
		"bearer":         {"", []string{"Authorization", "Bearer " + key}, 200, ""},
		"query":          {"?apikey=" + key, nil, 200, ""},
		"escaped":        {"?b=%2f+&%61pikey=" + escaped + "&apikeys=1", nil, 200, "?b=%2f+&apikeys=1"},
		"equal copies":   {"?apikey=" + key + "&apikey=" + escaped, []string{"x-goog-api-key", key, "Authorization", "Bearer " + key}, 200, ""},
		"two in a query": {"?apikey=" + key + "&apikey=other", nil, 400, ""},
		"two places":     {"?apikey=other", []string{"Authorization", "Bearer " + key}, 400, ""},
		"wrong":          {"?apikey=x" + key, nil, 401, ""},
		"empty":          {"?apikey=", nil, 401, ""},
		"not listed":     {"", []string{"X-API-Key", key}, 401, ""},
	} {
		responses := e.EveryWay("GET", path+tt.query, tt.headers...)
		e.WantEveryWay(name, responses, tt.status, "")
		if strings.Contains(fmt.Sprint(responses), "key0123456789") {
			t.Errorf("%s: the upstream or an answer has the key: %v", name, responses)
		}
		if target, _, _ := strings.Cut(responses["gateway"].Body, "\n"); tt.status == 200 && target != "/base"+path+tt.kept {
			t.Errorf("%s: the upstream got %s, want the query %q", name, target, tt.kept)
		}
	}
	e.Want(e.Do("GET", "/api/v1/auth/me?apikey="+escaped, "", "x-goog-api-key", key), 401, "")
	a := e.Server.Edge.CheckDescribed(&edge.Description{Method: "GET", Host: "a.example", Path: path + "?apikey=" + key})
	if !e.Server.Edge.Withheld(&a, "x-goog-api-key") || e.Server.Edge.Withheld(&a, "x-api-key") || a.WithheldParameters("/x?z=1&flag") != nil ||
		!slices.Equal(a.WithheldParameters("/x?z=1&api%6Bey=k"), []string{"api%6Bey"}) {
		t.Errorf("Envoy would not remove exactly the route's places: %+v", a)
	}
}

func TestUpstreamHeaders(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, echoHeader, func(_ *authapi.Config, r *route.Route) {
		r.Rules, r.Credentials = nil, []string{"header:authorization"}
		r.UpstreamHeaders = map[string]string{"authorization": "Bearer ours", "x-api-key": "ours", "anthropic-beta": ""}
	})
	key := e.PutKey(nil, "events:read")
	got := e.Do("GET", "/api/v1/events", "", "Authorization", key, "X-API-Key", "theirs", "X_Api_Key", "theirs", "Connection", "x-api-key").Body
	if !strings.Contains(got, "Authorization: Bearer ours\r") || !strings.Contains(got, "X-Api-Key: ours\r") || strings.Contains(got, "theirs") || strings.Contains(got, key) {
		t.Errorf("the upstream got %s", got)
	}
	got = e.Do("GET", "/api/v1/events", "", "Authorization", key, "Anthropic-Beta", "compact", "Anthropic_Beta", "compact").Body
	if strings.Contains(got, "Anthropic") {
		t.Errorf("the upstream got %s, want no header whose value in the file is empty", got)
	}
	e.Want(e.Do("TRACE", "/api/v1/events", "", "Authorization", "Bearer "+key), 405, "method_not_allowed")
}

func TestOpenAIErrors(t *testing.T) {
	t.Parallel()
	const path = "/api/v1/events"
	e := apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, func(_ *authapi.Config, r *route.Route) {
		r.Errors, r.MaxBodyBytes = "openai", 4
		r.Rules = append(r.Rules, route.RouteRule{Methods: []string{"PATCH"}, Cost: 1000})
	})
	key := e.PutKey(nil, "events:write")
	for status, a := range map[int]apitest.Answer{
		400: e.Do("GET", path+"/../../../../x", ""),
		401: e.Do("GET", path, "", "Authorization", "Basic a"),
		403: e.Send("POST", path, e.PutKey(nil, "events:read"), nil),
		405: e.Send("DELETE", path, key, nil),
		413: e.Do("POST", path, "too long", "X-API-Key", key),
		429: e.Send("PATCH", path, key, nil),
		502: e.Do("GET", path, ""),
	} {
		var p struct {
			Code, Detail string
			Error        struct{ Code, Message, Type string }
		}
		if err := json.Unmarshal([]byte(a.Body), &p); err != nil || a.Status != status || p.Error.Code != p.Code || !strings.HasPrefix(p.Error.Message, p.Detail) || p.Error.Type == "" {
			t.Errorf("want %d with the member error, got %d %s (%v)", status, a.Status, a.Body, err)
		}
	}
	if a := e.Do("GET", "/api/v1/auth/me", ""); strings.Contains(a.Body, `"error"`) {
		t.Errorf("the API itself answers %s", a.Body)
	}
}

func TestNoCredentials(t *testing.T) {
	t.Parallel()
	const path = "/api/v1/events"
	e := apitest.StartGateway(t, echoHeader, func(c *authapi.Config, r *route.Route) {
		apitest.TrustLoopback(c)
		c.Limit.Anonymous = apitest.Rule(1000)
		r.NoCredentials, r.Rules = true, []route.RouteRule{{Methods: []string{"*"}, Anonymous: true}}
	})
	for _, sent := range [][]string{
		{"Authorization", "Bearer the-sites-own"}, {"Authorization", "Basic YWRhOnNlY3JldA=="}, {"Authorization", "Digest username=ada"},
		{"X-Api-Key", "the-sites-own"}, {"X-Api-Key", e.PutKey(nil, "*")},
	} {
		responses := e.EveryWay("GET", path, sent...)
		e.WantEveryWay(sent[1], responses, 200, "")
		got := responses["gateway"].Body
		if !strings.Contains(got, sent[0]+": "+sent[1]+"\r") || !strings.Contains(got, "X-Auth-Method: anonymous\r") {
			t.Errorf("the upstream got %s, want %q from an anonymous caller", got, sent)
		}
		a := e.Server.Edge.CheckDescribed(&edge.Description{Method: "GET", Host: "a.example", Path: path})
		if e.Server.Edge.Withheld(&a, sent[0]) {
			t.Errorf("Envoy would remove %s", sent[0])
		}
	}
	e.WantEveryWay("a subprotocol", e.EveryWay("GET", path, "Sec-WebSocket-Protocol", "sluice.token.wrong"), 200, "")
}

// The shipped proxy files replace Authorization with the check's.
func TestNoCredentials_CheckReturnsTheSitesAuthorization(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, echoHeader, func(c *authapi.Config, r *route.Route) {
		apitest.TrustLoopback(c)
		c.Limit.Anonymous = apitest.Rule(1000)
		open := []route.RouteRule{{Methods: []string{"*"}, Anonymous: true}}
		r.NoCredentials, r.Rules = true, open
		c.Routes = append(c.Routes, route.Route{Name: "keys", PathPrefix: "/keys", Credentials: []string{"x-api-key"}, Rules: open},
			route.Route{Name: "tokens", PathPrefix: "/tokens", NoCredentials: true, ForwardToken: true, Rules: open})
	})
	key := e.PutKey(nil, "*")
	basic := func(text string) string { return "Basic " + base64.StdEncoding.EncodeToString([]byte(text)) }
	for _, tt := range []struct {
		path, sent string
		returned   bool
	}{
		{"/api/v1/events", "Bearer the-sites-own", true}, {"/api/v1/events", basic("ada:secret"), true}, {"/api/v1/events", "Digest a=b, c=d", true},
		{"/api/v1/events", "Bearer " + key, false}, {"/api/v1/events", key, false},
		{"/api/v1/events", basic("ada:" + key), false}, {"/api/v1/events", basic(key + ":"), false},
		{"/keys", "Bearer the-sites-own", false}, {"/tokens", "Bearer the-sites-own", false},
	} {
		want := ""
		if tt.returned {
			want = tt.sent
		}
		responses := e.EveryWay("GET", tt.path, "Authorization", tt.sent)
		for _, way := range []string{"forwarded", "nginx", "envoy"} {
			if a := responses[way]; a.Status != 200 || a.Header.Get("Authorization") != want {
				t.Errorf("%+v, %s: got %d with %q, want 200 with %q", tt, way, a.Status, a.Header.Get("Authorization"), want)
			}
		}
	}
}

func TestKeyHeaderAlone_CheckReturnsTheSitesAuthorization(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		places []string
		want   string
	}{{[]string{"x-api-key"}, "Bearer own"}, {[]string{"x-api-key", "basic"}, ""}, {[]string{"x-api-key", "scheme:Bearer"}, ""}} {
		e := apitest.StartGateway(t, echoHeader, func(c *authapi.Config, r *route.Route) {
			apitest.TrustLoopback(c)
			r.Credentials = tt.places
		})
		a := e.Described("GET", "/api/v1/events", "X-API-Key", e.PutKey(nil, "*"), "Authorization", "Bearer own")
		if got := a.Header.Get("Authorization"); a.Status != 200 || got != tt.want {
			t.Errorf("%q: got %d with %q, want 200 with %q", tt.places, a.Status, got, tt.want)
		}
	}
}
