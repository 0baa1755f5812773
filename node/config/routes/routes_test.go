package routes_test

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode"

	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/node/base/finding"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/config/routes"
	"sluice/node/secret"
)

// minimal is the shortest valid configuration, except for the secrets.
const minimal = `initial_members = ["127.0.0.1:7100"]
peer.listen = "127.0.0.1:7100"
`

func write(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "node.toml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func load(path string) (config.Config, error) {
	return config.Load(path, []string{"SLUICE_SECRETS__CLUSTER=" + secret.New(), "SLUICE_SECRETS__KEY=" + secret.New()})
}

// checkPath returns a route with this path, and what the Checker finds wrong with the path.
func checkPath(path string, kept bool) (list []routes.Entry, problems string) {
	list = []routes.Entry{{Path: path, Rules: []routes.Rule{{Methods: []string{"*"}, Cost: 1}}}}
	checker := routes.Checker{
		Routes: list, Kept: kept,
		Fail: func(key, format string, args ...any) {
			if key == "routes[0].path" {
				problems += fmt.Sprintf(format, args...)
			}
		},
		Between: func(string, tomlfile.Duration, tomlfile.Duration, tomlfile.Duration) {},
		Count:   func(string, int64, int64, int64) {},
		Words:   func(string, []string, []string) {},
	}
	checker.Check()
	return list, problems
}

