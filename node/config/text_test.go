package config

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/node/base/tomlfile"
)

// A configuration is read however an editor saves it, and a problem in it is told in the words of whoever wrote it.
func TestLoadConfig_Texts(t *testing.T) {
	t.Parallel()
	for name, text := range map[string]string{
		"a byte-order mark": "\ufeff" + minimal, "CR": strings.ReplaceAll(minimal, "\n", "\r"), "CRLF": strings.ReplaceAll(minimal, "\n", "\r\n"), "no newline at the end": strings.TrimSpace(minimal),
		"letters": "# Müller, 東京\n" + minimal,
	} {
		if _, err := Load(write(t, text), secretVariables()); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	for _, test := range []struct{ text, want string }{
		{"name = node1", `:1:8: not valid TOML: expected keyword "nan" (text needs quotes`},
		{"name = 1node", "text needs quotes"},
		{"[http]\nlisten = 127.0.0.1:80", ":2:1"},
		{"[http]\nlisten = 127.0.0.1:80", "text needs quotes"},
		{"[http]\nlisten = :80", "text needs quotes"},
		{"data_dir = /var/lib/sluice", "text needs quotes"},
		{"[auth]\ntoken_ttl = 15m", "text needs quotes"},
		{"[membership]\nvoter = True", "true and false have none"},
		{"[membership]\nvoter = yes", "true and false have none"},
		{"name = “node1”", ":1:8: U+201C is a typographic quote (“): use straight quotes"},
		{"name = \"node1”", "unterminated"},
		{"name = ‘node1’", "U+2018 is a typographic quote"},
		{"[http]\n\u00a0\u00a0listen = \":8080\"", ":2:1: U+00A0 is a no-break space"},
		{"name\u200b = \"a\"", "U+200B is an invisible character"},
		{"name = \"a", "unterminated"},
		{"name = 'a\n", "cannot have new lines"},
		{`data_dir = "C:\sluice"`, "invalid escape"},
		{"name: \"a\"", "expected '='"},
		{"{\"name\": \"a\"}", "at start of key: U+007B '{'"},
		{"name = \"a\" \"b\"", "expected newline"},
		{"name = \"a\" // ours", "expected newline but got U+002F"},
		{"name", "expected '='"},
		{"= 1", "at start of key"},
		{"[http\nlisten = 1", "expected ']'"},
		{"name = \"a\"\nname = \"b\"", "name is already defined"},
		{"[http]\n[raft]\n[http]", "http already exists"},
		{"trusted_proxies = [\"::1\" \"::2\"]", "expected ','"},
		{"name =", "expected value"},
		{"[limits.anonymous]\nlimit = 010", "leading zero"},
		{"[limits.anonymous]\nlimit = 99999999999999999999", "too large"},
		{"[limits.anonymous]\nlimit = \"1000\"", `not "1000": take the quotes out`},
		{"[membership]\nvoter = \"true\"", `not "true": take the quotes out`},
		{"```toml\nname = \"a\"\n```", ":1:1: not valid TOML: invalid character at start of key: U+0060 '`'"},
		{"[limits.anonymous]\nlimit = 1000.0", "write it without a point, as 1000"},
		{"[limits.anonymous]\nlimit = 1e3", "write it without a point, as 1000"},
		{"[[limits.policies]]\nnotify_at = [0.8, 1.0]", "notify_at[0]: want a whole percentage, not a fraction: write 80"},
		{"[[limits.policies]]\nnotify_at = [0.8, 1.0]", "notify_at[1]: want a whole percentage, not a fraction: write 100"},
		{"name = \"M\xfcller\"", ":1:10: it is not UTF-8"},
		{"\xff\xfen\x00a\x00m\x00e\x00", "as UTF-16 does: save it as UTF-8"},
		{"name = \"a\x00b\"", "a NUL byte"},
		{"[[routes]]\npath = \"/a\"\nroutes_default = \"allow\"", "routes[0].routes_default: unknown key: it belongs above the first table"},
		{"[http]\ndata_dir = \"/a\"", "http.data_dir: unknown key: it belongs above the first table"},
		{"[[routes]]\npath = \"/a\"\n[[routes.rules]]\nmethods = [\"*\"]\nupstream = \"http://a\"", "routes[0].rules[0].upstream: unknown key: it belongs to routes, above routes.rules"},
	} {
		_, err := Load(write(t, test.text), secretVariables())
		var wrong *ConfigError
		if !errors.As(err, &wrong) || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%q:\ngot  %v\nwant %s", test.text, err, test.want)
		}
	}
}

