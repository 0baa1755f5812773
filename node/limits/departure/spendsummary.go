package departure

import (
	"context"
	"sync"
	"time"

	"sluice/authapi/base/tick"
	"sluice/limiter"
	"sluice/node/cluster/peer"
	"sluice/raftfsm/state"
)

const (
	pathSpendSummary     = "/v1/census"
	pathLastSpendSummary = "/v1/census/last"
	pathSwitched         = "/v1/census/switched"
	maxSpendSummaryBody  = limiter.MaxSpendSummary + 16

	summaryTimeout = 5 * time.Second
	// summaryCalls bounds the answers that are in memory at a time.
	summaryCalls = 8
	// summaryRest is the longest pause between attempts while a member does not answer.
	summaryRest = 16 * time.Second
	// switchTimeout is how long a node waits for a roster to begin on its own clock, after it has begun on a caller's.
	switchTimeout = time.Second
)

// KeepShares gets back the content of token buckets that nodes which come and go would cost. It returns when ctx ends.
func (d *Departure) KeepShares(ctx context.Context, lim *limiter.Limiter) {
	changed, cancel := d.changes()
	defer cancel()
	var next time.Time
	for rest := time.Second; ; {
		if time.Now().After(next) && lim.TakeSpendSummary(func(add func(string, []byte)) {
			d.askMembers(ctx, pathSpendSummary, struct{}{}, maxSpendSummaryBody, anyMember, add)
			next, rest = time.Now().Add(rest), min(2*rest, summaryRest)
		}) {
			rest = time.Second
		}
		if !tick.Receive(ctx, changed) {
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
			d.askMembers(ctx, pathSwitched, index, maxSpendSummaryBody, d.cfg.Gossip.IsAlive, add)
		})
	}
}

func anyMember(string) bool { return true }

// askMembers calls the chosen members other than this node, and passes their answers to add, one at a time.
func (d *Departure) askMembers(
	ctx context.Context, path string, request any, maxBytes int64, chosen func(id string) bool, add func(id string, answer []byte),
) {
	ctx, cancel := context.WithTimeout(ctx, summaryTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	calls := make(chan struct{}, summaryCalls)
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

// leaveSpendSummary hands the heir this node's last spend summary. Without it, the others' new parts of token buckets begin empty.
func (d *Departure) leaveSpendSummary(ctx context.Context, lim *limiter.Limiter, heir string) {
	ctx, cancel := context.WithTimeout(ctx, summaryTimeout)
	defer cancel()
	if _, err := peer.Call[struct{}](ctx, d.cfg.Network.Client(), heir, pathLastSpendSummary, lim.SpendSummary(), peer.MaxSmallBody); err != nil {
		d.cfg.Log.Info("token buckets not handed over", "to", heir, "error", err)
	}
}

func (d *Departure) registerSpendSummary(s *peer.Server) {
	peer.Handle(s, pathSpendSummary, peer.Members, peer.MaxSmallBody, func(context.Context, string, struct{}) ([]byte, error) {
		if lim := d.cfg.Limiter(); lim != nil {
			return lim.SpendSummary(), nil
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
			if !tick.Pause(ctx, time.Millisecond) {
				break
			}
		}
		return nil, state.ErrUnavailable
	})
	peer.Handle(s, pathLastSpendSummary, peer.Members, maxSpendSummaryBody, func(_ context.Context, caller string, b []byte) (struct{}, error) {
		if lim := d.cfg.Limiter(); lim != nil {
			return struct{}{}, lim.StoreSpendSummary(caller, b)
		}
		return struct{}{}, state.ErrUnavailable
	})
}
