package organization

import (
	"cmp"
	"errors"
	"time"

	"sluice/authapi/cluster"
	"sluice/raftfsm/state"
)

// The values of disabled_by that no key's record holds.
const (
	disabledByOwner = "owner" // the key's owner is disabled
	disabledByUser  = "user"  // the user at the beginning of the key's makers is disabled
)

// KeyStates gives keys the state that a request with them meets. It remembers what it has read, so it serves one call only.
type KeyStates struct {
	from          cluster.State
	now           time.Time
	organizations map[string]*state.Organization
	disabledBy    map[string]string // by the id of the maker
}

// NewKeyStates returns the KeyStates for one call.
func NewKeyStates(from cluster.State, now time.Time) *KeyStates {
	return &KeyStates{from: from, now: now, organizations: map[string]*state.Organization{}, disabledBy: map[string]string{}}
}

// Apply marks k as revoked or disabled if its organization, its owner or its makers stop it. Afterwards k is only fit to be shown.
func (s *KeyStates) Apply(k *state.APIKey) (err error) {
	org, known := s.organizations[k.OrganizationID]
	if !known {
		if org, err = s.from.Organization(k.OrganizationID); err != nil {
			return err
		}
		s.organizations[k.OrganizationID] = org
	}
	if org != nil && org.DeletedAt != 0 {
		k.RevokedAt = cmp.Or(k.RevokedAt, org.DeletedAt)
		return nil
	}
	by, err := s.stoppedMaker(k.CreatedBy)
	if err != nil {
		return err
	}
	owner, err := cluster.OwnerOf(s.from, k.OrganizationID, k.Owner)
	switch {
	case err != nil:
		return err
	case org == nil, owner != nil && owner.Revoking:
		k.RevokedAt = cmp.Or(k.RevokedAt, s.now.UnixMilli())
	case owner != nil && owner.Disabled:
		by = cmp.Or(by, disabledByOwner)
	}
	k.DisabledBy = cmp.Or(k.DisabledBy, by)
	return nil
}

// stoppedMaker returns the disabled_by that a maker gives its keys beyond [state.Lineage.Bind], or "".
func (s *KeyStates) stoppedMaker(maker string) (by string, failed error) {
	if by, known := s.disabledBy[maker]; known {
		return by, nil
	}
	makers := state.LineageOf(maker, func(id string) *state.User {
		user, err := s.from.User(id)
		failed = errors.Join(failed, err)
		return user
	}, func(id string) *state.APIKey {
		key, err := s.from.Key(id)
		failed = errors.Join(failed, err)
		return key
	})
	switch {
	case failed != nil:
		return "", failed
	case makers.Disabled:
		by = disabledByUser
	case makers.TooLong:
		by = maker
	}
	s.disabledBy[maker] = by
	return by, nil
}
