package main

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/node"
)

// Text that would not arrive as it stands is refused before anything is sent.
func TestInput_RefusedBeforeTheCall(t *testing.T) {
	t.Parallel()
	address := adminOf(t, func(_ http.ResponseWriter, r *http.Request) { t.Errorf("called %s %s", r.Method, r.URL.Path) })
	dir := t.TempDir()
	for i, test := range []struct {
		text, want string
		words      []string // FILE stands for the file
	}{
		{"plans.a.limit = 1\nname = \"M\xfcller\"\n", "FILE:2:10: it is not UTF-8", []string{"policy", "apply", "--yes", "FILE"}},
		{"name = \"M\xfcller\"\n", "FILE:1:10: it is not UTF-8", []string{"policy", "diff", "FILE"}},
		{"\xff\xfen\x00", "FILE: it is UTF-16", []string{"policy", "diff", "FILE"}},
		{"\xff\xfes\x00", "FILE: it is UTF-16", []string{"cluster", "keyring", "install", "--key-file", "FILE"}},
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
		_, stderr, code := program(t, nil, append(words, "--admin", address)...)
		if want := strings.ReplaceAll(test.want, "FILE", path); code != exitUsage || !strings.Contains(stderr, want) && !strings.Contains(stderr, test.want) {
			t.Errorf("%v: code %d, %s; want %s", test.words, code, stderr, want)
		}
	}
}

func TestSecretConvert(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(path, []byte(`"`+node.NewSecret()+"\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	stdout, stderr, code := program(t, nil, "secret", "convert", path)
	if code != exitDone || !strings.HasPrefix(stdout, "sltext_") || strings.Count(stdout, "\n") != 1 {
		t.Errorf("code %d, %s%s", code, stdout, stderr)
	}
	if _, _, code := program(t, nil, "secret", "convert", path+".not"); code != exitUsage {
		t.Errorf("no such file: code %d", code)
	}
}

func TestMoment(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 3, 4, 5, 6, 7, 0, time.UTC)
	for text, want := range map[string]string{
		"10m": "2026-03-04T04:56:07Z", "1h30m": "2026-03-04T03:36:07Z", "3d": "2026-03-01T05:06:07Z", "2026-01-02T03:04:05Z": "2026-01-02T03:04:05Z",
		"yesterday": "", "-1h": "", "d": "", "-1d": "", "10": "", "": "",
	} {
		at, err := moment("--since", text, now)
		if (err == nil) != (want != "") || err == nil && at.Format(time.RFC3339) != want {
			t.Errorf("%q: %v, %v; want %q", text, at, err, want)
		}
	}
}
