package account

import (
	"sluice/authapi/account/mailing"
	"sluice/authapi/edge"
	"sluice/raftfsm/state"
)

// reportNewPassword mails a user who has chosen a new password. user is the account before that change, and replaced is the secret
// that has allowed it. No limit on mail may delay a new password, because it ends a break-in.
//
// An unverified address gets no mail. It may be a stranger's, whom the mail would prompt to take the account by a reset.
func (s *Service) reportNewPassword(c *edge.Call, user *state.User, replaced oneTime) {
	verified := user.EmailVerified || replaced == byMail
	if !verified || !s.cfg.Mail.Configured() {
		return
	}
	m := s.cfg.Mail.NewExempt(c, mailing.Password, mailing.ToUser(user)) // a thief could use up the client's limit first
	if err := m.Admit(); err != nil {
		s.cfg.Logger.Info("a new password was not reported by mail", "user", user.ID, "error", err, "request_id", c.RequestID)
		return
	}
	m.Send(s.passwordLetter())
}
