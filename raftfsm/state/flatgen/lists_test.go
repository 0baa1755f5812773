package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestGenerateLists_FileIsCurrent(t *testing.T) {
	t.Parallel()
	dir := filepath.Join("..", limiterDir)
	want, err := generateLists(dir)
	if err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(filepath.Join(dir, listsOutput))
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("limiter/%s differs from the cbor tags: run `go generate ./raftfsm/state`", listsOutput)
	}
}

// A field that the generator skipped would never be stored.
func TestGenerateLists_RefusesWhatTheCoderCannotHandle(t *testing.T) {
	t.Parallel()
	for _, field := range []string{
		"int32 `cbor:\"1,keyasint\"`",
		"bool `cbor:\"1,keyasint\"`",
		"[]int64 `cbor:\"1,keyasint\"`",
		"[]byte `cbor:\"1,keyasint,omitempty\"`",
		"*int64 `cbor:\"1,keyasint,omitempty\"`",
		"map[string]int64 `cbor:\"1,keyasint,omitempty\"`",
		"map[string][16]byte `cbor:\"1,keyasint,omitempty\"`",
	} {
		dir := t.TempDir()
		if err := os.Mkdir(filepath.Join(dir, "quota"), 0o700); err != nil {
			t.Fatal(err)
		}
		source := "package quota\ntype Book struct { A " + field + " }"
		if err := os.WriteFile(filepath.Join(dir, "quota", "state.go"), []byte(source), 0o600); err != nil {
			t.Fatal(err)
		}
		const want = "Book: the coder cannot handle A"
		if _, err := generateLists(dir); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got error %v, want one with %q", field, err, want)
		}
	}
}
