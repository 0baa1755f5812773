package record

import (
	"encoding/binary"
	"errors"

	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// The keys and prefixes of the kind Storage. Callers must not change them.
var (
	AtMaxTenantBytes = Storage.Key("m") // -> int64
	Budgets          = Storage.Key("b") // -> int64: the time at which the budget is full again
	Reschedules      = Storage.Key("r") // -> the next key in the index of an owner's quotas. From level 7 on

	// The erasing of organizations that operators have deleted. From level 7 on.
	AtErasure       = Storage.Key("p") // -> Erasure
	AwaitingErasure = Storage.Key("w") // w<org>: the next pass erases it
	UnderErasure    = Storage.Key("e") // e<org>: the present pass erases it
)

// Erasure says how far the present pass has come.
type Erasure struct {
	Stage int    `cbor:"1,keyasint"`
	From  []byte `cbor:"2,keyasint"` // the next key that the stage reads
}

// OrgStoredKey returns the key of a state.OrgStored. It takes quota.TenantOf the organization, because quotas know only that hash.
func OrgStoredKey(hash uint64) []byte { return binary.BigEndian.AppendUint64(Storage.Key("o"), hash) }

// TenantStoredKey returns the key of a tenant's state.Stored.
func TenantStoredKey(tenant string) []byte { return Storage.Key("t" + tenant) }

// OwnerBudgetKey returns the key of an owner's budget.
func OwnerBudgetKey(org, owner string) []byte { return Storage.Key("bo" + OwnerID(org, owner)) }

// EventBudgetKey returns the key of a tenant's budget for one kind of audit event.
func EventBudgetKey(tenant, event string) []byte { return Storage.Pair("be"+tenant, event) }

// ClaimBudgetKey returns the key of a tenant's budget for the answers of state.EndClaim.
func ClaimBudgetKey(tenant string) []byte { return Storage.Key("bc" + tenant) }

// ReserveKey returns the key of the budget with which a full tenant's users, or else its keys, take access away.
func ReserveKey(tenant string, users bool) []byte {
	if users {
		return Storage.Key("bu" + tenant)
	}
	return Storage.Key("bk" + tenant)
}

// PruneCursorKey returns where state.PruneEnded notes the next key that it reads among those with this prefix.
func PruneCursorKey(prefix []byte) []byte { return Storage.Key("c" + string(prefix)) }

// RescheduleKey returns the key that notes which of an owner's quotas have yet to move to its billing day.
func RescheduleKey(org, owner string) []byte { return Storage.Key("r" + OwnerID(org, owner)) }

// checkStorage decodes a record of the kind Storage.
func checkStorage(key, value []byte) error {
	switch string(key[1:min(len(key), 2)]) {
	case "o":
		return state.Unmarshal(value, new(state.OrgStored))
	case "t":
		return state.Unmarshal(value, new(state.Stored))
	case "b", "m":
		return state.Unmarshal(value, new(int64))
	case "p":
		return state.Unmarshal(value, new(Erasure))
	case "c", "r", "w", "e":
		return nil
	}
	return errors.New("unknown kind")
}

// OtherQuotas returns how many records of quotas the tenant of a quota has in its other organizations.
func (v *View) OtherQuotas(id quota.ID) (records int64, err error) {
	err = v.read(func(r Reading) error {
		org, err := find[state.OrgStored](r, OrgStoredKey(id.Tenant()))
		if org == nil || err != nil {
			return err
		}
		var all state.Stored
		_, err = r.Decode(TenantStoredKey(org.Tenant), &all)
		records = all.Quotas - org.Stored.Quotas
		return err
	})
	return records, err
}
