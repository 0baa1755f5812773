package credential

import (
	"errors"
	"fmt"
	"net/url"
	"time"

	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/raftfsm/state"
)

// bindOwner gives the entry of another issuer's token the limits of a live key of the owner that the token names.
// If there is no such owner, the error is both ErrUnknown and a *web.Problem: another node may just have created the owner.
func (s *Store) bindOwner(set *policy.Settings, cred *Entry) error {
	p, t := cred.Principal, cred.Principal.Foreign
	org, err := s.state.Organization(t.Seller)
	if err != nil {
		return err
	}
	if org == nil || org.DeletedAt != 0 {
		return errors.Join(ErrUnknown, described("the seller of the token's issuer does not exist (auth.issuers.seller)").Because(replica.WhyUnknown))
	}
	owner, err := s.existingOwner(t)
	if err != nil {
		return err
	}
	if owner == nil {
		detail := fmt.Sprintf("the token's owner %.200q is not a customer of this API", t.Owner)
		return errors.Join(ErrUnknown, described(detail).Because(replica.WhyUnknown))
	}
	// Limits by key count each user of the owner. No real key has such an id.
	id := t.Issuer + "#" + url.PathEscape(t.Owner) + "/" + url.PathEscape(t.Subject)
	key := policy.KeyOf(
		&state.APIKey{ID: id, OrganizationID: t.Seller, Owner: t.Owner, Environment: EnvLive},
		policy.Account{Organization: org, Owner: owner},
	)
	key.Tenant, key.Foreign = policy.TenantOf(s.limits, org.Tenant()), true
	cred.Payer, cred.ownerDisabled = set.KeyPayer(key), owner.Disabled || org.DisabledAt != 0
	p.OrganizationID, p.Owner, p.Environment = t.Seller, t.Owner, EnvLive
	return nil
}

// existingOwner returns the owner of a token, or nil if it has neither a record nor a key. The issuer goes on making tokens for a
// deleted owner, so a token alone must not be enough.
func (s *Store) existingOwner(t *issuer.Token) (*state.Owner, error) {
	switch owner, err := s.state.Owner(t.Seller, t.Owner); {
	case err != nil, owner != nil && owner.Deleted():
		return nil, err
	case owner != nil:
		return owner, nil
	}
	if keys, err := s.state.KeysOfOwner(t.Seller, t.Owner, "", 1); len(keys) == 0 {
		return nil, err
	}
	return &state.Owner{OrganizationID: t.Seller, ID: t.Owner}, nil
}

// ownerChanged reports whether the seller or the owner of a token may have changed after an epoch.
func (s *Store) ownerChanged(t *issuer.Token, since uint64) bool {
	return t.Seller != "" && (s.state.Changed(state.OnRecord(t.Seller), since) || s.state.Changed(state.OnOwner(t.Seller, t.Owner), since))
}

// WatchOwner is for an export that outlives its call. The function that it returns fails once another issuer's token has been
// revoked, or its owner has been suspended or deleted.
func (s *Store) WatchOwner(set *policy.Settings, t *issuer.Token, now time.Time) func() error {
	return func() error {
		cred, err := s.foreignEntry(set, t, nil, now)
		if err == nil && cred.ownerDisabled {
			return cred.CheckHolder()
		}
		return err
	}
}
