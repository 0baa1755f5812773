package oauth

import (
	"context"
	"slices"
	"time"

	"sluice/authapi/account"
	"sluice/authapi/edge"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// emailWait bounds how long the sign-in of a known identity waits for its address. The sign-in does not depend on the answer.
const emailWait = 2 * time.Second

// reportedEmail is the address that a provider has given at a sign-in. It travels in the sign-in's code.
type reportedEmail struct {
	Email  string `json:"e,omitempty"` // in normal form; "" if there is none that may be used
	Proven bool   `json:"v,omitempty"` // see address.isProven
}

// currentEmail returns the person's address, or the zero value. An address that is only trusted must not move the
// account, so it counts only if the user has it already. Of several addresses, the user's own is preferred to the primary one.
func (s *Service) currentEmail(ctx context.Context, c *edge.Call, p *provider, who *person, user *state.User) reportedEmail {
	ctx, cancel := context.WithTimeout(ctx, emailWait)
	defer cancel()
	a, err := who.address(ctx, user.Email)
	if err != nil {
		s.cfg.Logger.Warn("a provider did not give a user's address; the stored one stays", "provider", p.Name, "error", err, "request_id", c.RequestID)
	}
	email, ok := a.normal()
	moves := a.assurance == trusted && email != user.Email
	if !ok || moves {
		return reportedEmail{}
	}
	return reportedEmail{email, a.isProven()}
}

// followEmail records the result of currentEmail after a complete sign-in. If that fails, the next sign-in tries again.
func (s *Service) followEmail(ctx context.Context, c *edge.Call, user *state.User, provider, subject string, now reportedEmail) {
	if now.Email == "" {
		return
	}
	identity, err := s.cfg.State.Identity(provider, subject)
	if err == nil && identity != nil && identity.Email != now.Email {
		err = s.changeEmail(ctx, c, user, *identity, now)
	}
	if err != nil {
		s.cfg.Logger.Warn("a user's new address was not recorded", "user", user.ID, "provider", provider, "error", err, "request_id", c.RequestID)
	}
	s.verifyEmail(ctx, c, user.ID, provider, now)
}

// verifyEmail marks a user's address as verified if the provider of one of the user's identities has just proved it. If that fails,
// the next sign-in tries again.
func (s *Service) verifyEmail(ctx context.Context, c *edge.Call, userID, provider string, now reportedEmail) {
	if !now.Proven {
		return
	}
	user, err := s.cfg.State.User(userID)
	if user != nil && !user.EmailVerified && slices.Contains(web.EmailForms(now.Email), user.Email) {
		event := c.Event(account.EventEmailVerified, user.PersonalOrg, replica.KindUser, user.ID, "by", "provider", "provider", provider)
		_, err = s.cfg.Cluster.Propose(ctx, state.VerifyEmail{
			UserID: user.ID, OldEmail: user.Email, NewEmail: user.Email, Audit: []state.AuditEvent{replica.ByUser(user.ID, event)},
		})
	}
	if err != nil {
		s.cfg.Logger.Warn("a user's address was not marked as verified", "user", userID, "provider", provider, "error", err, "request_id", c.RequestID)
	}
}

// changeEmail gives an identity a new address. The account follows only if it had the identity's previous address. So a second
// identity cannot redirect reset codes, and a sign-in does not undo an operator's correction.
func (s *Service) changeEmail(ctx context.Context, c *edge.Call, user *state.User, identity state.Identity, now reportedEmail) error {
	email := now.Email
	previous, known := web.NormalEmail(identity.Email)
	own, _ := web.NormalEmail(user.Email)
	identity.Email = email
	cmd := state.SetEmail{UserID: user.ID, OldEmail: user.Email, NewEmail: user.Email, Identity: &identity}
	if known && previous == own && email != own {
		holder, err := s.cfg.Accounts.UserWithEmail(email)
		if err == nil && now.Proven { // currentEmail has dropped a new address that is only trusted
			cmd.Take, err = s.cfg.Accounts.TransferEmail(user, email, account.EventsBy(c, user, "provider", identity.Provider))
		}
		if err != nil {
			return err
		}
		event := replica.ByUser(user.ID, c.Event(account.EventEmailChanged, user.PersonalOrg, replica.KindUser, user.ID, "provider", identity.Provider))
		if holder == nil || holder.ID == user.ID || cmd.Take != nil {
			cmd.NewEmail = email
		} else {
			event.Result = replica.ResultFailure
			s.cfg.Logger.Warn("a user keeps the previous address, because another account has the new one; correct both with `sluice user set-email`",
				"user", user.ID, "other_user", holder.ID, "request_id", c.RequestID)
		}
		cmd.Audit = []state.AuditEvent{event}
	}
	_, err := s.cfg.Cluster.Propose(ctx, cmd)
	return err
}
