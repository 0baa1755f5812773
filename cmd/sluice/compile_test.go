package main

import (
	"slices"
	"strings"
	"testing"
)

// compiledAgain says which other packages Go may compile a second time for the tests of a directory. The first row that matches counts.
var compiledAgain = []struct{ tests, allowed string }{
	// A package's own test support imports the package.
	{"authapi", "authapi/apitest"},
	{"node", "node/nodetest"},
	{"raftfsm", "raftfsm/fsmtest"},
	// The simulator of quotas runs real allowances, and needs the unexported number of safeguards.
	{"limiter/quota", "limiter/allowance"},
	// These tests compare unexported results with a server, for settings that they read as users write them.
	{"node/effects", "node/adminapi node/config node/config/privilege node/config/trust node/report/webhook"},
	// Only the wiring lies between these packages and a test's server.
	{"authapi/...", "authapi authapi/apitest authapi/check/grpcapi"},
}

// If a directory has tests inside its package, Go builds a variant of the package with them. It then compiles again every package that
// the directory's tests need and that imports this one, directly or not.
func TestTests_CompileNoOtherPackageAgain(t *testing.T) {
	t.Parallel()
	packages := modulePackages(t)
	needs := map[string][]string{}
	for dir := range packages {
		needs[dir] = neededPackages(packages, ownImports(packages[dir], false))
	}
	for dir, files := range packages {
		inside := slices.IndexFunc(files, func(file goFile) bool { return file.test && !strings.HasSuffix(file.syntax.Name.Name, "_test") })
		if inside < 0 {
			continue
		}
		again := slices.DeleteFunc(neededPackages(packages, ownImports(files, true)), func(other string) bool {
			return !slices.Contains(needs[other], dir) || mayCompileAgain(dir, other)
		})
		if len(again) > 0 {
			t.Errorf("%s is inside its package, so Go compiles %s a second time: "+
				"make it an external test, or move the tests that need those packages to another directory", files[inside].name, again)
		}
	}
}

func mayCompileAgain(dir, other string) bool {
	for _, row := range compiledAgain {
		if matches(row.tests, dir) {
			return matches(row.allowed, other)
		}
	}
	return false
}

// ownImports returns the module's packages that either the test files or the other files import.
func ownImports(files []goFile, ofTests bool) (dirs []string) {
	for _, file := range files {
		for _, spec := range file.syntax.Imports {
			if dir, own := strings.CutPrefix(strings.Trim(spec.Path.Value, `"`), "sluice/"); own && file.test == ofTests {
				dirs = append(dirs, dir)
			}
		}
	}
	return dirs
}

// neededPackages returns these packages and all that they import, directly or not. The result is sorted.
func neededPackages(packages map[string][]goFile, dirs []string) (needed []string) {
	for i := 0; i < len(dirs); i++ {
		if at, found := slices.BinarySearch(needed, dirs[i]); !found {
			needed = slices.Insert(needed, at, dirs[i])
			dirs = append(dirs, ownImports(packages[dirs[i]], false)...)
		}
	}
	return needed
}
