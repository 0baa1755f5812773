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
		{"name = node1", `:1:8: text needs quotes`},
		{"name = 1node", "text needs quotes"},
		{"[http]\nlisten = 127.0.0.1:80", ":2:1"},
		{"[http]\nlisten = 127.0.0.1:80", "text needs quotes"},
		{"[http]\nlisten = :80", "text needs quotes"},
		{"data_dir = /var/lib/sluice", "text needs quotes"},
		{"[auth]\ntoken_ttl = 15m", "text needs quotes"},
		{"[membership]\nvoter = True", "write true or false"},
		{"[membership]\nvoter = yes", "write true or false"},
		{"name = “node1”", ":1:8: U+201C is a typographic quote (“): use straight quotes"},
		{"name = \"node1”", "U+201D is a typographic quote (”): use straight quotes"},
		{"name = ‘node1’", "U+2018 is a typographic quote"},
		{"[http]\n\u00a0\u00a0listen = \":8080\"", ":2:1: U+00A0 is a no-break space"},
		{"name\u200b = \"a\"", "U+200B is an invisible character"},
		{"name = \"a", "the text has no quote at its end"},
		{"name = 'a\n", "the text has no quote at its end"},
		{`data_dir = "C:\sluice"`, "a backslash"},
		{"name: \"a\"", "want an equals sign"},
		{"{\"name\": \"a\"}", "this is JSON, and TOML is wanted"},
		{"name = \"a\" \"b\"", "there is something after the value"},
		{"name = \"a\" // ours", "there is something after the value; a comment begins with #"},
		{"name", "want a key and its value"},
		{"= 1", "want a key and its value"},
		{"[http\nlisten = 1", "the name of the table has no bracket at its end"},
		{"name = \"a\"\nname = \"b\"", "name: it is there twice"},
		{"[http]\n[raft]\n[http]", "http: it is there twice"},
		{"trusted_proxies = [\"::1\" \"::2\"]", "the list needs a comma"},
		{"name =", "the value is missing"},
		{"[limits.anonymous]\nlimit = 010", "a number cannot begin with 0"},
		{"[limits.anonymous]\nlimit = 99999999999999999999", "the number is too large"},
		{"[limits.anonymous]\nlimit = \"1000\"", `not "1000": take the quotes out`},
		{"[membership]\nvoter = \"true\"", `not "true": take the quotes out`},
		{"```toml\nname = \"a\"\n```", "take the line with ``` out"},
		{"[limits.anonymous]\nlimit = 1000.0", "write it without a point, as 1000"},
		{"[limits.anonymous]\nlimit = 1e3", "write it without a point, as 1000"},
		{"[[limits.policies]]\nnotify_at = [0.8, 1.0]", "notify_at[0]: want a whole percentage, not a fraction: write 80"},
		{"[[limits.policies]]\nnotify_at = [0.8, 1.0]", "notify_at[1]: want a whole percentage, not a fraction: write 100"},
		{"name = \"M\xfcller\"", ":1:10: it is not UTF-8"},
		{"\xff\xfen\x00a\x00m\x00e\x00", "it is UTF-16: save it as UTF-8"},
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
		for _, m := range strings.Split(err.Error(), "\n") {
			for _, word := range []string{"expected", "unexpected", "invalid", "#U", "unterminated", "keyword"} {
				if strings.Contains(m, word) {
					t.Errorf("%q: a parser's words: %s", test.text, m)
				}
			}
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
