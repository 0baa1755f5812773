package quotas_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"sluice/limiter/quota"
	"sluice/node/quotas"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func TestPruner_DeletesRecordsAndThenPeriods(t *testing.T) {
	t.Parallel()
	const count, day = quota.MaxItems + 10, 86_400_000
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: 5})
	for i := range count {
		f.SpendQuota(7, fsmtest.Month(i), 1)
	}
	var deleted []int
	var failure error
	p := quotas.Pruner{
		View: f.View, Clock: func() time.Time { return time.UnixMilli(f.Now) }, Retention: 100 * 24 * time.Hour,
		Propose: func(_ context.Context, _ [16]byte, c state.Command) (state.Result, error) {
			if failure != nil {
				return state.Result{}, failure
			}
			result := f.Must(c)
			deleted = append(deleted, result.Count)
			return result, nil
		},
	}
	pass := func(days int64, want ...int) {
		t.Helper()
		f.Now, deleted = f.Now+days*day, nil
		f.Must(state.Horizon{Until: f.Now + 5000})
		for more := true; more; {
			more = fsmtest.Get[bool](t)(p.Page(t.Context()))
		}
		if !slices.Equal(deleted, want) {
			t.Errorf("after %d more days, the commands deleted %v, want %v", days, deleted, want)
		}
	}
	pass(0)

	// A page that fails is read again.
	f.Now, failure = f.Now+31*day, state.ErrUnavailable
	if _, err := p.Page(t.Context()); !errors.Is(err, failure) {
		t.Errorf("without a leader: %v", err)
	}
	failure = nil
	pass(0, quota.MaxItems, 10)
	if id := fsmtest.Month(0); f.Quota(id).Since != 0 || !slices.Equal(f.Served(id), []int64{1}) {
		t.Errorf("record %+v, served %v", f.Quota(id), f.Served(id))
	}
	pass(80)
	pass(10, quota.MaxItems, 10)
	if served := f.Served(fsmtest.Month(0)); served != nil {
		t.Errorf("served %v after the retention", served)
	}
	f.Refused(state.CodeInvalid, state.PruneQuotas{Prune: []byte("no command")})
}
