package admin

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/node/config"
	"sluice/node/privilege"
	"sluice/node/secret"
)

func accessOf(t *testing.T, c config.AdminConfig) *Access {
	t.Helper()
	a, err := NewAccess(c, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// adminRoles is what each route asks for, a second time: a new route is decided on, and a changed one is noticed.
var adminRoles = map[string]privilege.Role{
	"GET /livez":   privilege.Open,
	"GET /readyz":  privilege.Open,
	"GET /metrics": privilege.Open,

	"GET /console/":                                privilege.Open,
	"GET /console/session":                         privilege.Open,
	"POST /console/session":                        privilege.Open,
	"DELETE /console/session":                      privilege.Open,
	"POST /v1/console/links":                       privilege.Read,
	"GET /v1/figures":                              privilege.Read,
	"POST /v1/why":                                 privilege.Read,
	"GET /v1/organizations/{organization}":         privilege.Read,
	"GET /v1/organizations/{organization}/members": privilege.Read,

	"/v1/":                                              privilege.Read,
	"GET /v1/cluster":                                   privilege.Read,
	"POST /v1/cluster/remove":                           privilege.Operate,
	"POST /v1/cluster/transfer-leader":                  privilege.Operate,
	"POST /v1/cluster/rotate-signing-key":               privilege.Operate,
	"POST /v1/cluster/promote":                          privilege.Operate,
	"POST /v1/cluster/demote":                           privilege.Operate,
	"GET /v1/cluster/keyring":                           privilege.Read,
	"POST /v1/cluster/keyring/install":                  privilege.Operate,
	"POST /v1/cluster/keyring/use":                      privilege.Operate,
	"POST /v1/cluster/keyring/remove":                   privilege.Operate,
	"GET /v1/limits/explain":                            privilege.Read,
	"POST /v1/limits/explain":                           privilege.Read,
	"POST /v1/limits/reset":                             privilege.Operate,
	"GET /v1/settings":                                  privilege.Read,
	"GET /v1/settings/versions":                         privilege.Read,
	"GET /v1/settings/versions/{version}":               privilege.Read,
	"POST /v1/settings/check":                           privilege.Read,
	"PUT /v1/settings":                                  privilege.Operate,
	"POST /v1/settings/rollback":                        privilege.Operate,
	"GET /v1/users":                                     privilege.Read,
	"POST /v1/users":                                    privilege.Operate,
	"GET /v1/users/{user}":                              privilege.Read,
	"GET /v1/users/{user}/sessions":                     privilege.Read,
	"POST /v1/sessions/{session}/end":                   privilege.Operate,
	"GET /v1/organizations":                             privilege.Read,
	"POST /v1/organizations/{organization}/revoke-keys": privilege.Operate,
	"GET /v1/keys":                                      privilege.Read,
	"GET /v1/keys/{key}":                                privilege.Read,
	"POST /v1/keys":                                     privilege.Operate,
	"POST /v1/keys/verify":                              privilege.Read,
	"POST /v1/keys/{key}/enable":                        privilege.Operate,
	"POST /v1/keys/{key}/disable":                       privilege.Operate,
	"POST /v1/keys/{key}/rotate":                        privilege.Operate,
	"POST /v1/keys/{key}/revoke":                        privilege.Operate,
	"POST /v1/keys/{key}/limit":                         privilege.Operate,
	"POST /v1/tokens/check":                             privilege.Read,
	"POST /v1/tokens/revoke":                            privilege.Operate,
	"GET /v1/tokens/revoked":                            privilege.Read,
	"POST /v1/users/{user}/disable":                     privilege.Operate,
	"POST /v1/users/{user}/enable":                      privilege.Operate,
	"POST /v1/users/{user}/password":                    privilege.Operate,
	"POST /v1/users/{user}/reset-code":                  privilege.Operate,
	"POST /v1/organizations/{organization}/plan":        privilege.Operate,
	"GET /v1/audit":                                     privilege.Read,
	"GET /v1/usage":                                     privilege.Read,
	"GET /v1/usage/top":                                 privilege.Read,
	"GET /v1/secrets":                                   privilege.Read,
	"POST /v1/secrets/rotate":                           privilege.Operate,
	"GET /v1/contents":                                  privilege.Read,
	"GET /v1/debug":                                     privilege.Operate,
	"GET /v1/backup":                                    privilege.Operate,
	"POST /v1/restore":                                  privilege.Operate,
	"GET /v1/export":                                    privilege.Operate,
	"POST /v1/import":                                   privilege.Operate,
	"GET /debug/pprof/":                                 privilege.Operate,
	"GET /debug/pprof/cmdline":                          privilege.Operate,
	"GET /debug/pprof/profile":                          privilege.Operate,
	"GET /debug/pprof/symbol":                           privilege.Operate,
	"GET /debug/pprof/trace":                            privilege.Operate,
}

func TestAdminRoutes_EachWithEachRole(t *testing.T) {
	t.Parallel()
	read, operate := secret.New(), secret.New()
	a := &Server{log: slog.New(slog.DiscardHandler), access: accessOf(t, config.AdminConfig{LocalRole: "none", ReadToken: secret.Secret(read), Token: secret.Secret(operate)})}
	routes := a.routes()
	seen := map[string]bool{}
	for i := range routes {
		if want, ok := adminRoles[routes[i].pattern]; !ok || want != routes[i].role {
			t.Errorf("%s asks for %s, want %s (decided on: %t)", routes[i].pattern, routes[i].role, want, ok)
		}
		seen[routes[i].pattern] = true
		routes[i].handler = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) })
	}
	for pattern := range adminRoles {
		if !seen[pattern] {
			t.Errorf("%s is not served", pattern)
		}
	}
	mux := http.NewServeMux()
	a.serveRoutes(mux, routes)
	foreign, answer := httptest.NewRequest("POST", "/v1/restore", nil), httptest.NewRecorder()
	foreign.Header = http.Header{"Authorization": {"Bearer " + operate}, "Origin": {"https://other.example"}}
	if mux.ServeHTTP(answer, foreign); answer.Code != http.StatusForbidden {
		t.Errorf("a change from another origin: %d", answer.Code)
	}
	for _, route := range routes {
		method, path, ok := strings.Cut(route.pattern, " ")
		if !ok {
			method, path = "PATCH", route.pattern+"nothing"
		}
		path = strings.NewReplacer("{user}", "anna", "{organization}", "org_1", "{session}", "ses_1", "{key}", "key_1", "{version}", "1").Replace(path)
		for _, caller := range []struct {
			token string
			role  privilege.Role
		}{{"", privilege.Open}, {secret.New(), -1}, {read, privilege.Read}, {operate, privilege.Operate}} {
			r := httptest.NewRequest(method, path, nil)
			r.RemoteAddr = "127.0.0.1:5"
			if caller.token != "" {
				r.Header.Set("Authorization", "Bearer "+caller.token)
			}
			w := httptest.NewRecorder()
			mux.ServeHTTP(w, r)
			want := http.StatusNoContent
			switch {
			case route.role == privilege.Open:
			case caller.role <= privilege.Open:
				want = http.StatusUnauthorized
			case caller.role < route.role:
				want = http.StatusForbidden
			}
			if w.Code != want {
				t.Errorf("%s %s as %s: %d %s, want %d", method, path, caller.role, w.Code, w.Body, want)
			}
		}
	}
	for i, name := range refusalNames {
		if a.access.refused[i].Load() == 0 {
			t.Errorf("no refusal %s was counted", name)
		}
	}
}

