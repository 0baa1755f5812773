package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/node/secret"
)

// Files with secrets that every user can read are named; those that a group can read, or that lie in a closed directory, are not.
func TestSecretFileNotes(t *testing.T) {
	t.Parallel()
	open := t.TempDir()
	if err := os.Chmod(filepath.Dir(open), 0o755); err != nil { // the test's own, too
		t.Fatal(err)
	}
	closed := filepath.Join(open, "closed")
	if err := os.Mkdir(closed, 0o750); err != nil {
		t.Fatal(err)
	}
	file := func(dir, text string, mode os.FileMode) string {
		t.Helper()
		f, err := os.CreateTemp(dir, "")
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if _, err := f.WriteString(text); err != nil {
			t.Fatal(err)
		}
		if err := f.Chmod(mode); err != nil {
			t.Fatal(err)
		}
		return f.Name()
	}
	if !openToAll(file(open, "", 0o644)) {
		t.Skip("the directory for temporary files is closed to others")
	}
	config := func(mode os.FileMode, dir string) string {
		return minimal + "secrets.cluster_file = '" + file(dir, secret.New(), mode) + "'\nsecrets.key_file = '" + file(dir, secret.New(), mode) +
			"'\nadmin.token_file = '" + file(dir, secret.New(), mode) + "'\n"
	}
	link := filepath.Join(open, "link")
	if err := os.Symlink(file(open, secret.New(), 0o604), link); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		name, path string
		want       []string
	}{
		{"the owner's", file(open, config(0o600, open), 0o644), nil},
		{"a group's", file(open, config(0o640, open), 0o644), nil},
		{"in a closed directory", file(open, config(0o644, closed), 0o644), nil},
		{"everybody's", file(open, config(0o644, open), 0o644), []string{"admin.token_file: ", "secrets.cluster_file: ", "secrets.key_file: "}},
		{"a named token", file(open, config(0o600, open)+"admin.tokens = [{ name = 'ada', file = '"+link+"' }]\n", 0o644), []string{"admin.tokens[0].file: "}},
		{"behind a link", file(open, minimal+"secrets.cluster_file = '"+link+"'\nsecrets.key_file = '"+file(open, secret.New(), 0o600)+"'\n", 0o644), []string{"secrets.cluster_file: "}},
		{"in the configuration itself", file(open, minimal+"secrets.cluster = '"+secret.New()+"'\nsecrets.key = '"+secret.New()+"'\n", 0o644), []string{"secrets.cluster: "}},
		{"in a configuration that is closed", file(open, minimal+"secrets.cluster = '"+secret.New()+"'\nsecrets.key = '"+secret.New()+"'\n", 0o640), nil},
	} {
		cfg, err := Load(test.path, nil)
		if err != nil {
			t.Errorf("%s: %v", test.name, err)
			continue
		}
		notes := cfg.SecretFileNotes()
		if len(notes) != len(test.want) {
			t.Errorf("%s: %q, want %q", test.name, notes, test.want)
			continue
		}
		for i, want := range test.want {
			if !strings.HasPrefix(notes[i], want) || !strings.Contains(notes[i], "chmod o= ") {
				t.Errorf("%s: %s, want %s", test.name, notes[i], want)
			}
		}
	}
}
