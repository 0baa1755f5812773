package clustertest_test

import (
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/limiter/longtest"
	"sluice/node"
	"sluice/node/datadir"
	"sluice/node/membership/recovery"
	"sluice/node/nodetest"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func atLevel6(int) []node.Option { return []node.Option{node.WithLevel(6)} }

// This entry stopped the nodes of 0.6.0. They were left with the entry in the log, and a state that had not applied it.
func TestEntryThatDoesNotFit_StartAndRecover_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 1, nodetest.WithOptions(atLevel6))
	m := c.Members[0]
	networks := make([]netip.Prefix, 12_000)
	for i := range networks {
		networks[i] = netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 200, byte(i >> 8), byte(i)}), 32)
	}
	list := state.SetBlocks{Networks: state.PackNetworks(networks), Block: state.Block{Note: strings.Repeat("n", 200)}}
	for _, name := range []string{"started", "recovered"} {
		result, err := m.Node.Cluster().Propose(nodetest.Context(t), nodetest.RequestID(), list)
		if err != nil || result.Refused != state.CodeChangeTooLarge {
			t.Fatalf("the list has the result %+v, %v; want the refusal %s", result, err, state.CodeChangeTooLarge)
		}
		nodetest.MustRegister(t, m.Node, name)
		c.Stop(0)
		if err := os.RemoveAll(filepath.Join(m.Dir, datadir.StateDir)); err != nil {
			t.Fatal(err)
		}
		if name == "recovered" {
			if _, err := recovery.Recover(t.Context(), m.Config, recovery.Options{Apply: true, Logger: slog.New(slog.DiscardHandler)}); err != nil {
				t.Fatalf("recover: %v", err)
			}
		}
		c.Start(0)
		c.WaitReady()
		nodetest.Knows(t, m.Node, name)
	}
}

func largeCommand() state.CreateOrg {
	answer := fsmtest.Idempotency("one", "body", 1<<50)
	answer.SealedBody = make([]byte, 100<<10)
	return state.CreateOrg{Organization: state.Organization{ID: "org_large", Name: "large"}, OwnerID: "usr_ada", Idempotency: answer}
}

func TestLargeCommand_IsForwardedAndReplayed(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 2)
	n := c.Members[c.Followers()[0]].Node
	nodetest.MustRegister(t, n, "ada")
	for _, replay := range []bool{false, true} {
		result, err := n.Cluster().Propose(nodetest.Context(t), nodetest.RequestID(), largeCommand())
		if err != nil || result.Refused != "" || (result.Replay != nil) != replay {
			t.Fatalf("got the refusal %q, the error %v and a replay: %v; want only a replay: %v", result.Refused, err, result.Replay != nil, replay)
		}
	}
}

// A member of level 6 could not decode the entry, and would stop.
func TestLargeCommand_NeedsLevel7(t *testing.T) {
	t.Parallel()
	n := nodetest.Start(t, 1, nodetest.WithOptions(atLevel6)).Members[0].Node
	if _, err := n.Cluster().Propose(nodetest.Context(t), nodetest.RequestID(), largeCommand()); !errors.Is(err, state.ErrTooLarge) {
		t.Errorf("got %v, want %v", err, state.ErrTooLarge)
	}
}
