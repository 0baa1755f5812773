package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
)

// forbiddenImports are the imports between the top-level folders that must never appear. Tests and their helpers may have them.
var forbiddenImports = []struct{ from, to, except, reason string }{
	{"limiter/...", "cmd/... node/... authapi/... raftfsm/... bench/...", "", "the limiter gets all that it needs as arguments"},
	{"raftfsm/...", "cmd/... node/... authapi/... bench/...", "", "every replica must apply a command alike, whatever its node is doing"},
	{"raftfsm/...", "limiter limiter/allowance", "", "those read the clock, and differ between nodes"},
	{"authapi/...", "cmd/... node/... bench/...", "", "the API reaches the cluster through the interfaces of package replica"},
	{"authapi/...", "raftfsm/...", "raftfsm/state raftfsm/base/...", "a handler proposes commands, and never applies them"},
	{"node/...", "cmd/... bench/...", "", "a node does not know the command line"},
	{"bench/...", "cmd/... node/... authapi/... raftfsm/... limiter/...", "", "it sees a cluster only through HTTP"},
	{"cmd/...", "raftfsm/... limiter/...", "raftfsm/backupfile raftfsm/base/... limiter/base/...", "a command asks a node"},
}

// upwardImport is the one import between rooms that points up: settings that are put into force need the limiter.
var upwardImport = [2]string{"node/settings", "node/limits"}

// rooms returns the folders of the tree in CONTRIBUTING.md, from top to bottom.
func rooms(t *testing.T) (list []string) {
	t.Helper()
	_, section, _ := strings.Cut(allTexts(t)["CONTRIBUTING.md"], "\n## Packages\n")
	fence := markdownFence.FindStringSubmatch(section)
	if fence == nil {
		t.Fatal(`CONTRIBUTING.md has no tree under "Packages"`)
	}
	var top string
	for line := range strings.Lines(fence[2]) {
		name := path.Clean(strings.Fields(line)[0])
		if strings.HasPrefix(line, " ") {
			list = append(list, top+"/"+name)
		} else {
			top, list = name, append(list, name)
		}
	}
	return list
}

// roomOf returns the room of a package of authapi or node, and "" for any other package.
func roomOf(dir string) string {
	parts := strings.Split(dir, "/")
	if parts[0] != "authapi" && parts[0] != "node" {
		return ""
	}
	return path.Join(parts[:min(len(parts), 2)]...)
}

// matches reports whether one of the space-separated patterns names the package.
func matches(patterns, dir string) bool {
	return slices.ContainsFunc(strings.Fields(patterns), func(pattern string) bool {
		folder, all := strings.CutSuffix(pattern, "/...")
		return dir == folder || all && strings.HasPrefix(dir, folder+"/")
	})
}

func TestLayers_TheTreeHasEveryRoom(t *testing.T) {
	t.Parallel()
	listed := rooms(t)
	for _, room := range listed {
		if _, err := fs.Stat(repository, room); err != nil {
			t.Errorf("%s does not exist: remove it from the tree in CONTRIBUTING.md", room)
		}
	}
	for dir := range modulePackages(t) {
		if room := roomOf(dir); room != "" && !slices.Contains(listed, room) {
			t.Errorf("%s is in no room: move it into one, or add %s to the tree in CONTRIBUTING.md", dir, room)
		}
	}
}

func TestLayers_ImportsPointDown(t *testing.T) {
	t.Parallel()
	listed := rooms(t)
	for dir, files := range modulePackages(t) {
		if isTestHelper(dir) {
			continue
		}
		for _, imported := range ownImports(files, false) {
			if reason := whyNotImport(listed, dir, imported); reason != "" {
				t.Errorf("%s must not import %s: %s", dir, imported, reason)
			}
		}
	}
}

// whyNotImport returns why the product's code in dir must not import a package, or "".
func whyNotImport(listed []string, dir, imported string) (reason string) {
	from, to := roomOf(dir), roomOf(imported)
	switch {
	case isTestHelper(imported):
		return "it is only for tests"
	case strings.Contains(dir, "/base/") && !strings.Contains(imported, "/base/"):
		return "plumbing must be able to become a repository of its own"
	case from != "" && to != "" && slices.Index(listed, to) < slices.Index(listed, from) && [2]string{from, imported} != upwardImport:
		return "its room is higher in the tree of CONTRIBUTING.md; move the shared code down, or declare a small interface"
	}
	for _, rule := range forbiddenImports {
		if matches(rule.from, dir) && matches(rule.to, imported) && !matches(rule.except, imported) {
			return rule.reason
		}
	}
	return ""
}

// TestLayers_HarnessLinksNoNode keeps the system tests quick to link: each of their folders imports the harness.
func TestLayers_HarnessLinksNoNode(t *testing.T) {
	t.Parallel()
	packages, seen := modulePackages(t), map[string]bool{}
	var visit func(dir string)
	visit = func(dir string) {
		for _, file := range packages[dir] {
			for _, spec := range file.syntax.Imports {
				switch imported, own := strings.CutPrefix(strings.Trim(spec.Path.Value, `"`), "sluice/"); {
				case !own || file.test || seen[imported]:
				case imported == "node":
					t.Errorf("the harness of the system tests imports node through %s: keep that code in the folder that needs it", file.name)
				default:
					seen[imported] = true
					visit(imported)
				}
			}
		}
	}
	visit("cmd/sluice/systemtest/internal/harness")
	if len(seen) == 0 {
		t.Error("found no imports of the harness")
	}
}

// isTestHelper reports whether only tests use the package. The name of such a package, or of its folder, ends with "test".
// The limiter's simulator is one too.
func isTestHelper(dir string) bool {
	return strings.Contains(dir+"/", "test/") || dir == "limiter/internal/sim"
}

// goFile is a parsed file of the module. Of a test file only the imports are parsed.
type goFile struct {
	name   string // relative to the module's root
	test   bool
	syntax *ast.File
}

// modulePackages returns the module's Go files by their directory, for all build tags. It leaves out nested modules.
func modulePackages(t *testing.T) map[string][]goFile {
	t.Helper()
	packages, err := parseModule()
	if err != nil {
		t.Fatal(err)
	}
	return packages
}

var parseModule = sync.OnceValues(func() (map[string][]goFile, error) {
	packages := map[string][]goFile{}
	return packages, fs.WalkDir(repository, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if entry.IsDir() {
			_, err := fs.Stat(repository, name+"/go.mod")
			if base := entry.Name(); err == nil || base[0] == '.' || base == "testdata" || base == "node_modules" {
				return fs.SkipDir
			}
			return nil
		}
		if path.Ext(name) != ".go" {
			return nil
		}
		text, err := fs.ReadFile(repository, name)
		if err != nil {
			return err
		}
		file, mode := goFile{name: name, test: strings.HasSuffix(name, "_test.go")}, parser.ParseComments|parser.SkipObjectResolution
		if file.test {
			mode |= parser.ImportsOnly
		}
		if file.syntax, err = parser.ParseFile(token.NewFileSet(), name, text, mode); err != nil {
			return err
		}
		packages[path.Dir(name)] = append(packages[path.Dir(name)], file)
		return nil
	})
})
