package systemtest

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// waitStatus waits until a node's status contains a text, and returns the status.
func waitStatus(t *testing.T, c *harness.Cluster, node int, want string) (status string) {
	t.Helper()
	harness.Eventually(t, time.Minute, fmt.Sprintf("the status of node%d says %q", node, want), func() error {
		if status, _, _ = c.Command(t, node, "cluster", "status"); !strings.Contains(status, want) {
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
	c := harness.StartInitCluster(t, 5, "SLUICE_MEMBERSHIP__STABILIZATION_TIME=1h")
	killTwoAndWrite := func(returned, killed []int) {
		for _, node := range returned {
			c.WaitReadyz(t, node, 2*harness.ReadyWithin)
		}
		c.SignalNodes(t, syscall.SIGKILL, killed...)
		harness.Eventually(t, 3*harness.ReadyWithin, fmt.Sprintf("a write after the death of nodes %v", killed), func() error {
			if _, stderr, err := c.Command(t, returned[0], "key", "create", harness.Unique("key")); err != nil {
				return fmt.Errorf("%w: %s", err, stderr)
			}
			return nil
		})
	}
	c.SignalNodes(t, syscall.SIGSTOP, 1, 2)
	waitStatus(t, c, 5, "3 of 3 voters answer")
	c.SignalNodes(t, syscall.SIGCONT, 1, 2)
	killTwoAndWrite([]int{1, 2}, []int{3, 4})

	waitStatus(t, c, 5, "3 of 3 voters answer")
	c.StartNode(t, 3)
	c.StartNode(t, 4)
	killTwoAndWrite([]int{3, 4}, []int{1, 5})
}
