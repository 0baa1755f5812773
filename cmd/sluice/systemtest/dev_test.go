package systemtest

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/sluicetest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestDev_Life_Long walks through what `sluice dev` promises about its directory and its processes.
func TestDev_Life_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "made", "by dev")
	c := harness.StartCluster(t, harness.Options{Dir: dir})
	if c.Took > harness.ReadyWithin {
		t.Errorf("ready after %v, want at most %v", c.Took, harness.ReadyWithin)
	}
	t.Logf("ready after %v", c.Took.Round(time.Millisecond))
	for i, url := range c.URLs {
		if want := "http://" + net.JoinHostPort("127.0.0.1", strconv.Itoa(c.Port+i)); url != want {
			t.Errorf("node%d is at %s, want %s", i+1, url, want)
		}
		for table, distance := range map[string]int{"peer": 10, "gossip": 20, "admin": 30} {
			if got, want := harness.NodeSetting(t, c, i+1, table), net.JoinHostPort("127.0.0.1", strconv.Itoa(c.Port+distance+i)); got != want {
				t.Errorf("%s of node%d is at %s, want %s", table, i+1, got, want)
			}
		}
		if err := syscall.Kill(c.PID(t, i+1), 0); err != nil {
			t.Errorf("node%d's pid file names no process: %v", i+1, err)
		}
		check := exec.Command(harness.Binary(), "config", "check", "--config", filepath.Join(dir, fmt.Sprintf("node%d.toml", i+1)))
		check.Env = harness.CleanEnvironment()
		if out, err := check.CombinedOutput(); err != nil {
			t.Errorf("config check: %v: %s", err, out)
		}
	}
	for _, name := range []string{"cluster.secret", "key.secret"} {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", name, info, err)
		}
	}
	for _, url := range c.URLs[1:] {
		harness.Register(t, url) // every node can take a write
	}
	a := harness.Register(t, c.URLs[0])
	key := a.NewKey(t, c.URLs[1], 0, "triggers:read")

	// A second one on the same ports is refused before it starts anything.
	other := filepath.Join(t.TempDir(), "other")
	out, code := runDev(t, "--dir", other, "--port", strconv.Itoa(c.Port+1))
	if code != 1 || !strings.Contains(out, strconv.Itoa(c.Port+1)) || !strings.Contains(out, "in use") {
		t.Errorf("on a port in use: exit code %d, %s", code, out)
	}
	if entries, err := os.ReadDir(other); err != nil || len(entries) > 0 {
		t.Errorf("what is left of a cluster that never was: %v, %v", entries, err)
	}

	pids := []int{c.PID(t, 1), c.PID(t, 2), c.PID(t, 3)}
	c.Stop()
	if code := c.Cmd.ProcessState.ExitCode(); code != 0 {
		t.Errorf("exit code %d after a stop, want 0: %s", code, c.Stderr.String())
	}
	if got, want := c.Stdout.String(), "ready "+strings.Join(c.URLs, " ")+"\n"; got != want {
		t.Errorf("standard output %q, want %q", got, want)
	}
	for _, pid := range pids {
		if err := syscall.Kill(pid, 0); err == nil {
			t.Errorf("process %d goes on", pid)
		}
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "*.pid")); len(left) > 0 {
		t.Errorf("pid files left behind: %v", left)
	}
	if out, code := runDev(t, "--dir", dir, "--nodes", "4"); code != 2 || !strings.Contains(out, "--nodes 3") {
		t.Errorf("another --nodes: exit code %d, %s", code, out)
	}

	// Another port, the same data.
	moved, err := harness.Launch(harness.Options{Dir: dir}, t.TempDir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(moved.Stop)
	if moved.Port == c.Port {
		t.Log("the same port by chance: all else holds with it too")
	}
	harness.Must(t, moved.URLs[2], harness.Request{Path: "/api/v1/triggers", Key: key.Secret, Address: a.Address}, http.StatusOK)
	for _, url := range moved.URLs {
		harness.Must(t, url, harness.Request{Path: "/api/v1/auth/me", Token: a.Token}, http.StatusOK)
		if got := harness.Must(t, url, harness.Request{Path: "/.well-known/openid-configuration"}, http.StatusOK).Field(t, "issuer"); got != moved.URLs[0] {
			t.Errorf("%s names the issuer %s, want %s", url, got, moved.URLs[0])
		}
	}
	harness.Must(t, moved.URLs[0], harness.Request{Method: "POST", Path: "/api/v1/auth/login", Address: harness.NewAddress(), Body: map[string]any{"username": a.Username, "password": a.Password}}, http.StatusOK)

	// The nodes do not outlive a dev that could not say goodbye.
	pids = []int{moved.PID(t, 1), moved.PID(t, 2), moved.PID(t, 3)}
	moved.Cmd.Process.Kill()
	<-moved.Exited
	harness.Eventually(t, harness.ReadyWithin, "the nodes are gone", func() error {
		for _, pid := range pids {
			if err := syscall.Kill(pid, 0); err == nil && !zombie(pid) {
				return fmt.Errorf("process %d goes on", pid)
			}
		}
		return nil
	})

	// Where the kernel does not see to that, a node notices it by its standard input.
	ctx, cancel := context.WithTimeout(t.Context(), 2*harness.ReadyWithin)
	defer cancel()
	alone := exec.CommandContext(ctx, harness.Binary(), "node", "--config", filepath.Join(dir, "node1.toml"), "--with-parent")
	var said harness.LockedBuffer
	alone.Env, alone.Stdout, alone.Stderr = harness.CleanEnvironment(), &said, &said
	parent, err := alone.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := alone.Start(); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, harness.ReadyWithin, "the node answers", func() error {
		res, err := harness.Send(moved.URLs[0], harness.Request{Path: "/livez"})
		if err == nil && res.Status != http.StatusOK {
			err = fmt.Errorf("got %v", res)
		}
		return err
	})
	parent.Close()
	if err := alone.Wait(); err == nil || !strings.Contains(said.String(), "the process that started this node has ended") {
		t.Errorf("a node without its parent: %v\n%s", err, said.String())
	}
}

