package limiter

import (
	"cmp"
	"maps"
	"slices"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// crowdingTenants is the most tenants that Crowding names.
const crowdingTenants = 5

// Tenant identifies the customer whose memory a bucket or a debt uses.
type Tenant = rule.Tenant

// TenantRoom is what one tenant holds on this node.
type TenantRoom struct {
	Tenant  Tenant
	Buckets int
	Debts   int
	Quotas  int // 0 unless they fill the tenant's room
}

// Crowding returns the few tenants that hold most on this node, starting with the largest. It names only tenants that have filled
// their room for buckets or quotas, or nearly so, or that hold a large part of the room for debts. The result is normally empty.
func (l *Limiter) Crowding() []TenantRoom {
	debts, crowding := l.collector.Debts.ByTenant()
	var quotas map[Tenant]int
	if l.quotas.node != nil {
		quotas = l.quotas.node.Crowding(l.instant())
	}
	var list []TenantRoom
	for _, tenant := range slices.Concat(l.ledger.Room.Crowding(crowdingTenants), crowding, slices.Collect(maps.Keys(quotas))) {
		list = append(list, TenantRoom{Tenant: tenant, Buckets: l.ledger.Room.Buckets(tenant), Debts: debts[tenant], Quotas: quotas[tenant]})
	}
	slices.SortFunc(list, func(a, b TenantRoom) int {
		return cmp.Or(cmp.Compare(b.Buckets+b.Debts+b.Quotas, a.Buckets+a.Debts+a.Quotas), cmp.Compare(a.Tenant, b.Tenant))
	})
	list = slices.CompactFunc(list, func(a, b TenantRoom) bool { return a.Tenant == b.Tenant })
	return list[:min(len(list), crowdingTenants)]
}

// Free drops the tenant's debts, its buckets and their records on this node. It returns how many debts and buckets it has dropped.
// The tenant's limits start again, so it can spend a second time in the open windows. Call Free only at an operator's request. It
// does nothing for the tenant 0.
func (l *Limiter) Free(tenant Tenant) int {
	// The debts go first, because their payments would create buckets again.
	debts := l.collector.Debts.Drop(func(n *wire.DebtNote) bool { return tenant != 0 && n.Tenant == tenant })
	l.doubt.Counts.Free(tenant)
	return debts + l.ledger.Free(tenant)
}
