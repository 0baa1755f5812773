package debt

import (
	"encoding/binary"
	"hash/crc32"
	"testing"
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

func TestAgenda_BoundsEachAccountAndAllTogether(t *testing.T) {
	t.Parallel()
	const seconds, points = 20, paymentPoints
	for _, tenants := range []int{1, fullBudgets, 10 * fullBudgets} {
		var a agenda
		for i := range tenants * 10 {
			d := &debt{DebtNote: wire.DebtNote{Tenant: rule.Tenant(i % tenants)}}
			a.set(&d.payment, d, 0, 0)
		}
		spent := make([]int, tenants)
		for now := int64(0); now <= seconds*int64(time.Second); now += int64(10 * time.Millisecond) {
			for _, q := range a.begin(now) {
				for d, _ := a.next(q, now, 0); d != nil; d, _ = a.next(q, now, points) {
					spent[d.Tenant] += points
					a.set(&d.payment, d, now+1, 0) // there is always more to do
				}
				a.end(q)
			}
		}
		perSecond := pointsPerSecond * fullBudgets / max(tenants, fullBudgets)
		for tenant, got := range spent {
			if want := savedPoints + seconds*perSecond; got > want+points || got < want-perSecond {
				t.Errorf("tenant %d of %d has spent %d points, want about %d", tenant, tenants, got, want)
			}
		}
	}
}

func TestAgenda_ForgetsAnAccountWithoutTasks(t *testing.T) {
	t.Parallel()
	var a agenda
	d := new(debt)
	a.set(&d.review, d, 5, 0)
	q := a.begin(5)[0]
	d.Tenant = 7 // a peer's note names the tenant while the debt is being worked on
	a.set(&d.review, d, 9, 0)
	if a.end(q); len(a.queues) != 1 || a.due(100) != 9 {
		t.Errorf("%d accounts, due at %d; want 1, due at 9", len(a.queues), a.due(100))
	}
	if a.remove(&d.review); len(a.queues) != 0 || a.due(100) != 100 {
		t.Errorf("%d accounts, due at %d; want none", len(a.queues), a.due(100))
	}
}

// A node may go back to a program that knows no tenants, and then forward again.
func TestFile_SlotsWithAndWithoutATenant(t *testing.T) {
	t.Parallel()
	n := wire.DebtNote{Rule: rule.Rule{Limit: 5, Window: 60, Algorithm: rule.FixedWindow}, Units: 9}
	var old [debtSlotLen]byte
	const noteAt = 4 + 1 + 8 + 1 + 1
	old[4] = debtsVersion
	copy(old[noteAt:], wire.AppendNote(nil, &n))
	binary.LittleEndian.PutUint32(old[:], crc32.ChecksumIEEE(old[4:]))
	if d := decodeDebt(old); d == nil || d.DebtNote != n {
		t.Errorf("a slot without a tenant is read as %+v, want %+v", d, n)
	}
	named := &debt{DebtNote: n}
	named.Tenant = 7
	slot := encodeDebt(named)
	if r := (wire.Reader{B: slot[noteAt:]}); r.Note() != n || r.Bad || slot[4] != 1 {
		t.Errorf("a program that knows no tenants cannot read %x", slot)
	}
}
