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
	a := &Account{Max: 1 << 20}
	a.Add(0, a.Max/4, 0) // one policy's quarter costs the tenants nothing
	least := map[rule.Tenant]int{1: a.Max / 2, 2: a.Max / 8, 11: a.Max / 600, 100: a.Max / 90_000}
	before := a.Max
	for tenant := rule.Tenant(1); tenant <= 100; tenant++ {
		n := fill(a, tenant)
		if n < least[tenant] || n > min(before, a.Max/2) {
			t.Errorf("flood %d gets %d buckets after %d, want at least %d", tenant, n, before, least[tenant])
		}
		before = n
	}
	if a.allowed() == 0 {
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
	a.Add(1, 1600, 3060)
	if !a.Admits(1, false) || a.Admits(1, true) || a.Overdrawn(1) {
		t.Error("a tenant with a weight of 2,040 has room only for its own requests")
	}
	a.Add(1, 0, 100)
	if a.Admits(1, false) || a.Overdrawn(1) {
		t.Error("a tenant that has just filled its room may use only the buckets that it has")
	}
	a.Add(1, 0, 300)
	if a.Admits(1, false) || !a.Overdrawn(1) || a.Overdrawn(1+hints) {
		t.Error("only the tenant with 3,460 slots is overdrawn")
	}
	a.Add(1, -1600, -3460)
	if a.Overdrawn(1) || a.Crowding(1) != nil || len(a.stripes[1].byTenant) != 0 {
		t.Error("something is left of a tenant that holds nothing")
	}
}

// The smallest table that a node accepts has room for 1,024 buckets. A peer lends only for a bucket that it admits.
func TestAccount_SmallTablesKeepRoomForNewcomers(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1024, 4096} {
		for addresses, least := range map[bool]int{false: size / 9, true: size / 24} {
			a := &Account{Max: size}
			fill(a, 1)
			for addresses && a.AdmitsPolicies() {
				a.Add(0, 1, 0)
			}
			for a.Admits(2, true) {
				a.Add(2, 1, 0)
			}
			if got := a.Buckets(2); got < least {
				t.Errorf("size %d, flood of addresses %t: the newcomer gets %d buckets at a peer, want %d", size, addresses, got, least)
			}
		}
	}
}

// A flood cannot stop a tenant that holds less than the flood does.
func TestAccount_FloodStopsBeforeSmallerTenants(t *testing.T) {
	t.Parallel()
	a := &Account{Max: 4096}
	a.Add(1, a.Max*24/100, 0)
	if n := fill(a, 2); !a.Admits(1, true) {
		t.Errorf("a flood of %d buckets stops a tenant with %d", n, a.Buckets(1))
	}
}
