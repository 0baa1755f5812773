package main

import (
	"io/fs"
	"os"
	"os/exec"
	"path"
	"testing"
)

// A release has no source code, and its examples lie elsewhere. The script needs GNU tools.
func TestDocs_PackedLinksLeadSomewhere(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	pack := exec.CommandContext(t.Context(), "bash", "deploy/manual", dir)
	pack.Dir = "../.."
	if out, err := pack.CombinedOutput(); err != nil {
		t.Fatalf("deploy/manual: %v\n%s", err, out)
	}
	packed, links := os.DirFS(dir), 0
	err := fs.WalkDir(packed, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || path.Ext(name) == ".png" {
			return err
		}
		text, err := fs.ReadFile(packed, name)
		for _, link := range linksOf(name, string(text)) {
			if links++; !leadsSomewhere(packed, link) {
				t.Errorf("%s points to %s, which deploy/manual does not pack", name, link)
			}
		}
		return err
	})
	if err != nil || links < 100 {
		t.Errorf("found %d links: %v", links, err)
	}
}
