package account

import (
	"fmt"

	"sluice/authapi/account/mailing"
)

// This file has the subjects and texts of the mails about an account. Anyone can make Sluice send most of them to any address. So each
// says what to do if the reader has not asked for it, and has no text that a user has chosen. The address signs in, so no mail needs
// a username.

func (s *Service) verifyLetter(code string) (subject, text string) {
	return "Verify your e-mail address", fmt.Sprintf(`An account at %s has this e-mail address.
To verify it, open this link within a day, and sign in if you are asked to:

%s

If the account is not yours, ignore this mail, and do not forward it.
`, s.cfg.Mail.Site(), s.cfg.Mail.Link(mailing.Verify, code))
}

func (s *Service) changeLetter(code string) (subject, text string) {
	return "Confirm your new e-mail address", fmt.Sprintf(`Somebody wants to use this e-mail address for an account at %s.
To confirm it, open this link within a day, and sign in to that account:

%s

If you did not ask for this, ignore this mail, and do not forward it.
`, s.cfg.Mail.Site(), s.cfg.Mail.Link(mailing.Verify, code))
}

func (s *Service) noticeLetter() (subject, text string) {
	return "Your e-mail address was changed", fmt.Sprintf(`The account at %s that had this e-mail address now has another one.
This address gets no more mail about it, and cannot reset its password.

If the account is yours and you did not make this change, contact the
operators of that service now.
`, s.cfg.Mail.Site())
}

func (s *Service) resetLetter(code string) (subject, text string) {
	return "Reset your password", fmt.Sprintf(`Somebody asked for a new password for your account at %s.
To choose one, open this link within an hour:

%s

The page asks for your e-mail address. Enter the one that received this mail.

If you did not ask for this, ignore this mail, and do not forward it.
Your password has not changed.
`, s.cfg.Mail.Site(), s.cfg.Mail.Link(mailing.Reset, code))
}

func (s *Service) passwordLetter() (subject, text string) {
	return "Your password was changed", fmt.Sprintf(`Your account at %s has a new password.
If you had sent invitations that were still open, they have ended.

If you did not make this change, reset your password from the sign-in page,
and contact the operators of that service now.
`, s.cfg.Mail.Site())
}
