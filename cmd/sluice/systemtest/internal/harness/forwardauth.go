package harness

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Protected is a cluster whose routes are rules for checks alone, and the application that a proxy guards with them.
type Protected struct {
	Cluster *Cluster
	App     *App
	Owner   Account
	Reader  APIKey // triggers:read
	Writer  APIKey // triggers:*
	Revoked APIKey
}

// ProxyAddress is where the proxies connect from; trusted. Clients connect from others of 127.0.0.0/8.
const ProxyAddress = "127.0.0.1"

func Protect(t *testing.T, c *Cluster) *Protected {
	t.Helper()
	p := &Protected{Cluster: c, App: StartApp(t)}
	base := p.Cluster.URLs[0]
	p.Owner = c.RegisterSeller(t, 1)
	p.Reader = p.Owner.NewKey(t, base, 0, "triggers:read")
	p.Writer = p.Owner.NewKey(t, base, 0, "triggers:*")
	p.Revoked = p.Owner.NewKey(t, base, 0, "*")
	Must(t, base, Request{Method: "DELETE", Path: "/api/v1/api-keys/" + p.Revoked.ID, Token: p.Owner.Token, Address: p.Owner.Address}, http.StatusNoContent)
	return p
}

// ProxyKind is one kind of proxy in front of the application.
type ProxyKind struct {
	Name string
	// Start runs it and gives its URL. hop is whether it stands behind another load balancer at ProxyAddress.
	Start   func(t *testing.T, p *Protected, hop bool) string
	Program string // that has to be installed; "" for none
	// silent: it has no way to give clients the headers of a check that passed.
	Silent bool
	// gateway: it does not ask Sluice, but balances requests that the gateway passes on.
	Gateway bool
}

var ProxyKinds = []ProxyKind{
	{Name: "nginx", Start: StartAuthNginx, Program: "nginx"},
	{Name: "HAProxy", Start: StartAuthHAProxy, Program: "haproxy"},
	{Name: "Caddy", Start: StartAuthCaddy, Program: "caddy", Silent: true},
	{Name: "Traefik", Start: startAuthTraefik, Program: "traefik", Silent: true},
	{Name: "Envoy", Start: startAuthEnvoy},
}

// Front is a proxy under test.
type Front struct {
	*Protected
	Kind   ProxyKind
	URL    string
	Client string // address of most requests
}

