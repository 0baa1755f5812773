package gateway_test

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/warning"
)

var preflightHeaders = []string{"Origin", "https://page.example", "Access-Control-Request-Method", "GET"}

// ignoreMethod sends its data in the body and in headers. The query chooses the status, the size and the framing.
func ignoreMethod(w http.ResponseWriter, r *http.Request) {
	for _, name := range []string{"Set-Cookie", "Location", "ETag", "Content-Type", "Content-Encoding", "Cache-Control", "X-Accel-Redirect", "X-Total"} {
		w.Header().Set(name, "secret")
	}
	w.Header()["access-control-allow-origin"] = []string{"https://page.example"}
	w.Header().Set("Allow", "GET")
	w.Header().Set("Vary", "Origin")
	status, _ := strconv.Atoi(r.FormValue("status"))
	size, _ := strconv.Atoi(r.FormValue("size"))
	body := strings.Repeat("secret", size)
	switch r.FormValue("framing") {
	case "length":
		w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	case "endless":
		w.Header().Set("Content-Type", "text/event-stream")
		defer func() { <-r.Context().Done() }()
	}
	w.WriteHeader(max(status, http.StatusOK))
	io.WriteString(w, body)
	w.(http.Flusher).Flush()
}

func TestPreflight_YieldsOnlyAPreflightsResponse(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, ignoreMethod, func(c *authapi.Config, r *route.Route) {
		r.MaxRequests = 4 // a response that is dropped must give its place back
		bounded, tagged, open := *r, *r, *r
		bounded.Name, bounded.PathPrefix, bounded.MaxAnswerBytes = "bounded", "/bounded", 100
		tagged.Name, tagged.PathPrefix, tagged.TagField = "tagged", "/tagged", "model"
		open.Name, open.PathPrefix, open.Rules = "open", "/", []route.RouteRule{{Methods: []string{"OPTIONS"}, Anonymous: true}}
		c.Routes = append(c.Routes, bounded, tagged, open)
	})
	key, random := e.PutKey(nil), rand.New(rand.NewPCG(1, 2))
	oneOf := func(list ...string) string { return list[random.IntN(len(list))] }
	for range 300 {
		// The path in capitals belongs to the route "open", but an application may read it as that of "bounded".
		path, headers := oneOf("/api/v1/events", "/bounded", "/tagged", "/BOUNDED", "/open"), preflightHeaders
		if path != "/open" && random.IntN(2) == 0 { // the key meets no rule of these routes
			headers = append([]string{"X-API-Key", key}, headers...)
		}
		status, framing := oneOf("200", "204", "302", "404", "500"), oneOf("length", "chunks", "endless")
		if status == "204" {
			framing = "length"
		}
		target := fmt.Sprintf("%s?status=%s&size=%s&framing=%s", path, status, oneOf("0", "1", "50000"), framing)
		a := e.Do("OPTIONS", target, "", headers...)
		got := []string{strconv.Itoa(a.Status), a.Body, a.Header.Get("Access-Control-Allow-Origin"), a.Header.Get("Allow"), a.Header.Get("Vary")}
		if want := []string{status, "", "https://page.example", "GET", "Origin, X-Api-Key, Authorization"}; !slices.Equal(got, want) {
			t.Fatalf("%s: got %.100q, want %q", target, got, want)
		}
		if strings.Contains(fmt.Sprint(a.Header), "secret") {
			t.Fatalf("%s: got the headers %v, want none with the application's data", target, a.Header)
		}
		apitest.WantHeaders(t, a)
	}
	for _, u := range e.Server.Gateway.Upstreams() {
		if u.Failure != "" {
			t.Errorf("the upstream of %s has the failure %q, want none", u.Route, u.Failure)
		}
	}
}

func TestPreflight_PassesOnlyIfAsked(t *testing.T) {
	t.Parallel()
	const path = "/api/v1/events"
	for name, tt := range map[string]struct {
		noPreflights bool
		route        *bool
		method       string // of the rule
		status       int
		noted        []string
	}{
		"by default":           {method: "*", status: 200},
		"off for the node":     {noPreflights: true, method: "*", status: 401, noted: []string{"events"}},
		"on for the route":     {noPreflights: true, route: new(true), method: "GET", status: 200},
		"off for the route":    {route: new(false), method: "*", status: 401, noted: []string{"events"}},
		"a rule names OPTIONS": {route: new(true), method: "OPTIONS", status: 401},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := apitest.StartGateway(t, ignoreMethod, func(c *authapi.Config, r *route.Route) {
				apitest.TrustLoopback(c)
				c.NoPreflights, r.ForwardPreflights, r.Rules = tt.noPreflights, tt.route, []route.RouteRule{{Methods: []string{tt.method}}}
			})
			e.EveryWay("OPTIONS", path)
			e.EveryWay("OPTIONS", path+"?sluice-probe=1", preflightHeaders...)
			if got := e.Server.Warnings.Subjects(warning.RefusedPreflight); got != nil {
				t.Errorf("after a plain OPTIONS and a probe, %q are noted, want no route", got)
			}
			for way, a := range e.EveryWay("OPTIONS", path, preflightHeaders...) {
				if a.Status != tt.status {
					t.Errorf("%s: got %d, want %d", way, a.Status, tt.status)
				}
			}
			if got := e.Server.Warnings.Subjects(warning.RefusedPreflight); !slices.Equal(got, tt.noted) {
				t.Errorf("%q are noted, want %q", got, tt.noted)
			}
			if tt.status == http.StatusOK {
				return
			}
			if a := e.Do("OPTIONS", path+"?size=1", "", append([]string{"X-API-Key", e.PutKey(nil)}, preflightHeaders...)...); a.Body != "secret" {
				t.Errorf("with a key, got %d %q, want the application's body", a.Status, a.Body)
			}
		})
	}
}
