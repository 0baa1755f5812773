// Package storage counts what each tenant has in the replicated state, and refuses the changes that exceed its space.
//
// Start with [Settle]. It looks at the records that an entry has changed, so no other rule has to count, and pruning frees space
// automatically. docs/reference/bounds.md lists all bounds. The numbers in this package are part of the rules.
package storage

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"

	"sluice/limiter/quota"
	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// Settle counts what the command has changed in the current entry. It reports false if the command must be refused for lack of room.
func Settle(b *batch.Batch, command state.Command) bool {
	by := askerOf(command)
	if by.imports || !changesCounted(b) || b.Level() < state.TenantLevel {
		return true
	}
	by.restores = restores(command) && b.Level() >= state.Level7
	grown, total := growth(b), int64(0)
	for _, id := range slices.Sorted(maps.Keys(grown)) {
		if by.operator {
			grown[id] = min(grown[id], 0)
		}
		total += grown[id]
		if stored := Count(b, id, grown[id]); by.refusable && grown[id] > 0 && !by.fits(b, id, stored.Bytes, grown[id]) {
			return false
		}
	}
	return by.keyID == "" || total <= 0 || spendOwnerBudget(b, by.keyID, total)
}

// asker says who has asked for a command.
type asker struct {
	refusable, operator, imports, user bool
	keyID                              string
	restricts                          bool // the command can take access away, so it may use the reserve
	restores                           bool // likewise, because the command gives access back
}

// askerOf names the commands that need room. Those that end something or sign a user in must always work, so they are not listed.
func askerOf(command state.Command) asker {
	var actor state.Actor
	var restricts bool
	switch c := command.(type) {
	case state.ImportAccounts, state.ImportOwners, state.ImportBackup:
		return asker{imports: true}
	case state.CreateOrg:
		actor = *cmp.Or(c.Actor, &state.Actor{UserID: c.OwnerID})
	case state.UpdateOrg:
		actor = c.Actor
	case state.TransferOrg:
		actor = c.Actor
	case state.AddMember:
		actor = c.Actor
	case state.UpdateMember:
		actor, restricts = c.Actor, true
	case state.Invite:
		actor = c.Invitation.By
	case state.CreateKey:
		actor = c.Actor
	case state.UpdateKey:
		actor, restricts = c.Actor, restrictsKey(&c)
	case state.RotateKey:
		actor, restricts = c.Actor, c.Actor.UserID != ""
	case state.RepeatSecret:
		actor, restricts = c.Actor, c.Actor.UserID != ""
	case state.UpdateOwner:
		actor, restricts = c.Actor, disables(c.Enabled)
	case state.RefreshSession: // only a change of the organization stores an event
		return asker{refusable: c.OrganizationID != "", user: true}
	case state.ChangeBalance:
		if change, err := quota.Decode[quota.BalanceChange](c.Change); err == nil && (change.Delete || change.Revoke != nil) {
			return asker{}
		}
		actor = c.Actor
	default:
		return asker{}
	}
	return asker{refusable: true, operator: actor.Operator, user: actor.UserID != "", keyID: actor.KeyID, restricts: restricts}
}

func disables(enabled *bool) bool { return enabled != nil && !*enabled }

func restrictsKey(c *state.UpdateKey) bool {
	return disables(c.Enabled) || c.Scopes != nil || c.Networks != nil || c.ExpiresAt != nil
}

// restores reports whether a command replaces a secret, or enables a key or an owner. Some backends send "enabled" with each change of
// the metadata. That does not count, because it would use up the reserve.
func restores(command state.Command) bool {
	switch c := command.(type) {
	case state.RotateKey, state.RepeatSecret:
		return true
	case state.UpdateKey:
		return c.Enabled != nil && c.Metadata == nil && c.MetadataPatch == nil
	case state.UpdateOwner:
		return c.Enabled != nil && c.Metadata == nil && c.MetadataPatch == nil
	}
	return false
}

