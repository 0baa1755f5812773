package systemtest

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

// control stops, starts and removes the nodes of a cluster, whether `sluice dev` or the test has started them.
type control struct {
	*cluster
	t *testing.T
}

// signal sends a signal to nodes.
func (c control) signal(sig syscall.Signal, nodes ...int) {
	c.t.Helper()
	for _, node := range nodes {
		if err := syscall.Kill(c.processOf(node), sig); err != nil {
			c.t.Fatalf("signal %v to node%d: %v", sig, node, err)
		}
	}
}

// processOf returns the id of a node's latest process.
func (c control) processOf(node int) int {
	c.t.Helper()
	c.mu.Lock()
	p, byHand := c.byHand[node]
	c.mu.Unlock()
	if byHand {
		return p.cmd.Process.Pid
	}
	return c.pid(c.t, node)
}

// ended waits until nodes have ended.
func (c control) ended(nodes ...int) {
	c.t.Helper()
	for _, node := range nodes {
		c.mu.Lock()
		p, byHand := c.byHand[node]
		c.mu.Unlock()
		if byHand {
			select {
			case <-p.done:
			case <-time.After(stopWithin):
				c.t.Fatalf("node%d did not end within %v", node, stopWithin)
			}
			continue
		}
		eventually(c.t, stopWithin, fmt.Sprintf("node%d has ended", node), func() error {
			if !strings.Contains(c.stderr.String(), fmt.Sprintf("node%d (pid %d) ended", node, c.pid(c.t, node))) {
				return errors.New("it runs")
			}
			return nil
		})
	}
}

// restart stops and starts nodes one after the other, and waits until each is ready.
func (c control) restart(nodes ...int) {
	c.t.Helper()
	for _, node := range nodes {
		c.signal(syscall.SIGTERM, node)
		c.ended(node)
		c.startNode(c.t, node)
		c.waitReadyz(c.t, node, readyWithin)
	}
}

// run runs a command at a node, which must succeed.
func (c control) run(node int, args ...string) {
	c.t.Helper()
	if stdout, stderr, err := c.command(c.t, node, args...); err != nil {
		c.t.Fatalf("sluice %v: %v\n%s%s", args, err, stdout, stderr)
	}
}

// end ends nodes with a signal.
func (c control) end(sig syscall.Signal, nodes ...int) {
	c.t.Helper()
	c.signal(sig, nodes...)
	c.ended(nodes...)
}

// start starts nodes at once, and waits until they are ready.
func (c control) start(nodes ...int) {
	c.t.Helper()
	for _, node := range nodes {
		c.startNode(c.t, node)
	}
	for _, node := range nodes {
		c.waitReadyz(c.t, node, 3*readyWithin)
	}
}

// cutPower kills nodes, and makes their files look as if another boot of the machine had written them.
func (c control) cutPower(nodes ...int) {
	c.t.Helper()
	c.end(syscall.SIGKILL, nodes...)
	for _, node := range nodes {
		dataDir := regexp.MustCompile(`(?m)^data_dir = ["'](.+)["']`).FindSubmatch(read(c.t, c.configFile(node)))[1]
		dir, boot := filepath.Join(filepath.Dir(c.configFile(node)), string(dataDir)), unique("another boot ")
		writeExample(c.t, filepath.Join(dir, "state", "RUNNING"), boot)
		// The limiter rejects the mapped files unless they carry the boot ID that the seal names.
		path := filepath.Join(dir, "limiter", "limits.seal")
		var seal map[string]json.RawMessage
		if err := json.Unmarshal(read(c.t, path), &seal); err != nil || seal["name"] == nil {
			c.t.Fatalf("%s has %s: %v", path, seal, err)
		}
		seal["name"] = fmt.Appendf(nil, "%q", boot)
		text, _ := json.Marshal(seal)
		writeExample(c.t, path, string(text))
	}
}

// voters waits until the cluster has so many voters, which all answer.
func (c control) voters(node, n int) {
	c.t.Helper()
	eventually(c.t, 3*readyWithin, fmt.Sprintf("%d voters answer", n), func() error {
		stdout, stderr, err := c.command(c.t, node, "cluster", "status")
		if !strings.Contains(stdout, fmt.Sprintf("%[1]d of %[1]d voters answer, %d more may fail", n, (n-1)/2)) {
			return fmt.Errorf("%v: %s%s", err, stdout, stderr)
		}
		return nil
	})
}

// remove removes a running node, and waits for its end.
func (c control) remove(node, at int) {
	c.t.Helper()
	c.run(at, "cluster", "remove", fmt.Sprintf("node%d", node))
	c.ended(node)
}

// leading waits until a node leads, and returns it.
func (c control) leading() (node int) {
	c.t.Helper()
	eventually(c.t, readyWithin, "a node leads", func() error {
		if node = c.leader(c.t); node == 0 {
			return fmt.Errorf("none of %v says so", c.urls)
		}
		return nil
	})
	return node
}

// clusterID returns the ID that the status shows.
func (c control) clusterID(node int) string {
	stdout, _, _ := c.command(c.t, node, "cluster", "status")
	_, rest, _ := strings.Cut(stdout, "(clu_")
	id, _, _ := strings.Cut(rest, ")")
	return "clu_" + id
}
