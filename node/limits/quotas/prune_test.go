package quotas_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"sluice/limiter/quota"
	"sluice/node/limits/quotas"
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
		for _, prefix := range []byte{quota.RecordPrefix, quota.PeriodPrefix} {
			for from := []byte{prefix}; from != nil; {
				from = fsmtest.Get[[]byte](t)(p.Page(t.Context(), prefix, from))
			}
		}
		if !slices.Equal(deleted, want) {
			t.Errorf("after %d more days, the commands deleted %v, want %v", days, deleted, want)
		}
	}
	pass(0)

	f.Now, failure = f.Now+31*day, state.ErrUnavailable
	if _, err := p.Page(t.Context(), quota.RecordPrefix, nil); !errors.Is(err, failure) {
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

// The proposals change nothing here, so each pass finds the same two pages. The first proposal of each kind fails.
func TestPruner_RecordsAndPeriodsDoNotWaitForEachOther(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: 5})
	for range 2 {
		for i := range quota.MaxItems + 1 {
			f.SpendQuota(7, fsmtest.Month(i), 1)
		}
		f.Now += 31 * 86_400_000
		f.Must(state.Horizon{Until: f.Now + 5000})
	}
	f.Quota(fsmtest.Month(0)) // this waits for Badger's goroutines, which the bubble must not do
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		begun, proposed := time.Now(), map[bool][]time.Duration{}
		p := quotas.Pruner{
			View: f.View, Clock: func() time.Time { return time.UnixMilli(f.Now) }, Retention: time.Hour, Log: fsmtest.Quiet(),
			Leads: func() bool { return true }, ClockConfirmed: func() bool { return time.Since(begun) > 15*time.Minute },
			Propose: func(_ context.Context, _ [16]byte, c state.Command) (state.Result, error) {
				mu.Lock()
				defer mu.Unlock()
				prune, err := quota.Decode[quota.Prune](c.(state.PruneQuotas).Prune)
				records := len(prune.Records) > 0
				if proposed[records] = append(proposed[records], time.Since(begun)); len(proposed[records]) == 1 {
					err = state.ErrUnavailable
				}
				return state.Result{}, err
			},
		}
		ctx, cancel := context.WithTimeout(t.Context(), 35*time.Minute)
		defer cancel()
		p.Run(ctx)
		want := []time.Duration{20 * time.Minute, 30 * time.Minute, 30*time.Minute + time.Second}
		if !slices.Equal(proposed[true], want) || !slices.Equal(proposed[false], want) {
			t.Errorf("proposed records after %v and periods after %v, want %v", proposed[true], proposed[false], want)
		}
	})
}