// fits reports whether the asker may add bytes to an organization, whose tenant has stored bytes then. It may spend the reserve.
// Users and keys have separate reserves, so that a stolen key cannot use up that of the users.
func (a asker) fits(b *batch.Batch, organization string, stored, added int64) bool {
	if stored <= a.room(b) {
		return true
	}
	mayUseReserve := a.restricts || a.restores
	if !mayUseReserve || stored-a.room(b) > maxBytes(b) {
		return false
	}
	return spend(b, record.ReserveKey(boundedTenant(b, organization), a.user), added, reserveMillis)
}

// room returns up to how many bytes the asker may fill a tenant's room.
func (a asker) room(b *batch.Batch) int64 {
	if a.user {
		return maxBytes(b)
	}
	return state.KeysRoom(maxBytes(b))
}

func maxBytes(b *batch.Batch) int64 {
	return cmp.Or(*batch.LoadOrZero[int64](b, record.AtMaxTenantBytes), state.DefaultMaxTenantBytes)
}

// SetMaxBytes changes the room of all tenants, if bytes is positive.
func SetMaxBytes(b *batch.Batch, bytes int64) {
	if bytes > 0 && bytes != maxBytes(b) {
		b.Store(record.AtMaxTenantBytes, bytes)
	}
}

// Count adds bytes to an organization, and copies its numbers of quotas and balances. It returns what the organization's tenant
// has then. For a seller it returns the zero value, and takes back what the organization counted before it became one.
func Count(b *batch.Batch, organization string, bytes int64) state.Stored {
	org, hash := batch.Load[state.Organization](b, record.Org.Key(organization)), quota.TenantOf(organization)
	key := record.OrgStoredKey(hash)
	old := batch.LoadOrZero[state.OrgStored](b, key)
	if org == nil || org.Seller && old.Tenant == "" {
		return state.Stored{}
	}
	if org.Seller {
		b.Delete(key)
		replacePart(b, old.Tenant, old.Stored, state.Stored{})
		return state.Stored{}
	}
	part := state.OrgStored{OrganizationID: org.ID, Tenant: org.Tenant(), Stored: state.Stored{
		Bytes:  max(old.Stored.Bytes+bytes, 0), // what operators and earlier releases have stored was never added
		Quotas: quotaCount(b, quota.TenantKey(hash)),
		Ledger: quotaCount(b, quota.StoredKey(hash)),
	}}
	if part != *old {
		b.Store(key, part)
	}
	return replacePart(b, part.Tenant, old.Stored, part.Stored)
}

// replacePart replaces one organization's part in the sums of a tenant, and returns the sums.
func replacePart(b *batch.Batch, tenant string, old, part state.Stored) state.Stored {
	key := record.TenantStoredKey(tenant)
	sum := batch.LoadOrZero[state.Stored](b, key)
	if part != old {
		sum.Bytes += part.Bytes - old.Bytes
		sum.Quotas += part.Quotas - old.Quotas
		sum.Ledger += part.Ledger - old.Ledger
		b.Store(key, sum)
	}
	return *sum
}

func quotaCount(b *batch.Batch, key []byte) int64 {
	count, err := quota.Decode[quota.Tenant](b.Get(record.QuotaKey(key)))
	if err != nil {
		b.Fail(err)
		return 0
	}
	return count.Records
}

// OrganizationOf returns the organization of a quota's id. It returns "" for a seller, and if the quota belongs to no organization.
func OrganizationOf(b *batch.Batch, id []byte) string {
	return batch.LoadOrZero[state.OrgStored](b, record.OrgStoredKey(binary.BigEndian.Uint64(id))).OrganizationID
}

// OtherLedger returns how many balances, entries and holds the tenant of an organization has in its other organizations.
func OtherLedger(b *batch.Batch, org *state.Organization) int64 {
	own := batch.LoadOrZero[state.OrgStored](b, record.OrgStoredKey(quota.TenantOf(org.ID)))
	return batch.LoadOrZero[state.Stored](b, record.TenantStoredKey(org.Tenant())).Ledger - own.Stored.Ledger
}
