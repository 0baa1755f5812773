package record

import (
	"errors"

	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// MaxTenantBytes returns the room of each tenant.
func (v *View) MaxTenantBytes() (bytes int64, err error) {
	bytes = state.DefaultMaxTenantBytes
	err = v.read(func(r Reading) error {
		_, err := r.Decode(AtMaxTenantBytes, &bytes)
		return err
	})
	return bytes, err
}

// StoredBy returns what an organization has stored, and what its tenant has.
func (v *View) StoredBy(org *state.Organization) (own state.OrgStored, tenant state.Stored, err error) {
	own = state.OrgStored{OrganizationID: org.ID, Tenant: org.Tenant()}
	err = v.read(func(r Reading) error {
		if _, err := r.Decode(OrgStoredKey(quota.TenantOf(org.ID)), &own); err != nil {
			return err
		}
		_, err := r.Decode(TenantStoredKey(own.Tenant), &tenant)
		return err
	})
	return own, tenant, err
}

// Erasing reports whether state.PruneEnded has yet to erase something that an operator has deleted.
func (v *View) Erasing() (erasing bool, err error) {
	found := func(_, _ []byte) (bool, error) {
		erasing = true
		return false, nil
	}
	err = v.read(func(r Reading) error {
		return errors.Join(r.Ascend(AtErasure, nil, found), r.Ascend(AwaitingErasure, nil, found))
	})
	return erasing, err
}

// EachOrgStored calls fn for each organization that is counted, even a deleted one.
func (v *View) EachOrgStored(fn func(state.OrgStored)) error {
	return eachStored(v, Storage.Key("o"), func(_ string, part state.OrgStored) { fn(part) })
}

// EachTenantStored calls fn for each tenant.
func (v *View) EachTenantStored(fn func(tenant string, sum state.Stored)) error {
	return eachStored(v, TenantStoredKey(""), fn)
}

func eachStored[T any](v *View, prefix []byte, fn func(rest string, stored T)) error {
	return v.read(func(r Reading) error {
		return r.Ascend(prefix, nil, func(key, value []byte) (bool, error) {
			var stored T
			if err := state.Unmarshal(value, &stored); err != nil {
				return false, err
			}
			fn(string(key[len(prefix):]), stored)
			return true, nil
		})
	})
}
