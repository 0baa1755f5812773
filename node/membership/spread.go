package membership

import (
	"context"
	"sync"
	"time"
)

// spreadTimeout bounds the wait in Spread. A member that takes longer is cut off or stalled, and auth.max_staleness limits how
// long it acts on its old state.
const spreadTimeout = 150 * time.Millisecond

// Spread waits until every other member has applied the entry at index, for 150 ms at most. It costs one call to each member.
// Followers learn of a commit only with the leader's next message. Without this wait, a credential would still work on them
// after its revocation was acknowledged.
func (ms *Membership) Spread(ctx context.Context, index uint64) {
	ctx, cancel := context.WithTimeout(ctx, spreadTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, m := range ms.Members() {
		if m.ID == ms.self {
			continue
		}
		wg.Go(func() {
			if err := ms.cfg.Network.Client().Applied(ctx, m.ID, index); err != nil {
				// Nothing can be done about it here: the member refuses by itself once its state is too old.
				ms.cfg.Log.Debug("change not confirmed by a member", "peer", m.ID, "error", err)
			}
		})
	}
	wg.Wait()
}
