package oauth

import (
	"sluice/authapi/account"
	"sluice/authapi/edge"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// takeEmail makes cmd give the address to the new user even if another account has it. Anyone can register with any address,
// and that must not keep its owner out. If the other account has proved the address, it stays there. The
// caller checks that the provider vouches for the address: TrustEmail is not enough. Unless the other account is locked, it may be
// the same person's and in use, so the person must have asked.
func (s *Service) takeEmail(c *edge.Call, p *provider, cmd *state.RegisterIdentity, user state.User, asked bool) error {
	holder, err := s.cfg.State.UserByEmail(user.Email)
	if err != nil || holder == nil { // nobody has it, or an account of an earlier version has it in another form
		return err
	}
	if !asked && !s.cfg.Accounts.HasProvisionalEmail(holder) {
		return nil
	}
	// The state machine checks this too, but it does not normalize the addresses of identities from earlier versions.
	identities, err := s.cfg.State.IdentitiesOf(holder.ID)
	if err != nil {
		return err
	}
	for i := range identities {
		if email, ok := web.NormalEmail(identities[i].Email); ok && email == user.Email && !holder.MustVerify {
			return nil
		}
	}
	cmd.TakeEmailFrom, cmd.Taken = holder.ID, account.EmailTaken(holder, &user, account.EventsBy(c, &user, "provider", p.Name))
	return nil
}
