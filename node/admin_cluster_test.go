package node_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/limiter/longtest"
	"sluice/node"
	"sluice/node/adminapi"
	"sluice/node/nodetest"
)

func TestClusterStatus_TellsWhatIsWrong(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Admin))
	leader := c.Leader()
	nodetest.WaitFor(t, "a status without problems", func() error {
		for i, m := range c.Members {
			s, err := nodetest.ClusterStatus(m)
			if err != nil {
				return err
			}
			if s.AnsweredBy != m.Node.ID() || s.Leader != c.Members[leader].Node.ID() || len(s.Nodes) != 3 || len(s.Problems) > 0 || len(s.Roster.Nodes) != 3 || s.Horizon == nil {
				return fmt.Errorf("member %d says %+v", i, s)
			}
			for _, n := range s.Nodes {
				want := "voter"
				if n.ID == s.Leader {
					want = "leader"
				}
				if !n.Alive || n.Role != want || !n.InRoster || n.Lag == nil || n.Version != "test" || n.Name == "" || len(n.Problems) > 0 {
					return fmt.Errorf("member %d says of %s: %+v", i, n.ID, n)
				}
			}
		}
		return nil
	})
	down := c.Followers()[0]
	id := c.Members[down].Node.ID()
	c.Stop(down)
	nodetest.WaitFor(t, "a status that tells of the lost node", func() error {
		s, err := nodetest.ClusterStatus(c.Members[leader])
		if err != nil {
			return err
		}
		i := slices.IndexFunc(s.Nodes, func(n node.NodeStatus) bool { return n.ID == id })
		if i < 0 || s.Nodes[i].Alive || s.Nodes[i].Lag != nil || len(s.Nodes[i].Problems) == 0 || len(s.Problems) != len(s.Shortfalls) {
			return fmt.Errorf("%+v", s)
		}
		return nil
	})
}

// wantCause waits until a member's status has at least so many symptoms, and one cause with this text.
func wantCause(t *testing.T, m *nodetest.Member, symptoms int, text string) (s node.ClusterStatus) {
	t.Helper()
	nodetest.WaitFor(t, fmt.Sprintf("%d symptoms, and one cause with %q", symptoms, text), func() (err error) {
		s, err = nodetest.ClusterStatus(m)
		found := len(s.Problems)
		for _, n := range s.Nodes {
			found += len(n.Problems)
		}
		if err != nil || found < symptoms || len(s.Causes) != 1 || !strings.Contains(s.Causes[0], text) {
			return fmt.Errorf("%+v, %v", s, err)
		}
		return nil
	})
	return s
}

// The nodes stop in turn, and the first one starts alone. Its stand-in is down, so it cannot take its shares back.
func TestClusterStatus_AfterAFullStop_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Admin))
	cured(t, c)
	awaitStandIns(t, c)
	first := c.Members[0]
	if err := first.Node.Drain(nodetest.Context(t)); err != nil {
		t.Fatal(err)
	}
	c.Stop(0)
	wantCause(t, c.Members[1], 2, "("+first.Config.Name+"): does not answer")
	c.Stop(1)
	wantCause(t, c.Members[2], 6, "1 of 3 voters answer: no majority")
	c.Stop(2)
	c.Start(0)
	s := wantCause(t, first, 6, "1 of 3 voters answer: no majority")
	silent := regexp.MustCompile("no answer from [a-z0-9, ]*" + first.Config.Name)
	outOfReach := slices.ContainsFunc(s.Shortfalls, func(f adminapi.Shortfall) bool {
		return f.Cause == adminapi.CauseSilent && slices.Contains(s.Problems, f.Detail)
	})
	if text := fmt.Sprintf("%q %q", s.Causes, s.Problems); silent.MatchString(text) || !outOfReach {
		t.Errorf("got %s; want shares out of reach, and no word that %s does not answer", text, first.Config.Name)
	}
}
