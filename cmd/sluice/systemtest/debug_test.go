package systemtest

import (
	"archive/zip"
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
	"sluice/node/config"
	"sluice/raftfsm/backupfile"
)

// unpackDebug returns the files of an archive, with the profiles decompressed.
func unpackDebug(t *testing.T, path string) map[string]string {
	t.Helper()
	archive, err := zip.OpenReader(path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = archive.Close() }()
	files := map[string]string{}
	for _, f := range archive.File {
		data, err := fs.ReadFile(archive, f.Name)
		if err == nil && strings.HasSuffix(f.Name, ".pprof") {
			var r io.Reader
			if r, err = gzip.NewReader(bytes.NewReader(data)); err == nil {
				data, err = io.ReadAll(r)
			}
		}
		if err != nil {
			t.Fatalf("%s: %v", f.Name, err)
		}
		files[f.Name] = string(data)
	}
	return files
}

func TestDebug_AllNodesAndNoSecrets_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const patience = time.Minute
	dir, secrets := t.TempDir(), map[string]string{}
	// These secrets have no form by which they could be recognized and masked.
	plant := func(what string) string {
		random := make([]byte, 33)
		rand.Read(random)
		secrets[what] = base64.RawURLEncoding.EncodeToString(random)
		return secrets[what]
	}
	write := func(path, text string) string {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	inFile := func(text string) string { return write(filepath.Join(dir, harness.Unique("file")), text) }
	read := func(path string) string {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	// The issuer and the collector of traces fail, so that the nodes have something to log.
	failing := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	t.Cleanup(failing.Close)
	backupKey, _, err := backupfile.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	_, secrets["backup key"], _ = strings.Cut(strings.TrimSpace(backupKey), "AGE-SECRET-KEY-")
	c := harness.StartCluster(t, harness.Options{Variables: []string{
		"SLUICE_LOG__LEVEL=debug",
		"SLUICE_ADMIN__TOKEN=" + plant("operator's token"),
		"SLUICE_ADMIN__READ_TOKEN=" + plant("reader's token"),
		"SLUICE_SECRETS__PREVIOUS_KEY=" + plant("previous key"),
		"SLUICE_SECRETS__PREVIOUS_CLUSTER=" + plant("previous cluster secret"),
		"SLUICE_OAUTH__GOOGLE__CLIENT_ID=a", "SLUICE_OAUTH__GOOGLE__CLIENT_SECRET=" + plant("client secret"),
		"SLUICE_OAUTH__GITHUB__CLIENT_ID=b", "SLUICE_OAUTH__GITHUB__CLIENT_SECRET_FILE=" + inFile(plant("client secret in a file")),
		"SLUICE_TRACING__ENDPOINT=" + failing.URL, "SLUICE_TRACING__HEADERS_FILE=" + inFile("Authorization: "+plant("collector's token")),
		"SLUICE_BACKUP__KEY_FILE=" + inFile(backupKey),
		"OTHER_PASSWORD=" + plant("environment"),
	}})
	operators, third := "http://"+harness.NodeSetting(t, c, 1, "admin"), filepath.Join(c.Dir, "node3.toml")
	own, err := config.Load(third, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{own.Secrets.ClusterFile, own.Secrets.KeyFile} {
		secrets[path] = strings.TrimPrefix(strings.TrimSpace(read(path)), "slsec_")
	}

	a := harness.Register(t, c.URLs[0])
	key := a.NewKey(t, c.URLs[0], 0, "*")
	secrets["password"], secrets["refresh token"], secrets["access token"], secrets["API key"] = a.Password, a.Refresh, a.Token[len(a.Token)-30:], key.Secret[16:]
	for _, r := range []harness.Request{
		{Path: "/api/v1/events?token=" + plant("client's query"), Key: key.Secret, Header: map[string]string{"Cookie": "a=" + plant("client's cookie")}},
		{Path: "/api/v1/auth/me", Token: plant("wrong token")},
		{Method: "POST", Path: "/api/v1/auth/login", Body: harness.Object{"username": a.Username, "password": plant("wrong password")}},
		{Method: "POST", Path: "/api/v1/limits/check", Key: key.Secret, Body: harness.Object{"key": plant("key of a check"), "limit": 0, "window_seconds": 60}},
	} {
		if _, err := harness.Send(c.URLs[1], r); err != nil {
			t.Fatal(err)
		}
	}
	harness.Must(t, operators, harness.Request{Path: "/v1/keys/" + plant("key in place of its id"), Token: plant("operator's wrong token")}, http.StatusUnauthorized)
	link := harness.Must(t, operators, harness.Request{Method: "POST", Path: "/v1/console/links", Body: harness.Object{}, Token: secrets["operator's token"]}, http.StatusOK)
	_, secrets["link"], _ = strings.Cut(link.Field(t, "path"), "=")
	session := harness.Must(t, operators, harness.Request{Method: "POST", Path: "/console/session", Body: harness.Object{"link": secrets["link"]}}, http.StatusOK)
	secrets["operator's session"] = (&http.Response{Header: session.Header}).Cookies()[0].Value
	settings := inFile(fmt.Sprintf("# %s\n[[auth.issuers]]\nissuer = %q\naudience = 'shop'\njwks_url = %q\n",
		plant("comment"), failing.URL, failing.URL+"/keys?a=1&key="+plant("query of a URL")))
	harness.Eventually(t, patience, "the settings are applied", func() error {
		if _, stderr, err := c.Command(t, 1, "settings", "apply", "--yes", "--prune", settings); err != nil {
			return fmt.Errorf("%w: %s", err, stderr)
		}
		return nil
	})

	// The third node has secrets in its file, and no listener for operators.
	c.Kill(t, 3)
	write(third, strings.Replace(read(third), `"`+own.Admin.Listen+`"`, `""`, 1)+fmt.Sprintf(`
[grpc]
listen = "127.0.0.1:0"
token = %q
[oauth.providers.acme]
issuer = %q
client_id = "c"
client_secret = %q
`, plant("token for gRPC"), failing.URL, plant("secret of another provider")))
	restarted := c.StartNode(t, 3)

	path := ""
	collect := func(what string, want map[string]string, says ...string) {
		t.Helper()
		harness.Eventually(t, patience, what, func() error {
			path = filepath.Join(dir, harness.Unique("debug"))
			stdout, stderr, err := c.Command(t, 1, "debug", "--cpu=100ms", path)
			if err != nil {
				t.Fatalf("%v: %s", err, stderr)
			}
			files := unpackDebug(t, path)
			for name, text := range files {
				for what, secret := range secrets {
					if strings.Contains(text, secret) || strings.Contains(text, hex.EncodeToString([]byte(secret))) ||
						strings.Contains(text, base64.RawStdEncoding.EncodeToString([]byte(secret))) {
						t.Fatalf("%s has a secret: %s", name, what)
					}
				}
			}
			for name, text := range want {
				if !strings.Contains(files[name], text) {
					return fmt.Errorf("%s lacks %q: %s%.2000s", name, text, stdout, files[name])
				}
			}
			for _, text := range says {
				if !strings.Contains(stdout, text) {
					return fmt.Errorf("the command says %q, want %q", stdout, text)
				}
			}
			return nil
		})
	}
	want := map[string]string{}
	for _, name := range []string{"node1", "node2", "node3"} {
		for file, text := range map[string]string{
			"status.json": `"voters": 3`, "readiness.txt": "\nready\n", "log.ndjson": `"name":"` + name, "config.toml": "name = '" + name, "settings.txt": "/keys?(masked)",
			"metrics.txt": "\nsluice_", "goroutines.txt": "sluice/node", "heap.pprof": "inuse_space", "cpu.pprof": "nanoseconds",
		} {
			want[name+"/"+file] = text
		}
	}
	want["node1/log.ndjson"], want["node2/log.ndjson"] = "admin call refused", "request to an issuer failed"
	collect("an archive of all nodes", want, "3 of 3 nodes")
	if log := unpackDebug(t, path)["node3/log.ndjson"]; strings.Contains(log, "admin listener open") {
		t.Errorf("the third node listens for operators: %s", log)
	}
	if info, err := os.Stat(path); err != nil || info.Mode() != 0o600 {
		t.Errorf("the archive: %v, %v", info, err)
	}
	before := read(path)
	if _, stderr, err := c.Command(t, 1, "debug", path); err == nil || !strings.Contains(stderr, "exists") || read(path) != before {
		t.Errorf("an existing file: %v, %s", err, stderr)
	}
	harness.Must(t, operators, harness.Request{Path: "/v1/debug", Token: secrets["reader's token"]}, http.StatusForbidden)
	harness.Must(t, operators, harness.Request{Path: "/v1/debug?cpu=1h", Token: secrets["operator's token"]}, http.StatusUnprocessableEntity)

	c.Kill(t, 2)
	if err := restarted.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	collect("an archive without a majority", map[string]string{"summary.json": "did not answer", "node1/status.json": "no majority", "node1/metrics.txt": "\nsluice_"},
		"1 of 3 nodes", "node2: did not answer", "node3: did not answer")
	path = filepath.Join(dir, "none")
	_, _, failed := c.Command(t, 2, "debug", path)
	if _, err := os.Stat(path); failed == nil || err == nil {
		t.Errorf("asking a dead node: %v; its file: %v", failed, err)
	}
}
