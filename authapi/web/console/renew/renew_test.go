package main

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
)

func TestLibraries_AreThePinnedOnes(t *testing.T) {
	libraries, err := readLibraries("libraries.json")
	if err != nil {
		t.Fatal(err)
	}
	var lock struct {
		Packages map[string]library `json:"packages"`
	}
	text, err := os.ReadFile("../check/package-lock.json")
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(text, &lock); err != nil {
		t.Fatal(err)
	}
	pinned := 0
	for _, l := range libraries {
		if typed := lock.Packages["node_modules/"+l.Name]; typed.Integrity != l.Integrity {
			t.Errorf("the types are those of another package: run `npm install -E %s@%s` in ../check", l.Name, l.Version)
		}
		for _, f := range l.Files {
			pinned++
			if text, err := os.ReadFile("../static/lib/" + f.To); err != nil || integrity(text) != f.Integrity {
				t.Errorf("%s is not the pinned file (%v): run `go run ./authapi/web/console/renew`", f.To, err)
			}
		}
	}
	if files, err := os.ReadDir("../static/lib"); err != nil || len(files) != pinned {
		t.Errorf("%d files are there, %d are pinned (%v)", len(files), pinned, err)
	}
}

func TestRenew_Refuses(t *testing.T) {
	changed := func(string) ([]byte, error) { return []byte("another package"), nil }
	for args, want := range map[string]string{"": "is pinned", "react@19.0.0": "want a name", "htm@latest": "exact version"} {
		if err := renew("..", strings.Fields(args), changed); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", args, err, want)
		}
	}
}
