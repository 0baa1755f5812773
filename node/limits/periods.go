package limits

import (
	"context"

	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// Recount implements policy.Limits.
func (l *Limits) Recount(ctx context.Context) (mark uint64, err error) {
	lim := l.limiter.Load()
	if lim == nil {
		return 0, state.ErrUnavailable
	}
	return lim.QuotaLog().RecountSoon(ctx), nil
}

// IndexedQuotas implements policy.Limits.
func (l *Limits) IndexedQuotas(prefix, from []byte, limit int) ([]quota.Indexed, error) {
	return l.fsm.View().IndexedQuotas(prefix, from, limit)
}

// QuotaHistory implements policy.Limits.
func (l *Limits) QuotaHistory(id quota.ID) (*quota.History, error) {
	return l.fsm.View().QuotaHistory(id)
}
