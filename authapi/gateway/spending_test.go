package gateway_test

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
)

// TestSpending checks what a request spends from a quota of requests and from a quota of tokens, and that usage reports the same.
func TestSpending(t *testing.T) {
	const start, text, failure = "data: {\"model\":\"small\",\"n\":10}\n\n", "data: {}\n\n", "event: error\ndata: {}\n\n"
	events := func(body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/event-stream")
			w.Header().Set("X-Cost", "0")
			w.(http.Flusher).Flush()
			io.WriteString(w, body)
		}
	}
	slow := func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		late(status(200))(w, r)
	}
	for name, tt := range map[string]struct {
		method           string
		bytes            int
		upstream         http.HandlerFunc // nil: no connection comes about
		status           int
		requests, tokens int64
		tag              string
	}{
		"header of 0":    {"POST", 2, events(start + text), 200, 5, 30, "small"},
		"error first":    {"POST", 2, respondAs("text/event-stream", failure), 200, 5, 5, ""},
		"error late":     {"POST", 2, events(start + text + failure), 200, 5, 400, "small"},
		"HEAD":           {"HEAD", 0, status(200), 200, 5, 5, ""},
		"no content":     {"DELETE", 0, status(204), 204, 5, 5, ""},
		"client's error": {"POST", 2, status(400), 400, 5, 5, ""},
		"refunded":       {"POST", 2, status(500), 500, 0, 0, ""},
		"not reached":    {"POST", 2, nil, 502, 0, 0, ""},
		"time-out":       {"POST", 2, slow, 504, 5, 0, ""},
		"long time-out":  {"POST", 100_000, slow, 504, 5, 0, ""},
		"late cost":      {"POST", 2, late(events(start + text)), 504, 5, 30, "small"},
		"broken":         {"POST", 2, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, 502, 5, 0, ""},
	} {
		t.Run(name, apitest.BubbledIf(tt.status == 504, func(t *testing.T) {
			up := apitest.StartUpstream(t, tt.upstream)
			r := route.Route{Name: "llm", PathPrefix: "/llm", Upstream: up, TagField: "model", IdleTimeout: apitest.Timeout}
			r.Rules = []route.RouteRule{{Methods: []string{"*"}, Cost: 5}}
			if tt.upstream == nil {
				r.Upstream = strings.Replace(up, "http:", "https:", 1) // the handshake fails
			} else if tt.status == 504 {
				r.Timeout = 300 * time.Millisecond
			}
			day := apitest.Window(1000, 86400)
			e := apitest.StartMetered(t, func(c *authapi.Config) {
				requests := apitest.PolicyBy("requests", day, policy.ByOrganization)
				requests.Routes, requests.Refund = []string{"llm"}, []string{"500"}
				tokens := requests
				tokens.Name, tokens.Hold = "tokens", 200
				tokens.Cost = price.Source{Header: "X-Cost", Fields: []string{"n"}, PerMillion: []int64{3e6}, Default: 400}
				c.Routes, c.Limit.Policies = []route.Route{r}, []policy.Policy{requests, tokens}
			})
			key := apitest.SecretOf(e.CreateKey(e.Ada.Token, e.Ada.Org, "events:read"))
			if a := e.Do(tt.method, "/llm", strings.Repeat(" ", tt.bytes), "X-API-Key", key); a.Status != tt.status {
				t.Fatalf("got %d %s, want %d", a.Status, a.Body, tt.status)
			}
			if tt.status == 504 {
				time.Sleep(lateBy) // of the bubble's clock
			}
			for name, want := range map[string]int64{"requests": tt.requests, "tokens": tt.tokens} {
				if spent := e.Spent(name, day, e.Ada.Org); spent != want {
					t.Errorf("%s: %d spent, want %d", name, spent, want)
				}
				var report struct {
					Data []struct {
						Tag   string
						Units int64
					}
				}
				a := e.Get("?by=tag&route=llm&policy=" + name)
				if err := json.Unmarshal([]byte(a.Body), &report); err != nil || a.Status != 200 {
					t.Fatalf("usage: %d %s", a.Status, a.Body)
				}
				units := map[string]int64{}
				for _, row := range report.Data {
					units[row.Tag] += row.Units
				}
				if units[tt.tag] != want {
					t.Errorf("%s: usage has %v, want %d for the tag %q", name, units, want, tt.tag)
				}
			}
		}))
	}
}

// A response that the gateway buffers, to learn its length, is refunded like any other.
func TestSpending_RefundsABufferedResponse(t *testing.T) {
	t.Parallel()
	up := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusInternalServerError)
		w.(http.Flusher).Flush()
	}))
	defer up.Close()
	day := apitest.Window(1000, 86400)
	e := apitest.StartMetered(t, func(c *authapi.Config) {
		r := route.Route{Name: "small", PathPrefix: "/small", Upstream: up.URL, MaxAnswerBytes: 1024}
		r.Rules = []route.RouteRule{{Methods: []string{"GET"}}}
		requests := apitest.PolicyBy("requests", day, policy.ByOrganization)
		requests.Routes, requests.Refund = []string{"small"}, []string{"5xx"}
		c.Routes, c.Limit.Policies = []route.Route{r}, []policy.Policy{requests}
	})
	key := apitest.SecretOf(e.CreateKey(e.Ada.Token, e.Ada.Org, "events:read"))
	a := e.Do("GET", "/small", "", "X-API-Key", key)
	if spent := e.Spent("requests", day, e.Ada.Org); a.Status != http.StatusInternalServerError || spent != 0 {
		t.Errorf("got %d and %d units spent, want 500 and none", a.Status, spent)
	}
}
