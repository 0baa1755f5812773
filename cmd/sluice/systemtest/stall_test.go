package systemtest

import (
	"net/http"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/sluicetest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// stall stops a process, and lets it go on after the duration. It does not wait for that.
func stall(t *testing.T, pid int, duration time.Duration) {
	t.Helper()
	if err := sluicetest.Pause(pid); err != nil {
		t.Fatal(err)
	}
	timer := time.AfterFunc(duration, func() { syscall.Kill(pid, syscall.SIGCONT) })
	t.Cleanup(func() {
		if timer.Stop() {
			syscall.Kill(pid, syscall.SIGCONT)
		}
	})
}

// TestStall_SlowHash_Long registers a user whose hash takes longer than the eight seconds that a change may take.
func TestStall_SlowHash_Long(t *testing.T) {
	longtest.Skip(t)
	pgrep := harness.NeedProgram(t, "pgrep")
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Nodes: 1})
	harness.Register(t, c.URLs[0]) // starts the process that hashes
	children, err := exec.Command(pgrep, "-P", strconv.Itoa(c.PID(t, 1))).Output()
	if err != nil {
		t.Fatalf("the node has no child process: %v", err)
	}
	worker, err := strconv.Atoi(strings.TrimSpace(string(children)))
	if err != nil {
		t.Fatal(err)
	}
	stall(t, worker, 8500*time.Millisecond)
	harness.Register(t, c.URLs[0])
}

// TestStall_SilentLeader_Long signs in at a follower while the leader is silent for longer than a second.
func TestStall_SilentLeader_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	// An election takes a random time, so these settings prevent one.
	c := harness.StartCluster(t, harness.Options{Variables: []string{"SLUICE_RAFT__HEARTBEAT_TIMEOUT=4s", "SLUICE_RAFT__ELECTION_TIMEOUT=4s"}})
	a := harness.Register(t, c.URLs[0])
	leader := c.Leader(t)
	if leader == 0 {
		t.Fatal("no node leads")
	}
	stall(t, c.PID(t, leader), 1300*time.Millisecond)
	login := harness.Request{Method: "POST", Path: "/api/v1/auth/login", Address: a.Address, Body: map[string]any{"username": a.Username, "password": a.Password}}
	harness.Must(t, c.URLs[leader%len(c.URLs)], login, http.StatusOK)
}
