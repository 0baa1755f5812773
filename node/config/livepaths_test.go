package config

import (
	"encoding/pem"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestSettings_RelativePaths(t *testing.T) {
	t.Parallel()
	server := httptest.NewTLSServer(nil)
	server.Close()
	authority := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	path, elsewhere := write(t, ""), t.TempDir()
	beside := filepath.Dir(path)
	for _, file := range []string{beside + "/proper.crt", beside + "/both.crt", elsewhere + "/both.crt", elsewhere + "/working.crt"} {
		writeFile(t, file, authority)
	}
	base, err := LoadUnchecked(path, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		name, workDir, wantDir string
	}{
		{"proper.crt", elsewhere, beside},
		{"proper.crt", beside, beside},
		{"working.crt", elsewhere, elsewhere},
		{"both.crt", elsewhere, elsewhere},
		{"working.crt", t.TempDir(), ""},
	} {
		text := strings.ReplaceAll(`routes = [{ path = "/a", upstream = "https://a.example", upstream_ca_file = "FILE", rules = [{ methods = ["*"] }] }]
			auth.issuers = [{ issuer = "https://a.example", audience = "a", ca_file = "FILE" }]`, "FILE", test.name)
		base.workDir = test.workDir
		live, err := base.WithSettings("s.toml", text)
		if test.wantDir == "" {
			if err == nil || !strings.Contains(err.Error(), filepath.Join(beside, test.name)) {
				t.Errorf("%+v: got %v, want an error that names the proper place", test, err)
			}
			continue
		}
		if err != nil {
			t.Fatalf("%+v: %v", test, err)
		}
		want, warns := filepath.Join(test.wantDir, test.name), test.wantDir == elsewhere
		route, issuer := live.Config.Routes[0].UpstreamCAFile, live.Config.Auth.Issuers[0].CAFile
		if route != want || issuer != want || (len(live.PathNotes()) == 2) != warns {
			t.Errorf("%+v: got %s and %s, notes %q", test, route, issuer, live.PathNotes())
		}
	}
}
