package cli_test

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/config"
)

func TestInit_WritesValidNodes(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ flags, folder, want, step string }{
		{"", "", ":8080 127.0.0.1:7100 127.0.0.1:7101 127.0.0.1:7102 data []", "sluice node --config '"},
		{"--upstream http://localhost:9000 --listen 10.0.0.1:80", "",
			"10.0.0.1:80 127.0.0.1:7100 127.0.0.1:7101 127.0.0.1:7102 data [localhost 127.0.0.1 10.0.0.1]", "$(sluice key create first)"},
		{"--upstream http://app:8080 --nodes 10.0.0.1,b.example --public-url https://auth.example", "b.example",
			":8080 b.example:7100 b.example:7101 127.0.0.1:7102 sluice [auth.example localhost 127.0.0.1 10.0.0.1 b.example]", "systemctl"},
		{"--nodes fd00::1,fd00::2", "fd00__2", ":8080 [fd00::2]:7100 [fd00::2]:7101 127.0.0.1:7102 sluice []", "systemctl"},
		{"--upstream http://app:8080 --nodes fd00::1,fd00::2", "fd00__2",
			":8080 [fd00::2]:7100 [fd00::2]:7101 127.0.0.1:7102 sluice [localhost 127.0.0.1 [fd00::1] [fd00::2]]", "systemctl"},
		{"--nodes 127.0.0.1,127.0.0.2", "127.0.0.2", "127.0.0.2:8080 127.0.0.2:7100 127.0.0.2:7101 127.0.0.2:7102 data []", "sluice node"},
		{"--nodes localhost:7200,localhost:7300,localhost:7400", "localhost_7400",
			"127.0.0.1:8082 127.0.0.1:7400 127.0.0.1:7401 127.0.0.1:7402 data []", "--admin 127.0.0.1:7202"},
	} {
		dir := filepath.Join(t.TempDir(), "a new", "folder")
		stdout, stderr, code := clitest.Run(t, nil, append([]string{"init", "--dir", dir}, strings.Fields(tt.flags)...)...)
		if code != cli.ExitDone || !strings.Contains(stdout, tt.step) {
			t.Fatalf("%s: code %d\n%s%s", tt.flags, code, stdout, stderr)
		}
		c, err := config.Load(filepath.Join(dir, tt.folder, "node.toml"), nil)
		if err != nil {
			t.Fatal(err)
		}
		got := fmt.Sprintln(c.HTTP.Listen, c.Peer.Advertise, c.Gossip.Advertise, c.Admin.Listen, filepath.Base(c.DataDir), c.APIHosts)
		if got != tt.want+"\n" || c.Auth.Registration != "closed" {
			t.Errorf("%s: registration is %s, and got %swant %s", tt.flags, c.Auth.Registration, got, tt.want)
		}
		if got := c.RestoreSharesAfter.String(); got != "1m" {
			t.Errorf("%s: restore_shares_after is %s, want 1m", tt.flags, got)
		}
		for name, mode := range map[string]fs.FileMode{".": 0o755, "node.toml": 0o644, "cluster.secret": 0o600, "key.secret": 0o600} {
			if info, err := os.Stat(filepath.Join(dir, tt.folder, name)); err != nil || info.Mode().Perm() != mode {
				t.Errorf("%s: got %v, %v; want the mode %v", name, info, err, mode)
			}
		}
	}
}

func TestInit_RemindsAClusterOfTrustedProxies(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		flags, folder string
		want          bool
	}{
		{"--nodes 10.0.0.1,10.0.0.2", "10.0.0.1", true},
		{"--nodes 10.0.0.1,10.0.0.2 --trusted-proxies 10.0.0.10", "10.0.0.1", false},
		{"", "", false},
	} {
		dir := t.TempDir()
		stdout, stderr, code := clitest.Run(t, nil, append([]string{"init", "--dir", dir}, strings.Fields(tt.flags)...)...)
		if got := strings.Contains(stdout, "needs --trusted-proxies"); code != cli.ExitDone || got != tt.want {
			t.Errorf("%q: got the code %d and the reminder %t, want success and %t:\n%s%s", tt.flags, code, got, tt.want, stdout, stderr)
		}
		file, err := os.ReadFile(filepath.Join(dir, tt.folder, "node.toml"))
		if got := strings.Contains(string(file), "# List your load balancers in trusted_proxies"); err != nil || got != tt.want {
			t.Errorf("%q: got %v and the reminder %t in node.toml, want %t", tt.flags, err, got, tt.want)
		}
	}
}

