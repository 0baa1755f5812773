package storage

import (
	"sluice/limiter/quota"
	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// Move makes an organization count for another tenant, and reports whether it has done so. maxLedger bounds state.Stored.Ledger.
//
// The tenant must have room. Otherwise one account could fill organizations without end, and hand each to a second account.
func Move(b *batch.Batch, org *state.Organization, tenant string, maxLedger int64) bool {
	key := record.OrgStoredKey(quota.TenantOf(org.ID))
	if part := batch.Load[state.OrgStored](b, key); part != nil {
		has := batch.LoadOrZero[state.Stored](b, record.TenantStoredKey(tenant))
		if has.Bytes+part.Stored.Bytes > maxBytes(b) || has.Ledger+part.Stored.Ledger > maxLedger {
			return false
		}
		replacePart(b, part.Tenant, part.Stored, state.Stored{})
		replacePart(b, tenant, state.Stored{}, part.Stored)
		part.Tenant = tenant
		b.Store(key, part)
	}
	org.CountsFor = tenant
	b.Store(record.Org.Key(org.ID), org)
	return true
}

// WorksWhenFull reports whether a command needs no room, or may use the reserve.
func WorksWhenFull(command state.Command) bool {
	by := askerOf(command)
	return !by.refusable || by.restricts || restores(command)
}