func TestAdminAccess_LocalRole(t *testing.T) {
	t.Parallel()
	token := secret.New()
	for _, test := range []struct {
		local, path string
		socket      bool
		header      string
		want        int
	}{
		{"operate", "127.0.0.1:5", false, "Sluice-Operator", 0},
		{"operate", "127.0.0.1:5", false, "", 403},
		{"read", "127.0.0.1:5", false, "Sluice-Operator", 403},
		{"none", "127.0.0.1:5", false, "", 401},
		{"none", "127.0.0.1:5", false, "Authorization", 0},
		{"operate", "@", true, "", 0},
		{"read", "@", true, "", 403},
		{"none", "@", true, "", 401},
		{"operate", "@", true, "X-Forwarded-For", 401},
		{"operate", "@", false, "", 401},
	} {
		a := accessOf(t, config.AdminConfig{LocalRole: test.local, Token: secret.Secret(token)})
		r := httptest.NewRequest(http.MethodPost, "http://localhost/v1/thing", nil)
		r.RemoteAddr = test.path
		if test.socket {
			r = r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey, net.Addr(&net.UnixAddr{Name: "/run/a", Net: "unix"})))
		}
		switch test.header {
		case "":
		case OperatorHeader:
			r.Header.Set(test.header, "1")
		default:
			r.Header.Set(test.header, "Bearer "+token)
		}
		got := 0
		if p := a.check(r, privilege.Operate); p != nil {
			got = p.Status
		}
		if got != test.want {
			t.Errorf("%+v: got %d", test, got)
		}
	}
}

