package account

import (
	"net/http"

	"sluice/authapi/account/mailing"
	"sluice/authapi/edge"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// A locked account may be a stranger's, and has nothing to protect. So its address is provisional: the account replaces it without a
// code, and loses it to an operator, an import or a provider. A registration proves nothing, and therefore takes nothing.

// ProvisionalEmails reports whether accounts can be locked.
func (s *Service) ProvisionalEmails() bool {
	return s.cfg.Auth.RequireVerifiedEmail
}

// HasProvisionalEmail reports whether a user's account is locked under those rules.
func (s *Service) HasProvisionalEmail(user *state.User) bool {
	return user.MustVerify && s.ProvisionalEmails()
}

// EventFunc returns an audit event with the caller as its actor. detail is pairs of name and value.
type EventFunc = func(name, organizationID, subjectType, subjectID string, detail ...string) state.AuditEvent

// EventsBy returns the events of a call, with user as their actor. The call need not have a credential.
func EventsBy(c *edge.Call, user *state.User, more ...string) EventFunc {
	return func(name, organizationID, subjectType, subjectID string, detail ...string) state.AuditEvent {
		return replica.ByUser(user.ID, c.Event(name, organizationID, subjectType, subjectID, append(detail, more...)...))
	}
}

// TransferEmail returns what a command needs to give user an address that another account has provisionally. If there is no such
// account, it returns nil.
func (s *Service) TransferEmail(user *state.User, email string, event EventFunc) (*state.EmailTransfer, error) {
	if !s.ProvisionalEmails() {
		return nil, nil
	}
	holder, err := s.cfg.State.UserByEmail(email)
	if holder == nil || holder.ID == user.ID || !holder.MustVerify {
		return nil, err
	}
	return &state.EmailTransfer{From: holder.ID, Audit: EmailTaken(holder, user, event)}, nil
}

// EmailTaken returns the audit events for a user who gets the address that holder has.
func EmailTaken(holder, user *state.User, event EventFunc) []state.AuditEvent {
	lost := event("user.email_lost", holder.PersonalOrg, replica.KindUser, holder.ID)
	lost.ActorType, lost.ActorID, lost.IP, lost.UserAgent = replica.KindSystem, "", "", "" // who took it is none of the other account's business
	return replica.InOrder(lost, event("user.email_taken", user.PersonalOrg, replica.KindUser, user.ID))
}

// correctEmail gives a locked account a new address at once, and mails a code to it. If another account has the address, the change
// waits for its code like any other. A limit withholds only the mail, because a stranger can use it up. A reset then still works.
func (s *Service) correctEmail(c *edge.Call, user *state.User, email string) (mailSent bool, err error) {
	if err := mailing.CheckAddress(email); err != nil {
		return false, err
	}
	holder, err := s.UserWithEmail(email)
	if err != nil {
		return false, err
	}
	if holder != nil {
		return true, s.mailEmailCode(c, user, email)
	}
	corrected := *user
	corrected.Email, corrected.EmailVersion = email, user.EmailVersion+1
	code, err := s.newEmailCode(c, &corrected, "", "")
	if err != nil {
		return false, err
	}
	mail := s.cfg.Mail.New(c, mailing.Verify, mailing.ToUser(&corrected)).Reserve(s.verifyLetter(code))
	_, err = c.Propose(state.SetEmail{
		UserID: user.ID, OldEmail: user.Email, NewEmail: email, SessionID: c.Principal.SessionID,
		Audit: []state.AuditEvent{c.Event(EventEmailChanged, user.PersonalOrg, replica.KindUser, user.ID)},
	})
	if err == nil || s.hasEmailAfterAll(user.ID, email, err) {
		return *mail.Send(), nil
	}
	mail.Release()
	if replica.RefusedWith(err, state.CodeEmailTaken) { // another account has just got it
		return true, s.mailEmailCode(c, user, email)
	}
	return false, err
}

// ResetAdvice tells the owner of an address how to get into the account that has it. It does not depend on that account.
func (s *Service) ResetAdvice() string {
	if s.cfg.Mail.Configured() && !s.cfg.Auth.NoPasswords {
		return "reset the password (POST /api/v1/auth/password/forgot); if no mail comes, ask an operator"
	}
	return "ask an operator to reset the account"
}

// pointToReset adds the cure to a registration's error, if that is about a taken address.
func (s *Service) pointToReset(err error) error {
	if !replica.RefusedWith(err, state.CodeEmailTaken) {
		return err
	}
	return web.NewProblem(http.StatusConflict, state.CodeEmailTaken, "this e-mail address is taken; if it is yours, sign in, or "+s.ResetAdvice())
}