// zombie reports whether a process has ended and waits for whoever inherited it.
func zombie(pid int) bool {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return err == nil && strings.Contains(string(data), ") Z ")
}

// TestDev_OneNodeInATemporaryDirectory also counts the time of the smallest cluster.
func TestDev_OneNodeInATemporaryDirectory(t *testing.T) {
	t.Parallel()
	port, err := sluicetest.DevPort()
	if err != nil {
		t.Fatal(err)
	}
	tmp := t.TempDir()
	c, err := harness.StartDev(harness.Options{Port: port, Variables: []string{"TMPDIR=" + tmp, "SLUICE_LIMITS__ANONYMOUS__LIMIT=3"}}, "--nodes", "1", "--port", strconv.Itoa(port))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Stop)
	select {
	case line := <-c.Ready:
		c.URLs = strings.Fields(line)[1:]
	case <-time.After(harness.ReadyWithin):
		t.Fatalf("not ready within %v: %s", harness.ReadyWithin, c.Stderr.String())
	}
	made, err := filepath.Glob(filepath.Join(tmp, "sluice-dev-*"))
	if err != nil || len(made) != 1 {
		t.Fatalf("temporary directories: %v, %v", made, err)
	}
	c.Dir = made[0]
	if _, err := os.Stat(filepath.Join(c.Dir, "node1.pid")); err != nil {
		t.Error(err)
	}
	// The environment reaches the nodes.
	res := harness.Must(t, c.URLs[0], harness.Request{Path: "/api/v1/triggers", Address: harness.NewAddress()}, http.StatusOK)
	if got := res.Header.Get("X-RateLimit-Limit"); got != "3" {
		t.Errorf("X-RateLimit-Limit %q, want 3 as the environment says", got)
	}
	c.Stop()
	if code := c.Cmd.ProcessState.ExitCode(); code != 0 {
		t.Errorf("exit code %d: %s", code, c.Stderr.String())
	}
	if left, _ := os.ReadDir(tmp); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

// TestDev_WrongUsage pins exit code 2 for what the user has to put right.
func TestDev_WrongUsage(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		args      []string
		variables []string
		want      string
	}{
		{[]string{"--nodes", "0x"}, nil, "nodes"},
		{[]string{"--nodes", "40"}, nil, "--nodes"},
		{[]string{"--port", "70000"}, nil, "--port"},
		{nil, []string{"SLUICE_HTTP__LISTEN=:1"}, "SLUICE_HTTP__LISTEN"},
		{nil, []string{"SLUICE_LIMITS__ANONYMOUS__LIMT=1"}, "did you mean SLUICE_LIMITS__ANONYMOUS__LIMIT?"},
		{nil, []string{"SLUICE_LIMITS__ON_ISOLATION=never"}, "limits.on_isolation"},
	} {
		dir := filepath.Join(t.TempDir(), "d")
		args := test.args
		if len(args) == 0 {
			port, err := sluicetest.DevPort()
			if err != nil {
				t.Error(err)
			}
			args = []string{"--port", strconv.Itoa(port)}
		}
		out, code := runDevWith(t, test.variables, append(args, "--dir", dir)...)
		if code != 2 || !strings.Contains(out, test.want) {
			t.Errorf("dev %v %v: exit code %d, want 2 and %q in: %s", test.args, test.variables, code, test.want, out)
		}
		if entries, _ := os.ReadDir(dir); len(entries) > 0 {
			t.Errorf("dev %v %v: left behind %v", test.args, test.variables, entries)
		}
	}
}

func runDev(t *testing.T, args ...string) (output string, code int) {
	t.Helper()
	return runDevWith(t, nil, args...)
}

// runDevWith runs a dev that is expected to end by itself.
func runDevWith(t *testing.T, variables []string, args ...string) (output string, code int) {
	t.Helper()
	c, err := harness.StartDev(harness.Options{Variables: variables}, args...)
	if err != nil {
		t.Fatal(err)
	}
	select {
	case <-c.Exited:
	case <-time.After(harness.ReadyWithin):
		c.Stop()
		t.Errorf("dev %v did not end by itself", args)
	}
	return c.Stdout.String() + c.Stderr.String(), c.Cmd.ProcessState.ExitCode()
}
