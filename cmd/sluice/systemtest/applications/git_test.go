package applications

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"net/http/cgi"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestApplications_Git_Long uses a key as git's password. Git sends each command's first request without the password, and that must
// not use up the limit of its address.
func TestApplications_Git_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	program, dir := harness.NeedProgram(t, "git"), t.TempDir()
	backend := &cgi.Handler{Path: program, Args: []string{"http-backend"}, Env: []string{"GIT_PROJECT_ROOT=" + dir, "GIT_HTTP_EXPORT_ALL=1"}}
	upstream := harness.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.TransferEncoding = nil // package cgi refuses the chunks of a large push, but git-http-backend needs no length
		backend.ServeHTTP(w, r)
	})).URL
	c := harness.StartInFrontOf(t, upstream, "")
	c.ApplySettings(t, strings.Replace(harness.FirstSettings(t, upstream), "credentials = [", "credentials = ['basic', ", 1))
	remote := fmt.Sprintf("http://ada:%s@%s:%d/shop.git", c.CreateKey(t, "first"), harness.PublicHost, c.Port)

	config := filepath.Join(dir, "gitconfig")
	harness.WriteExample(t, config, fmt.Sprintf("[user]\nname = Ada\nemail = ada@example.com\n[http]\nproxy =\ncurloptResolve = %s:%d:127.0.0.1\n", harness.PublicHost, c.Port))
	git := func(args ...string) string {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		cmd := exec.CommandContext(ctx, program, args...)
		cmd.Dir, cmd.WaitDelay = dir, time.Second
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_GLOBAL=" + config, "GIT_CONFIG_NOSYSTEM=1", "GIT_TERMINAL_PROMPT=0"}
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("git %s: %v\n%s", strings.Join(args, " "), err, out)
		}
		return strings.TrimSpace(string(out))
	}
	git("init", "--bare", "--initial-branch=main", "shop.git")
	git("-C", "shop.git", "config", "http.receivepack", "true")
	git("clone", remote, "work")

	incompressible := make([]byte, 5_000_000)
	rand.Read(incompressible)
	harness.WriteExample(t, filepath.Join(dir, "work", "large"), string(incompressible))
	git("-C", "work", "add", "large")
	git("-C", "work", "commit", "--message", "Add a large file")
	git("-C", "work", "push", "origin", "HEAD:main")
	if got, want := git("-C", "shop.git", "rev-parse", "main"), git("-C", "work", "rev-parse", "HEAD"); got != want {
		t.Errorf("after the push, the server has the commit %s, want %s", got, want)
	}

	begun := time.Now()
	for range 30 {
		git("-C", "work", "fetch")
	}
	if took := time.Since(begun); took > time.Minute {
		t.Errorf("30 fetches took %v, want them within the limits' window of a minute", took)
	}
}