func TestInit_RouteSuitsAnOrdinaryApplication(t *testing.T) {
	t.Parallel()
	for upstream, preserves := range map[string]bool{
		"http://127.0.0.1:9000": true, "https://10.0.0.5": true, "http://[fd00::1]:9000": true, "http://localhost:9000": true,
		"http://app:8000": true, "https://shop.hosting.example": false,
	} {
		dir := t.TempDir()
		stdout, stderr, code := clitest.Run(t, nil, "init", "--dir", dir, "--upstream", upstream, "--public-url", "https://auth.example")
		if code != cli.ExitDone {
			t.Fatalf("%s: got code %d, want success: %s", upstream, code, stderr)
		}
		c, err := config.Load(filepath.Join(dir, "node.toml"), nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := c.Routes[0].PreserveHost; got != preserves {
			t.Errorf("%s: preserve_host is %t, want %t", upstream, got, preserves)
		}
		if !c.Routes[0].WebSocket {
			t.Errorf("%s: websocket is false, want true", upstream)
		}
		aboutHost := "add preserve_host = true"
		if preserves {
			aboutHost = "must accept that host"
		}
		for _, want := range []string{aboutHost, "messages are not counted", "api_hosts (auth.example, localhost, 127.0.0.1)"} {
			if !strings.Contains(stdout, want) {
				t.Errorf("%s: the output lacks %q:\n%s", upstream, want, stdout)
			}
		}
	}
}

func TestInit_IfMissingKeepsTheSecrets(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	secretAfter := func(nodes string, want int) string {
		t.Helper()
		if _, stderr, code := clitest.Run(t, nil, "init", "--if-missing", "--dir", dir, "--nodes", nodes); code != want {
			t.Fatalf("--nodes %s: got code %d, want %d: %s", nodes, code, want, stderr)
		}
		text, err := os.ReadFile(filepath.Join(dir, "a", "key.secret"))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	first := secretAfter("a,b", cli.ExitDone)
	if secretAfter("a,b", cli.ExitDone) != first {
		t.Error("the second run has replaced the secret, want it kept")
	}
	secretAfter("a,b,c", cli.ExitUsage) // c would get other secrets than a and b
}

func TestInit_RefusalChangesNothing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	old := filepath.Join(dir, "b", "key.secret")
	if err := os.Mkdir(filepath.Dir(old), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(old, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	for flag, want := range map[string]string{
		"--nodes=a,b,c":                    "key.secret already exists",
		"--nodes=a,a":                      "shares a port",
		"--nodes=a:7100,a:7101":            "shares a port",
		"--nodes=a:65535":                  "choose a lower port",
		"--nodes=a,localhost":              "other machines cannot reach",
		"--nodes=../a":                     "--nodes: want",
		"--nodes=":                         "--nodes",
		"--listen=8080":                    "--listen: want host:port",
		"--listen=:7102":                   "--listen: the port",
		"--upstream=localhost:9000":        "--upstream: ",
		"--upstream=http://a\"\nb":         "--upstream: ",
		"--upstream=http://localhost:8080": "choose another port with --listen",
		"--public-url=auth.example":        "--public-url: want",
		"--trusted-proxies=0.0.0.0/0":      "--trusted-proxies: ",
	} {
		if _, stderr, code := clitest.Run(t, nil, "init", "--dir", dir, flag); code != cli.ExitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%s: code %d, %q; want %q", flag, code, stderr, want)
		}
		top, _ := os.ReadDir(dir)
		beside, _ := os.ReadDir(filepath.Dir(old))
		if text, _ := os.ReadFile(old); len(top) != 1 || len(beside) != 1 || string(text) != "old" {
			t.Fatalf("%s: left %v and %v, or changed the secret", flag, top, beside)
		}
	}
}

func TestInit_KeepsTheKeyOfItsEnvironment(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	saved, _, _ := clitest.Run(t, nil, "secret", "new")
	if _, stderr, code := clitest.Run(t, []string{"SLUICE_SECRETS__KEY=" + saved}, "init", "--dir", dir); code != cli.ExitDone {
		t.Fatalf("code %d\n%s", code, stderr)
	}
	if got, err := os.ReadFile(filepath.Join(dir, "key.secret")); string(got) != saved {
		t.Errorf("key.secret has %q (%v), want %q", got, err, saved)
	}
}

func TestInit_CommentedPublicRouteWorks(t *testing.T) {
	t.Parallel()
	for _, flags := range [][]string{{"--upstream", "http://127.0.0.1:9000"}, {"--upstream", "https://shop.example", "--edition", "2027"}} {
		dir := t.TempDir()
		if _, stderr, code := clitest.Run(t, nil, append([]string{"init", "--dir", dir}, flags...)...); code != cli.ExitDone {
			t.Fatalf("%q: got code %d, want success: %s", flags, code, stderr)
		}
		file := filepath.Join(dir, "node.toml")
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		_, before, _ := clitest.Run(t, nil, "config", "check", "--config", file)
		written, example, _ := strings.Cut(string(text), "\n# [[routes]]")
		if err := os.WriteFile(file, []byte(written+"\n[[routes]]"+strings.ReplaceAll(example, "\n# ", "\n")), 0o600); err != nil {
			t.Fatal(err)
		}
		c, err := config.Load(file, nil)
		if err != nil || len(c.Routes) != 2 {
			t.Fatalf("%q: got %d routes and %v, want 2", flags, len(c.Routes), err)
		}
		app, public := c.Routes[0], c.Routes[1]
		if !public.Exact || !public.Rules[0].Anonymous || public.AnonymousLimit.Limit != 600 || public.Upstream != app.Upstream || public.PreserveHost != app.PreserveHost {
			t.Errorf("%q: got %+v, want an exact public route to the same application", flags, public)
		}
		if _, after, code := clitest.Run(t, nil, "config", "check", "--config", file); code != cli.ExitDone || after != before {
			t.Errorf("%q: got code %d and %q, want success and %q", flags, code, after, before)
		}
	}
}