// TestRoutes_Gateway reads a route with every setting and one with none, as the API gets them.
func TestRoutes_Gateway(t *testing.T) {
	t.Parallel()
	up := httptest.NewTLSServer(nil)
	up.Close()
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: up.Certificate().Raw})
	path := write(t, minimal+`
[[routes]]
name = "all"
path = "/all"
upstreams = ["https://a:1/v1", "https://b"]
upstream_ca_file = "ca.pem"
strip_prefix = true
preserve_host = true
sticky = true
credentials = ["x-api-key"]
connect_timeout = "1s"
timeout = "2s"
idle_timeout = "3s"
max_body_bytes = 4
max_answer_bytes = 5
max_requests = 6
retries = 0
max_fails = 7
eject_time = "8s"
websocket = true
websocket_idle_timeout = "9s"
max_websockets = 10
cors = { origins = ["https://app.example"], headers = ["X-A"], expose = ["X-B"], credentials = true, max_age = "11s" }
rules = [{ methods = ["GET"] }]
[[routes]]
path = "/none"
upstream = "http://a"
timeout = "2s"
rules = [{ methods = ["*"], anonymous = true }]
`)
	if err := os.WriteFile(filepath.Join(filepath.Dir(path), "ca.pem"), certificate, 0o600); err != nil {
		t.Fatal(err)
	}
	cfg, err := load(path)
	if err != nil {
		t.Fatal(err)
	}
	got, err := routes.Load(cfg.Routes)
	if err != nil {
		t.Fatal(err)
	}
	pool := got[0].UpstreamCA
	if pool == nil || got[1].UpstreamCA != nil {
		t.Fatalf("authorities %v and %v", pool, got[1].UpstreamCA)
	}
	if _, err := up.Certificate().Verify(x509.VerifyOptions{Roots: pool, DNSName: "example.com"}); err != nil {
		t.Errorf("the authority does not vouch: %v", err)
	}
	got[0].UpstreamCA = nil
	want := []route.Route{{
		Name: "all", PathPrefix: "/all", Upstreams: []string{"https://a:1/v1", "https://b"}, StripPrefix: true,
		Credentials: []string{"x-api-key"}, PreserveHost: true, Sticky: true, IncludeUsageByPath: true,
		ConnectTimeout: time.Second, Timeout: 2 * time.Second, IdleTimeout: 3 * time.Second, MaxBodyBytes: 4, MaxAnswerBytes: 5, MaxRequests: 6,
		Retries: -1, MaxFails: 7, EjectTime: 8 * time.Second, WebSocket: true, WebSocketIdleTimeout: 9 * time.Second, MaxWebSockets: 10,
		CORS: &route.RouteCORS{
			CORSConfig: web.CORSConfig{Origins: []string{"https://app.example"}, MaxAge: 11 * time.Second},
			Headers:    []string{"X-A"}, Expose: []string{"X-B"}, Credentials: true,
		},
		Rules: []route.RouteRule{{Methods: []string{"GET"}, Scopes: []string{}, Cost: 1}},
	}, {
		Name: "none", PathPrefix: "/none", Upstream: "http://a", Upstreams: []string{}, Credentials: []string{}, IncludeUsageByPath: true,
		ConnectTimeout: 5 * time.Second, Timeout: 2 * time.Second, IdleTimeout: 2 * time.Second, MaxBodyBytes: 1 << 20, MaxRequests: 1024,
		Retries: 2, MaxFails: 3, EjectTime: 10 * time.Second, WebSocketIdleTimeout: 5 * time.Minute, MaxWebSockets: 1000,
		Rules: []route.RouteRule{{Methods: []string{"*"}, Scopes: []string{}, Anonymous: true, Cost: 1}},
	}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got\n%+v\nwant\n%+v", got, want)
	}
	if err := os.WriteFile(filepath.Join(filepath.Dir(path), "ca.pem"), []byte("nothing"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := load(path); err == nil {
		t.Error("a file without a certificate was taken")
	}
}

// TestRoutes_Paths has what people write as a route's path, and the hint that they get.
func TestRoutes_Paths(t *testing.T) {
	t.Parallel()
	for path, want := range map[string]string{
		"/": "", "/api/v1/triggers": "", "/caf%C3%A9": "", "/caf%c3%a9/x": "", "/my%20files": "", "/a~b.c_d-e": "", "/orders:cancel": "",
		"/$metadata": "", "/Products(1)": "", "/@ann": "", "/a,b+c=d&e!'": "",
		"/café":                  "write 'é' as %C3%A9",
		"/cafe\u0301":            "as %CC%81",
		"/orders\u00a0":          "a space (U+00A0) at its end",
		"/orders ":               "a space (U+0020) at its end",
		"/my files":              "write it as %20",
		"/a\u2013b":              "U+2013 is in it",
		"/a\u200bb":              "U+200B is in it",
		"/a\ufeff":               "U+FEFF is in it",
		"/a\tb":                  "U+0009 is in it",
		"orders":                 "with a slash at its beginning",
		"https://a.example/b":    "the host has a separate setting",
		"/a/":                    "without a slash at its end",
		"/a//b":                  "an empty segment",
		"/a/../b":                "an empty segment",
		"/a?b=1":                 "ends before a '?'",
		"/a;b":                   "';' cannot be in it",
		"/%61dmin":               "write %61 as 'a'",
		"/a%2Fb":                 "%2F cannot be in it",
		"/100%":                  "two hexadecimal digits",
		"/caf%E9":                "not UTF-8",
		"/users/{id}":            "",
		"/users/{id}.json":       `write "/users"`,
		"/users/{}":              `write "/users"`,
		"/users/{id}/{rest...}":  `write "/users/{id}"`,
		"/users/:id/orders":      `write "/users"`,
		"/users/<int:id>":        `write "/users"`,
		"/users/[id]":            `write "/users"`,
		`/users/(\d+)`:           `write "/users"`,
		"/users/.*":              `write "/users"`,
		"/users/**":              `write "/users"`,
		"/flights/:from-:to":     `write "/flights"`,
		"/users/%7Bid%7D":        `write "/users"`,
		"/users(/.*)?":           `write "/users"`,
		"/users(/|$)":            `write "/users"`,
		"/users/$":               `write "/users"`,
		"^/users":                `write "/users"`,
		"^/users$":               `write "/users"`,
		"/(users|orders)/[0-9]+": `write "/"`,
		".*":                     `write "/"`,
	} {
		_, got := checkPath(path, false)
		if want == "" && got != "" || !strings.Contains(got, want) {
			t.Errorf("%q: %q, want %q", path, got, want)
		}
	}
}

// TestRoutes_PathsThatPassAreTaken holds the check of a configuration against what the API makes of it: what passes starts.
func TestRoutes_PathsThatPassAreTaken(t *testing.T) {
	t.Parallel()
	limits := policy.DefaultLimits()
	passed := 0
	try := func(text string) {
		t.Helper()
		for _, path := range []string{"/" + text, "/a" + text, "/a" + text + "b", "/a/" + text + "/b", text} {
			for _, kept := range []bool{false, true} {
				list, problems := checkPath(path, kept)
				if problems != "" {
					continue
				}
				passed++
				if err := policy.CheckPolicies(limits, routes.API(list)); err != nil {
					t.Errorf("the check takes %q, and the API does not: %v", path, err)
				}
			}
		}
	}
	for b := range 256 {
		try(string([]byte{byte(b)}))
		try(fmt.Sprintf("%%%02x", b))
		try(fmt.Sprintf("%%C3%%%02X", b))
	}
	for _, table := range []*unicode.RangeTable{unicode.White_Space, unicode.Dash, unicode.Cf, unicode.Latin, unicode.Greek, unicode.Mn} {
		for _, r := range table.R16 {
			try(string(rune(r.Lo)))
			try(string(rune(r.Hi)))
		}
	}
	for _, text := range []string{"", "/", "//", ".", "..", "...", "%", "%2", "%zz", "😀", "%F0%9F%98%80", "{id}", "^", "$"} {
		try(text)
	}
	if passed < 100 {
		t.Errorf("only %d paths passed", passed)
	}
}

// TestRoutes_Notes has routes that work and may surprise.
func TestRoutes_Notes(t *testing.T) {
	t.Parallel()
	const rules = "upstream = \"http://127.0.0.1:1\"\nrules = [{ methods = [\"*\"] }]\n"
	for _, test := range []struct {
		name, text string
		want       []string // one of each note
	}{
		{"nothing to say", "[[routes]]\npath = \"/orders\"\n" + rules, nil},
		{"hidden paths", "[[routes]]\npath = \"/\"\n" + rules, []string{"/api/v1/auth, /api/v1/organizations", "hides Sluice's endpoints at /api/v1/balances, "}},
		{"hidden calls", "[[routes]]\npath = \"/api/v1/holds\"\n" + rules, []string{"at /api/v1/holds/{id}/settle, /api/v1/holds/{id}/renew:"}},
		{"some of them", "[[routes]]\npath = \"/oauth2\"\nrules = [{ methods = [\"*\"] }]\n[[routes]]\npath = \"/.well-known\"\n" + rules,
			[]string{"below /.well-known/jwks.json, /.well-known/oauth-authorization-server:", "endpoints at /.well-known/openid-configuration"}},
		{"other hosts", "api_hosts = [\"auth.example\"]\n[[routes]]\npath = \"/\"\n" + rules + "[[routes]]\nhost = \"shop.example\"\npath = \"/api/v1/organizations\"\n" + rules, nil},
		{"the same host", "api_hosts = [\"auth.example\"]\n[[routes]]\nhost = \"auth.example\"\npath = \"/api\"\n" + rules,
			[]string{"remove auth.example from api_hosts"}},
		{"forward auth by host", "[[routes]]\nhost = \"shop.example\"\npath = \"/\"\nrules = [{ methods = [\"*\"] }]\n", nil},
		{"Sluice's path", "api_hosts = [\"auth.example\", \"localhost\"]\n[[routes]]\npath = \"/openapi.json\"\n" + rules,
			[]string{"never gets requests for Sluice's own endpoints at /openapi.json on auth.example, localhost, "}},
		{"a path that yields elsewhere", "api_hosts = [\"auth.example\"]\n[[routes]]\nhost = \"auth.example\"\npath = \"/api/v1/balances\"\n" + rules,
			[]string{"at /api/v1/balances on auth.example, "}},
		{"a path that never yields", "[[routes]]\npath = \"/api/v1/keys/verify\"\n" + rules, []string{"at /api/v1/keys/verify on any host, "}},
		{"case alone", "[[routes]]\npath = \"/shop\"\n" + rules + "[[routes]]\npath = \"/Shop\"\n" + rules, []string{"set case_sensitive"}},
		{"case that counts", "[[routes]]\npath = \"/shop\"\n" + rules + "[[routes]]\npath = \"/Shop\"\ncase_sensitive = true\n" + rules, nil},
	} {
		cfg, err := load(write(t, strings.Replace(test.text, "[[", minimal+"[[", 1)))
		if err != nil {
			t.Errorf("%s: %v", test.name, err)
			continue
		}
		notes := finding.Texts(routes.Findings(cfg.Routes, cfg.APIHosts))
		if len(notes) != len(test.want) {
			t.Errorf("%s: %q, want %d", test.name, notes, len(test.want))
			continue
		}
		for i, want := range test.want {
			if !strings.Contains(notes[i], want) {
				t.Errorf("%s: %q, want %q", test.name, notes[i], want)
			}
		}
	}
}

func TestRoutes_ConsoleNotes(t *testing.T) {
	t.Parallel()
	const route = "[[routes]]\npath = \"/app\"\nupstream = \"http://127.0.0.1:1\"\nrules = [{ methods = [\"*\"]"
	const keys, open, listed = route + " }]\n", route + ", anonymous = true }]\n", "api_hosts = [\"a.example\"]\n"
	for text, want := range map[string]bool{
		keys: true, listed + open: true, listed + keys: false, listed + open + "host = \"b.example\"\n": false,
		open + "[console]\npublic = false\n": false, open + "[console]\nhost = \"c.example\"\n": false,
	} {
		cfg, err := load(write(t, strings.Replace(text, "[[", minimal+"[[", 1)))
		if err != nil {
			t.Fatal(err)
		}
		if notes := fmt.Sprint(config.Check(config.Inputs{Live: &config.LiveSettings{Config: cfg}})); strings.Contains(notes, "console.host") != want {
			t.Errorf("%s: got the notes %q, want one on the console: %v", text, notes, want)
		}
	}
}
