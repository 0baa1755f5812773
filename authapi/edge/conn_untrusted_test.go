package edge_test

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
)

// logLines keeps a log.
type logLines struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logLines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *logLines) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Split(strings.TrimSuffix(l.text.String(), "\n"), "\n")
}

// A proxy that is missing in the settings is told of: in the log, in the checks and by a count.
func TestStrangers_AreToldOf(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		request string // "" for none of the kind
		source  string
		trusted bool
		setting string
	}{
		"the check":       {"GET /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nX-Forwarded-Uri: /cart\r\n\r\n", "x-forwarded", false, "trusted_proxies"},
		"another path":    {"GET /livez HTTP/1.1\r\nHost: a\r\nx_forwarded-for: 192.0.2.1\r\n\r\n", "x-forwarded", false, "trusted_proxies"},
		"nginx's":         {"GET /api/v1/auth/verify/nginx HTTP/1.1\r\nHost: a\r\nX-Original-URL: https://a/\r\n\r\n", "x-original", false, "trusted_proxies"},
		"the standard's":  {"GET / HTTP/1.1\r\nHost: a\r\nAccept: x\r\nforwarded: for=192.0.2.1\r\n\r\n", "forwarded", false, "trusted_proxies"},
		"PROXY version 1": {"PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\nGET / HTTP/1.1\r\nHost: a\r\n\r\n", "proxy_protocol", false, "trusted_proxies"},
		"PROXY version 2": {"\r\n\r\n\x00\r\nQUIT\n\x21\x11\x00\x0c\xc0\x00\x02\x01\xc0\x00\x02\x02\x00\x01\x00\x02GET / HTTP/1.1\r\nHost: a\r\n\r\n", "proxy_protocol", false, "trusted_proxies"},
		"PROXY unwanted":  {"PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\nGET / HTTP/1.1\r\nHost: a\r\n\r\n", "proxy_protocol", true, "http.proxy_protocol"},
		"plain":           {"GET / HTTP/1.1\r\nHost: a\r\nX-Forward: 1\r\nForwarded-For: 1\r\n\r\n", "", false, ""},
		"a trusted proxy": {"GET / HTTP/1.1\r\nHost: a\r\nX-Forwarded-For: 192.0.2.1\r\nForwarded: for=192.0.2.1\r\n\r\n", "", true, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			log := new(logLines)
			e := apitest.Start(t, func(c *authapi.Config) {
				c.Logger = slog.New(slog.NewJSONHandler(log, nil))
				c.Limit.Anonymous = apitest.Rule(1000)
				if tt.trusted {
					apitest.TrustLoopback(c)
				}
			})
			const times = 20
			for range times {
				if _, err := e.Raw(tt.request); err != nil {
					t.Fatal(err)
				}
			}
			for _, u := range e.Server.Acceptor.UntrustedDescriptions() {
				if want := map[bool]uint64{true: times}[u.Source == tt.source]; u.Count != want {
					t.Errorf("%s counted %d times, want %d", u.Source, u.Count, want)
				}
			}
			ready := func() string {
				a := e.Do("GET", "/readyz?verbose", "")
				e.Want(a, 200, "")
				return a.Body
			}
			if tt.source == "" {
				if got := log.all(); got[0] != "" || strings.Contains(ready(), "trusted_proxies") {
					t.Errorf("log %q, checks %q", got, ready())
				}
				return
			}
			effect := "are ignored"
			if tt.source == "proxy_protocol" {
				effect = "its connections fail"
			}
			if got := log.all()[0]; !strings.Contains(got, effect) {
				t.Errorf("got the log line %s, want %q in it", got, effect)
			}
			// A flood makes one line, and another one a minute later.
			if got := log.all(); len(got) != 1 || !strings.Contains(got[0], `"address":"127.0.0.1"`) || !strings.Contains(got[0], `"setting":"`+tt.setting+`"`) {
				t.Errorf("log %q, want one line with the address and the setting", got)
			}
			if !strings.Contains(ready(), "[!] trusted_proxies: ") {
				t.Errorf("checks %q", ready())
			}
			e.Clock.Advance(time.Minute)
			if _, err := e.Raw(tt.request); err != nil || len(log.all()) != 2 {
				t.Errorf("%v, log a minute later %q, want a second line", err, log.all())
			}
			e.Clock.Advance(time.Hour)
			if strings.Contains(ready(), "trusted_proxies") {
				t.Errorf("checks an hour later %q", ready())
			}
		})
	}
}

func TestTrustedProxy_WrongHeaderIsReported(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		headers          []string
		forwarded, warns bool
	}{
		{nil, false, false},
		{[]string{"X-Real-IP", "192.0.2.1"}, false, true},
		{[]string{"X-Real-IP", "192.0.2.1", "X-Forwarded-For", "192.0.2.1"}, false, false},
		{[]string{"Forwarded", "for=192.0.2.1"}, false, true},
		{[]string{"Forwarded", "for=192.0.2.1"}, true, false},
		{[]string{"X-Forwarded-For", "192.0.2.1"}, true, true},
	} {
		e := apitest.Start(t, func(c *authapi.Config) {
			apitest.TrustLoopback(c)
			c.Forwarded = tt.forwarded
		})
		e.Want(e.Visit(tt.headers...), 200, "")
		if body := e.Do("GET", "/readyz?verbose", "").Body; strings.Contains(body, "forwarded_header") != tt.warns {
			t.Errorf("%+v: /readyz says %s", tt, body)
		}
	}
}
