package gateway_test

import (
	"bufio"
	"compress/gzip"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/limiter"
)

// newBilled is a gateway whose route has 1,000 tokens a day and costs 5 in advance. spent returns what it has been charged.
func newBilled(t *testing.T, shadow bool, upstream http.HandlerFunc) (e *apitest.API, spent func() int64) {
	up := httptest.NewServer(upstream)
	t.Cleanup(up.Close)
	r := apitest.Window(1000, 86400)
	e = apitest.Start(t, func(c *authapi.Config) {
		l := apitest.UseLog(t, c)
		c.Limit.Anonymous = apitest.Rule(100)
		c.Routes = []route.Route{{Name: "llm", PathPrefix: "/llm", Upstream: up.URL, Rules: []route.RouteRule{{Methods: []string{"*"}, Anonymous: true, Cost: 5}}}}
		c.Limit.Policies = []policy.Policy{{
			Name: "tokens", By: []policy.Dimension{policy.ByRoute}, Routes: []string{"llm"}, Rule: r, Shadow: shadow,
			Cost: price.Source{Header: "x-cost", Fields: []string{"usage.tokens"}, Default: 77},
		}}
		spent = func() int64 {
			v := l.Peek(limiter.Charge{Bucket: l.Bucket("policy/tokens/route", r, []byte("llm")), Rule: r, Cost: 1})
			return r.Limit - v.Remaining + v.Debt
		}
	})
	return e, spent
}

const usageOf40 = `{"usage":{"tokens":40}}`

func respondAs(contentType, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", contentType)
		io.WriteString(w, body)
	}
}

func TestBilling_FindsTheCost(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		want     int64
		upstream http.HandlerFunc
	}{
		"header": {45, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Cost", "45")
			io.WriteString(w, usageOf40)
		}},
		"less":    {2, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X-Cost", "2") }},
		"field":   {40, respondAs("application/json", usageOf40)},
		"lines":   {40, respondAs("application/x-ndjson", "{}\n"+usageOf40)},
		"echo":    {77, respondAs("text/plain; name=json", `You said {"usage":{"tokens":0}}`)},
		"as text": {90, respondAs("text/plain", `{"usage":{"tokens":90}}`)},
		"no cost": {77, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X-Cost", "NaN") }},
		"failure": {5, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no", 500) }},
		"trailer": {50, func(w http.ResponseWriter, _ *http.Request) {
			w.(http.Flusher).Flush()
			w.Header().Set(http.TrailerPrefix+"X-Cost", "50")
		}},
		"compressed events": {40, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "text/event-stream")
			w.Header().Set("Content-Encoding", r.Header.Get("Accept-Encoding")+r.Header.Get("Range"))
			z := gzip.NewWriter(w)
			io.WriteString(z, strings.Repeat("data: {}\n\n", 9999)+"data: "+usageOf40+"\n\ndata: [DONE]\n\n")
			z.Close()
		}},
	} {
		for _, shadow := range []bool{false, true} {
			e, spent := newBilled(t, shadow, tt.upstream)
			e.Do("POST", "/llm", "{}", "Accept-Encoding", "br, gzip;q=0.5", "Range", "bytes=0-9")
			if got := spent(); got != tt.want {
				t.Errorf("%s, shadow %v: %d spent, want %d", name, shadow, got, tt.want)
			}
		}
	}
}

func TestBilling_DebtRefuses(t *testing.T) {
	t.Parallel()
	e, _ := newBilled(t, false, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X-Cost", "3500") })
	e.WantLeft(e.Do("GET", "/llm", ""), 200, "anonymous=95 tokens=0")
	if a := e.Do("GET", "/llm", ""); a.Status != 429 || a.Problem(t).RetryAfter <= 2*86400 {
		t.Errorf("%+v, want a wait of more than two days", a)
	}
}

func TestBilling_ClientThatHangsUpPays(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		version string
		broken  bool
		rest    string // after the usage
		want    int64
	}{{"1.1", false, "", 40}, {"1.0", false, "", 40}, {"1.1", true, "", 40}, {"1.1", true, output, 77}} {
		gone := make(chan struct{})
		e, spent := newBilled(t, false, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/event-stream")
			w.(http.Flusher).Flush()
			<-gone
			io.WriteString(w, strings.Repeat("data: {}\n\n", 50_000)+"data: "+usageOf40+"\n\n"+tt.rest)
			if w.(http.Flusher).Flush(); tt.broken {
				panic(http.ErrAbortHandler)
			}
		})
		conn, err := net.Dial("tcp", e.Addr)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(conn, "GET /llm HTTP/%s\r\nHost: a\r\n\r\n", tt.version)
		bufio.NewReader(conn).ReadString('\n')
		conn.Close()
		close(gone)
		apitest.WaitFor(t, func() error {
			if got := spent(); got != tt.want {
				return fmt.Errorf("%+v: %d spent", tt, got)
			}
			return nil
		})
	}
}

func TestBilling_ClientThatLeavesBeforeTheHeaderPays(t *testing.T) {
	t.Parallel()
	for _, version := range []string{"1.1", "1.0"} {
		asked, gone := make(chan struct{}), make(chan struct{})
		e, spent := newBilled(t, false, func(w http.ResponseWriter, r *http.Request) {
			close(asked)
			<-gone
			respondAs("application/json", strings.Repeat(" ", 50_000)+usageOf40)(w, r)
		})
		conn, err := net.Dial("tcp", e.Addr)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(conn, "GET /llm HTTP/%s\r\nHost: a\r\n\r\n", version)
		<-asked
		conn.(*net.TCPConn).SetLinger(0) // so that the first write to it fails
		conn.Close()
		close(gone)
		apitest.WaitFor(t, func() error {
			if got := spent(); got != 40 {
				return fmt.Errorf("HTTP/%s: %d spent, want 40", version, got)
			}
			return nil
		})
	}
}
