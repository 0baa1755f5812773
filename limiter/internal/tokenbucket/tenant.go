package tokenbucket

import (
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// withTenant returns the name for a packet that may make the receiver create the bucket b. The name then includes b's tenant.
func withTenant(name wire.TokenName, b *table.Bucket) wire.TokenName {
	name.Tenant = b.PublicTenant()
	name.NoTenant = b.NoTenant
	return name
}

// obtainNamed returns the bucket that a peer's packet names, and creates it if there is room. Otherwise it returns nil.
func (bs *Buckets) obtainNamed(sh *table.Shard, name *wire.TokenName) *table.Bucket {
	b := bs.Obtain(sh, &name.ID, name.Rule, name.Tenant, true)
	if b != nil && b.Tenant == 0 && name.NoTenant && b.Is(&name.Rule) {
		b.NoTenant = true
	}
	return b
}

// spared reports whether the shared record in b's row of the token file cannot stand for b, because only other tenants have used
// it. A bucket whose tenant is unknown may belong to any tenant.
func (ev *Evidence) spared(b *table.Bucket, tag uint64) bool {
	tenant := fileTenant(b)
	return tenant != 0 && ev.TokenFile.Spares(tag, tenant)
}

// fileTenant returns b's tenant, table.NoTenants if b is known to have none, or 0 if its tenant is unknown.
func fileTenant(b *table.Bucket) rule.Tenant {
	if b.NoTenant && !b.Overflow {
		return table.NoTenants
	}
	return b.Tenant
}
