package harness

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Control stops, starts and removes the nodes of a cluster, whether `sluice dev` or the test has started them.
type Control struct {
	*Cluster
	T *testing.T
}

// Signal sends a signal to nodes.
func (c Control) Signal(sig syscall.Signal, nodes ...int) {
	c.T.Helper()
	for _, node := range nodes {
		if err := syscall.Kill(c.ProcessOf(node), sig); err != nil {
			c.T.Fatalf("signal %v to node%d: %v", sig, node, err)
		}
	}
}

// ProcessOf returns the id of a node's latest process.
func (c Control) ProcessOf(node int) int {
	c.T.Helper()
	c.mu.Lock()
	p, byHand := c.ByHand[node]
	c.mu.Unlock()
	if byHand {
		return p.Cmd.Process.Pid
	}
	return c.PID(c.T, node)
}

// Ended waits until nodes have ended.
func (c Control) Ended(nodes ...int) {
	c.T.Helper()
	for _, node := range nodes {
		c.mu.Lock()
		p, byHand := c.ByHand[node]
		c.mu.Unlock()
		if byHand {
			select {
			case <-p.Done:
			case <-time.After(StopWithin):
				c.T.Fatalf("node%d did not end within %v", node, StopWithin)
			}
			continue
		}
		Eventually(c.T, StopWithin, fmt.Sprintf("node%d has ended", node), func() error {
			if !strings.Contains(c.Stderr.String(), fmt.Sprintf("node%d (pid %d) ended", node, c.PID(c.T, node))) {
				return errors.New("it runs")
			}
			return nil
		})
	}
}

// Restart stops and starts nodes one after the other, and waits until each is ready.
func (c Control) Restart(nodes ...int) {
	c.T.Helper()
	for _, node := range nodes {
		c.Signal(syscall.SIGTERM, node)
		c.Ended(node)
		c.StartNode(c.T, node)
		c.WaitReadyz(c.T, node, ReadyWithin)
	}
}

// Run runs a command at a node, which must succeed.
func (c Control) Run(node int, args ...string) {
	c.T.Helper()
	if stdout, stderr, err := c.Command(c.T, node, args...); err != nil {
		c.T.Fatalf("sluice %v: %v\n%s%s", args, err, stdout, stderr)
	}
}

// End ends nodes with a signal.
func (c Control) End(sig syscall.Signal, nodes ...int) {
	c.T.Helper()
	c.Signal(sig, nodes...)
	c.Ended(nodes...)
}

// Start starts nodes at once, and waits until they are ready.
func (c Control) Start(nodes ...int) {
	c.T.Helper()
	for _, node := range nodes {
		c.StartNode(c.T, node)
	}
	for _, node := range nodes {
		c.WaitReadyz(c.T, node, 3*ReadyWithin)
	}
}

// CutPower kills nodes, and makes their files look as if another boot of the machine had written them.
func (c Control) CutPower(nodes ...int) {
	c.T.Helper()
	c.End(syscall.SIGKILL, nodes...)
	for _, node := range nodes {
		dataDir := regexp.MustCompile(`(?m)^data_dir = ["'](.+)["']`).FindSubmatch(ReadFile(c.T, c.ConfigFile(node)))[1]
		dir, boot := filepath.Join(filepath.Dir(c.ConfigFile(node)), string(dataDir)), Unique("another boot ")
		WriteExample(c.T, filepath.Join(dir, "state", "RUNNING"), boot)
		// The limiter rejects the mapped files unless they carry the boot ID that the seal names.
		path := filepath.Join(dir, "limiter", "limits.seal")
		var seal map[string]json.RawMessage
		if err := json.Unmarshal(ReadFile(c.T, path), &seal); err != nil || seal["name"] == nil {
			c.T.Fatalf("%s has %s: %v", path, seal, err)
		}
		seal["name"] = fmt.Appendf(nil, "%q", boot)
		text, _ := json.Marshal(seal)
		WriteExample(c.T, path, string(text))
	}
}

// Voters waits until the cluster has so many voters, which all answer.
func (c Control) Voters(node, n int) {
	c.T.Helper()
	Eventually(c.T, 3*ReadyWithin, fmt.Sprintf("%d voters answer", n), func() error {
		stdout, stderr, err := c.Command(c.T, node, "cluster", "status")
		if !strings.Contains(stdout, fmt.Sprintf("%[1]d of %[1]d voters answer, %d more may fail", n, (n-1)/2)) {
			return fmt.Errorf("%v: %s%s", err, stdout, stderr)
		}
		return nil
	})
}

// Leading waits until a node leads, and returns it.
func (c Control) Leading() (node int) {
	c.T.Helper()
	Eventually(c.T, ReadyWithin, "a node leads", func() error {
		if node = c.Leader(c.T); node == 0 {
			return fmt.Errorf("none of %v says so", c.URLs)
		}
		return nil
	})
	return node
}

// ClusterID returns the ID that the status shows.
func (c Control) ClusterID(node int) string {
	stdout, _, _ := c.Command(c.T, node, "cluster", "status")
	_, rest, _ := strings.Cut(stdout, "(clu_")
	id, _, _ := strings.Cut(rest, ")")
	return "clu_" + id
}

// WaitCleanStatus waits until the status at the first node shows no problem.
func (c Control) WaitCleanStatus() {
	c.T.Helper()
	Eventually(c.T, 3*ReadyWithin, "the status is clean", func() error {
		if stdout, stderr, err := c.Command(c.T, 1, "cluster", "status"); err != nil {
			return fmt.Errorf("%w: %s%s", err, stdout, stderr)
		}
		return nil
	})
}

func (c Control) MakeLeader(node int) {
	c.T.Helper()
	if c.Leading() != node {
		c.Run(node, "cluster", "transfer-leader", fmt.Sprint("node", node))
	}
}

// CleanStatus waits until a node's status exits with 0, and returns it.
func (c Control) CleanStatus(node int) (status string) {
	c.T.Helper()
	Eventually(c.T, 6*ReadyWithin, "a clean status", func() error {
		stdout, stderr, err := c.Command(c.T, node, "cluster", "status")
		if status = stdout + stderr; err != nil {
			return errors.Join(err, errors.New(status))
		}
		return nil
	})
	return status
}
