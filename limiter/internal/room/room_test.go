package room

import (
	"slices"
	"testing"

	"sluice/limiter/internal/rule"
)

// fill gives the tenant all the buckets that it can get, and returns their number.
func fill(a *Account, tenant rule.Tenant) (n int) {
	for ; a.Admits(tenant, false); n++ {
		a.Add(tenant, 1, 0)
	}
	return n
}

func TestAccount_EachFloodLeavesRoom(t *testing.T) {
	t.Parallel()
	a := &Account{Max: 1 << 18}
	a.Add(0, a.Max/4, 0) // one policy's quarter costs the tenants nothing
	least := map[rule.Tenant]int{1: a.Max / 4, 2: a.Max / 8, 10: a.Max / 100, 100: a.Max / 11_000}
	before := a.Max
	for tenant := rule.Tenant(1); tenant <= 100; tenant++ {
		n := fill(a, tenant)
		if n < least[tenant] || n > min(before, a.Max/4) {
			t.Errorf("flood %d gets %d buckets after %d, want at least %d", tenant, n, before, least[tenant])
		}
		before = n
	}
	if a.Full() {
		t.Error("the table is full")
	}
	if got := a.Crowding(3); !slices.Equal(got, []rule.Tenant{1, 2, 3}) {
		t.Errorf("Crowding names %v", got)
	}
	// The room of the largest tenant's expired buckets goes to the others.
	a.Add(1, -a.Max/8, 0)
	if a.Admits(1, false) || fill(a, 100) < a.Max/100 {
		t.Errorf("tenant 1 has %d buckets, and tenant 100 has %d", a.Buckets(1), a.Buckets(100))
	}
}

func TestAccount_CountsSlots(t *testing.T) {
	t.Parallel()
	a := &Account{Max: 4096}
	a.Add(1, 500, 1500)
	if !a.Admits(1, false) || a.Admits(1, true) || a.Overdrawn(1) {
		t.Error("a tenant with a weight of 1,000 has room only for its own requests")
	}
	a.Add(1, 0, 100)
	if a.Admits(1, false) || !a.Overdrawn(1) || a.Overdrawn(1+hints) {
		t.Error("only the tenant with 1,600 slots is overdrawn")
	}
	a.Add(1, -500, -1600)
	if a.Overdrawn(1) || a.Crowding(1) != nil || len(a.stripes[1].held) != 0 {
		t.Error("something is left of a tenant that holds nothing")
	}
}
