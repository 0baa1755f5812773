package mapped

import (
	"math"
	"slices"
	"sync/atomic"

	"sluice/limiter/internal/rule"
)

// This file divides the rows of the token file between tenants. If a row is full, the tenant with the most records in it gives
// one up, and the row's shared record covers that bucket from then on. The shared record applies only to the tenants that have
// used it. So one tenant's flood does not make the others' buckets start empty after a restart.
//
// For each row, TokenFile.Tenants holds the tenant of each record, and then one word of "spared" bits. Each tenant has up to four
// of these bits, and clears them before it uses the shared record. So a tenant with a bit that is still set has not used it. The
// tenant 0 may stand for any tenant, and so has all bits.

// rowTenants is the number of entries that one row has in TokenFile.Tenants. The last two hold the spared bits.
const rowTenants = TokenWays + 2

// TenantCount returns the number of entries in f.Tenants.
func (f *TokenFile) TenantCount() int { return len(f.Sets) * rowTenants }

// firstTenant returns the index in f.Tenants at which the row of the given tag begins.
func (f *TokenFile) firstTenant(tag uint64) int { return int(tag&uint64(len(f.Sets)-1)) * rowTenants }

// sparedBits returns the tenant's bits in the row that begins at the index first. They differ between rows, so two tenants do not
// share their bits everywhere.
func sparedBits(first int, tenant rule.Tenant) uint64 {
	if tenant == 0 {
		return math.MaxUint64
	}
	h := rule.Mix64(uint64(first)<<32 | uint64(tenant))
	return 1<<(h&63) | 1<<(h>>6&63) | 1<<(h>>12&63) | 1<<(h>>18&63)
}

// Spares reports whether the tenant has not used the shared record in the row of the given tag. The tenant must not be 0.
func (f *TokenFile) Spares(tag uint64, tenant rule.Tenant) bool {
	first := f.firstTenant(tag)
	return f.Tenants.Words != nil && f.Tenants.Words[(first+TokenWays)/2]&sparedBits(first, tenant) != 0
}

// share returns the shared record of the row s, and notes that the tenant uses it.
func (f *TokenFile) share(s *tokenSet, first int, tenant rule.Tenant, clock int64) *TokenRecord {
	if f.Tenants.Words != nil {
		word := &f.Tenants.Words[(first+TokenWays)/2]
		spared := *word
		if !s.Overflow.Within(2, clock) {
			spared = math.MaxUint64 // The shared record has expired, so it stands for no tenant any more.
		}
		atomic.StoreUint64(word, spared&^sparedBits(first, tenant))
	}
	return &s.Overflow
}

// Claim returns the record of the tenant's bucket with the given tag (hash). A bucket without a record gets an unused or expired
// one, or one of a tenant that has more records in the row. If there is none, Claim returns the row's shared record, and the
// result own is false. The parameter clock is the current time on the file's own clock.
func (f *TokenFile) Claim(tag uint64, tenant rule.Tenant, clock int64) (r *TokenRecord, own bool) {
	first := f.firstTenant(tag)
	s := &f.Sets[first/rowTenants]
	for i := range s.tags {
		if s.tags[i].Load() == tag {
			f.Tenants.Set(first+i, tenant)
			return &s.ways[i], true
		}
	}
	if !f.Used.Load() {
		f.Used.Store(true)
	}
	i := 0
	for i < TokenWays && s.ways[i].Within(2, clock) {
		i++
	}
	if i == TokenWays {
		i = f.evict(s, first, tenant, clock)
		if i < 0 {
			return f.share(s, first, tenant, clock), false
		}
	}
	f.Tenants.Set(first+i, tenant)
	s.tags[i].Store(tag)
	return &s.ways[i], true
}

// evict frees a record of the full row s for the tenant, and returns the record's index. It picks the tenant with the most records,
// and frees the one that expires first. It returns -1 unless that tenant has at least two records more than the given one.
func (f *TokenFile) evict(s *tokenSet, first int, tenant rule.Tenant, clock int64) int {
	var tenants [TokenWays]rule.Tenant
	for i := range tenants {
		tenants[i] = f.Tenants.At(first + i)
	}
	count := func(tenant rule.Tenant) (n int) {
		for _, t := range tenants {
			n += int(rule.Bit(t == tenant))
		}
		return n
	}
	most := slices.MaxFunc(tenants[:], func(a, b rule.Tenant) int { return count(a) - count(b) })
	if count(most) < count(tenant)+2 {
		return -1
	}
	way, expires := -1, int64(math.MaxInt64)
	for i := range s.ways {
		// A record expires at about At + 2·Fill. Half of that time gives the same order.
		at := s.ways[i].At.Load()/2 + s.ways[i].Fill.Load()
		if tenants[i] == most && at < expires {
			way = i
			expires = at
		}
	}
	// The shared record covers the bucket before its own record goes, so the process may die between any two stores.
	r, shared := &s.ways[way], f.share(s, first, most, clock)
	if !f.ForgetEvicted {
		fill := r.Fill.Load()
		if shared.Within(2, clock) {
			fill = max(fill, shared.Fill.Load())
		}
		Put(&shared.At, max(r.At.Load(), shared.At.Load()))
		Put(&shared.Fill, fill)
	}
	Put(&r.Fill, 0)
	return way
}

// Free erases the tenant's records in one shard's rows.
func (f *TokenFile) Free(shard int, tenant rule.Tenant) {
	for row := shard; row < len(f.Sets) && f.Used.Load(); row += rule.ShardCount {
		for i := range TokenWays {
			if f.Tenants.At(row*rowTenants+i) == tenant {
				Put(&f.Sets[row].ways[i].Fill, 0)
			}
		}
	}
}
