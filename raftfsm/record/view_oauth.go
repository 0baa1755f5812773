package record

import "sluice/raftfsm/state"

// Identity finds an identity by provider and subject.
func (v *View) Identity(provider, subject string) (i *state.Identity, err error) {
	err = v.read(func(r Reading) error {
		i, err = findIdentity(r, IdentityKey(provider, subject))
		return err
	})
	return i, err
}

// findIdentity loads an identity with its issuer; nil if there is none.
func findIdentity(r Reader, key []byte) (*state.Identity, error) {
	i, err := find[state.Identity](r, key)
	if err != nil || i == nil || i.Issuer != "" {
		return i, err
	}
	known, err := find[state.ProviderIssuers](r, AtIssuers)
	if err == nil && known != nil {
		i.Issuer = known.Of(i.Provider)
	}
	return i, err
}

// IdentitiesOf lists a user's identities, by provider.
func (v *View) IdentitiesOf(userID string) ([]state.Identity, error) {
	return v.identities(UserIdentity.Pair(userID, ""), "", MaxIdentities)
}

// IdentitiesAt lists the first identities at a provider, by subject.
func (v *View) IdentitiesAt(provider string, limit int) ([]state.Identity, error) {
	return v.identities(IdentityKey(provider, ""), provider+"\x00", limit)
}

// identities lists the identities under prefix. base plus the rest of each key is the identity's own key.
func (v *View) identities(prefix []byte, base string, limit int) (list []state.Identity, err error) {
	err = v.read(func(r Reading) error {
		return each(r, prefix, prefix, func(rest string) (bool, error) {
			i, err := findIdentity(r, Identity.Key(base+rest))
			if err == nil && i != nil {
				list = append(list, *i)
			}
			return len(list) < limit, err
		})
	})
	return list, err
}

// ProviderIssuers returns the issuers of older identities, or nil until the cluster has recorded them.
func (v *View) ProviderIssuers() (*state.ProviderIssuers, error) {
	return one[state.ProviderIssuers](v, AtIssuers)
}

// Once finds the record that state.UseOnce made for a hash, even if it has expired.
func (v *View) Once(hash []byte) (*state.OnceRecord, error) {
	return one[state.OnceRecord](v, Once.Key(string(hash)))
}
