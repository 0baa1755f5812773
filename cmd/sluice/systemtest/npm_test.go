package systemtest

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"syscall"
	"testing"
	"time"
)

// installPrograms copies a directory to a temporary one and installs the packages of its lock file there. It returns a
// function that makes the command for a script of that directory. The process is killed when the test ends.
func installPrograms(t *testing.T, from string) func(script string, args ...string) *exec.Cmd {
	t.Helper()
	node, npm, dir := needProgram(t, "node"), needProgram(t, "npm"), t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	install := exec.CommandContext(ctx, npm, "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline")
	install.Dir, install.WaitDelay = dir, time.Second
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("npm ci: %v\n%s", err, out)
	}
	return func(script string, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), node, append([]string{script}, args...)...)
		cmd.Dir = dir
		return cmd
	}
}

// runNodeTests runs a script of tests, with facts as JSON in the variable SLUICE.
func runNodeTests(t *testing.T, cmd *exec.Cmd, facts object) {
	t.Helper()
	given, err := json.Marshal(facts)
	if err != nil {
		t.Fatal(err)
	}
	cmd.Env, cmd.WaitDelay = append(cmd.Environ(), "SLUICE="+string(given)), time.Second
	var out lockedBuffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer time.AfterFunc(4*time.Minute, func() { cmd.Process.Kill() }).Stop()
	if err := cmd.Wait(); err != nil {
		t.Errorf("%v\n%s", err, out.String())
	}
}

var listeningURL = regexp.MustCompile(`(http://127\.0\.0\.1:\d+)\s`)

// startListening starts a server that takes its port from the system, and returns the URL that the server prints. cmd must have the
// test's context.
func startListening(t *testing.T, cmd *exec.Cmd) (url string) {
	t.Helper()
	var said lockedBuffer
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &said, &said, stopWithin
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGINT) } // lets a server end its workers
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Wait()
		if t.Failed() {
			t.Logf("%s said:\n%s", cmd, said.String())
		}
	})
	eventually(t, time.Minute, "the server listens", func() error {
		found := listeningURL.FindStringSubmatch(said.String())
		if found == nil {
			return fmt.Errorf("it said %q", said.String())
		}
		url = found[1]
		return nil
	})
	return url
}
