package adminhttp

import (
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/authapi/web"
	"sluice/node/adminapi"
	"sluice/node/base/tomlfile"
	"sluice/node/cluster/peer"
	"sluice/node/config"
	"sluice/node/config/trust"
	"sluice/node/secret"
	"sluice/raftfsm/state"
)

func TestAdminAccess_WhoMayCall(t *testing.T) {
	t.Parallel()
	token := secret.New()
	without := accessOf(t, trust.AdminConfig{LocalRole: "operate"})
	with := accessOf(t, trust.AdminConfig{LocalRole: "operate", Token: tomlfile.Secret(token)})
	for _, test := range []struct {
		name, peer, host, header, value string
		none, set                       int // status without a token configured and with one; 0: may call
	}{
		{"this machine", "127.0.0.1:5", "127.0.0.1:7102", "", "", 0, 0},
		{"this machine by name", "127.0.0.1:5", "localhost:7102", "", "", 0, 0},
		{"this machine, IPv6", "[::1]:5", "[::1]:7102", "", "", 0, 0},
		{"this machine, mapped", "[::ffff:127.0.0.1]:5", "127.0.0.1", "", "", 0, 0},
		{"an application of this machine that fetches addresses for others", "127.0.0.1:5", "127.0.0.1:7102", adminapi.OperatorHeader, "", 403, 403},
		{"elsewhere", "10.0.0.9:5", "10.0.0.1:7102", "", "", 403, 401},
		{"elsewhere with the token", "10.0.0.9:5", "10.0.0.1:7102", "Authorization", "Bearer " + token, 401, 0},
		{"scheme in lower case", "10.0.0.9:5", "10.0.0.1:7102", "Authorization", "bearer " + token, 401, 0},
		{"a wrong token from this machine", "127.0.0.1:5", "127.0.0.1", "Authorization", "Bearer no", 401, 401},
		{"the token cut short", "10.0.0.9:5", "10.0.0.1", "Authorization", "Bearer " + token[:20], 401, 401},
		{"another scheme", "10.0.0.9:5", "10.0.0.1", "Authorization", "Basic " + token, 401, 401},
		{"behind a proxy on this machine", "127.0.0.1:5", "127.0.0.1", "X-Forwarded-For", "203.0.113.4", 403, 401},
		{"behind a proxy of RFC 7239", "127.0.0.1:5", "127.0.0.1", "Forwarded", "for=203.0.113.4", 403, 401},
		{"a page in a browser", "127.0.0.1:5", "127.0.0.1", "Origin", "https://example.com", 403, 401},
		{"a name that leads here", "127.0.0.1:5", "rebound.example.com:7102", "", "", 403, 401},
		{"no address", "pipe", "127.0.0.1", "", "", 403, 401},
	} {
		r := httptest.NewRequest(http.MethodGet, "/v1/cluster", nil)
		r.RemoteAddr, r.Host = test.peer, test.host
		r.Header.Set(adminapi.OperatorHeader, "1")
		if test.header != "" {
			r.Header.Set(test.header, test.value)
		}
		for _, c := range []struct {
			access *Access
			want   int
		}{{without, test.none}, {with, test.set}} {
			got := 0
			if p := c.access.check(r, adminapi.Operate); p != nil {
				got = p.Status
				if strings.Contains(p.Detail, token[:10]) {
					t.Errorf("%s: the token is in the answer", test.name)
				}
			}
			if got != c.want {
				t.Errorf("%s, token set %t: got %d, want %d", test.name, c.access == with, got, c.want)
			}
		}
	}
}

