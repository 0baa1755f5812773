package account

import (
	"fmt"

	"sluice/authapi/internal/mailing"
	"sluice/raftfsm/state"
)

// This file has the subjects and texts of the mails about an account. Anyone can make Sluice send most of them to any address. So each
// says what to do if the reader has not asked for it, and the user name is the only text that a user has chosen.

func (s *Service) verifyLetter(user *state.User, code string) (subject, text string) {
	return "Verify your e-mail address", fmt.Sprintf(`The account %s at %s has this e-mail address.
To verify it, open this link within a day, and sign in if you are asked to:

%s

If the account is not yours, ignore this mail, and do not forward it.
`, mailing.Quote(user.Username), s.cfg.Mail.Site(), s.cfg.Mail.Link(mailing.Verify, code))
}

func (s *Service) changeLetter(user *state.User, code string) (subject, text string) {
	return "Confirm your new e-mail address", fmt.Sprintf(`The account %s at %s wants to use this e-mail address.
To confirm it, open this link within a day, in the browser in which you asked:

%s

If you did not ask for this, ignore this mail, and do not forward it.
`, mailing.Quote(user.Username), s.cfg.Mail.Site(), s.cfg.Mail.Link(mailing.Verify, code))
}

func (s *Service) noticeLetter(user *state.User) (subject, text string) {
	return "Your e-mail address was changed", fmt.Sprintf(`The account %s at %s has a new e-mail address.
This address gets no more mail about it, and cannot reset its password.

If the account is yours and you did not make this change, contact the
operators of that service now.
`, mailing.Quote(user.Username), s.cfg.Mail.Site())
}

func (s *Service) resetLetter(user *state.User, code string) (subject, text string) {
	return "Reset your password", fmt.Sprintf(`Somebody asked for a new password for the account %s at %s.
To choose one, open this link within an hour, and enter this e-mail address:

%s

If you did not ask for this, ignore this mail, and do not forward it.
Your password has not changed.
`, mailing.Quote(user.Username), s.cfg.Mail.Site(), s.cfg.Mail.Link(mailing.Reset, code))
}
