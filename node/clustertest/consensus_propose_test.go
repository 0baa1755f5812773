package clustertest_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node"
	"sluice/node/config"
	"sluice/node/nodetest"
	"sluice/raftfsm/state"
)

// Writers on all nodes go on while leaders stop. Each command would be refused the second time, so that a repetition
// that happened twice shows as a refusal; whatever was acknowledged has to be everywhere in the end.
func TestCluster_ExactlyOnceWhileLeadersStop(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3)
	const writers = 3
	stop := make(chan struct{})
	var mu sync.Mutex
	var done []string
	unknown, unavailable := 0, 0
	var wg sync.WaitGroup
	stopLoad := sync.OnceFunc(func() {
		close(stop)
		wg.Wait()
	})
	defer stopLoad()
	nodes := make([]*node.Node, len(c.Members))
	var nodesMu sync.RWMutex
	for i, m := range c.Members {
		nodes[i] = m.Node
	}
	for w := range writers {
		wg.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				default:
				}
				nodesMu.RLock()
				n := nodes[(w+i)%len(nodes)]
				nodesMu.RUnlock()
				name := fmt.Sprintf("w%dn%d", w, i)
				ctx, cancel := context.WithTimeout(t.Context(), nodetest.Failover)
				result, err := n.Cluster().Propose(ctx, nodetest.RequestID(), nodetest.Register(name))
				cancel()
				mu.Lock()
				switch {
				case err == nil && result.Refused == "":
					done = append(done, name)
				case err == nil:
					t.Errorf("%s was refused (%s): it must have happened before", name, result.Refused)
				case errors.Is(err, state.ErrUnknown):
					unknown++
				case errors.Is(err, state.ErrUnavailable):
					unavailable++
				default:
					t.Errorf("%s: %v is none of the three outcomes", name, err)
				}
				mu.Unlock()
			}
		})
	}
	for range 2 {
		before := count(&mu, &done)
		nodetest.WaitFor(t, "writes", func() error {
			if now := count(&mu, &done); now < before+20 {
				return fmt.Errorf("%d", now-before)
			}
			return nil
		})
		leader := c.Leader()
		c.Stop(leader)
		restarted := c.Start(leader)
		nodesMu.Lock()
		nodes[leader] = restarted
		nodesMu.Unlock()
	}
	before := count(&mu, &done)
	nodetest.WaitFor(t, "writes after the last stop", func() error {
		if now := count(&mu, &done); now < before+20 {
			return fmt.Errorf("%d", now-before)
		}
		return nil
	})
	stopLoad()
	t.Logf("%d done, %d unknown, %d unavailable", len(done), unknown, unavailable)
	c.WaitReady()
	for _, m := range c.Members {
		if err := m.Node.Cluster().CatchUp(nodetest.Context(t)); err != nil {
			t.Fatal(err)
		}
		for _, name := range done {
			nodetest.Knows(t, m.Node, name)
		}
	}
}

func count(mu *sync.Mutex, list *[]string) int {
	mu.Lock()
	defer mu.Unlock()
	return len(*list)
}

func TestPropose_SameRequestHappensOnce(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3)
	id := nodetest.RequestID()
	var first state.Result
	for i, m := range c.Members {
		result, err := m.Node.Cluster().Propose(nodetest.Context(t), id, nodetest.Register("anna"))
		if err != nil || result.Refused != "" {
			t.Fatalf("node %d: %+v, %v", i, result, err)
		}
		if i == 0 {
			first = result
		} else if result.Index != first.Index {
			t.Errorf("node %d: entry %d, want the first one's %d", i, result.Index, first.Index)
		}
	}
	result, err := c.Members[0].Node.Cluster().Propose(nodetest.Context(t), nodetest.RequestID(), nodetest.Register("anna"))
	if err != nil || result.Refused == "" {
		t.Errorf("another request for the same name: %+v, %v, want a refusal", result, err)
	}
}

func TestPropose_WithoutMajority_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(func(_ int, cfg *config.Config) {
		cfg.Auth.MaxStaleness = config.Default().Auth.MaxStaleness
	}))
	followers := c.Followers()
	for _, i := range followers {
		c.Stop(i)
	}
	leader := c.Members[3-followers[0]-followers[1]].Node
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	_, err := leader.Cluster().Propose(ctx, nodetest.RequestID(), nodetest.Register("anna"))
	if !errors.Is(err, state.ErrUnknown) && !errors.Is(err, state.ErrUnavailable) {
		t.Errorf("without a majority: %v, want unknown or unavailable", err)
	}
	ctx, cancel = context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if err := leader.Cluster().CatchUp(ctx); err == nil {
		t.Error("caught up without a majority")
	}
	nodetest.WaitFor(t, "the state to be too old", func() error {
		if leader.Cluster().Fresh() {
			return errors.New("still fresh")
		}
		return nil
	})
}
