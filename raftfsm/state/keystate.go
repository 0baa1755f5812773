package state

import "cmp"

// The states of a key. Only an enabled key works.
const (
	KeyEnabled  = "enabled"
	KeyDisabled = "disabled"
	KeyExpired  = "expired"
	KeyRevoked  = "revoked"
)

// The values of APIKey.DisabledBy that only [KeyAuth.Resolve] sets.
const (
	ByOwner = "owner" // the key's owner is disabled
	ByUser  = "user"  // the user from whom the key descends is disabled
	// ByDisabledOrganization means that an operator has disabled the key's organization. With [ByOrganization], the organization has
	// disabled the key.
	ByDisabledOrganization = "disabled_organization"
)

// Resolve returns the state of the key at a time in Unix milliseconds. Requests, rules and lists all ask this function whether a
// key works. If the key's organization, owner or makers stop it, Resolve sets RevokedAt or DisabledBy in a.Key, so a.Key must not
// be stored afterwards.
func (a *KeyAuth) Resolve(now int64) string {
	switch k := &a.Key; {
	case a.Organization != nil && a.Organization.DeletedAt != 0:
		k.RevokedAt = cmp.Or(k.RevokedAt, a.Organization.DeletedAt)
	case a.Organization == nil, a.Owner != nil && a.Owner.Revoking:
		k.RevokedAt = cmp.Or(k.RevokedAt, max(now, 1))
	case a.TooLong:
		k.DisabledBy = cmp.Or(k.DisabledBy, k.CreatedBy)
	case a.Disabled:
		k.DisabledBy = cmp.Or(k.DisabledBy, ByUser)
	case a.Organization.DisabledAt != 0:
		k.DisabledBy = cmp.Or(k.DisabledBy, ByDisabledOrganization)
	case a.Owner != nil && a.Owner.Disabled:
		k.DisabledBy = cmp.Or(k.DisabledBy, ByOwner)
	}
	return a.Key.State(now)
}

// State returns the state of a key that has been through [KeyAuth.Resolve].
func (k *APIKey) State(now int64) string {
	switch {
	case k.RevokedAt != 0:
		return KeyRevoked
	case k.ExpiresAt != 0 && k.ExpiresAt <= now:
		return KeyExpired
	case k.DisabledBy != "":
		return KeyDisabled
	}
	return KeyEnabled
}
