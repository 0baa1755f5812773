package quotas_test

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"testing"
	"time"

	"sluice/limiter/calendar"
	"sluice/limiter/quota"
	"sluice/node/limits/quotas"
	"sluice/raftfsm"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func TestPruner_EndsHoldsAndDeletesTheBalancesOfRevokedKeys(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: 5})
	f.Register("a")
	f.CreateKey("key_a", "a")
	name := quota.BalanceName{Organization: "org_a", Policy: "trial", By: quota.ByKey, Subject: "key_a"}
	f.ChangeBalance(quota.BalanceChange{Name: name, Create: true})
	f.ChangeBalance(quota.BalanceChange{Name: name, Grant: &quota.NewGrant{Reference: "trial", Amount: 100}})
	f.OpenHold(name, 30)
	p := quotas.Pruner{
		View: f.View, Clock: func() time.Time { return time.UnixMilli(f.Now) }, Retention: 24 * time.Hour, MaxClockSkew: time.Second,
		Propose: func(_ context.Context, _ [16]byte, c state.Command) (state.Result, error) { return f.Must(c), nil },
	}
	pass := func(d time.Duration, wantPrefixes string, wantLeft int64) {
		t.Helper()
		f.Now += d.Milliseconds()
		f.Must(state.Horizon{Until: f.Now + 5000})
		fsmtest.Get[bool](t)(p.Sweep(t.Context(), nil))
		fsmtest.Get[[]byte](t)(p.Page(t.Context(), quota.RecordPrefix, nil))
		for _, prefix := range []byte{quota.ListPrefix, quota.EntryPrefix, quota.GrantPrefix} {
			fsmtest.Get[[]byte](t)(p.BalancePage(t.Context(), prefix, nil))
		}
		var prefixes []byte
		err := f.View.EachQuota(nil, nil, func(key, value []byte) (bool, error) {
			prefixes = append(prefixes, key[0])
			return true, quota.Check(key, value)
		})
		if left := f.Quota(name.ID()).Limit; err != nil || string(prefixes) != wantPrefixes || left != wantLeft {
			t.Errorf("after %v: keys %s, %d left, %v; want %s and %d", d, prefixes, left, err, wantPrefixes, wantLeft)
		}
	}
	pass(61*time.Second, "bhirtvwxy", 100)
	pass(time.Second, "bhirtvwxy", 70)
	pass(48*time.Hour, "brtvwxy", 70)
	f.Must(state.RevokeKey{KeyID: "key_a", Actor: fsmtest.Owner("a"), At: f.Now})
	pass(23*time.Hour, "brtvwxy", 70)
	pass(2*time.Hour, "b", 0)
}

func TestPruner_KeepsTheBalanceOfAKeyThatCanBeReinstated(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: state.Level})
	f.Register("a")
	f.CreateKey("key_a", "a")
	name := quota.BalanceName{Organization: "org_a", Policy: "trial", By: quota.ByKey, Subject: "key_a"}
	f.ChangeBalance(quota.BalanceChange{Name: name, Create: true})
	f.ChangeBalance(quota.BalanceChange{Name: name, Grant: &quota.NewGrant{Reference: "trial", Amount: 100}})
	f.Must(state.RevokeKey{KeyID: "key_a", Actor: fsmtest.Owner("a"), At: f.Now})
	f.Now += 2 * (24 * time.Hour).Milliseconds()
	p := quotas.Pruner{
		View: f.View, Clock: func() time.Time { return time.UnixMilli(f.Now) }, Retention: 24 * time.Hour,
		Propose: func(_ context.Context, _ [16]byte, c state.Command) (state.Result, error) { return f.Must(c), nil },
	}
	for _, want := range []int64{100, 0} {
		fsmtest.Get[[]byte](t)(p.BalancePage(t.Context(), quota.ListPrefix, nil))
		if left := f.Quota(name.ID()).Limit; left != want {
			t.Errorf("%d units are left, want %d", left, want)
		}
		f.Must(state.PruneEnded{Before: f.Now}) // the revocation is final from here on
	}
}

// A restore may have dropped the organization, and an import from a newer backup may bring it back.
func TestPruner_KeepsTheBalanceOfAMissingOrganization(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(fsmtest.InitCluster("one"))
	f.Must(state.RaiseLevel{Level: state.Level})
	older := fsmtest.TakeSnapshot(t, f.FSM)
	f.Register("a")
	name := quota.BalanceName{Organization: "org_a", Policy: "credits", By: quota.ByOwner, Subject: "acme"}
	f.ChangeBalance(quota.BalanceChange{Name: name, Create: true})
	f.ChangeBalance(quota.BalanceChange{Name: name, Grant: &quota.NewGrant{Reference: "paid", Amount: 100}})
	var replaced bytes.Buffer
	moment := fsmtest.Get[*raftfsm.Moment](t)(f.FSM.Moment())
	err := moment.WriteReplaced(&replaced, bytes.NewReader(older), raftfsm.Replacement{})
	moment.Close()
	if err := cmp.Or(err, f.FSM.Restore(io.NopCloser(&replaced))); err != nil {
		t.Fatal(err)
	}
	p := quotas.Pruner{
		View: f.View, Clock: func() time.Time { return time.UnixMilli(f.Now) }, Retention: 24 * time.Hour,
		Propose: func(_ context.Context, _ [16]byte, c state.Command) (state.Result, error) { return f.Must(c), nil },
	}
	for i, want := range []int64{100, 0} {
		f.Now += (13 * time.Hour).Milliseconds()
		fsmtest.Get[[]byte](t)(p.BalancePage(t.Context(), quota.ListPrefix, nil))
		if left := f.Quota(name.ID()).Limit; left != want {
			t.Errorf("after %d hours, %d units are left, want %d", 13*(i+1), left, want)
		}
	}
}

