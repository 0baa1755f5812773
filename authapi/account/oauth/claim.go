package oauth

import (
	"context"

	"sluice/authapi/edge"
	"sluice/authapi/replica"
	"sluice/raftfsm/state"
)

// accountOf returns the user who has the person's identity, or nil. A new identity first claims the account that waits for it.
func (s *Service) accountOf(ctx context.Context, c *edge.Call, p *provider, who *person) (*state.User, error) {
	user, err := s.userWith(c, p, who.subject)
	if err != nil || user != nil {
		return user, err
	}
	if err := s.claim(ctx, c, p, who); err != nil {
		return nil, err
	}
	return s.userWith(c, p, who.subject) // also finds what another tab has claimed meanwhile
}

// claim links the identity to the unclaimed account with one of the person's addresses, if there is one.
func (s *Service) claim(ctx context.Context, c *edge.Call, p *provider, who *person) error {
	if p.Kind == KindGitHub {
		return s.refuseAwaited(ctx, c, p, who)
	}
	user, err := s.unclaimedFor(ctx, who)
	if err != nil || user == nil {
		return err
	}
	if user.DisabledAt != 0 {
		return identityRefused(c, p.Name, user)
	}
	identity := s.newIdentity(c, p, who, user.ID, user.Email)
	_, err = s.cfg.Cluster.Propose(ctx, state.ClaimAccount{
		Identity: identity, ByEmail: true, OldHash: user.PasswordHash, Audit: linked(c, user, identity, "reason", "first_sign_in"),
	})
	if replica.RefusedWith(err, state.CodeNotFound) || replica.RefusedWith(err, state.CodeIdentityTaken) {
		return nil // another request was first
	}
	return err
}

// refuseAwaited returns a 409 if an unclaimed account has one of the person's addresses, which prove too little to claim it.
// Otherwise, a colleague whose work address is not the primary one would get a second account.
func (s *Service) refuseAwaited(ctx context.Context, c *edge.Call, p *provider, who *person) error {
	emails, err := who.addresses(ctx)
	if err != nil {
		return err
	}
	for _, a := range emails {
		if a.assurance == unverified {
			continue
		}
		user, err := s.unclaimedAt(address{a.email, vouched})
		if err != nil {
			return err
		}
		if user != nil {
			return s.refuseAddress(c, p, who, s.errEmailInUse(), user)
		}
	}
	return nil
}

// unclaimedFor returns the first account that one of the person's addresses may claim, or nil.
func (s *Service) unclaimedFor(ctx context.Context, who *person) (*state.User, error) {
	emails, err := who.addresses(ctx)
	if err != nil {
		return nil, err
	}
	for _, a := range emails {
		if user, err := s.unclaimedAt(a); err != nil || user != nil {
			return user, err
		}
	}
	return nil, nil
}

// unclaimedAt returns the account that the address may claim, or nil.
func (s *Service) unclaimedAt(a address) (*state.User, error) {
	email, ok := a.normal()
	if !ok || !a.isProven() {
		return nil, nil
	}
	user, err := s.cfg.State.UserByEmail(email)
	if err != nil || user == nil {
		return nil, err
	}
	identities, err := s.cfg.State.IdentitiesOf(user.ID)
	if err != nil {
		return nil, err
	}
	switch user.UnclaimedAs(len(identities) > 0) {
	case state.UnclaimedCreated:
		return user, nil
	case state.UnclaimedImported:
		if a.assurance == vouched { // TrustEmail is not enough: an import has the addresses and keys of people from anywhere
			return user, nil
		}
	}
	return nil, nil
}
