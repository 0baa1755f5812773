package organization

import (
	"errors"
	"time"

	"sluice/authapi/replica"
	"sluice/raftfsm/state"
)

// KeyStates reads what [state.KeyAuth.Resolve] needs for listed keys. It remembers what it has read, so it serves one call only.
type KeyStates struct {
	from          replica.State
	now           time.Time
	organizations map[string]*state.Organization
	makers        map[string]state.Lineage // by the id of the maker
}

// NewKeyStates returns the KeyStates for one call.
func NewKeyStates(from replica.State, now time.Time) *KeyStates {
	return &KeyStates{from: from, now: now, organizations: map[string]*state.Organization{}, makers: map[string]state.Lineage{}}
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
	makers, err := s.Makers(k)
	if err != nil {
		return err
	}
	auth := state.KeyAuth{Key: *k, Organization: org, Disabled: makers.UserStops(org) || makers.TooLong, TooLong: makers.TooLong}
	if auth.Owner, err = replica.OwnerOf(s.from, k.OrganizationID, k.Owner); err != nil {
		return err
	}
	auth.Resolve(s.now.UnixMilli())
	*k = auth.Key
	return nil
}

// Makers returns the lineage of k's makers.
func (s *KeyStates) Makers(k *state.APIKey) (makers state.Lineage, failed error) {
	if makers, known := s.makers[k.CreatedBy]; known {
		return makers, nil
	}
	makers = state.LineageOf(k.CreatedBy, func(id string) *state.User {
		user, err := s.from.User(id)
		failed = errors.Join(failed, err)
		return user
	}, func(id string) *state.APIKey {
		key, err := s.from.Key(id)
		failed = errors.Join(failed, err)
		return key
	})
	if failed == nil {
		if len(s.makers) == MaxKeysScanned {
			clear(s.makers)
		}
		s.makers[k.CreatedBy] = makers
	}
	return makers, failed
}

// MayKnowSecret reports whether a user has got a working secret of a key, by creating or rotating it. A rotation through one of the
// user's keys counts too, because the record does not tell the two apart.
func MayKnowSecret(k *state.APIKey, userID string, now time.Time) bool {
	replaced := k.RotatedAt != 0 && k.PreviousUntil <= now.UnixMilli()
	return (k.CreatedBy == userID && !replaced) || (k.RotatedBy == userID && k.RotatedAt != 0)
}
