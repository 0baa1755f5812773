package cli_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/config"
)

const installDropIn = "install -D -m 644 -t /etc/systemd/system/sluice.service.d low-port.conf\n"

// No node starts in these tests, so the default directory is never called.
func TestInit_Domain(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ flags, folder, want, says string }{
		{"--domain api.example.com", "", ":443 [api.example.com]", "Let's Encrypt's terms of service"},
		{"--domain API.example.com.,bücher.example,api.example.com --public-url https://auth.example.com", "",
			":443 [api.example.com xn--bcher-kva.example auth.example.com]", "https://api.example.com/"},
		{"--domain api.example.com --listen :8080", "", ":8080 [api.example.com]", "port 443 to port 8080"},
		{"--domain api.example.com --nodes a,b", "b", ":443 [api.example.com]", installDropIn},
		{"--domain api.example.com --nodes a,b --listen :8443", "b", ":8443 [api.example.com]", "without ending TLS"},
		{"--nodes a,b --listen :80", "b", ":80 []", installDropIn},
	} {
		dir := t.TempDir()
		stdout, stderr, code := clitest.Run(t, nil, append([]string{"init", "--dir", dir}, strings.Fields(tt.flags)...)...)
		if code != cli.ExitDone || !strings.Contains(stdout, tt.says) {
			t.Fatalf("%s: code %d, want success and %q:\n%s%s", tt.flags, code, tt.says, stdout, stderr)
		}
		c, err := config.Load(filepath.Join(dir, tt.folder, "node.toml"), nil)
		if got := fmt.Sprint(c.HTTP.Listen, " ", c.HTTP.ACME.Names()); err != nil || got != tt.want {
			t.Errorf("%s: got %s (%v), want %s", tt.flags, got, err, tt.want)
		}
		if _, err := os.Stat(filepath.Join(dir, tt.folder, "low-port.conf")); (err == nil) != (tt.says == installDropIn) {
			t.Errorf("%s: want a drop-in only with the step that installs it; got %v", tt.flags, err)
		}
	}
}

func TestInit_DomainsFromEnvironment(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if _, stderr, code := clitest.Run(t, nil, "init", "--dir", dir, "--domain", "api.example.com"); code != cli.ExitDone {
		t.Fatal(stderr)
	}
	for text, want := range map[string]string{
		"api.example.com, b.example.com":       "[api.example.com b.example.com]",
		`["b.example.com", "api.example.com"]`: "[b.example.com api.example.com]",
		"":                                     "[api.example.com]",
		",":                                    "[api.example.com]",
		"[]":                                   "[]",
	} {
		c, err := config.Load(filepath.Join(dir, "node.toml"), []string{"SLUICE_HTTP__ACME__DOMAINS=" + text})
		if got := fmt.Sprint(c.HTTP.ACME.Names()); err != nil || got != want {
			t.Errorf("%q: got %s (%v), want %s", text, got, err, want)
		}
		if c.HTTP == config.Default().HTTP { // programs for 0.9.0 can compare this type
			t.Errorf("%q: the listener equals the default one", text)
		}
	}
}

func TestInit_DomainRefused(t *testing.T) {
	t.Parallel()
	for flags, want := range map[string]string{
		"--domain=":                      "--domain",
		"--domain=*.example.com":         "no wildcard",
		"--domain=192.0.2.1":             "not the address",
		"--domain=localhost":             "a public name",
		"--domain=https://a.example.com": "without a scheme",
		"--domain=a.example.com:443":     "without a scheme",
		"--domain=a..example.com":        "want a name",
		"--domain=a_b.example.com":       "want a name",
		"--domain=a.example.com --public-url=http://b.example.com": "begin the URL with https://",
		"--domain=a.example.com --public-url=https://192.0.2.1":    "--public-url: want a domain name",
		"--domain=a.example.com --upstream=https://a.example.com":  "Sluice itself",
	} {
		dir := t.TempDir()
		_, stderr, code := clitest.Run(t, nil, append([]string{"init", "--dir", dir}, strings.Fields(flags)...)...)
		if left, _ := os.ReadDir(dir); code != cli.ExitUsage || !strings.Contains(stderr, want) || len(left) > 0 {
			t.Errorf("%s: code %d, %q, files %v; want %q and no file", flags, code, stderr, left, want)
		}
	}
}

func TestGrow_BringsTheDropIn(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	clitest.Run(t, nil, "init", "--dir", dir, "--domain", "api.example.com")
	stdout, stderr, _ := clitest.Run(t, nil, "cluster", "grow", "--config", filepath.Join(dir, "node.toml"), "--dir", dir, "--nodes", "a,b,c")
	if _, err := os.Stat(filepath.Join(dir, "c", "low-port.conf")); err != nil || !strings.Contains(stdout, installDropIn) {
		t.Errorf("want the drop-in and its step, got %v:\n%s%s", err, stdout, stderr)
	}
}

func TestConfigCheck_ACME(t *testing.T) {
	t.Parallel()
	const domains = "domains = ['a.example.com']\n"
	for lines, want := range map[string]string{
		"":                            "http.acme.domains: is missing",
		"email = 'a@example.com'":     "http.acme.domains: is missing",
		"domains = ['A.example.com']": `as "a.example.com"`,
		"domains = ['a.example.com', 'a.example.com']": "listed twice",
		domains + "email = 'ada'":                      "http.acme.email: want",
		domains + "directory = 'http://ca.example'":    "http.acme.directory: want https",
		domains + "ca_file = 'missing.pem'":            "http.acme.ca_file: ",
	} {
		dir := t.TempDir()
		clitest.Run(t, nil, "init", "--dir", dir)
		file := filepath.Join(dir, "node.toml")
		text, _ := os.ReadFile(file)
		if err := os.WriteFile(file, fmt.Appendf(text, "\n[http.acme]\n%s\n", lines), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, stderr, code := clitest.Run(t, nil, "config", "check", "--config", file); code != cli.ExitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%s: code %d, %q; want %q", lines, code, stderr, want)
		}
	}
}
