package harness

import (
	"os"
	"path/filepath"
	"testing"
)

func ReadFile(t *testing.T, path string) []byte {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// WriteExample writes a file that only its owner may read.
func WriteExample(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// RepositoryFile returns the text of a file whose name is relative to [Repository].
func RepositoryFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(Repository, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
