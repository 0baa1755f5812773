package harness

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"sluice/cmd/sluice/sluicetest"
)

// BinaryOf builds the program of a commit from the repository's history. It gets the same compiler flags as the program under test.
// With -trimpath, Go then compiles only the packages that a change since that commit affects.
// Call it before t.Parallel, so that no other test's cluster runs beside the compiler.
func BinaryOf(t *testing.T, commit string) string {
	t.Helper()
	dir := SourcesOf(t, commit)
	path := filepath.Join(dir, "sluice-before")
	if err := sluicetest.Compile(t.Context(), dir, "-buildvcs=false", "-o", path, "./cmd/sluice"); err != nil {
		t.Fatal(err)
	}
	return path
}

// SourcesOf returns a directory with the sources of the main module at a commit.
func SourcesOf(t *testing.T, commit string) string {
	t.Helper()
	return FilesOf(t, commit, "go.mod", "go.sum", "cmd", "node", "raftfsm", "limiter", "authapi", "bench", "cluster.example.toml")
}

// FilesOf returns a directory with the named files and folders of a commit.
func FilesOf(t *testing.T, commit string, paths ...string) string {
	t.Helper()
	root, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
	if err == nil {
		err = exec.Command("git", "cat-file", "-e", commit+"^{commit}").Run()
	}
	if err != nil {
		if os.Getenv("CI") == "true" {
			t.Fatalf("no history to build %s from: %v", commit, err)
		}
		t.Skipf("no history to build %s from: %v", commit, err)
	}
	archive := exec.CommandContext(t.Context(), "git", append([]string{"archive", commit, "--"}, paths...)...)
	archive.Dir = strings.TrimSpace(string(root))
	sources, err := archive.Output()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	Unpack(t, bytes.NewReader(sources), dir)
	return dir
}

// Unpack writes a tar archive's files and directories into dir.
func Unpack(t *testing.T, r io.Reader, dir string) {
	t.Helper()
	root, err := os.OpenRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	for files := tar.NewReader(r); ; {
		h, err := files.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		switch h.Typeflag {
		case tar.TypeDir:
			err = root.MkdirAll(filepath.Clean(h.Name), 0o700)
		case tar.TypeReg:
			var content []byte
			if content, err = io.ReadAll(files); err == nil {
				err = root.WriteFile(filepath.Clean(h.Name), content, h.FileInfo().Mode().Perm())
			}
		}
		if err != nil {
			t.Fatalf("unpack %s: %v", h.Name, err)
		}
	}
}
