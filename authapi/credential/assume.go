package credential

import (
	"errors"
	"time"

	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/raftfsm/state"
)

// This file finds a caller by its id, to predict what its next request gets. No secret is checked, so these entries must never
// admit a request. An error is a *web.Problem if the caller would be refused, and otherwise the state's.

// AssumeKey returns the entry of a key. If replaced is true, the caller sends a secret that has been refused after a rotation.
func (s *Store) AssumeKey(set *policy.Settings, id string, replaced bool, now time.Time) (*Entry, error) {
	key, err := s.state.Key(id)
	if err != nil {
		return nil, err
	}
	var hash [32]byte
	if key != nil {
		copy(hash[:], key.Hash)
	}
	cred, err := s.LookupKey(set, hash, now.UnixMilli())
	switch {
	case errors.Is(err, ErrUnknown):
		return nil, StillUnknown(err)
	case err == nil && replaced:
		return nil, replacedKey(key, cred.Principal.CountedOwner())
	}
	return cred, err
}

// AssumeUser returns the entry of a user's token for an organization, in a session that has not ended.
func (s *Store) AssumeUser(set *policy.Settings, id, organization string) (*Entry, error) {
	claims := &Claims{UserID: id, OrganizationID: organization}
	user, err := s.state.User(id)
	if err != nil {
		return nil, err
	}
	if user == nil || user.DeletedAt != 0 || user.DisabledAt != 0 {
		return nil, failedSession(claims)
	}
	member, err := s.state.Membership(organization, id)
	if err != nil {
		return nil, err
	}
	auth := &state.TokenAuth{OrganizationID: organization, Chosen: organization != user.PersonalOrg}
	auth.Session.OrganizationID = organization
	if member != nil {
		auth.Role = member.Role
	}
	cred := &Entry{Role: auth.Role, Lacks: s.Lacks(user), Principal: &Principal{Method: MethodJWT, UserID: id, OrganizationID: organization}}
	cred.Personal = !auth.Chosen
	disabled, err := replica.OrganizationDisabled(s.state, organization)
	if err != nil {
		return nil, err
	}
	if disabled {
		cred.Lacks |= EnabledOrganization
	}
	cred.Payer, err = s.sessionPayer(set, claims, auth)
	cred.Principal.SelfService = cred.Payer.IsSelfService()
	return cred, err
}
