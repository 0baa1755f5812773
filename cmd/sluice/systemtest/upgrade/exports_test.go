package upgrade

import (
	"bytes"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

var storeExports = flag.String("store-exports", "", "store the programs that use the exported names of this commit")

// The Go client's exported names have to stay usable.
const (
	clientDir     = "deploy/clients/go"
	clientPackage = "sluice/" + clientDir
)

// programFile returns the path of the stored program for a release.
func programFile(release string) string { return filepath.Join(releases, release+".client.go.gz") }

// TestUpgrade_ExportedNames_Long compiles stored programs against this tree. Each uses every exported name of a release's Go client,
// with the type that it had there. apidiff cannot do this job: it reports each type that is defined behind an alias as changed.
func TestUpgrade_ExportedNames_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	if *storeExports != "" {
		storeProgram(t, *storeExports)
	}
	programs, err := filepath.Glob(programFile("*"))
	previous := programFile(previousRelease(t))
	if err != nil || !slices.Contains(programs, previous) {
		t.Errorf("%s is missing (%v); %s/README.md says how to store it", previous, err, releases)
	}
	for _, path := range programs {
		compileProgram(t, path)
	}
}

// compileProgram compiles a stored program in the client's module.
func compileProgram(t *testing.T, path string) {
	program := readGzip(t, path)
	uses := bytes.Count(program, []byte(" _ "))
	if uses < 150 { // the release was not read properly
		t.Errorf("%s has only %d uses of names", path, uses)
	}
	file := filepath.Join(t.TempDir(), "exports.go")
	if err := os.WriteFile(file, program, 0o600); err != nil {
		t.Fatal(err)
	}
	build := exec.CommandContext(t.Context(), "go", "build", "-gcflags=-e", file)
	build.Dir = filepath.Join(harness.Repository, clientDir)
	if out, err := build.CombinedOutput(); err != nil {
		t.Errorf("%s does not compile: %v\n%s", path, err, out)
		return
	}
	t.Logf("%s: %d uses of exported names compile", path, uses)
}
