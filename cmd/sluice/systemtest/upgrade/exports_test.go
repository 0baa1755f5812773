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
	"sluice/limiter/longtest"
)

var storeExports = flag.String("store-exports", "", "store the programs that use the exported names of this commit")

// promisedPackages are the packages of the main module whose exported names have to stay usable.
var promisedPackages = []string{"sluice/authapi", "sluice/bench", "sluice/limiter", "sluice/node", "sluice/raftfsm", "sluice/raftfsm/state"}

// promisedModule is a module with packages whose exported names have to stay usable.
type promisedModule struct {
	name     string
	dir      string // in the repository
	packages []string
	minUses  int // fewer uses mean that a release was not read properly
}

// programFile returns the path of the stored program for a release.
func (m promisedModule) programFile(release string) string {
	return filepath.Join(releases, release+"."+m.name+".go.gz")
}

// TestUpgrade_ExportedNames_Long compiles stored programs against this tree. Each uses every exported name of a release, with the type
// that it had there. apidiff cannot do this job: it reports each type that is defined behind an alias as changed.
func TestUpgrade_ExportedNames_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, m := range []promisedModule{
		{name: "main", dir: ".", packages: promisedPackages, minUses: 2000},
		{name: "client", dir: "deploy/clients/go", packages: []string{"sluice/deploy/clients/go"}, minUses: 150},
	} {
		t.Run(m.name, func(t *testing.T) {
			if *storeExports != "" {
				m.store(t, *storeExports)
			}
			programs, err := filepath.Glob(m.programFile("*"))
			if previous := m.programFile(previousRelease(t)); err != nil || !slices.Contains(programs, previous) {
				t.Errorf("%s is missing (%v); %s/README.md says how to store it", previous, err, releases)
			}
			for _, path := range programs {
				m.compile(t, path)
			}
		})
	}
}

// compile compiles a stored program in the module.
func (m promisedModule) compile(t *testing.T, path string) {
	program := readGzip(t, path)
	uses := bytes.Count(program, []byte(" _ "))
	if uses < m.minUses {
		t.Errorf("%s has only %d uses of names", path, uses)
	}
	file := filepath.Join(t.TempDir(), "exports.go")
	if err := os.WriteFile(file, program, 0o600); err != nil {
		t.Fatal(err)
	}
	build := exec.CommandContext(t.Context(), "go", "build", "-gcflags=-e", file)
	build.Dir = filepath.Join(harness.Repository, m.dir)
	if out, err := build.CombinedOutput(); err != nil {
		t.Errorf("%s does not compile: %v\n%s", path, err, out)
		return
	}
	t.Logf("%s: %d uses of exported names compile", path, uses)
}
