package main

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestPackages_StaySmall finds packages and types that have outgrown their subject.
func TestPackages_StaySmall(t *testing.T) {
	t.Parallel()
	const root, maxLines, maxMethods = "../../", 4000, 70
	receiver := regexp.MustCompile(`(?m)^func \((?:\w+ )?\*?(\w+)`)
	lines, methods := map[string]int{}, map[string]int{}
	for _, pattern := range []string{"authapi", "authapi/*", "node", "node/*", "raftfsm", "raftfsm/*"} {
		files, err := filepath.Glob(root + pattern + "/*.go")
		if err != nil || len(files) == 0 {
			t.Fatalf("%s: no files, %v", pattern, err)
		}
		for _, file := range files {
			room := strings.TrimPrefix(filepath.Dir(file), root)
			if strings.HasSuffix(file, "_test.go") || strings.HasSuffix(room, "test") {
				continue
			}
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			lines[room] += bytes.Count(text, []byte("\n"))
			for _, m := range receiver.FindAllSubmatch(text, -1) {
				methods[room+"."+string(m[1])]++
			}
		}
	}
	for room, n := range lines {
		if n > maxLines {
			t.Errorf("%s has %d lines, want at most %d: split it", room, n, maxLines)
		}
	}
	for name, n := range methods {
		if n > maxMethods {
			t.Errorf("%s has %d methods, want at most %d: split it", name, n, maxMethods)
		}
	}
}