// Get sends a request that the application can tell from others, and says whether it got there and as what.
func (f *Front) Get(t *testing.T, from string, r Request) (Response, Seen, bool) {
	t.Helper()
	id := Unique("request-")
	req, err := http.NewRequest(r.Method, f.URL+r.Path, strings.NewReader(r.Raw))
	if err != nil {
		t.Fatal(err)
	}
	if r.Raw == "" {
		req.Body = http.NoBody
	}
	for name, value := range r.Header {
		if name == "Host" {
			req.Host = value
			continue
		}
		req.Header[name] = []string{value} // in this very spelling
	}
	req.Header.Set("X-Test-Id", id)
	if r.Key != "" {
		req.Header.Set("X-API-Key", r.Key)
	}
	if r.Token != "" {
		req.Header.Set("Authorization", "Bearer "+r.Token)
	}
	res, err := ClientAt(from).Do(req)
	if err != nil {
		t.Fatalf("%s %s: %v", r.Method, r.Path, err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatalf("%s %s: %v", r.Method, r.Path, err)
	}
	s, reached := f.App.Of(id)
	return Response{res.StatusCode, res.Header, body}, s, reached
}

// Want sends a request and checks the status, and that exactly those that pass reach the application.
func (f *Front) Want(t *testing.T, r Request, status int) (Response, Seen) {
	t.Helper()
	res, s, reached := f.Get(t, f.Client, r)
	if res.Status != status {
		t.Errorf("%s %s: got %v, want %d", r.Method, r.Path, res, status)
	}
	if ours := res.Header.Get("X-App") == "" && status >= 400; reached == ours {
		t.Errorf("%s %s: %v, and whether it reached the application is %v", r.Method, r.Path, res, reached)
	}
	return res, s
}

// AuthConfig is an example of deploy/forward-auth for a cluster and an application.
func (p *Protected) AuthConfig(name string) ProxyConfig {
	return ProxyConfig{Example: filepath.Join("forward-auth", name), Nodes: p.Cluster.URLs, Replace: []string{"127.0.0.1:9000", p.App.Address}}
}

// Started waits until a proxy lets requests through.
func (p *Protected) Started(t *testing.T, name, url string) string {
	t.Helper()
	Eventually(t, ReadyWithin, name+" passes requests", func() error {
		res, err := Send(url, Request{Path: "/open"})
		if err == nil && res.Status != 200 {
			err = &missingError{"200", []string{res.String()}}
		}
		return err
	})
	return url
}

// behindTLS returns the changes that the files of nginx and HAProxy advise behind a balancer, or nil if there is no such hop.
func behindTLS(hop bool) []string {
	if !hop {
		return nil
	}
	return []string{"$sluice_scheme $scheme;", "$sluice_scheme https;", "# unless { src 10.0.0.5 }", "unless { src " + ProxyAddress + " }"}
}

func StartAuthNginx(t *testing.T, p *Protected, hop bool) string {
	t.Helper()
	c := p.AuthConfig("nginx.conf")
	c.Beside = []string{filepath.Join("forward-auth", "nginx-location.conf")}
	c.Replace = append(c.Replace, behindTLS(hop)...)
	return p.Started(t, "nginx", RunProxy(t, c, NginxCommand(NeedProgram(t, "nginx"))))
}

// NginxCommand runs nginx, its workers as the user who runs the tests: only that one may write to their directories.
func NginxCommand(program string) func(dir, config string) *exec.Cmd {
	directives := "daemon off;"
	if os.Getuid() == 0 {
		directives += " user root;"
	}
	return func(dir, config string) *exec.Cmd {
		return exec.Command(program, "-p", dir, "-c", config, "-e", filepath.Join(dir, "error.log"), "-g", directives)
	}
}

func StartAuthHAProxy(t *testing.T, p *Protected, hop bool) string {
	t.Helper()
	program := NeedProgram(t, "haproxy")
	c := p.AuthConfig("haproxy.cfg")
	c.Replace = append(c.Replace, behindTLS(hop)...)
	c.Beside = []string{filepath.Join("forward-auth", "haproxy.lua")}
	c.Ports = []string{"127.0.0.1:8001"}
	return p.Started(t, "HAProxy", RunProxy(t, c, func(dir, config string) *exec.Cmd {
		cmd := exec.Command(program, "-db", "-f", config)
		cmd.Dir = dir
		return cmd
	}))
}

func StartAuthCaddy(t *testing.T, p *Protected, hop bool) string {
	t.Helper()
	program := NeedProgram(t, "caddy")
	c := p.AuthConfig("Caddyfile")
	if hop {
		c.Replace = append(c.Replace, "# trusted_proxies 10.0.0.5", "trusted_proxies "+ProxyAddress)
	}
	return p.Started(t, "Caddy", RunProxy(t, c, CaddyCommand(program)))
}

func CaddyCommand(program string) func(dir, config string) *exec.Cmd {
	return func(dir, config string) *exec.Cmd {
		cmd := exec.Command(program, "run", "--adapter", "caddyfile", "--config", config)
		cmd.Env = append(CleanEnvironment(), "HOME="+dir, "XDG_DATA_HOME="+dir, "XDG_CONFIG_HOME="+dir)
		return cmd
	}
}

func startAuthTraefik(t *testing.T, p *Protected, hop bool) string {
	t.Helper()
	program := NeedProgram(t, "traefik")
	c := p.AuthConfig("traefik/traefik.yml")
	c.Beside = []string{"forward-auth/traefik/dynamic.yml"}
	c.Ports = []string{"127.0.0.1:8001"}
	c.Replace = append(c.Replace, `Cookie: "" # For routes`, "# For routes") // as for routes with cookies
	if hop {
		c.Replace = append(c.Replace, "# forwardedHeaders:", "forwardedHeaders:", `#   trustedIPs: ["10.0.0.5"]`, `  trustedIPs: ["`+ProxyAddress+`"]`,
			"trustForwardHeader: false", "trustForwardHeader: true")
	}
	return p.Started(t, "Traefik", RunProxy(t, c, func(dir, config string) *exec.Cmd {
		cmd := exec.Command(program, "--configFile="+config)
		cmd.Dir = dir
		return cmd
	}))
}

func ProbeKey(t *testing.T, c *Cluster) APIKey {
	t.Helper()
	stdout, stderr, err := c.Command(t, 1, "key", "create", "probe")
	if err != nil {
		t.Fatalf("%v: %s", err, stderr)
	}
	return APIKey{Secret: strings.TrimSpace(stdout)}
}

// WantProbe runs `sluice probe` at the first node, and compares the codes of its findings. It returns what the command has printed.
func (p *Protected) WantProbe(t *testing.T, codes string, urls ...string) string {
	t.Helper()
	stdout, stderr, err := p.Cluster.Command(t, 1, append([]string{"probe", "--output", "json", "--key", p.Reader.Secret}, urls...)...)
	var report struct{ Findings []struct{ Code string } }
	if err := json.Unmarshal([]byte(stdout), &report); err != nil {
		t.Fatalf("%v: %s%s", err, stdout, stderr)
	}
	var got []string
	for _, f := range report.Findings {
		got = append(got, f.Code)
	}
	exit := 0
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		exit = failed.ExitCode()
	}
	if !slices.Equal(got, strings.Fields(codes)) || exit != min(len(got), 1) {
		t.Errorf("the probe has found %q with the exit code %d, want %q:\n%s", got, exit, codes, stdout)
	}
	return stdout
}
