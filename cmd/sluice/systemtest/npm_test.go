package systemtest

import (
	"context"
	"os"
	"os/exec"
	"testing"
	"time"
)

// installOAuthPrograms copies testdata/oauth to a temporary directory and installs the packages of its lock file there. It returns a
// function that makes the command for a script of that directory. The process is killed when the test ends.
func installOAuthPrograms(t *testing.T) func(script string, args ...string) *exec.Cmd {
	t.Helper()
	node, npm, dir := needProgram(t, "node"), needProgram(t, "npm"), t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/oauth")); err != nil {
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
