package limiter

// crowdingTenants is the most tenants that Crowding names.
const crowdingTenants = 5

// TenantRoom is what one tenant holds on this node.
type TenantRoom struct {
	Tenant  Tenant
	Buckets int
	Debts   int
}

// Crowding returns the few tenants that hold most on this node, starting with the largest. It names only tenants that have filled
// their room, or nearly so. The result is normally empty.
func (l *Limiter) Crowding() []TenantRoom {
	var list []TenantRoom
	for _, tenant := range l.ledger.Room.Crowding(crowdingTenants) {
		list = append(list, TenantRoom{Tenant: tenant, Buckets: l.ledger.Room.Buckets(tenant)})
	}
	return list
}

// Free drops the tenant's buckets and their records on this node, and returns how many buckets it has dropped. The tenant's limits
// start again, so it can spend a second time in the open windows. Call Free only at an operator's request. It does nothing for
// the tenant 0.
func (l *Limiter) Free(tenant Tenant) int { return l.ledger.Free(tenant) }
