package limits

import (
	"context"

	"sluice/authapi/usage/period"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

var _ period.Source = (*Limits)(nil)

// Recount implements period.Source.
func (l *Limits) Recount(ctx context.Context) (mark uint64, err error) {
	lim := l.limiter.Load()
	if lim == nil || lim.Quotas() == nil {
		return 0, state.ErrUnavailable
	}
	return lim.QuotaLog().RecountSoon(ctx), nil
}

// IndexedQuotas implements period.Source.
func (l *Limits) IndexedQuotas(prefix, from []byte, limit int) ([]quota.Indexed, error) {
	return l.fsm.View().IndexedQuotas(prefix, from, limit)
}

// QuotaHistory implements period.Source.
func (l *Limits) QuotaHistory(id quota.ID) (*quota.History, error) {
	return l.fsm.View().QuotaHistory(id)
}
