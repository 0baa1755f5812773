package clustertest_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/node/membership"
	"sluice/node/nodetest"
)

// waitProblems waits until the status of a member has a problem with this text, or no problem if the text is "".
func waitProblems(t *testing.T, m *nodetest.Member, text string) {
	t.Helper()
	nodetest.WaitFor(t, fmt.Sprintf("the status says %q", text), func() error {
		status, err := nodetest.ClusterStatus(m)
		got := strings.Join(status.Problems, "\n")
		if err != nil || !strings.Contains(got, text) || (text == "") != (got == "") {
			return fmt.Errorf("got %q, %w", got, err)
		}
		return nil
	})
}

// A single node's machine is cloned, and all get the files of `sluice cluster grow`. In any order of their starts, only the original
// goes on, and the clones join once their data is moved aside.
func TestClones_OfASoleMember_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, order := range [][]int{{0, 1, 2}, {1, 0, 2}, {2, 1, 0}} {
		t.Run(fmt.Sprint(order), func(t *testing.T) {
			t.Parallel()
			c := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Admin))
			original := c.Members[0]
			nodetest.MustRegister(t, original.Node, "anna")
			c.Stop(0)
			// The stored address leads to no other machine, as that of a single node on loopback does not.
			original.Config.Peer.Listen = c.FreeAddress()
			listed := []string{original.Config.Peer.Listen}
			for range 2 {
				clone := c.Members[c.Add()]
				clone.Config.DataDir, clone.Config.Join = filepath.Join(t.TempDir(), "data"), nil
				if err := os.CopyFS(clone.Config.DataDir, os.DirFS(original.Dir)); err != nil {
					t.Fatal(err)
				}
				listed = append(listed, clone.Config.Peer.Listen)
			}
			for _, i := range order {
				c.Absent(i)
				c.Members[i].Config.InitialMembers = listed
			}
			for _, i := range order {
				c.Start(i)
			}
			for i := 1; i <= 2; i++ {
				m := c.Members[i]
				err := nodetest.WaitEnded(t, m.Node)
				if !errors.Is(err, membership.ErrTwin) || !strings.Contains(err.Error(), "move "+m.Config.DataDir+" aside") {
					t.Fatalf("clone %d: got %v, want ErrTwin with the cure", i, err)
				}
				c.Stop(i)
			}
			for i := 1; i <= 2; i++ {
				c.Members[i].Config.DataDir = c.Members[i].Dir
				c.Start(i)
			}
			c.WaitReady()
			nodetest.WaitRoles(t, original, 3, 0)
			nodetest.Knows(t, c.Members[2].Node, "anna")
		})
	}
}

// Two nodes have each formed a cluster, and list each other later. Neither can tell whose data counts, so both go on.
func TestSeparateClusters_FailTheStatus_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Admin))
	first, second := c.Members[0], c.Members[c.Add()]
	second.Config.InitialMembers, second.Config.Join = []string{second.Config.Peer.Listen}, nil
	nodetest.WaitServes(t, "the second cluster", c.Start(1))
	waitProblems(t, first, "")
	for i, m := range c.Members {
		c.Stop(i)
		m.Config.InitialMembers = []string{first.Config.Peer.Listen, second.Config.Peer.Listen}
		c.Start(i)
	}
	waitProblems(t, first, "a node of another cluster runs at "+second.Config.Peer.Listen)
	waitProblems(t, second, "a node of another cluster runs at "+first.Config.Peer.Listen)
	nodetest.MustRegister(t, second.Node, "anna")
	c.Stop(1)
	waitProblems(t, first, "")
}
