package departure

import (
	"context"
	"sync"
	"time"

	"sluice/limiter"
	"sluice/node/peer"
	"sluice/raftfsm/state"
)

const (
	pathCensus     = "/v1/census"
	pathLastCensus = "/v1/census/last"
	maxCensusBody  = limiter.MaxCensus + 16

	censusTimeout = 5 * time.Second
	// censusCalls bounds the answers that are in memory at a time.
	censusCalls = 8
	// censusRest is the longest pause between attempts while a member does not answer.
	censusRest = 16 * time.Second
	// lostEvery is how often a node looks for removed nodes without an heir.
	lostEvery = 2 * time.Second
)

// KeepShares gets back what nodes that come and go would cost: the content of token buckets, and the shares of lost nodes in
// long windows. It returns when ctx ends.
func (d *Departure) KeepShares(ctx context.Context, lim *limiter.Limiter) {
	changed, cancel := d.changes()
	defer cancel()
	var next, nextLost time.Time
	for rest := time.Second; ; {
		if time.Now().After(next) && lim.TakeCensus(func(add func(string, []byte)) {
			d.askCensus(ctx, add)
			next, rest = time.Now().Add(rest), min(2*rest, censusRest)
		}) {
			rest = time.Second
		}
		if time.Now().After(nextLost) {
			nextLost = time.Now().Add(lostEvery)
			if err := d.inheritPledged(ctx, lim); err != nil && ctx.Err() == nil {
				d.log.Warn("a removed node's shares are not taken over", "error", err)
				nextLost = time.Now().Add(censusRest)
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

func (d *Departure) askCensus(ctx context.Context, add func(string, []byte)) {
	ctx, cancel := context.WithTimeout(ctx, censusTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	calls := make(chan struct{}, censusCalls)
	for _, m := range d.membership.Members() {
		if m.ID == d.self {
			continue
		}
		calls <- struct{}{}
		wg.Go(func() {
			b, err := peer.Call[[]byte](ctx, d.network.Client(), m.ID, pathCensus, struct{}{}, maxCensusBody)
			mu.Lock()
			defer mu.Unlock()
			if <-calls; err == nil {
				add(m.ID, b)
			}
		})
	}
	wg.Wait()
}

// leaveCensus hands the heir this node's last census. Without it, the others' new parts of token buckets begin empty.
func (d *Departure) leaveCensus(ctx context.Context, lim *limiter.Limiter, heir string) {
	ctx, cancel := context.WithTimeout(ctx, censusTimeout)
	defer cancel()
	if _, err := peer.Call[struct{}](ctx, d.network.Client(), heir, pathLastCensus, lim.Census(), peer.MaxSmallBody); err != nil {
		d.log.Info("token buckets not handed over", "to", heir, "error", err)
	}
}

func (d *Departure) registerCensus(s *peer.Server) {
	peer.Handle(s, pathCensus, peer.Members, peer.MaxSmallBody, func(context.Context, string, struct{}) ([]byte, error) {
		if lim := d.limiter(); lim != nil {
			return lim.Census(), nil
		}
		return nil, state.ErrUnavailable
	})
	peer.Handle(s, pathLastCensus, peer.Members, maxCensusBody, func(_ context.Context, caller string, b []byte) (struct{}, error) {
		if lim := d.limiter(); lim != nil {
			return struct{}{}, lim.StoreCensus(caller, b)
		}
		return struct{}{}, state.ErrUnavailable
	})
}
