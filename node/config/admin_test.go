package config

import (
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"sluice/node/base/netname"
	"sluice/node/secret"
)

func TestConfig_AdminListener(t *testing.T) {
	t.Parallel()
	token := secret.New()
	for _, test := range []struct{ text, want string }{
		{"listen = \"unix:/run/sluice/admin.sock\"\nsocket_mode = \"0660\"", ""},
		{"listen = \"unix:admin.sock\"", ""},
		{"listen = \"unix:\"", "the path of a file"},
		{"listen = \"unix:@abstract\"", "the path of a file"},
		{"listen = \"unix:/" + strings.Repeat("x", 107) + "\"", "at most 107"},
		{"socket_mode = \"0666\"", "admin.socket_mode"},
		{"local_role = \"root\"", "admin.local_role"},
		{"client_ca = \"/none\"", "admin.client_ca: is set and admin.tls_cert"},
		{"tls_cert = \"/none\"", "admin.tls_key"},
		{"listen = \"10.0.0.1:7102\"", ""},
		{"listen = \":7102\"\nread_token = \"" + token + "\"", "admin.tls_cert: is missing"},
		{"listen = \"127.0.0.1:7102\"\nread_token = \"" + token + "\"", ""},
		{"read_token = \"" + token + "\"\ntoken = \"" + token + "\"", "one token has one role"},
		{"read_token = \"short\"", "admin.read_token: weak secret"},
	} {
		cfg, err := Load(write(t, minimal+"\n[admin]\n"+test.text+"\n"), secretVariables())
		switch {
		case test.want == "" && err != nil:
			t.Errorf("%s: %v", test.text, err)
		case test.want != "" && (err == nil || !strings.Contains(err.Error(), test.want) || strings.Contains(err.Error(), token)):
			t.Errorf("%s: got %v, want %s", strings.ReplaceAll(test.text, token, "…"), err, test.want)
		}
		if path, ok := netname.SocketPath(cfg.Admin.Listen); err == nil && ok && !filepath.IsAbs(path) {
			t.Errorf("%s: %s is not taken from the file's directory", test.text, path)
		}
		if err == nil {
			var shown strings.Builder
			if err := cfg.Show(&shown); err != nil || strings.Contains(shown.String(), token) {
				t.Errorf("%s: the token is shown, %v", test.text, err)
			}
		}
	}
}

func TestNotes_EveryLocalUserIsAnOperator(t *testing.T) {
	t.Parallel()
	const open = "restrict_local_operators = false\n"
	for line, want := range map[string]bool{
		open:                            true,
		open + `admin.listen = ":7102"`: true,
		open + `admin.listen = "unix:/run/admin.sock"`: false,
		open + `admin.listen = ""`:                     false,
		open + `admin.local_role = "none"`:             false,
		``:                                             runtime.GOOS != "linux",
	} {
		cfg, err := Load(write(t, line+"\n"+minimal), secretVariables())
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Contains(strings.Join(cfg.Notes(), "\n"), "every user of this machine"); got != want {
			t.Errorf("with %q, the warning is %t, want %t", line, got, want)
		}
	}
}
