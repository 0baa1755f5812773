package oauth

import (
	"context"
	"time"

	"sluice/authapi/account"
	"sluice/authapi/cluster"
	"sluice/authapi/edge"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// emailWait bounds how long the sign-in of a known identity waits for its address. The sign-in does not depend on the answer.
const emailWait = 2 * time.Second

// currentEmail returns the normal form of the person's verified address, or "". An address that is only trusted must not move the
// account, so it counts only if the user has it already. Of several addresses, the user's own is preferred to the primary one.
func (s *Service) currentEmail(ctx context.Context, c *edge.Call, p *provider, who *person, user *state.User) string {
	ctx, cancel := context.WithTimeout(ctx, emailWait)
	defer cancel()
	a, err := who.address(ctx, user.Email)
	if err != nil {
		s.log.Warn("a provider did not give a user's address; the stored one stays", "provider", p.Name, "error", err, "request_id", c.RequestID)
	}
	email, ok := a.normal()
	moves := a.assurance == trusted && email != user.Email
	if !ok || moves {
		return ""
	}
	return email
}

// followEmail records the result of currentEmail after a complete sign-in. If that fails, the next sign-in tries again.
func (s *Service) followEmail(ctx context.Context, c *edge.Call, user *state.User, provider, subject, email string) {
	if email == "" || s.state.Level() < state.Level7 {
		return
	}
	identity, err := s.state.Identity(provider, subject)
	if err == nil && identity != nil && identity.Email != email {
		err = s.changeEmail(ctx, c, user, *identity, email)
	}
	if err != nil {
		s.log.Warn("a user's new address was not recorded", "user", user.ID, "provider", provider, "error", err, "request_id", c.RequestID)
	}
}

// changeEmail gives an identity a new address. The account follows only if it had the identity's previous address. So a second
// identity cannot redirect reset codes, and a sign-in does not undo an operator's correction.
func (s *Service) changeEmail(ctx context.Context, c *edge.Call, user *state.User, identity state.Identity, email string) error {
	previous, known := web.NormalEmail(identity.Email)
	own, _ := web.NormalEmail(user.Email)
	identity.Email = email
	cmd := state.SetEmail{UserID: user.ID, OldEmail: user.Email, NewEmail: user.Email, Identity: &identity}
	if known && previous == own && email != own {
		holder, err := s.accounts.UserWithEmail(email)
		if err != nil {
			return err
		}
		event := cluster.ByUser(user.ID, c.Event(account.EventEmailChanged, user.PersonalOrg, cluster.KindUser, user.ID, "provider", identity.Provider))
		if holder == nil || holder.ID == user.ID {
			cmd.NewEmail = email
		} else {
			event.Result = cluster.ResultFailure
			s.log.Warn("a user keeps the previous address, because another account has the new one; correct both with `sluice user set-email`",
				"user", user.ID, "other_user", holder.ID, "request_id", c.RequestID)
		}
		cmd.Audit = []state.AuditEvent{event}
	}
	_, err := s.cluster.Propose(ctx, cmd)
	return err
}
