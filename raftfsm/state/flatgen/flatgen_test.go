package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestGenerate_FileIsCurrent(t *testing.T) {
	t.Parallel()
	want, err := generate("..", records)
	if err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(filepath.Join("..", output))
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s differs from the cbor tags: run `go generate ./raftfsm/state`", output)
	}
}

// A field that the generator skipped would silently send its record through reflection.
func TestGenerate_RefusesWhatItCannotDecode(t *testing.T) {
	t.Parallel()
	for definition, want := range map[string]string{
		"string":                                    "no struct Record",
		"struct { A string }":                       "needs one name and a cbor tag",
		"struct { A, B string `cbor:\"1\"` }":       "needs one name and a cbor tag",
		"struct { A string `cbor:\"a\"` }":          "tag of A has no number",
		"struct { A *int64 `cbor:\"1,keyasint\"` }": "cannot read A",
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "record.go"), []byte("package state\ntype Record "+definition), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := generate(dir, []record{{"Record", "x"}}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got error %v, want one with %q", definition, err, want)
		}
	}
}
