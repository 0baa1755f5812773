package debt_test

import (
	"math"
	"testing"

	"sluice/limiter/internal/debt"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

func FuzzDebtNote(f *testing.F) {
	f.Add(wire.AppendNote(nil, &wire.DebtNote{Rule: rule.Rule{Limit: 1, Window: 1, Algorithm: rule.FixedWindow}, Units: wire.MaxDebt, Idle: -1}))
	f.Add(wire.AppendNote(nil, &wire.DebtNote{Rule: rule.Rule{Limit: rule.MaxLimit, Window: 60, Algorithm: rule.TokenBucket, Burst: 1}, Units: 7}))
	f.Fuzz(func(t *testing.T, data []byte) {
		var slot [debt.DebtSlotLen]byte
		copy(slot[:], data)
		debt.DecodeDebt(slot)
		r := wire.Reader{B: data}
		d := &debt.Debt{DebtNote: r.Note(), Origin: 1, Inc: 1 << 63, Seq: 1 << 63}
		d.Tenant = math.MaxUint32
		if r.Bad || d.Units == 0 {
			return
		}
		if got := debt.DecodeDebt(debt.EncodeDebt(d)); got == nil || *got != *d {
			t.Fatalf("%+v is read as %+v", d, got)
		}
		var ds debt.Debts
		ds.Put(d)
		const now = 28_333_334*60_000 + 10_000 // the Unix millisecond at which the simulator starts
		if owed := ds.Shard(&d.Bucket).Owed(d, 0, now); owed < 0 || owed > d.Units {
			t.Fatalf("%d owed of %+v", owed, d)
		}
	})
}

// Every bucket that has room has room for a debt of this node, whatever a peer owes.
func TestDebt_RoomForEveryBucket(t *testing.T) {
	t.Parallel()
	const self, peer, maxBuckets = 1, 2, 1 << 18
	const buckets = maxBuckets / rule.ShardCount / 2
	var ds debt.Debts
	if err := ds.Open("", maxBuckets, nil); err != nil {
		t.Fatal(err)
	}
	name := func(i int) rule.BucketID { return rule.BucketID{1: byte(i), 2: byte(i >> 8)} }
	for i := range buckets {
		ds.Add(wire.DebtNote{Bucket: name(i), Units: 1}, peer)
		ds.Add(wire.DebtNote{Bucket: name(i), Units: 1}, self)
	}
	for i := range buckets {
		if ds.Shards[0].Find(name(i), self) == nil {
			t.Fatalf("debt %d of %d is lost", i, buckets)
		}
	}
}

func TestDebt_DamagedSlotIsFree(t *testing.T) {
	t.Parallel()
	slot := debt.EncodeDebt(&debt.Debt{DebtNote: wire.DebtNote{Rule: rule.Rule{Limit: 1, Window: 1, Algorithm: rule.FixedWindow}, Units: 37}})
	if debt.DecodeDebt(slot) == nil {
		t.Fatal("the undamaged slot is free")
	}
	for bit := range 8 * len(slot) {
		damaged := slot
		damaged[bit/8] ^= 1 << (bit % 8)
		if d := debt.DecodeDebt(damaged); d != nil {
			t.Errorf("bit %d: read %+v", bit, d)
		}
	}
}
