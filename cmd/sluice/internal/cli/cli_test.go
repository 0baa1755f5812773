package cli_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
)

func TestRun_ExitCodes(t *testing.T) {
	t.Parallel()
	bad := filepath.Join(t.TempDir(), "bad.toml")
	if err := os.WriteFile(bad, []byte("nam = \"x\"\n[auth]\ntoken_ttl = 3600\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		args   []string
		code   int
		stdout string
		stderr string
	}{
		{[]string{"--help"}, cli.ExitDone, "Usage: sluice <command>", ""},
		{[]string{"dev", "--help"}, cli.ExitDone, "--nodes", ""},
		{[]string{"version"}, cli.ExitDone, "sluice " + clitest.Version, ""},
		{[]string{"secret", "new"}, cli.ExitDone, "slsec_", ""},
		{[]string{"config", "show"}, cli.ExitDone, "[limits.anonymous]\nlimit = 10\n", ""},
		{[]string{"config", "show"}, cli.ExitDone, "For a node's own values, add --config FILE.\n", ""},
		{nil, cli.ExitDone, "Getting started:\n  dev ", ""},
		{[]string{"--version"}, cli.ExitDone, "sluice " + clitest.Version, ""},
		{[]string{"help"}, cli.ExitDone, "Customers:\n  owner ", ""},
		{[]string{"--help"}, cli.ExitDone, "\n    KEY=$(sluice key create first --scope triggers:read --admin localhost:8110)\n    curl ", ""},
		{[]string{"help", "key"}, cli.ExitDone, "Commands:\n  key create ", ""},
		{[]string{"key", "help", "rotate"}, cli.ExitDone, "--grace", ""},
		{[]string{"help", "kye"}, cli.ExitUsage, "", `no command "kye"`},
		{[]string{"key", "lsit"}, cli.ExitUsage, "", "did you mean list?\nIts commands are: create, list,"},
		{[]string{"status"}, cli.ExitUsage, "", "did you mean `sluice cluster status` or `sluice secret status`?"},
		{[]string{"help", "usage"}, cli.ExitUsage, "", "did you mean `sluice key usage`?"},
		{[]string{"revoke"}, cli.ExitUsage, "", "did you mean `sluice key revoke` or "},
		{[]string{"keys"}, cli.ExitUsage, "", "did you mean key?"},
		{[]string{"cluster", "keyring"}, cli.ExitUsage, "", "list, install, use, remove.\nTry `sluice cluster keyring --help`."},
		{[]string{"key", "rotate", "key_1", "--grace", "1"}, cli.ExitUsage, "", "--grace: want a duration with its unit"},
		{[]string{"nonsense"}, cli.ExitUsage, "", "nonsense"},
		{[]string{"version", "--loud"}, cli.ExitUsage, "", "--loud"},
		{[]string{"node"}, cli.ExitConfig, "", "--config"},
		{[]string{"node", "--config", bad}, cli.ExitConfig, "", bad + ":1:1: nam: unknown key: did you mean name? (known keys: access_log, admin, "},
		{[]string{"node", "--config", bad}, cli.ExitConfig, "", ", webhooks)\n" + bad + ":3:1: auth.token_ttl: want a duration"},
		{[]string{"config", "check", "--config", bad}, cli.ExitUsage, "", bad + ":1:1: nam: unknown key"},
		{[]string{"config", "show", "--config", bad}, cli.ExitUsage, "", bad + ":1:1: nam: unknown key"},
		{[]string{"config", "check", "--config", bad + ".not"}, cli.ExitUsage, "", "no such file"},
		{[]string{"dev", "--nodes", "10"}, cli.ExitUsage, "", "--nodes: want 1 to 9, not 10"},
		{[]string{"dev", "--nodes", "0"}, cli.ExitUsage, "", "--nodes: want 1 to 9, not 0"},
		{[]string{"dev", "--port", "65535", "--nodes", "2", "--dir", t.TempDir()}, cli.ExitUsage, "", "--port: want at most 65495"},
		{[]string{"limits", "explain", "--help"}, cli.ExitDone, "--policy", ""},
		{[]string{"limits", "reset"}, cli.ExitUsage, "", "<subject>"},
		{[]string{"dev", "--port", "0"}, cli.ExitUsage, "", "--port: want 1 to 65535, not 0"},
		{[]string{"dev", "--port", "65535", "--dir", t.TempDir()}, cli.ExitUsage, "", "--port: want at most 65495"},
	} {
		stdout, stderr, code := clitest.Run(t, nil, test.args...)
		if code != test.code || !strings.Contains(stdout, test.stdout) || !strings.Contains(stderr, test.stderr) {
			t.Errorf("sluice %s: code %d, want %d; standard output %q, want %q; standard error %q, want %q",
				strings.Join(test.args, " "), code, test.code, stdout, test.stdout, stderr, test.stderr)
		}
	}
}

// Text that would not arrive as it stands is refused before anything is sent.
func TestInput_RefusedBeforeTheCall(t *testing.T) {
	t.Parallel()
	address := clitest.Listener(t, func(_ http.ResponseWriter, r *http.Request) { t.Errorf("called %s %s", r.Method, r.URL.Path) })
	dir := t.TempDir()
	for i, test := range []struct {
		text, want string
		words      []string // FILE stands for the file
	}{
		{"plans.a.limit = 1\nname = \"M\xfcller\"\n", "FILE:2:10: it is not UTF-8", []string{"settings", "apply", "--yes", "FILE"}},
		{"name = \"M\xfcller\"\n", "FILE:1:10: it is not UTF-8", []string{"settings", "diff", "FILE"}},
		{"\xff\xfen\x00", "FILE:1:4: it has a NUL byte, as UTF-16 does", []string{"settings", "diff", "FILE"}},
		{"\xff\xfes\x00", "FILE:1:4: it has a NUL byte, as UTF-16 does", []string{"cluster", "keyring", "install", "--key-file", "FILE"}},
		{"[{}]", "jq -c '.[]' FILE", []string{"import", "FILE"}},
		{"a,b\n", "FILE: it is CSV", []string{"import", "FILE"}},
		{"", "--organization is empty", []string{"key", "list", "--organization", ""}},
		{"", "not UTF-8", []string{"user", "disable", "ada", "--note", "M\xfcller"}},
	} {
		path := filepath.Join(dir, string(rune('a'+i)))
		if err := os.WriteFile(path, []byte(test.text), 0o600); err != nil {
			t.Fatal(err)
		}
		words := append([]string{}, test.words...)
		for j := range words {
			if words[j] == "FILE" {
				words[j] = path
			}
		}
		_, stderr, code := clitest.Run(t, nil, append(words, "--admin", address)...)
		if want := strings.ReplaceAll(test.want, "FILE", path); code != cli.ExitUsage || !strings.Contains(stderr, want) && !strings.Contains(stderr, test.want) {
			t.Errorf("%v: code %d, %s; want %s", test.words, code, stderr, want)
		}
	}
}
