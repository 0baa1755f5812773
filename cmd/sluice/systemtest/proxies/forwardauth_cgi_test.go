package proxies

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// Each application answers with its variables as JSON.
const (
	phpApplication  = `<?php echo json_encode($_SERVER + getallheaders());`
	wsgiApplication = `import json
def application(variables, start):
    variables["wsgi.input"].read()
    start("200 OK", [])
    return [json.dumps({name: str(value) for name, value in variables.items()}).encode()]
`
)

// forgeable are the headers that only Sluice may set for an application behind a shipped file.
var forgeable = append([]string{"X-Auth-Email", "X-Auth-Client", "X-Auth-Role", "X-Real-Ip"}, harness.IdentityHeaders...)

// forgedHeaders returns a client's own copy of each header in forgeable.
func forgedHeaders() map[string]string {
	forged := map[string]string{}
	for _, name := range forgeable {
		forged[name] = "spoofed"
	}
	return forged
}

// needPHP finds php-fpm. Debian appends the version to its name.
func needPHP(t *testing.T) string {
	t.Helper()
	if found, _ := filepath.Glob("/usr/sbin/php-fpm*"); len(found) > 0 {
		return harness.NeedProgram(t, found[0])
	}
	return harness.NeedProgram(t, "php-fpm")
}

// TestForwardAuth_CGI_Long puts real servers for FastCGI, uwsgi and SCGI behind the manual's nginx site, with nginx's own parameter files.
func TestForwardAuth_CGI_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	harness.NeedProgram(t, "nginx")
	php, uwsgi, dir := needPHP(t), harness.NeedProgram(t, "uwsgi_python3"), t.TempDir()
	for name, text := range map[string]string{"index.php": phpApplication, "app.py": wsgiApplication} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	wsgi := func(socket string) string {
		return harness.StartServer(t, fmt.Sprintf("[uwsgi]\n%s = 127.0.0.1:8000\nwsgi-file = %s/app.py\ndie-on-term = true\n", socket, dir), uwsgi, "--ini")
	}
	pool := "[global]\nerror_log = " + dir + "/log\n[app]\nlisten = 127.0.0.1:8000\npm = static\npm.max_children = 1\n"
	servers := map[string]string{
		"fastcgi": harness.StartServer(t, pool, php, "--nodaemonize", "--allow-to-run-as-root", "--no-php-ini", "--fpm-config"),
		"uwsgi":   wsgi("uwsgi-socket"),
		"scgi":    wsgi("scgi-socket"),
	}
	p, token := startTokenNode(t)
	for protocol, address := range servers {
		t.Run(protocol, func(t *testing.T) {
			site := strings.NewReplacer(
				"location / {", fmt.Sprintf("location / { client_max_body_size 2m; include /etc/nginx/%s_params; %[1]s_param SCRIPT_FILENAME %s/index.php;", protocol, dir),
				"proxy_pass http://127.0.0.1:9000", protocol+"_pass "+address,
			).Replace(harness.OneNodeSite(t))
			f := &harness.Front{Protected: p, URL: harness.StartSite(t, p, site), Client: "127.0.8.1"}
			checkVariables(t, f, token)
		})
	}
}

// checkVariables checks what an application gets that answers with its variables.
func checkVariables(t *testing.T, f *harness.Front, token string) {
	forged := forgedHeaders()
	for _, name := range forgeable {
		forged[strings.ToLower(name)] = "spoofed" // a second line
		forged[strings.ReplaceAll(name, "-", "_")] = "spoofed"
		forged[strings.ReplaceAll(name, "-", ".")] = "spoofed"
	}
	for _, name := range []string{"Forwarded", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Original-URL", "X-Rewrite-URL", "X-Request-Id"} {
		forged[name] = "spoofed"
	}
	forged["X-Kept"] = "kept"
	if res, _, _ := f.Get(t, f.Client, harness.Request{Method: "GET", Path: "/app", Header: forged}); res.Status != 401 {
		t.Errorf("without a key: %v, want 401", res)
	}
	res, _, _ := f.Get(t, f.Client, harness.Request{Method: "GET", Path: "/tokens", Token: token})
	if got := res.Field(t, "HTTP_AUTHORIZATION"); got != "Bearer "+token {
		t.Errorf("with forward_token, HTTP_AUTHORIZATION is %q, want the verified token", got)
	}
	key := f.Writer
	basic := mapWith(forged, "Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte("spoofed:x")))
	for name, tt := range map[string]struct {
		harness.Request
		keyID string
	}{
		"anonymous":      {harness.Request{Method: "GET", Path: "/open", Header: forged}, ""},
		"a key":          {harness.Request{Method: "GET", Path: "/app", Key: key.Secret, Header: forged}, key.ID},
		"a bearer":       {harness.Request{Method: "GET", Path: "/app", Token: key.Secret, Header: forged}, key.ID},
		"no token":       {harness.Request{Method: "GET", Path: "/tokens", Token: key.Secret}, key.ID},
		"a Basic user":   {harness.Request{Method: "GET", Path: "/keyed", Key: key.Secret, Header: basic}, key.ID},
		"a large upload": {harness.Request{Method: "POST", Path: "/app", Key: key.Secret, Raw: strings.Repeat("a", 1<<20+1)}, key.ID},
	} {
		res, _, _ := f.Get(t, f.Client, tt.Request)
		var got map[string]any
		if err := json.Unmarshal(res.Body, &got); err != nil || res.Status != 200 {
			t.Errorf("%s: got %v, want the application's variables", name, res)
			continue
		}
		for variable, value := range got {
			if text := fmt.Sprint(value); strings.Contains(text, "spoofed") || strings.Contains(text, key.Secret) {
				t.Errorf("%s: the application got the client's %s", name, variable)
			}
		}
		for variable, want := range map[string]string{"HTTP_X_AUTH_KEY": tt.keyID, "HTTP_X_REAL_IP": f.Client, "HTTP_X_KEPT": tt.Header["X-Kept"]} {
			if text, _ := got[variable].(string); text != want {
				t.Errorf("%s: %s is %q, want %q", name, variable, text, want)
			}
		}
	}
}
