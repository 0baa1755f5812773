// Package harness has what several folders of system tests share: the program, clusters, clients, proxies and the manual's pages.
// What only one folder uses stays in that folder. The package must not import package node, which would slow every folder's link.
package harness

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"sluice/cmd/sluice/sluicetest"
	"sluice/limiter/base/longtest"
)

// BuiltBinary is the variable by which a run that a test starts finds the program.
const BuiltBinary = "SYSTEMTEST_BINARY"

// Repository is the top of the checkout.
var Repository = findRepository()

// runDir holds the program and the shared cluster until the run ends.
var runDir string

// Main is the TestMain of each folder of system tests. It returns the exit code.
func Main(m *testing.M) int {
	err := sluicetest.Begin()
	if err == nil {
		runDir, err = os.MkdirTemp("", "sluice-systemtest-")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(runDir)
	defer func() {
		if shared.cluster != nil {
			shared.cluster.Stop()
		}
	}()
	if longtest.Enabled() {
		Binary() // some long tests first need it while an earlier release runs under load
	}
	return m.Run()
}

// Binary returns the path of the program under test. The first call builds it, so a folder whose tests are all skipped builds nothing.
func Binary() string {
	path, err := buildOnce()
	if err != nil {
		fmt.Fprintln(os.Stderr, errors.Join(err, os.RemoveAll(runDir)))
		os.Exit(1)
	}
	return path
}

var buildOnce = sync.OnceValues(func() (string, error) {
	if path := os.Getenv(BuiltBinary); path != "" {
		return path, nil
	}
	path := filepath.Join(runDir, "sluice")
	return path, sluicetest.Build(path)
})

// findRepository returns the nearest directory with a go.mod, from the working directory upward.
func findRepository() string {
	dir, err := os.Getwd()
	for ; err == nil && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
	}
	panic("the system tests must run in a checkout of Sluice")
}
