package systemtest

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"sluice/limiter/longtest"
)

// signalNodes sends a signal to nodes that the test has started itself.
func (c *cluster) signalNodes(t *testing.T, signal syscall.Signal, nodes ...int) {
	t.Helper()
	for _, node := range nodes {
		if err := c.byHand[node].cmd.Process.Signal(signal); err != nil {
			t.Fatalf("%v for node%d: %v", signal, node, err)
		}
	}
}

// waitStatus waits until a node's status contains a text, and returns the status.
func (c *cluster) waitStatus(t *testing.T, node int, want string) (status string) {
	t.Helper()
	eventually(t, time.Minute, fmt.Sprintf("the status of node%d says %q", node, want), func() error {
		if status, _, _ = c.command(t, node, "cluster", "status"); !strings.Contains(status, want) {
			return fmt.Errorf("the status is %s", status)
		}
		return nil
	})
	return status
}

// TestVotes_FiveSurviveTwo_Long lets two of five nodes lose their votes and return. As soon as they are ready, two others die.
// The nodes return first from a silence, and then from a restart.
func TestVotes_FiveSurviveTwo_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := startInitCluster(t, 5, "SLUICE_MEMBERSHIP__STABILIZATION_TIME=1h")
	killTwoAndWrite := func(returned, killed []int) {
		for _, node := range returned {
			c.waitReadyz(t, node, 2*readyWithin)
		}
		c.signalNodes(t, syscall.SIGKILL, killed...)
		eventually(t, 3*readyWithin, fmt.Sprintf("a write after the death of nodes %v", killed), func() error {
			if _, stderr, err := c.command(t, returned[0], "key", "create", unique("key")); err != nil {
				return fmt.Errorf("%w: %s", err, stderr)
			}
			return nil
		})
	}
	c.signalNodes(t, syscall.SIGSTOP, 1, 2)
	c.waitStatus(t, 5, "3 of 3 voters answer")
	c.signalNodes(t, syscall.SIGCONT, 1, 2)
	killTwoAndWrite([]int{1, 2}, []int{3, 4})

	c.waitStatus(t, 5, "3 of 3 voters answer")
	c.startNode(t, 3)
	c.startNode(t, 4)
	killTwoAndWrite([]int{3, 4}, []int{1, 5})
}
