package adminhttp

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
	"strings"
	"testing"
	"time"

	"sluice/node/adminapi"
	"sluice/node/base/tomlfile"
	"sluice/node/config/trust"
	"sluice/node/secret"
)

func accessOf(t *testing.T, c trust.AdminConfig) *Access {
	t.Helper()
	a, err := NewAccess(c, nil, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// adminRoles is what each route asks for, a second time: a new route is decided on, and a changed one is noticed.
var adminRoles = map[string]adminapi.Role{
	"GET /livez":   adminapi.Open,
	"GET /readyz":  adminapi.Open,
	"GET /metrics": adminapi.Open,

	"GET /openapi.json": adminapi.Open,

	"POST /v1/organizations/{organization}/seller":                adminapi.Operate,
	"POST /v1/organizations/{organization}/disable":               adminapi.Operate,
	"POST /v1/organizations/{organization}/enable":                adminapi.Operate,
	"POST /v1/organizations/{organization}/overrides":             adminapi.Operate,
	"GET /v1/organizations/{organization}/owners":                 adminapi.Read,
	"GET /v1/organizations/{organization}/owners/{owner}":         adminapi.Read,
	"POST /v1/organizations/{organization}/owners/{owner}":        adminapi.Operate,
	"POST /v1/organizations/{organization}/owners/{owner}/delete": adminapi.Operate,

	"POST /v1/organizations":                                            adminapi.Operate,
	"POST /v1/organizations/{organization}":                             adminapi.Operate,
	"POST /v1/organizations/{organization}/transfer":                    adminapi.Operate,
	"POST /v1/organizations/{organization}/delete":                      adminapi.Operate,
	"POST /v1/organizations/{organization}/members":                     adminapi.Operate,
	"POST /v1/organizations/{organization}/members/{user}":              adminapi.Operate,
	"POST /v1/organizations/{organization}/members/{user}/remove":       adminapi.Operate,
	"GET /v1/organizations/{organization}/invitations":                  adminapi.Read,
	"POST /v1/organizations/{organization}/invitations/{user}/withdraw": adminapi.Operate,
	"GET /v1/organizations/{organization}/key-stats":                    adminapi.Read,
	"POST /v1/keys/{key}":                                               adminapi.Operate,
	"POST /v1/users/{user}/delete":                                      adminapi.Operate,

	"GET /v1/balances":                                  adminapi.Read,
	"POST /v1/balances":                                 adminapi.Operate,
	"GET /v1/balances/{balance}":                        adminapi.Read,
	"POST /v1/balances/{balance}":                       adminapi.Operate,
	"POST /v1/balances/{balance}/delete":                adminapi.Operate,
	"GET /v1/balances/{balance}/entries":                adminapi.Read,
	"POST /v1/balances/{balance}/grants":                adminapi.Operate,
	"POST /v1/balances/{balance}/grants/{grant}/revoke": adminapi.Operate,
	"POST /v1/balances/{balance}/clear":                 adminapi.Operate,

	"GET /console/":                                adminapi.Open,
	"GET /console/session":                         adminapi.Open,
	"POST /console/session":                        adminapi.Open,
	"DELETE /console/session":                      adminapi.Open,
	"POST /v1/console/links":                       adminapi.Read,
	"GET /v1/figures":                              adminapi.Read,
	"GET /v1/requests":                             adminapi.Read,
	"POST /v1/probes/begin":                        adminapi.Read,
	"POST /v1/probes/end":                          adminapi.Read,
	"POST /v1/why":                                 adminapi.Read,
	"GET /v1/organizations/{organization}":         adminapi.Read,
	"GET /v1/organizations/{organization}/members": adminapi.Read,

	"/v1/":                                              adminapi.Read,
	"GET /v1/cluster":                                   adminapi.Read,
	"POST /v1/cluster/remove":                           adminapi.Operate,
	"POST /v1/cluster/transfer-leader":                  adminapi.Operate,
	"POST /v1/cluster/rotate-signing-key":               adminapi.Operate,
	"POST /v1/cluster/promote":                          adminapi.Operate,
	"POST /v1/cluster/demote":                           adminapi.Operate,
	"GET /v1/cluster/keyring":                           adminapi.Read,
	"POST /v1/cluster/keyring/install":                  adminapi.Operate,
	"POST /v1/cluster/keyring/use":                      adminapi.Operate,
	"POST /v1/cluster/keyring/remove":                   adminapi.Operate,
	"GET /v1/limits/explain":                            adminapi.Read,
	"POST /v1/limits/explain":                           adminapi.Read,
	"POST /v1/limits/reset":                             adminapi.Operate,
	"POST /v1/limits/restore":                           adminapi.Operate,
	"POST /v1/certificates/renew":                       adminapi.Operate,
	"POST /v1/mail/test":                                adminapi.Operate,
	"POST /v1/limits/free":                              adminapi.Operate,
	"GET /v1/settings":                                  adminapi.Read,
	"GET /v1/settings/versions":                         adminapi.Read,
	"GET /v1/settings/versions/{version}":               adminapi.Read,
	"POST /v1/settings/self-service/preview":            adminapi.Read,
	"POST /v1/settings/check":                           adminapi.Read,
	"PUT /v1/settings":                                  adminapi.Operate,
	"POST /v1/settings/rollback":                        adminapi.Operate,
	"GET /v1/users":                                     adminapi.Read,
	"POST /v1/users":                                    adminapi.Operate,
	"GET /v1/users/{user}":                              adminapi.Read,
	"GET /v1/users/{user}/sessions":                     adminapi.Read,
	"POST /v1/sessions/{session}/end":                   adminapi.Operate,
	"GET /v1/organizations":                             adminapi.Read,
	"POST /v1/organizations/{organization}/revoke-keys": adminapi.Operate,
	"GET /v1/keys":                                      adminapi.Read,
	"GET /v1/keys/{key}":                                adminapi.Read,
	"POST /v1/keys":                                     adminapi.Operate,
	"POST /v1/keys/verify":                              adminapi.Read,
	"POST /v1/keys/{key}/enable":                        adminapi.Operate,
	"POST /v1/keys/{key}/disable":                       adminapi.Operate,
	"POST /v1/keys/{key}/restore":                       adminapi.Operate,
	"POST /v1/keys/{key}/reinstate":                     adminapi.Operate,
	"POST /v1/keys/{key}/rotate":                        adminapi.Operate,
	"POST /v1/keys/{key}/revoke":                        adminapi.Operate,
	"POST /v1/keys/{key}/limit":                         adminapi.Operate,
	"POST /v1/tokens/check":                             adminapi.Read,
	"POST /v1/tokens/revoke":                            adminapi.Operate,
	"GET /v1/tokens/revoked":                            adminapi.Read,
	"GET /v1/blocks":                                    adminapi.Read,
	"POST /v1/blocks":                                   adminapi.Operate,
	"POST /v1/blocks/add-many":                          adminapi.Operate,
	"POST /v1/blocks/remove-many":                       adminapi.Operate,
	"POST /v1/blocks/remove":                            adminapi.Operate,
	"GET /v1/webhooks":                                  adminapi.Read,
	"POST /v1/webhooks/skip":                            adminapi.Operate,
	"POST /v1/webhooks/test":                            adminapi.Operate,
	"POST /v1/users/{user}/disable":                     adminapi.Operate,
	"POST /v1/users/{user}/enable":                      adminapi.Operate,
	"POST /v1/users/{user}/password":                    adminapi.Operate,
	"POST /v1/users/{user}/email":                       adminapi.Operate,
	"POST /v1/users/{user}/reset-code":                  adminapi.Operate,
	"POST /v1/organizations/{organization}/plan":        adminapi.Operate,
	"GET /v1/audit":                                     adminapi.Read,
	"GET /v1/usage":                                     adminapi.Read,
	"GET /v1/usage/periods":                             adminapi.Read,
	"GET /v1/usage/top":                                 adminapi.Read,
	"GET /v1/secrets":                                   adminapi.Read,
	"POST /v1/secrets/rotate":                           adminapi.Operate,
	"GET /v1/contents":                                  adminapi.Read,
	"GET /v1/debug":                                     adminapi.Operate,
	"GET /v1/backup":                                    adminapi.Operate,
	"POST /v1/restore":                                  adminapi.Operate,
	"GET /v1/export":                                    adminapi.Operate,
	"POST /v1/import":                                   adminapi.Operate,
	"GET /debug/pprof/":                                 adminapi.Operate,
	"GET /debug/pprof/cmdline":                          adminapi.Operate,
	"GET /debug/pprof/profile":                          adminapi.Operate,
	"GET /debug/pprof/symbol":                           adminapi.Operate,
	"GET /debug/pprof/trace":                            adminapi.Operate,

	"POST /v1/organizations/{organization}/reinstate-keys": adminapi.Operate,
}

func TestAdminRoutes_EachWithEachRole(t *testing.T) {
	t.Parallel()
	read, operate := secret.New(), secret.New()
	a := accessOf(t, trust.AdminConfig{LocalRole: "none", ReadToken: tomlfile.Secret(read), Token: tomlfile.Secret(operate)})
	var routes []Endpoint
	seen := map[string]bool{}
	for _, e := range adminapi.Endpoints() {
		if want, ok := adminRoles[e.Pattern]; !ok || want != e.Role {
			t.Errorf("%s asks for %s, want %s (decided on: %t)", e.Pattern, e.Role, want, ok)
		}
		seen[e.Pattern] = true
		routes = append(routes, Endpoint{e, func(w http.ResponseWriter, _ *http.Request) error {
			w.WriteHeader(http.StatusNoContent)
			return nil
		}})
	}
	for pattern := range adminRoles {
		if !seen[pattern] {
			t.Errorf("%s is not declared", pattern)
		}
	}
	mux := NewMux(a, slog.New(slog.DiscardHandler), routes)
	foreign, answer := httptest.NewRequest("POST", "/v1/restore", nil), httptest.NewRecorder()
	foreign.Header = http.Header{"Authorization": {"Bearer " + operate}, "Origin": {"https://other.example"}}
	if mux.ServeHTTP(answer, foreign); answer.Code != http.StatusForbidden {
		t.Errorf("a change from another origin: %d", answer.Code)
	}
	for _, route := range routes {
		method, path, ok := strings.Cut(route.Pattern, " ")
		if !ok {
			method, path = "PATCH", route.Pattern+"nothing"
		}
		path = strings.NewReplacer("{user}", "anna", "{organization}", "org_1", "{session}", "ses_1", "{key}", "key_1", "{version}", "1").Replace(path)
		for _, caller := range []struct {
			token string
			role  adminapi.Role
		}{{"", adminapi.Open}, {secret.New(), -1}, {read, adminapi.Read}, {operate, adminapi.Operate}} {
			r := httptest.NewRequest(method, path, nil)
			r.RemoteAddr = "127.0.0.1:5"
			if caller.token != "" {
				r.Header.Set("Authorization", "Bearer "+caller.token)
			}
			w := httptest.NewRecorder()
			mux.ServeHTTP(w, r)
			want := http.StatusNoContent
			switch {
			case route.Role == adminapi.Open:
			case caller.role <= adminapi.Open:
				want = http.StatusUnauthorized
			case caller.role < route.Role:
				want = http.StatusForbidden
			}
			if w.Code != want {
				t.Errorf("%s %s as %s: %d %s, want %d", method, path, caller.role, w.Code, w.Body, want)
			}
		}
	}
	for i, name := range refusalNames {
		if a.refused[i].Load() == 0 {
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
		a := accessOf(t, trust.AdminConfig{LocalRole: test.local, Token: tomlfile.Secret(token)})
		r := httptest.NewRequest(http.MethodPost, "http://localhost/v1/thing", nil)
		r.RemoteAddr = test.path
		if test.socket {
			r = r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey, net.Addr(&net.UnixAddr{Name: "/run/a", Net: "unix"})))
		}
		switch test.header {
		case "":
		case adminapi.OperatorHeader:
			r.Header.Set(test.header, "1")
		default:
			r.Header.Set(test.header, "Bearer "+token)
		}
		got := 0
		if p := a.check(r, adminapi.Operate); p != nil {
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
	cfg := trust.AdminConfig{TokenFile: file, ReadToken: tomlfile.Secret(third)}
	a := accessOf(t, cfg)
	write(fresh, "", old)
	if err := a.Load(cfg); err != nil {
		t.Fatal(err)
	}
	if a.tokenOf(old).Role != adminapi.Operate || a.tokenOf(fresh).Role != adminapi.Operate || a.tokenOf(third).Role != adminapi.Read {
		t.Error("not both tokens hold")
	}
	if token, err := cfg.BearerToken(); token != fresh || err != nil {
		t.Errorf("commands do not present the first one: %v", err)
	}
	write(fresh, "cut")
	if err := a.Load(cfg); !errors.Is(err, secret.ErrWeakSecret) || strings.Contains(err.Error(), fresh) {
		t.Errorf("a weak token: %v", err)
	}
	if a.tokenOf(old).Role != adminapi.Operate {
		t.Error("a file that cannot be used took the tokens away")
	}
	write(fresh)
	if err := a.Load(cfg); err != nil || a.tokenOf(old).Role != adminapi.Open || a.tokenOf(fresh).Role != adminapi.Operate {
		t.Errorf("the old token lives: %v", err)
	}
}

// Many refusals make few lines.
func TestAdminAccess_RefusalsAreLogged(t *testing.T) {
	t.Parallel()
	var log bytes.Buffer
	a, err := NewAccess(trust.AdminConfig{LocalRole: "none"}, nil, slog.New(slog.NewJSONHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	now := time.Unix(1000, 0)
	a.nowFunc = func() time.Time { return now }
	r := httptest.NewRequest(http.MethodGet, "/v1/cluster?x=private", nil)
	r.Header.Set("Authorization", "Bearer private")
	for range 50 {
		if a.check(r, adminapi.Read) == nil {
			t.Fatal("let in")
		}
	}
	now = now.Add(refusedLogEvery)
	a.check(r, adminapi.Read)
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
