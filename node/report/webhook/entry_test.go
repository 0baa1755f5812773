package webhook

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var goodSecret = "whsec_" + strings.Repeat("hush", 8)

func TestCheck(t *testing.T) {
	t.Parallel()
	file := func(text string) string {
		path := filepath.Join(t.TempDir(), "secret")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	good := Entry{URL: "https://a.example/in?code=hush", SecretFile: file("\ufeff" + goodSecret + "\r\n"), Events: []string{"*", "quota.*", "api_key.leaked"}}
	for _, test := range []struct {
		key    string
		change func(*Entry)
	}{
		{"name", func(e *Entry) { e.Name = "" }},
		{"name", func(e *Entry) { e.Name = "a b" }},
		{"url", func(e *Entry) { e.URL = "a.example?code=hush" }},
		{"url", func(e *Entry) { e.URL = "https://a:hush@a.example" }},
		{"url", func(e *Entry) { e.URL += "#a" }},
		{"secret_file", func(e *Entry) { e.SecretFile = "" }},
		{"secret_file", func(e *Entry) { e.SecretFile = file("") }},
		{"secret_file", func(e *Entry) { e.SecretFile = file("whsec_hush") }},
		{"secret_file", func(e *Entry) { e.SecretFile = file(`"` + goodSecret + `"`) }},
		{"events", func(e *Entry) { e.Events = nil }},
		{"events[0]", func(e *Entry) { e.Events = []string{"quota*"} }},
	} {
		e := good
		e.Name = "second"
		test.change(&e)
		var got []string
		Check([]Entry{good, e}, func(key, format string, args ...any) { got = append(got, key+": "+fmt.Sprintf(format, args...)) })
		if len(got) != 1 || !strings.HasPrefix(got[0], "webhooks[1]."+test.key+": ") || strings.Contains(got[0], "hush") {
			t.Errorf("%+v: got %q, want one mistake in %s, without the secret", e, got, test.key)
		}
	}
}

func FuzzParseKeys(f *testing.F) {
	f.Add(goodSecret + "\n" + goodSecret)
	f.Fuzz(func(t *testing.T, text string) {
		if keys, err := parseKeys(text); err == nil && (len(keys) == 0 || len(keys[0]) < minKeyBytes) {
			t.Errorf("%q gives the keys %x", text, keys)
		}
	})
}