// Two tokens hold while one takes the place of the other.
func TestAdminAccess_TokensAreReplaced(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "tokens")
	old, fresh, third := secret.New(), secret.New(), secret.New()
	write := func(lines ...string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(old)
	cfg := config.AdminConfig{TokenFile: file, ReadToken: secret.Secret(third)}
	a := accessOf(t, cfg)
	write(fresh, "", old)
	if err := a.Load(cfg); err != nil {
		t.Fatal(err)
	}
	if a.tokenOf(old).Role != privilege.Operate || a.tokenOf(fresh).Role != privilege.Operate || a.tokenOf(third).Role != privilege.Read {
		t.Error("not both tokens hold")
	}
	if token, err := cfg.BearerToken(); token != fresh || err != nil {
		t.Errorf("commands do not present the first one: %v", err)
	}
	write(fresh, "cut")
	if err := a.Load(cfg); !errors.Is(err, secret.ErrWeakSecret) || strings.Contains(err.Error(), fresh) {
		t.Errorf("a weak token: %v", err)
	}
	if a.tokenOf(old).Role != privilege.Operate {
		t.Error("a file that cannot be used took the tokens away")
	}
	write(fresh)
	if err := a.Load(cfg); err != nil || a.tokenOf(old).Role != privilege.Open || a.tokenOf(fresh).Role != privilege.Operate {
		t.Errorf("the old token lives: %v", err)
	}
}

// Many refusals make few lines.
func TestAdminAccess_RefusalsAreLogged(t *testing.T) {
	t.Parallel()
	var log bytes.Buffer
	a, err := NewAccess(config.AdminConfig{LocalRole: "none"}, slog.New(slog.NewJSONHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	now := time.Unix(1000, 0)
	a.nowFunc = func() time.Time { return now }
	r := httptest.NewRequest(http.MethodGet, "/v1/cluster?x=private", nil)
	r.Header.Set("Authorization", "Bearer private")
	for range 50 {
		if a.check(r, privilege.Read) == nil {
			t.Fatal("let in")
		}
	}
	now = now.Add(refusedLogEvery)
	a.check(r, privilege.Read)
	if text := log.String(); strings.Count(text, "\n") != 2 || !strings.Contains(text, `"refused_before":49`) || strings.Contains(text, "private") {
		t.Errorf("log: %s", text)
	}
	if n := a.refused[refusedToken].Load(); n != 51 {
		t.Errorf("counted %d", n)
	}
}

func TestListenSocket(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "admin.sock")
	ln, err := listenSocket(path, 0o660)
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Lstat(path); err != nil || info.Mode().Perm() != 0o660 {
		t.Errorf("mode: %v, %v", info.Mode(), err)
	}
	if other, err := listenSocket(path, 0o600); !errors.Is(err, errSocketInUse) {
		t.Errorf("a socket that is served was taken: %v, %v", other, err)
	}
	// What a process that was killed leaves behind.
	ln.(*net.UnixListener).SetUnlinkOnClose(false)
	if err := ln.Close(); err != nil {
		t.Fatal(err)
	}
	if ln, err = listenSocket(path, 0o600); err != nil {
		t.Fatalf("after a crash: %v", err)
	}
	if info, err := os.Lstat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("mode: %v, %v", info.Mode(), err)
	}
	if err := ln.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Lstat(path); !os.IsNotExist(err) {
		t.Errorf("the socket stays after its listener: %v", err)
	}
	if err := os.WriteFile(path, []byte("somebody's"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := listenSocket(path, 0o600); err == nil || !strings.Contains(err.Error(), "not a socket") {
		t.Errorf("over a file: %v", err)
	}
	if text, err := os.ReadFile(path); string(text) != "somebody's" {
		t.Errorf("the file is gone: %v", err)
	}
}

func TestAdminRoutes_AreWhatTokensMayName(t *testing.T) {
	t.Parallel()
	var patterns []string
	for _, route := range (&Server{}).routes() {
		patterns = append(patterns, route.pattern)
	}
	if got := privilege.Calls(); !slices.Equal(got, patterns) {
		t.Errorf("the configuration knows the calls\n%q\nand the listener serves\n%q", got, patterns)
	}
}
