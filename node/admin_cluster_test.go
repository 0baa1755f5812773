package node_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/limiter/base/longtest"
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
			switch {
			case s.AnsweredBy != m.Node.ID():
				return fmt.Errorf("member %d: AnsweredBy is %q, want %q", i, s.AnsweredBy, m.Node.ID())
			case s.Leader != c.Members[leader].Node.ID():
				return fmt.Errorf("member %d: Leader is %q, want %q", i, s.Leader, c.Members[leader].Node.ID())
			case len(s.Nodes) != 3:
				return fmt.Errorf("member %d: number of nodes is %v, want 3", i, len(s.Nodes))
			case len(s.Problems) > 0:
				return fmt.Errorf("member %d: Problems is %v, want none", i, s.Problems)
			case len(s.Roster.Nodes) != 3:
				return fmt.Errorf("member %d: roster is %v, want 3 nodes", i, s.Roster.Nodes)
			case s.Horizon == nil:
				return fmt.Errorf("member %d: Horizon is nil, want a value", i)
			}
			for _, n := range s.Nodes {
				want := "voter"
				if n.ID == s.Leader {
					want = "leader"
				}
				switch {
				case !n.Alive:
					return fmt.Errorf("member %d says of %s: Alive is false, want true", i, n.ID)
				case n.Role != want:
					return fmt.Errorf("member %d says of %s: Role is %q, want %q", i, n.ID, n.Role, want)
				case !n.InRoster:
					return fmt.Errorf("member %d says of %s: InRoster is false, want true", i, n.ID)
				case n.Lag == nil:
					return fmt.Errorf("member %d says of %s: Lag is nil, want a value", i, n.ID)
				case n.Version != "test":
					return fmt.Errorf("member %d says of %s: Version is %q, want %q", i, n.ID, n.Version, "test")
				case n.Name == "":
					return fmt.Errorf("member %d says of %s: Name is empty, want a name", i, n.ID)
				case len(n.Problems) > 0:
					return fmt.Errorf("member %d says of %s: Problems is %v, want none", i, n.ID, n.Problems)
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
		i := slices.IndexFunc(s.Nodes, func(n adminapi.NodeStatus) bool { return n.ID == id })
		if i < 0 || s.Nodes[i].Alive || s.Nodes[i].Lag != nil || len(s.Nodes[i].Problems) == 0 || len(s.Problems) != len(s.Shortfalls) {
			return fmt.Errorf("%+v", s)
		}
		return nil
	})
}

// wantCause waits until a member's status has at least so many symptoms, and one cause with this text.
func wantCause(t *testing.T, m *nodetest.Member, symptoms int, text string) (s adminapi.ClusterStatus) {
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
