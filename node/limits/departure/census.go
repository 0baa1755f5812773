package departure

import (
	"context"
	"sync"
	"time"

	"sluice/limiter"
	"sluice/node/base/wait"
	"sluice/node/cluster/peer"
	"sluice/raftfsm/state"
)

const (
	pathCensus     = "/v1/census"
	pathLastCensus = "/v1/census/last"
	pathSwitched   = "/v1/census/switched"
	maxCensusBody  = limiter.MaxCensus + 16

	censusTimeout = 5 * time.Second
	// censusCalls bounds the answers that are in memory at a time.
	censusCalls = 8
	// censusRest is the longest pause between attempts while a member does not answer.
	censusRest = 16 * time.Second
	// switchTimeout is how long a node waits for a roster to begin on its own clock, after it has begun on a caller's.
	switchTimeout = time.Second
)

// KeepShares gets back the content of token buckets that nodes which come and go would cost. It returns when ctx ends.
func (d *Departure) KeepShares(ctx context.Context, lim *limiter.Limiter) {
	changed, cancel := d.changes()
	defer cancel()
	var next time.Time
	for rest := time.Second; ; {
		if time.Now().After(next) && lim.TakeCensus(func(add func(string, []byte)) {
			d.askMembers(ctx, pathCensus, struct{}{}, maxCensusBody, anyMember, add)
			next, rest = time.Now().Add(rest), min(2*rest, censusRest)
		}) {
			rest = time.Second
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// KeepSwitching moves the token buckets to their new holders as soon as a roster begins. It returns when ctx ends.
func (d *Departure) KeepSwitching(ctx context.Context, lim *limiter.Limiter) {
	changed, cancel := d.changes()
	defer cancel()
	for done := uint64(0); ; {
		var begins <-chan time.Time
		if rosters := d.cfg.FSM.Limiter().Rosters; len(rosters) > 1 && rosters[len(rosters)-1].Index > done {
			newest := rosters[len(rosters)-1]
			if left := time.UnixMilli(newest.From).Sub(d.cfg.Clock()); left > 0 {
				begins = time.After(left)
			} else {
				done = newest.Index
				d.switchRoster(ctx, lim, newest.Index)
			}
		}
		select {
		case <-begins:
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

func (d *Departure) switchRoster(ctx context.Context, lim *limiter.Limiter, index uint64) {
	if d.cfg.FSM.Level() >= state.Level16 {
		lim.Switch(index, func(add func(string, []byte)) {
			d.askMembers(ctx, pathSwitched, index, maxCensusBody, d.cfg.Gossip.IsAlive, add)
		})
	}
}

func anyMember(string) bool { return true }

// askMembers calls the chosen members other than this node, and passes their answers to add, one at a time.
func (d *Departure) askMembers(
	ctx context.Context, path string, request any, maxBytes int64, chosen func(id string) bool, add func(id string, answer []byte),
) {
	ctx, cancel := context.WithTimeout(ctx, censusTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	calls := make(chan struct{}, censusCalls)
	for _, m := range d.cfg.Membership.Members() {
		if m.ID == d.cfg.Self || !chosen(m.ID) {
			continue
		}
		calls <- struct{}{}
		wg.Go(func() {
			b, err := peer.Call[[]byte](ctx, d.cfg.Network.Client(), m.ID, path, request, maxBytes)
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
	if _, err := peer.Call[struct{}](ctx, d.cfg.Network.Client(), heir, pathLastCensus, lim.Census(), peer.MaxSmallBody); err != nil {
		d.cfg.Log.Info("token buckets not handed over", "to", heir, "error", err)
	}
}

func (d *Departure) registerCensus(s *peer.Server) {
	peer.Handle(s, pathCensus, peer.Members, peer.MaxSmallBody, func(context.Context, string, struct{}) ([]byte, error) {
		if lim := d.cfg.Limiter(); lim != nil {
			return lim.Census(), nil
		}
		return nil, state.ErrUnavailable
	})
	peer.Handle(s, pathSwitched, peer.Members, peer.MaxSmallBody, func(ctx context.Context, _ string, index uint64) ([]byte, error) {
		ctx, cancel := context.WithTimeout(ctx, switchTimeout)
		defer cancel()
		for lim := d.cfg.Limiter(); lim != nil; {
			if summary := lim.Switched(index); summary != nil {
				return summary, nil
			}
			if !wait.Pause(ctx, time.Millisecond) {
				break
			}
		}
		return nil, state.ErrUnavailable
	})
	peer.Handle(s, pathLastCensus, peer.Members, maxCensusBody, func(_ context.Context, caller string, b []byte) (struct{}, error) {
		if lim := d.cfg.Limiter(); lim != nil {
			return struct{}{}, lim.StoreCensus(caller, b)
		}
		return struct{}{}, state.ErrUnavailable
	})
}
