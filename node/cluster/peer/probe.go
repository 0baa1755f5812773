package peer

import (
	"context"
	"slices"
	"sync"
	"time"
)

// Probe describes a search for nodes by their addresses.
type Probe struct {
	Entries []string      // addresses, or names as in the setting join
	Skip    []string      // addresses that need not be asked
	Timeout time.Duration // for each answer, after the lookup of its name
	// Enough ends the search early if it returns true for an answer. It may be nil.
	Enough func(Hello) bool
}

// Answer is a hello, with the address at which it was received.
type Answer struct {
	Hello
	Address string
}

// Probe sends a hello to all addresses concurrently, and returns the answers. The calls are incognito, so the nodes of other
// clusters answer too.
func (w *Network) Probe(ctx context.Context, p Probe) []Answer {
	ctx, enough := context.WithCancel(ctx)
	defer enough()
	client := w.client.Incognito()
	var (
		mu      sync.Mutex
		answers []Answer
		asked   sync.Map
		wg      sync.WaitGroup
	)
	ask := func(address string) {
		ctx, cancel := context.WithTimeout(ctx, p.Timeout)
		defer cancel()
		reply, err := client.Hello(ctx, address)
		if err != nil {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		answers = append(answers, Answer{Hello: reply, Address: address})
		if p.Enough != nil && p.Enough(reply) {
			enough()
		}
	}
	for _, entry := range slices.Compact(slices.Sorted(slices.Values(p.Entries))) {
		if slices.Contains(p.Skip, entry) {
			continue
		}
		wg.Go(func() {
			for _, e := range w.discovery.ExpandAll(ctx, []string{entry}) {
				_, repeated := asked.LoadOrStore(e.Address, true)
				if !repeated && !slices.Contains(p.Skip, e.Address) {
					wg.Go(func() { ask(e.Address) })
				}
			}
		})
	}
	wg.Wait()
	return answers
}
