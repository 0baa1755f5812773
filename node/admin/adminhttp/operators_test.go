package adminhttp

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/authapi/operator"
	"sluice/node/adminapi"
	"sluice/node/base/tomlfile"
	"sluice/node/config/privilege"
	"sluice/node/config/trust"
	"sluice/node/secret"
)

// TestOperators_HaveNames calls the listener in each way that names its caller, and looks at what the audit log gets.
func TestOperators_HaveNames(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := func(name string, tokens ...string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(strings.Join(tokens, "\n")+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	ada, old, mailer, viewer, nameless := secret.New(), secret.New(), secret.New(), secret.New(), secret.New()
	ci := secret.New()
	cfg := trust.AdminConfig{LocalRole: "operate", Token: tomlfile.Secret(nameless), Tokens: []privilege.Entry{
		{Name: "ada", File: file("ada", ada, old)},
		{Name: "mailer", File: file("mailer", mailer), Calls: []string{"POST /v1/users/{user}/password"}},
		{Name: "ci", File: file("ci", ci), Calls: []string{"PUT /v1/settings"}},
		{Name: "viewer", File: file("viewer", viewer), Calls: []string{"read"}},
	}}
	if token, err := cfg.BearerToken(); err != nil || token != nameless {
		t.Errorf("commands present %q, %v: not the one that is nobody's own", token, err)
	}
	a := accessOf(t, cfg)
	var got operator.Operator
	handler := func(_ http.ResponseWriter, r *http.Request) error {
		got = Operator(r)
		return nil
	}
	mux := NewMux(a, slog.New(slog.DiscardHandler), []Endpoint{
		Raw(adminapi.ListAuditEvents, handler), Raw(adminapi.ResetPassword, handler), Raw(adminapi.DisableUser, handler),
		Raw(adminapi.CheckSettings, handler),
	})
	certificate := &tls.ConnectionState{PeerCertificates: []*x509.Certificate{{Subject: pkix.Name{CommonName: "grace"}}}}
	for _, c := range []struct {
		token, call string
		tls         *tls.ConnectionState
		status      int
		name        string
	}{
		{ada, "POST /v1/users/x/disable", nil, 200, "ada"},
		{old, "GET /v1/audit", certificate, 200, "ada"},
		{mailer, "POST /v1/users/x/password", nil, 200, "mailer"},
		{mailer, "POST /v1/users/x/disable", nil, 403, ""},
		{mailer, "GET /v1/audit", nil, 403, ""},
		{mailer, "POST /v1/settings/check", nil, 403, ""},
		{ci, "POST /v1/settings/check", nil, 200, "ci"},
		{ci, "GET /v1/audit", nil, 403, ""},
		{viewer, "GET /v1/audit", nil, 200, "viewer"},
		{viewer, "POST /v1/users/x/disable", nil, 403, ""},
		{nameless, "GET /v1/audit", certificate, 200, "grace"},
		{nameless, "GET /v1/audit", nil, 200, "token-"},
		{"", "GET /v1/audit", nil, 200, "local"},
	} {
		method, path, _ := strings.Cut(c.call, " ")
		r := httptest.NewRequest(method, path, nil)
		r.RemoteAddr, r.Host, r.TLS = "127.0.0.1:5", "localhost", c.tls
		if c.token != "" {
			r.Header.Set("Authorization", "Bearer "+c.token)
		} else {
			r.Header.Set(adminapi.OperatorHeader, "1")
		}
		got = operator.Operator{}
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, r)
		if w.Code != c.status || !strings.HasPrefix(got.Name, c.name) || (c.name == "") != (got.Name == "") || c.status == 200 && got.Address != "127.0.0.1" {
			t.Errorf("%s: %d %s, by %+v; want %d by %q", c.call, w.Code, w.Body, got, c.status, c.name)
		}
	}
}

func TestOperators_OnTheSocket(t *testing.T) {
	t.Parallel()
	me, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	ln, err := Listen(trust.AdminConfig{Listen: "unix:" + filepath.Join(t.TempDir(), "s"), SocketMode: "0600"})
	if err != nil {
		t.Fatal(err)
	}
	a := accessOf(t, trust.AdminConfig{LocalRole: "operate"})
	names := make(chan string, 1)
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { names <- a.operator(r).Name })}
	go server.Serve(ln)
	defer server.Close()
	client := http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", ln.Addr().String())
	}}}
	resp, err := client.Get("http://localhost/")
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if name := <-names; name != me.Username {
		t.Errorf("the caller is %q, want %q", name, me.Username)
	}
}
