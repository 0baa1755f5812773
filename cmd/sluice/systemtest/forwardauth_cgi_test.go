package systemtest

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"sluice/limiter/longtest"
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
var forgeable = append([]string{"X-Auth-Email", "X-Auth-Client", "X-Auth-Role", "X-Real-Ip"}, identityHeaders...)

// forgedHeaders returns a client's own copy of each header in forgeable.
func forgedHeaders() map[string]string {
	forged := map[string]string{}
	for _, name := range forgeable {
		forged[name] = "spoofed"
	}
	return forged
}

// startServer runs a program that listens where its configuration says 127.0.0.1:8000, and returns the real address.
func startServer(t *testing.T, configuration, program string, args ...string) string {
	t.Helper()
	url := runProxy(t, proxyConfig{example: "server.ini", text: configuration}, func(dir, config string) *exec.Cmd {
		cmd := exec.Command(program, append(args, config)...)
		cmd.Dir = dir
		return cmd
	})
	return waitListening(t, url)
}

// needPHP finds php-fpm. Debian appends the version to its name.
func needPHP(t *testing.T) string {
	t.Helper()
	if found, _ := filepath.Glob("/usr/sbin/php-fpm*"); len(found) > 0 {
		return needProgram(t, found[0])
	}
	return needProgram(t, "php-fpm")
}

// TestForwardAuth_CGI_Long puts real servers for FastCGI, uwsgi and SCGI behind the manual's nginx site, with nginx's own parameter files.
func TestForwardAuth_CGI_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	needProgram(t, "nginx")
	php, uwsgi, dir := needPHP(t), needProgram(t, "uwsgi_python3"), t.TempDir()
	for name, text := range map[string]string{"index.php": phpApplication, "app.py": wsgiApplication} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	wsgi := func(socket string) string {
		return startServer(t, fmt.Sprintf("[uwsgi]\n%s = 127.0.0.1:8000\nwsgi-file = %s/app.py\ndie-on-term = true\n", socket, dir), uwsgi, "--ini")
	}
	pool := "[global]\nerror_log = " + dir + "/log\n[app]\nlisten = 127.0.0.1:8000\npm = static\npm.max_children = 1\n"
	servers := map[string]string{
		"fastcgi": startServer(t, pool, php, "--nodaemonize", "--allow-to-run-as-root", "--no-php-ini", "--fpm-config"),
		"uwsgi":   wsgi("uwsgi-socket"),
		"scgi":    wsgi("scgi-socket"),
	}
	p, token := startTokenNode(t)
	for protocol, address := range servers {
		t.Run(protocol, func(t *testing.T) {
			site := strings.NewReplacer(
				"location / {", fmt.Sprintf("location / { client_max_body_size 2m; include /etc/nginx/%s_params; %[1]s_param SCRIPT_FILENAME %s/index.php;", protocol, dir),
				"proxy_pass http://127.0.0.1:9000", protocol+"_pass "+address,
			).Replace(oneNodeSite(t))
			f := &front{protected: p, url: startSite(t, p, site), client: "127.0.8.1"}
			f.variables(t, token)
		})
	}
}

// variables checks what an application gets that answers with its variables.
func (f *front) variables(t *testing.T, token string) {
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
	if res, _, _ := f.get(t, f.client, request{method: "GET", path: "/app", header: forged}); res.status != 401 {
		t.Errorf("without a key: %v, want 401", res)
	}
	res, _, _ := f.get(t, f.client, request{method: "GET", path: "/tokens", token: token})
	if got := res.field(t, "HTTP_AUTHORIZATION"); got != "Bearer "+token {
		t.Errorf("with forward_token, HTTP_AUTHORIZATION is %q, want the verified token", got)
	}
	key := f.writer
	basic := mapWith(forged, "Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte("spoofed:x")))
	for name, tt := range map[string]struct {
		request
		keyID string
	}{
		"anonymous":      {request{method: "GET", path: "/open", header: forged}, ""},
		"a key":          {request{method: "GET", path: "/app", key: key.secret, header: forged}, key.id},
		"a bearer":       {request{method: "GET", path: "/app", token: key.secret, header: forged}, key.id},
		"no token":       {request{method: "GET", path: "/tokens", token: key.secret}, key.id},
		"a Basic user":   {request{method: "GET", path: "/keyed", key: key.secret, header: basic}, key.id},
		"a large upload": {request{method: "POST", path: "/app", key: key.secret, raw: strings.Repeat("a", 1<<20+1)}, key.id},
	} {
		res, _, _ := f.get(t, f.client, tt.request)
		var got map[string]any
		if err := json.Unmarshal(res.body, &got); err != nil || res.status != 200 {
			t.Errorf("%s: got %v, want the application's variables", name, res)
			continue
		}
		for variable, value := range got {
			if text := fmt.Sprint(value); strings.Contains(text, "spoofed") || strings.Contains(text, key.secret) {
				t.Errorf("%s: the application got the client's %s", name, variable)
			}
		}
		for variable, want := range map[string]string{"HTTP_X_AUTH_KEY": tt.keyID, "HTTP_X_REAL_IP": f.client, "HTTP_X_KEPT": tt.header["X-Kept"]} {
			if text, _ := got[variable].(string); text != want {
				t.Errorf("%s: %s is %q, want %q", name, variable, text, want)
			}
		}
	}
}
