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

// ChangeOf returns who changes which organization, or zero values. It leaves out deletion and transfer, with which an owner gets rid
// of an unwanted organization.
func ChangeOf(b *batch.Batch, command state.Command) (actor state.Actor, org string) {
	var key string
	switch c := command.(type) {
	case state.UpdateOrg:
		return c.Actor, c.OrganizationID
	case state.AddMember:
		return c.Actor, c.Membership.OrganizationID
	case state.UpdateMember:
		return c.Actor, c.OrganizationID
	case state.RemoveMember:
		return c.Actor, c.OrganizationID
	case state.Invite:
		return c.Invitation.By, c.Invitation.OrganizationID
	case state.EndInvitation:
		return c.Actor, c.OrganizationID
	case state.UpdateOwner:
		return c.Actor, c.OrganizationID
	case state.DeleteOwner:
		return c.Actor, c.OrganizationID
	case state.ChangeBalance:
		if change, err := quota.Decode[quota.BalanceChange](c.Change); err == nil {
			return c.Actor, change.Name.Organization
		}
	case state.CreateKey:
		return c.Actor, c.Key.OrganizationID
	case state.UpdateKey:
		actor, key = c.Actor, c.KeyID
	case state.RotateKey:
		actor, key = c.Actor, c.KeyID
	case state.RevokeKey:
		actor, key = c.Actor, c.KeyID
	case state.RevokeKeyAlone:
		actor, key = c.Actor, c.KeyID
	case state.RevokeKeyAndSuspend:
		actor, key = c.Actor, c.KeyID
	}
	if key == "" {
		return state.Actor{}, ""
	}
	return actor, batch.LoadOrZero[state.APIKey](b, record.APIKey.Key(key)).OrganizationID
}
