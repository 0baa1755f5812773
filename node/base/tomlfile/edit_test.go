package tomlfile_test

import (
	"strings"
	"testing"

	"sluice/node/base/tomlfile"
)

func TestPut(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ text, key, want string }{
		{"a = 1 # one\n[t]\na = 2\n", "a", "a = 'new' # one\n[t]\na = 2\n"},
		{"a = 1\n[t]\n  \"a\"\t=\t'x=y'", "t.a", "a = 1\n[t]\n  \"a\"\t=\t'new'"},
		{"t = { a = 1, b = 2 }\n", "t.a", "t = { a = 'new', b = 2 }\n"},
		{"a = [\n  1,\n]\nb = 2\n", "a", "a = 'new'\nb = 2\n"},
		{"a = [\n  'x', # first\n]\n", "a[0]", "a = [\n  'new', # first\n]\n"},
		{"a = [\n  'x', # first\n]\n", "a[1]", "a = [\n  'x', 'new', # first\n]\n"},
		{"a = 1 # one\n\n# about t\n[t]\n", "b", "a = 1 # one\nb = 'new'\n\n# about t\n[t]\n"},
		{"[t]\na = 1", "b", "b = 'new'\n[t]\na = 1"},
		{"[t]\na = 1", "t.b", "[t]\na = 1\nb = 'new'"},
		{"[t] # empty\n[u]\n", "t.b", "[t] # empty\nb = 'new'\n[u]\n"},
		{"t.a = 1\n[u]\n", "t.b", "t.a = 1\nt.b = 'new'\n[u]\n"},
		{"t = { a = 1 }\n", "t.b", "t = { a = 1, b = 'new' }\n"},
		{"[[t.list]]\na = 1 # end", "t.b", "[[t.list]]\na = 1 # end\n[t]\nb = 'new'\n"},
	} {
		for _, saved := range []func(string) string{
			func(text string) string { return text },
			func(text string) string { return "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n") },
		} {
			got, err := tomlfile.Put("file", []byte(saved(tt.text)), tt.key, "'new'")
			if err != nil || string(got) != saved(tt.want) {
				t.Errorf("%s in %q: got %q and %v, want %q", tt.key, saved(tt.text), got, err, saved(tt.want))
			}
		}
	}
	for _, text := range []string{"a = ", "a = []"} {
		if got, err := tomlfile.Put("file", []byte(text), "a[1]", "'new'"); err == nil {
			t.Errorf("%q: got %q, want an error", text, got)
		}
	}
}
