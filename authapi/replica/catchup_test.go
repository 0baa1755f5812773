package replica_test

import (
	"errors"
	"log/slog"
	"sync"
	"testing"

	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest"
	"sluice/authapi/replica"
	"sluice/raftfsm/state"
)

func TestCatchUpFor_OneAddressCannotFillTheQueue(t *testing.T) {
	t.Parallel()
	node, answer := authtest.NewCluster(), make(chan struct{})
	node.OnCatchUp = func() { <-answer }
	client := replica.New(node, slog.New(slog.DiscardHandler))
	var all sync.WaitGroup
	defer all.Wait()
	defer close(answer)
	room := client.Queue().Max
	for range room {
		all.Go(func() { _ = client.CatchUpFor([]byte("stranger")) })
	}
	apitest.Eventually(t, "the stranger has a quarter of the queue", func() bool {
		q := client.Queue()
		return q.Length == room/4 && int64(q.Rejected) == room-room/4
	})
	all.Go(func() {
		if err := client.CatchUpFor([]byte("customer")); errors.Is(err, state.ErrOverloaded) {
			t.Errorf("another address got %v, want a place in the queue", err)
		}
	})
	apitest.Eventually(t, "another address waits too", func() bool { return client.Queue().Length == room/4+1 })
}
