package cli_test

import (
	"crypto/x509"
	"encoding/pem"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/config"
)

func TestInit_NormalizesEveryHost(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{"bücher.test": "xn--bcher-kva.test", "shop.test": "shop.test", "my_shop.test": "my_shop.test"} {
		for _, typed := range []string{name, name + ".", strings.ToUpper(name), strings.ToUpper(name) + "."} {
			dir := t.TempDir()
			_, stderr, _ := clitest.Run(t, nil, "init", "--dir", dir, "--upstream", "http://app."+name,
				"--public-url", "https://auth."+typed+":8443", "--nodes", "a,b."+typed)
			c, err := config.Load(filepath.Join(dir, "a", "node.toml"), nil)
			if err != nil {
				t.Errorf("%s: got %s, want a node", typed, stderr)
				continue
			}
			got := append(c.APIHosts, c.PublicURL, c.Routes[0].Upstream)
			all := []string{"auth." + want, "localhost", "127.0.0.1", "a", "b." + want, "https://auth." + want + ":8443", "http://app." + want}
			if !slices.Equal(got, all) {
				t.Errorf("%s: got %q, want %q", typed, got, all)
			}
		}
	}
	_, stderr, _ := clitest.Run(t, nil, "init", "--dir", t.TempDir(), "--upstream", "http://app", "--public-url", "https://*.shop.test")
	if want := "--public-url: want a host name"; !strings.Contains(stderr, want) {
		t.Errorf("got %q, want %q", stderr, want)
	}
}

func TestConfigCheck_SpellsAHost(t *testing.T) {
	t.Parallel()
	n := newSingleNode(t, func(text string) string {
		return text + "\n[[routes]]\nhost = '*.bücher.test'\npath = '/b'\nrules = [{ methods = ['*'] }]\n"
	})
	variables := []string{"SLUICE_CONSOLE__HOST=c.bücher.test", "SLUICE_API_HOSTS=a.shop.test."}
	_, stderr, _ := clitest.Run(t, variables, "config", "check", "--config", filepath.Join(n.dir, "node.toml"))
	for _, want := range []string{`write "*.xn--bcher-kva.test"`, `write "c.xn--bcher-kva.test"`, `write "a.shop.test"`} {
		if !strings.Contains(stderr, want) {
			t.Errorf("got %q, want %q", stderr, want)
		}
	}
}

// exampleCertificate returns a certificate for example.com and its key, as PEM.
func exampleCertificate(t *testing.T) (certificate, key string) {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	private, err := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})),
		string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}))
}

// No node starts in this test, so no authority is called.
func TestConfigCheck_NamesHostsWithoutACertificate(t *testing.T) {
	t.Parallel()
	n := singleNode{t, t.TempDir()}
	clitest.Run(t, nil, "init", "--dir", n.dir, "--upstream", "http://app", "--domain", "api.bücher.test", "--nodes", "a.lan,b.lan,10.0.0.3")
	certificate, key := exampleCertificate(t)
	n.write("tls.pem", certificate+key, 0o600)
	files := " SLUICE_HTTP__TLS_CERT=" + filepath.Join(n.dir, "tls.pem") + " SLUICE_HTTP__TLS_KEY=" + filepath.Join(n.dir, "tls.pem")
	for variables, want := range map[string]string{
		"":                                 "",
		"SLUICE_CONSOLE__HOST=example.com": "example.com",
		"SLUICE_CONSOLE__HOST=example.com" + files:                        "",
		"SLUICE_CONSOLE__HOST=c.test" + files:                             "c.test",
		"SLUICE_CONSOLE__HOST=c.test SLUICE_HTTP__ACME__DOMAINS=[]":       "",
		"SLUICE_PUBLIC_URL=https://API.bücher.test.:8443":                 "",
		"SLUICE_PUBLIC_URL=https://a.test SLUICE_API_HOSTS=a.test,b.test": "a.test b.test",
	} {
		stdout, stderr, code := clitest.Run(t, append(strings.Fields(variables), "SLUICE_DATA_DIR="+t.TempDir()),
			"config", "check", "--config", filepath.Join(n.dir, "a.lan", "node.toml"))
		if code != cli.ExitDone {
			t.Fatalf("%s: got %s, want a valid file", variables, stderr)
		}
		var hosts []string
		for _, match := range regexp.MustCompile(`no certificate covers (\S+)`).FindAllStringSubmatch(stdout, -1) {
			hosts = append(hosts, match[1])
		}
		if got := strings.Join(hosts, " "); got != want {
			t.Errorf("%s: got notes about %q, want %q", variables, got, want)
		}
	}
}
