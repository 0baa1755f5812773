package harness

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// InstallPrograms copies a directory to a temporary one and installs the packages of its lock file there. It returns a
// function that makes the command for a script of that directory. The process is killed when the test ends.
func InstallPrograms(t *testing.T, from string) func(script string, args ...string) *exec.Cmd {
	t.Helper()
	node, npm, dir := NeedProgram(t, "node"), NeedProgram(t, "npm"), t.TempDir()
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

// RunNodeTests runs a script of tests, with facts as JSON in the variable SLUICE.
func RunNodeTests(t *testing.T, cmd *exec.Cmd, facts Object) {
	t.Helper()
	given, err := json.Marshal(facts)
	if err != nil {
		t.Fatal(err)
	}
	cmd.Env, cmd.WaitDelay = append(cmd.Environ(), "SLUICE="+string(given)), time.Second
	var out LockedBuffer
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

// StartListening starts a server that takes its port from the system, and returns the URL that the server prints. cmd must have the
// test's context.
func StartListening(t *testing.T, cmd *exec.Cmd) (url string) {
	t.Helper()
	var said LockedBuffer
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &said, &said, StopWithin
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
	Eventually(t, time.Minute, "the server listens", func() error {
		found := listeningURL.FindStringSubmatch(said.String())
		if found == nil {
			return fmt.Errorf("it said %q", said.String())
		}
		url = found[1]
		return nil
	})
	return url
}

// findProgram gives the path of a program, "" where it is not installed.
func findProgram(name string) string {
	for _, candidate := range []string{name, "/usr/sbin/" + name, "/usr/local/sbin/" + name} {
		if path, err := exec.LookPath(candidate); err == nil {
			return path
		}
	}
	return ""
}

// NeedProgram finds a program. If it is not installed the test is skipped, but in CI it must be there. `go test ./...` needs nothing but
// Go, so only long tests may call this.
func NeedProgram(t *testing.T, name string) string {
	t.Helper()
	if test, _, _ := strings.Cut(t.Name(), "/"); !strings.HasSuffix(test, "_Long") {
		t.Fatalf("%s needs the installed program %s: end its name with _Long", test, name)
	}
	if path := findProgram(name); path != "" {
		return path
	}
	if os.Getenv("CI") == "true" {
		t.Fatalf("%s is not installed", name)
	}
	t.Skipf("%s is not installed", name)
	return ""
}