func TestAdminChange_Bodies(t *testing.T) {
	t.Parallel()
	type input struct {
		Node string `json:"node"`
	}
	call := adminapi.Call[input, any]{Endpoint: adminapi.Endpoint{Pattern: "POST /v1/thing", Role: adminapi.Operate}}
	calls := make(chan input, 1)
	route := JSON(call, func(_ *http.Request, in input) (any, error) {
		calls <- in
		switch in.Node {
		case "refused":
			return nil, &peer.RefusedError{Reason: "it would lose the quorum"}
		case "unknown":
			return nil, state.ErrUnknown
		case "away":
			return nil, state.ErrUnavailable
		case "broken":
			return nil, errors.New("secret inner matter")
		}
		return map[string]string{"removed": in.Node}, nil
	})
	mux := NewMux(accessOf(t, trust.AdminConfig{LocalRole: "operate"}), slog.New(slog.DiscardHandler), []Endpoint{route})
	server := httptest.NewServer(mux)
	defer server.Close()
	long := `{"node":"` + strings.Repeat("x", maxBody) + `"}`
	for _, test := range []struct {
		name, method, kind, body string
		status                   int
		code                     string
		called                   bool
	}{
		{"good", "POST", "application/json", `{"node":"nod_1"}`, 200, "", true},
		{"with a charset", "POST", "application/json; charset=utf-8", `{"node":"nod_1"}`, 200, "", true},
		{"a form", "POST", "application/x-www-form-urlencoded", `node=nod_1`, 415, "unsupported_media_type", false},
		{"a form's text", "POST", "text/plain", `{"node":"nod_1"}`, 415, "unsupported_media_type", false},
		{"no type", "POST", "", `{"node":"nod_1"}`, 415, "unsupported_media_type", false},
		{"no JSON", "POST", "application/json", `node`, 400, "invalid_json", false},
		{"nothing", "POST", "application/json", ``, 400, "invalid_json", false},
		{"unknown field", "POST", "application/json", `{"nodes":"a"}`, 400, "invalid_json", false},
		{"two objects", "POST", "application/json", `{"node":"a"}{"node":"b"}`, 400, "invalid_json", false},
		{"too long", "POST", "application/json", long, 413, "body_too_large", false},
		{"refused", "POST", "application/json", `{"node":"refused"}`, 409, "conflict", true},
		{"unavailable", "POST", "application/json", `{"node":"away"}`, 503, "cluster_unavailable", true},
		{"unknown outcome", "POST", "application/json", `{"node":"unknown"}`, 503, "cluster_unavailable", true},
		{"broken", "POST", "application/json", `{"node":"broken"}`, 500, "internal_error", true},
	} {
		req, err := http.NewRequest(test.method, server.URL+"/v1/thing", strings.NewReader(test.body))
		if err != nil {
			t.Fatal(err)
		}
		if test.kind != "" {
			req.Header.Set("Content-Type", test.kind)
		}
		req.Header.Set(adminapi.OperatorHeader, "1")
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		var p web.AdminProblem
		err = json.NewDecoder(resp.Body).Decode(&p)
		resp.Body.Close()
		if err != nil || resp.StatusCode != test.status || p.Code != test.code {
			t.Errorf("%s: got %d %q (%v), want %d %q", test.name, resp.StatusCode, p.Code, err, test.status, test.code)
		}
		if test.status != 200 && resp.Header.Get("Content-Type") != "application/problem+json" {
			t.Errorf("%s: type %q", test.name, resp.Header.Get("Content-Type"))
		}
		if strings.Contains(p.Detail, "inner matter") {
			t.Errorf("%s: %s", test.name, p.Detail)
		}
		called := false
		select {
		case <-calls:
			called = true
		default:
		}
		if called != test.called {
			t.Errorf("%s: called %t, want %t", test.name, called, test.called)
		}
	}
}

func TestAdminConfig_Token(t *testing.T) {
	t.Parallel()
	token := secret.New()
	file := filepath.Join(t.TempDir(), "admin.token")
	if err := os.WriteFile(file, []byte(token+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(write(t, minimal+"admin.token_file = \""+file+"\"\n"), secretVariables())
	if err != nil {
		t.Fatal(err)
	}
	if got, err := cfg.Admin.BearerToken(); got != token || err != nil {
		t.Errorf("from the file: %v, %v", got == token, err)
	}
	if a := accessOf(t, cfg.Admin); a.tokenOf(token).Role != adminapi.Operate || a.tokenOf(token+"\n").Role != adminapi.Open || a.tokenOf("").Role != adminapi.Open {
		t.Error("token of the file")
	}
	other := secret.New()
	cfg, err = config.Load(write(t, minimal+"admin.token_file = \""+file+"\"\n"), append(secretVariables(), "SLUICE_ADMIN__TOKEN="+other))
	if err != nil || cfg.Admin.TokenFile != "" {
		t.Errorf("the variable does not replace the file: %v", err)
	}
	if none := accessOf(t, trust.AdminConfig{}); none.tokenOf("").Role != adminapi.Open || none.tokenOf(token).Role != adminapi.Open {
		t.Error("no token opens something")
	}
	for _, test := range []struct{ text, variable, want string }{
		{"admin.token = \"short\"\n", "", "admin.token: admin.token: weak secret"},
		{"admin.token = \"" + token + "\"\nadmin.token_file = \"" + file + "\"\n", "", "is set together with admin.token"},
		{"admin.token_file = \"" + file + ".not\"\n", "", "admin.token_file: read admin.token_file"},
		{"admin.token_file = \"" + file + "\"\n", "SLUICE_SECRETS__CLUSTER=" + token, "is the same secret as one of [secrets]"},
	} {
		_, err := config.Load(write(t, minimal+test.text), append(secretVariables(), test.variable))
		if err == nil || !strings.Contains(err.Error(), test.want) || strings.Contains(err.Error(), token) {
			t.Errorf("%s: got %v, want %s", strings.ReplaceAll(test.text, token, "…"), err, test.want)
		}
	}
}
