// Package room divides the table of buckets between tenants. Start at [Account.Admits].
//
// Any tenant may use free space, but a tenant's part of the table must stay below eight times the square of the free part. So a
// tenant that is alone gets half of the table. While a tenth is free, the tenants with more than 8 % get no new buckets, and all
// others do. The tenant that holds most is refused first, and its part shrinks as its buckets expire. Each further flood stops
// sooner than the one before, and leaves space for smaller tenants.
//
// A quarter of the table is kept for the buckets without a tenant, and does not count as free. Beyond that quarter, those buckets
// together have the same maximum as one tenant.
//
// No bucket is evicted, and a request that finds no space is refused. So no count is forgotten, and a wrong or unknown tenant
// cannot let a window's limit be exceeded.
package room

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"sluice/limiter/internal/rule"
)

const (
	// generosity is the factor by which a tenant's part of the table may exceed the square of the free part.
	generosity = 8
	// largeBuckets is the number of buckets above which a tenant is large. By default, gossip sends this many updates to two peers
	// in a fifth of a second.
	largeBuckets = 2048
	// stripes is the number of locks among which the tenants are divided.
	stripes = 64
	// hints is the number of counters from which a request learns, without a lock, that its tenant is neither large nor overdrawn.
	hints = 4096
)

// Account counts what each tenant holds. Its methods are safe for concurrent use, and may be called with a shard locked. The
// tenant 0 stands for all buckets without a tenant.
type Account struct {
	// Max is the number of buckets that the table has room for. It must not change once the Account is in use.
	Max int

	tenants  atomic.Int64 // the sum of the tenants' weights
	policies atomic.Int64 // the number of buckets without a tenant
	stripes  [stripes]stripe
	// large and overdrawn count the large and the overdrawn tenants, by the tenant's number modulo hints.
	large, overdrawn [hints]atomic.Int32
}

type stripe struct {
	mu       sync.Mutex
	byTenant map[rule.Tenant]holding
}

// holding is what one tenant holds.
type holding struct {
	buckets   int32
	slots     int32 // in the records file
	overdrawn bool  // see Account.Overdrawn
}

// weight returns the room that h takes, in buckets. The records file has three slots for two buckets.
func (h holding) weight() int64 { return max(int64(h.buckets), 2*int64(h.slots)/3) }

// allowed returns the weight at which a tenant gets no more room.
func (a *Account) allowed() int64 {
	all := int64(a.Max)
	free := max(all-a.tenants.Load()-max(a.policies.Load(), a.reserved()), 0)
	return rule.CeilDiv(generosity*free*free, all)
}

// reserved returns the room that is kept for the buckets without a tenant.
func (a *Account) reserved() int64 { return int64(a.Max) / rule.ClassShare }

// Add changes the numbers of buckets and of slots in the records file that the tenant holds. If a is nil, Add does nothing.
func (a *Account) Add(tenant rule.Tenant, buckets, slots int) {
	if a == nil {
		return
	}
	if tenant == 0 {
		a.policies.Add(int64(buckets))
		return
	}
	a.update(tenant, buckets, slots)
}

// update is Add for a tenant other than 0. It returns what the tenant then holds.
func (a *Account) update(tenant rule.Tenant, buckets, slots int) holding {
	s := &a.stripes[tenant%stripes]
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.byTenant[tenant]
	h := holding{buckets: old.buckets + int32(buckets), slots: old.slots + int32(slots)}
	a.tenants.Add(h.weight() - old.weight())
	h.overdrawn = h.weight() > int64(h.buckets) && h.weight() >= 2*a.allowed()
	track(&a.large[tenant%hints], old.buckets > largeBuckets, h.buckets > largeBuckets)
	track(&a.overdrawn[tenant%hints], old.overdrawn, h.overdrawn)
	switch {
	case h == holding{}:
		delete(s.byTenant, tenant)
	case s.byTenant == nil:
		s.byTenant = map[rule.Tenant]holding{tenant: h}
	default:
		s.byTenant[tenant] = h
	}
	return h
}

// track updates the count of the tenants that have some property, after one of them may have gained or lost it.
func track(count *atomic.Int32, before, now bool) {
	if before != now {
		count.Add(int32(rule.Bit(now)) - int32(rule.Bit(before)))
	}
}

func (a *Account) of(tenant rule.Tenant) holding {
	s := &a.stripes[tenant%stripes]
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byTenant[tenant]
}

// Admits reports whether the tenant may have another bucket. The parameter remote is true if only a peer's packet needs the
// bucket. Such buckets may fill seven eighths of the tenant's room, so that some is left for this node's requests.
func (a *Account) Admits(tenant rule.Tenant, remote bool) bool {
	allowed := a.allowed()
	if remote {
		allowed -= allowed / 8
	}
	return a.of(tenant).weight() < allowed
}

// Overdrawn reports whether the tenant may not even use the buckets that it has. A sliding window takes more slots of the records
// file as its counts grow. A tenant is overdrawn if its slots outweigh its buckets, and it holds twice its bound.
func (a *Account) Overdrawn(tenant rule.Tenant) bool {
	// The hint spares most requests the lock. The empty update judges the tenant again, because room may have been freed.
	return a.overdrawn[tenant%hints].Load() != 0 && tenant != 0 && a.update(tenant, 0, 0).overdrawn
}

// Large reports whether the tenant has so many buckets that their updates could keep gossip busy. Rarely, a tenant seems large
// because another one is. If a is nil, no tenant is large.
func (a *Account) Large(tenant rule.Tenant) bool {
	switch {
	case a == nil:
		return false
	case tenant == 0:
		return a.policies.Load() > largeBuckets
	}
	return a.large[tenant%hints].Load() != 0
}

// AdmitsPolicies reports whether there is room for another bucket without a tenant.
func (a *Account) AdmitsPolicies() bool { return a.policies.Load()-a.reserved() < a.allowed() }

// Buckets returns the number of the tenant's buckets.
func (a *Account) Buckets(tenant rule.Tenant) int { return int(a.of(tenant).buckets) }

// Crowding returns up to n tenants that have filled seven eighths of their room, starting with the one that holds most.
func (a *Account) Crowding(n int) []rule.Tenant {
	allowed := a.allowed()
	allowed -= allowed / 8
	if a.tenants.Load() < allowed {
		return nil
	}
	var found []rule.Tenant
	weights := map[rule.Tenant]int64{}
	for i := range a.stripes {
		s := &a.stripes[i]
		s.mu.Lock()
		for tenant, h := range s.byTenant {
			if h.weight() >= allowed {
				found = append(found, tenant)
				weights[tenant] = h.weight()
			}
		}
		s.mu.Unlock()
	}
	slices.SortFunc(found, func(x, y rule.Tenant) int {
		return cmp.Or(cmp.Compare(weights[y], weights[x]), cmp.Compare(x, y))
	})
	return found[:min(n, len(found))]
}