func TestPruner_EndsTheLeaseOfASilentNode(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: 5})
	f.Must(state.SyncQuotas{Node: "node_a", Sync: quota.Encode(quota.Sync{Number: 1, File: 1, Lease: time.Second})})
	f.Must(state.SyncQuotas{Node: "node_b", Sync: quota.Encode(quota.Sync{Number: 1, File: 2})})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	p := quotas.Pruner{
		View: f.View, Clock: time.Now, Leads: func() bool { return true }, DeadAfter: time.Second, Log: fsmtest.Quiet(),
		Propose: func(_ context.Context, _ [16]byte, c state.Command) (state.Result, error) {
			cancel()
			return f.Must(c), nil
		},
	}
	start := time.Now()
	p.Run(ctx)
	book := fsmtest.Get[*quota.Book](t)(quota.Read[quota.Book](f.View, quota.BookKey()))
	if took := time.Since(start); !book.Holder("node_a").Lapsed || book.Holder("node_b").Lapsed || took < 1500*time.Millisecond {
		t.Errorf("after %v: %+v", took, book.Holders)
	}
}

func TestPruner_KeepsIdleBalancesUpToDate(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: quota.TermsLevel})
	f.Must(state.Horizon{Until: f.Now + 600_000})
	f.Register("a")
	expiring := quota.BalanceName{Organization: "org_a", Policy: "credits", By: quota.ByOwner, Subject: "acme"}
	f.ChangeBalance(quota.BalanceChange{Name: expiring, Create: true, LowAt: new(int64)})
	f.ChangeBalance(quota.BalanceChange{Name: expiring, Grant: &quota.NewGrant{Reference: "trial", Amount: 100, ExpiresAt: f.Now + 60_000}})
	// As after a restore, the owner no longer has the refill's billing day.
	refilled, monthly := expiring, quota.Refill{Amount: 5, Window: int64(calendar.Month), OfOwner: true}
	refilled.Subject = "bolt"
	billing, _ := calendar.NewBilling(20, "")
	f.ChangeBalance(quota.BalanceChange{Name: refilled, Create: true, NewRefill: new(quota.Balance).PlanRefill(monthly, billing, f.Now)})

	f.Now += 120_000
	commands := 0
	p := quotas.Pruner{
		View: f.View, Clock: func() time.Time { return time.UnixMilli(f.Now) },
		Propose: func(_ context.Context, _ [16]byte, c state.Command) (state.Result, error) {
			commands++
			return f.Must(c), nil
		},
	}
	for range 2 {
		fsmtest.Get[[]byte](t)(p.BalancePage(t.Context(), quota.ListPrefix, nil))
	}
	if a, b := f.Quota(expiring.ID()).Balance, f.Quota(refilled.ID()).Balance; commands != 2 || a.Warned != 100 || b.Refill != monthly {
		t.Errorf("after %d commands: %+v and %+v", commands, a, b)
	}
}

// The hold was taken from bought credits, after the day's refill was used up.
func TestPruner_BringsTheRefillBeforeAHoldExpires(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: state.Level14})
	f.Register("a")
	name := quota.BalanceName{Organization: "org_a", Policy: "credits", By: quota.ByOrganization}
	daily := quota.Refill{Amount: 50, Window: int64(calendar.Day)}
	f.Now = daily.Dates(f.Now).Until + time.Hour.Milliseconds()
	f.ChangeBalance(quota.BalanceChange{Name: name, Create: true, NewRefill: new(quota.Balance).PlanRefill(daily, "", f.Now)})
	f.ChangeBalance(quota.BalanceChange{Name: name, Grant: &quota.NewGrant{Reference: "refund", Amount: -50}})
	f.ChangeBalance(quota.BalanceChange{Name: name, Grant: &quota.NewGrant{Reference: "paid", Amount: 100}})
	hold := f.OpenHold(name, 30)
	f.Now = daily.Dates(f.Now).Until
	f.Must(state.Horizon{Until: f.Now + 5000})
	f.Must(state.SweepBalances{Sweep: quota.Encode(quota.Sweep{Holds: []quota.HoldID{hold}})}) // without dates, it must change nothing

	p := quotas.Pruner{
		View: f.View, Clock: func() time.Time { return time.UnixMilli(f.Now) },
		Propose: func(_ context.Context, _ [16]byte, c state.Command) (state.Result, error) { return f.Must(c), nil },
	}
	fsmtest.Get[bool](t)(p.Sweep(t.Context(), nil))
	if open := f.Quota(name.ID()).Balance.Account.Open(); len(open) != 2 || open[0].Left != 20 || open[1].Left != 100 {
		t.Errorf("got the grants %+v, want 20 of the refill, and the whole purchase", open)
	}
}
