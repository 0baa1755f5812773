package account

import (
	"net/http"

	"sluice/authapi/account/mailing"
	"sluice/authapi/edge"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// NewUser returns a user who registers, without a user name or a password. vouched is true if a provider vouches for the address.
func (s *Service) NewUser(c *edge.Call, email string, vouched bool) state.User {
	return state.User{
		ID: web.NewID(web.IDUser, c.Now), Email: email, CreatedAt: c.Now.UnixMilli(), PersonalOrg: web.NewID(web.IDOrganization, c.Now),
		EmailVerified: vouched, MustVerify: s.cfg.Auth.RequireVerifiedEmail && !vouched,
	}
}

// MailFirstCode mails a code to a user who has just registered and must verify the address. A failure does not undo the
// registration, because the user can ask again.
func (s *Service) MailFirstCode(c *edge.Call, user *state.User) {
	first, err := s.reserveFirstCode(c, user)
	if err != nil {
		s.cfg.Logger.Info("a new user got no mail to verify the address", "user", user.ID, "error", err, "request_id", c.RequestID)
		return
	}
	first.Send()
}

// reserveFirstCode returns the mail for a user who registers, or nil if none is due. An address that can never get it is a 422.
func (s *Service) reserveFirstCode(c *edge.Call, user *state.User) (*mailing.Reserved, error) {
	if !user.MustVerify || !s.cfg.Mail.Configured() {
		return nil, nil
	}
	if err := mailing.CheckAddress(user.Email); err != nil {
		return nil, err
	}
	code, err := s.newEmailCode(c, user, "", "")
	if err != nil {
		return nil, err
	}
	return s.cfg.Mail.New(c, mailing.Verify, mailing.ToUser(user)).Reserve(s.verifyLetter(code)), nil
}

// mailEmailCode mails a code to a user's new address, or to the present one if newEmail is "".
func (s *Service) mailEmailCode(c *edge.Call, user *state.User, newEmail string) error {
	to, sessionID, letter := mailing.ToUser(user), "", s.verifyLetter
	if newEmail != "" {
		to.Address, sessionID, letter = newEmail, c.Principal.SessionID, s.changeLetter
	}
	code, err := s.newEmailCode(c, user, sessionID, newEmail)
	if err != nil {
		return err
	}
	m := s.cfg.Mail.New(c, mailing.Verify, to)
	if err := m.Admit(); err != nil {
		return err
	}
	m.Send(letter(code))
	return nil
}

type emailRequest struct {
	Email    string `json:"email"`
	Password string `json:"password"`
}

// handleMailEmailCode answers the same whether or not another account has the new address. Only its owner learns that, with the code.
// A locked account can tell from its own address afterwards, but a registration shows as much.
func (s *Service) handleMailEmailCode(c *edge.Call) error {
	if err := s.cfg.Mail.Ready(); err != nil {
		return err
	}
	var req emailRequest
	if err := c.DecodeOptional(&req); err != nil {
		return err
	}
	user, err := s.OwnAccount(c)
	if err != nil {
		return err
	}
	newEmail, err := req.newEmail(user)
	if err != nil {
		return err
	}
	if newEmail != "" {
		if err := s.Reauthenticate(c, user, req.Password); err != nil {
			return err
		}
	}
	sent := true
	if newEmail != "" && s.HasProvisionalEmail(user) {
		sent, err = s.correctEmail(c, user, newEmail)
	} else {
		err = s.mailEmailCode(c, user, newEmail)
	}
	if err != nil {
		return err
	}
	return c.WriteJSON(http.StatusAccepted, map[string]bool{"mail_sent": sent})
}

// newEmail returns the normal form of the address that the user asks for, or "" if that is the present one.
func (r *emailRequest) newEmail(user *state.User) (string, error) {
	email, valid := web.NormalEmail(r.Email)
	own, _ := web.NormalEmail(user.Email)
	switch {
	case r.Email == "" && r.Password != "":
		return "", web.Invalid("email", "is required with password")
	case r.Email == "" && user.Email == "":
		return "", web.Invalid("email", "is required, because the account has no address")
	case r.Email != "" && !valid:
		return "", web.Invalid("email", "must be an e-mail address")
	case r.Email != "" && email != own:
		return email, nil
	case user.EmailVerified:
		return "", web.NewProblem(http.StatusConflict, state.CodeConflict, "the account's address is already verified; to change it, send another email")
	}
	return "", nil
}

func (s *Service) handleVerifyEmail(c *edge.Call) error {
	if err := s.cfg.Mail.Ready(); err != nil {
		return err
	}
	var req struct {
		Code string `json:"code"`
	}
	if err := c.Decode(&req); err != nil {
		return err
	}
	if req.Code == "" {
		return web.Invalid("code", "is required")
	}
	user, err := s.OwnAccount(c)
	if err != nil {
		return err
	}
	email, valid, err := s.readEmailCode(c, user, req.Code)
	if err != nil {
		return err
	}
	err = errEmailCode()
	if valid && !hasVerified(user, email) {
		err = s.verifyEmail(c, user, email)
	}
	if err != nil && !s.verifiedBefore(user.ID, email) {
		return err
	}
	user.Email, user.EmailVerified, user.MustVerify = email, true, false
	return c.WriteJSON(http.StatusOK, s.newUserBody(user))
}

func hasVerified(user *state.User, email string) bool {
	return user.EmailVerified && user.Email == email
}

// verifiedBefore reports whether a code has nothing left to do, as at a second click on its link. It reads the user again, because
// the two clicks may be concurrent.
func (s *Service) verifiedBefore(userID, email string) bool {
	user, _ := s.cfg.State.User(userID) // the caller reports the code's error
	return user != nil && hasVerified(user, email)
}

// verifyEmail gives the caller an address that a code has proved.
func (s *Service) verifyEmail(c *edge.Call, user *state.User, email string) error {
	cmd := state.VerifyEmail{
		UserID: user.ID, OldEmail: user.Email, NewEmail: email, SessionID: c.Principal.SessionID, PasswordHash: user.PasswordHash,
		Audit: []state.AuditEvent{c.Event(EventEmailVerified, user.PersonalOrg, replica.KindUser, user.ID, "by", "mail")},
	}
	if email == user.Email {
		return s.proposeEmail(c, cmd)
	}
	return s.changeEmail(c, user, cmd)
}

// changeEmail proposes a new address, and tells the previous one. If a limit withholds that notice, the change has to wait. Otherwise
// a thief could hide it by using up the limit of the own network address.
func (s *Service) changeEmail(c *edge.Call, user *state.User, cmd state.VerifyEmail) error {
	if err := s.CheckNewEmail(user, cmd.NewEmail); err != nil {
		return err
	}
	cmd.Audit = replica.InOrder(c.Event(EventEmailChanged, user.PersonalOrg, replica.KindUser, user.ID), cmd.Audit[0])
	holder, err := s.cfg.State.UserByEmail(cmd.NewEmail)
	if err != nil {
		return err
	}
	if holder != nil && s.cfg.Auth.MustVerify(holder) {
		cmd.TakeFrom, cmd.Taken = holder.ID, EmailTaken(holder, user, c.Event)
	}
	notice := s.cfg.Mail.New(c, mailing.Notice, mailing.ToUser(user))
	if err := notice.Admit(); err != nil {
		return err
	}
	if err := s.proposeEmail(c, cmd); err != nil && !s.hasEmailAfterAll(user.ID, cmd.NewEmail, err) {
		notice.Cancel()
		return err
	}
	notice.Send(s.noticeLetter())
	return nil
}

func (s *Service) proposeEmail(c *edge.Call, cmd state.VerifyEmail) error {
	_, err := c.Propose(cmd)
	if replica.RefusedWith(err, state.CodeConflict) { // the password or the address has just changed
		return errEmailCode()
	}
	return err
}

// hasEmailAfterAll reports whether the user has the new address, although its command has failed with err.
func (s *Service) hasEmailAfterAll(userID, email string, err error) bool {
	user := s.userAfter(err, userID)
	return user != nil && user.Email == email
}