// Paths that were written for a shell would make a directory of another name.
func TestLoadConfig_PathsForAShell(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, test := range []struct{ path, want string }{
		{`"/var/lib/sluice"`, "quotes"}, {`'/var/lib/sluice'`, "quotes"}, {`"/var/lib/sluice`, "quote"}, {"“/var”", "quotes"},
		{"~/sluice", "~ stands for"}, {"~", "~ stands for"}, {"$HOME/sluice", "variables"}, {"${HOME}", "variables"}, {"/srv/${NAME}/data", "variables"},
		{"/srv/$NAME", "variables"}, {"/var/lib/sluice\r", "U+000D"}, {"/var/lib/sluice ", "a space (U+0020) at its end"}, {" /var/lib/sluice", "at its beginning"},
		{"/var/lib/sluice\u00a0", "U+00A0"}, {"\ufeff/var/lib/sluice", "U+FEFF"}, {"/var\t/lib", "U+0009"},
	} {
		for _, key := range []string{"data_dir", "http.tls_cert", "secrets.cluster_file", "backup.dir", "oauth.google.client_secret_file"} {
			variables := append(secretVariables(), tomlfile.EnvironmentName(key)+"="+test.path)
			escaped := strings.NewReplacer(`"`, `\"`, "\r", `\r`, "\t", `\t`).Replace(test.path)
			for where, load := range map[string]func() error{
				"variable": func() error { _, err := Load(write(t, minimal), variables); return err },
				"file": func() error {
					_, err := Load(write(t, key+" = \""+escaped+"\"\n"+minimal), nil)
					return err
				},
				"command": func() error { _, err := LoadUnchecked(write(t, minimal), variables); return err },
			} {
				err := load()
				if err == nil || !strings.Contains(err.Error(), key+": ") || !strings.Contains(err.Error(), test.want) {
					t.Errorf("%s, %s = %q: got %v, want %q", where, key, test.path, err, test.want)
				}
			}
		}
	}
	if _, err := Load(write(t, minimal), append(secretVariables(), "SLUICE_DATA_DIR="+filepath.Join(dir, "Ann's data (1) $x~"))); err != nil {
		t.Errorf("an odd path that is one: %v", err)
	}
	if left, err := os.ReadDir("."); err != nil || len(left) > 0 && left[0].Name() == `"` {
		t.Errorf("a directory was made: %v", err)
	}
}

// Variables come with quotes from Docker, and from Kubernetes for a Service of this name.
func TestLoadConfig_Variables(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ variable, want string }{
		{`SLUICE_NAME="node1"`, "the quotes are a part of the value"},
		{`SLUICE_LIMITS__ANONYMOUS__LIMIT="5"`, "the quotes are a part of the value"},
		{`SLUICE_AUTH__TOKEN_TTL='15m'`, "the quotes are a part of the value"},
		{`SLUICE_MEMBERSHIP__VOTER="true"`, "the quotes are a part of the value"},
		{`SLUICE_TRUSTED_PROXIES="::1","::2"`, "the quotes are a part of the value"},
		{"SLUICE_PUBLIC_URL=https://a.example/x ", "a space (U+0020) at its end"},
		{"SLUICE_PORT=tcp://10.0.0.1:80", "enableServiceLinks: false"},
		{"SLUICE_SERVICE_HOST=10.0.0.1", "enableServiceLinks: false"},
		{"SLUICE_SERVICE_PORT_HTTP=80", "enableServiceLinks: false"},
		{"SLUICE_PORT_8080_TCP_ADDR=10.0.0.1", "enableServiceLinks: false"},
		{"SLUICE_ADMIN_PORT_7102_TCP=tcp://10.0.0.1:7102", "enableServiceLinks: false"},
	} {
		variables := append(secretVariables(), test.variable)
		if _, err := Load(write(t, minimal), variables); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: got %v, want %s", test.variable, err, test.want)
		}
		_, err := LoadUnchecked(write(t, minimal), variables)
		if links := strings.Contains(test.want, "Links"); links != (err == nil) {
			t.Errorf("%s: a command that calls a node: %v", test.variable, err)
		}
		if _, err := DefaultsWith(variables); strings.Contains(test.want, "Links") != (err == nil) {
			t.Errorf("%s: a command without a configuration: %v", test.variable, err)
		}
	}
}
