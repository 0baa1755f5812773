package account

import (
	"net/http"
	"strconv"
	"strings"
	"time"

	"sluice/authapi/cluster"
	"sluice/authapi/edge"
	"sluice/authapi/internal/mailing"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// A mailed code verifies a user's present address, or gives the user a new one. It is sealed for the account as it is, so nothing is
// stored, and a new password or address ends it.
//
// A code is not enough by itself. Anyone can register with any address, or ask for any new one, and the address's owner would then
// verify a stranger's account with one click. So it needs a session of the account. A new address needs the very session that has
// shown the password.
const (
	emailCodeLife = 24 * time.Hour
	emailCodeEnd  = "0" // mail programs leave a final "-" or "_" out of a link
)

// emailCode is what a code contains.
type emailCode struct {
	NewEmail  string `json:"e,omitempty"`
	ExpiresAt int64  `json:"t"` // Unix milliseconds
}

// emailPurpose returns what a user's code is sealed for. sessionID is "" for the present address.
func emailPurpose(user *state.User, sessionID string) string {
	return strings.Join([]string{"email", user.ID, user.Email, strconv.FormatInt(user.EmailVersion, 10), user.PasswordHash, sessionID}, "\x00")
}

// NewUser returns a user who registers, without a user name or a password. vouched is true if a provider vouches for the address.
func (s *Service) NewUser(c *edge.Call, email string, vouched bool) state.User {
	user := state.User{
		ID: web.NewID(web.IDUser, c.Now), Email: email, CreatedAt: c.Now.UnixMilli(), PersonalOrg: web.NewID(web.IDOrganization, c.Now),
	}
	if s.state.Level() >= state.Level10 {
		user.EmailVerified = vouched
		user.MustVerify = s.cfg.Auth.RequireVerifiedEmail && !vouched
	}
	return user
}

// MailFirstCode mails a code to a user who has just registered and must verify the address. A failure does not undo the
// registration, because the user can ask again.
func (s *Service) MailFirstCode(c *edge.Call, user *state.User) {
	if !user.MustVerify || !s.cfg.Mail.InForce() {
		return
	}
	if err := s.mailEmailCode(c, user, ""); err != nil {
		s.log.Info("a new user got no mail to verify the address", "user", user.ID, "error", err, "request_id", c.RequestID)
	}
}

// mailEmailCode mails a code to a user's new address, or to the present one if newEmail is "".
func (s *Service) mailEmailCode(c *edge.Call, user *state.User, newEmail string) error {
	to, sessionID, letter := mailing.ToUser(user), "", s.verifyLetter
	if newEmail != "" {
		to.Address, sessionID, letter = newEmail, c.Principal.SessionID, s.changeLetter
	}
	secrets, err := s.credentials.Secrets()
	if err != nil {
		return err
	}
	code, err := secrets.SealOAuth(emailPurpose(user, sessionID), emailCode{newEmail, c.Now.Add(emailCodeLife).UnixMilli()})
	if err != nil {
		return err
	}
	m := s.cfg.Mail.New(c, mailing.Verify, to)
	if err := m.Admit(); err != nil {
		return err
	}
	m.Send(letter(user, code+emailCodeEnd))
	return nil
}

// provenEmail returns the address that a code proves for the caller.
func (s *Service) provenEmail(c *edge.Call, user *state.User, text string) (string, error) {
	secrets, err := s.credentials.Secrets()
	if err != nil {
		return "", err
	}
	var code emailCode
	sealed, whole := strings.CutSuffix(strings.TrimSpace(text), emailCodeEnd)
	opens := func(sessionID string) bool {
		_, ok := secrets.OpenOAuth(emailPurpose(user, sessionID), sealed, &code)
		return whole && ok && c.Now.UnixMilli() < code.ExpiresAt
	}
	switch {
	case opens(c.Principal.SessionID):
		return code.NewEmail, nil
	case !user.EmailVerified && opens(""):
		return user.Email, nil
	}
	return "", errEmailCode()
}

// errEmailCode is not a 401, because clients sign the user out after one.
func errEmailCode() error {
	return web.Invalid("code", "is wrong, used or expired, or was asked for in another account or session; ask for a new one")
}

type emailRequest struct {
	Email    string `json:"email"`
	Password string `json:"password"`
}

// handleMailEmailCode answers the same whether or not another account has the new address. Only its owner learns that, with the code.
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
	if err := s.mailEmailCode(c, user, newEmail); err != nil {
		return err
	}
	return accepted(c)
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

// accepted answers a request for a mail. The body is JSON, because clients parse every response but a 204.
func accepted(c *edge.Call) error { return c.WriteJSON(http.StatusAccepted, struct{}{}) }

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
	email, err := s.provenEmail(c, user, req.Code)
	if err != nil {
		return err
	}
	cmd := state.VerifyEmail{
		UserID: user.ID, OldEmail: user.Email, NewEmail: email, SessionID: c.Principal.SessionID, PasswordHash: user.PasswordHash,
		Audit: []state.AuditEvent{c.Event(EventEmailVerified, user.PersonalOrg, cluster.KindUser, user.ID, "by", "mail")},
	}
	if email == user.Email {
		err = s.proposeEmail(c, cmd)
	} else {
		err = s.changeEmail(c, user, cmd)
	}
	if err != nil {
		return err
	}
	user.Email, user.EmailVerified, user.MustVerify = email, true, false
	return c.WriteJSON(http.StatusOK, s.newUserBody(user))
}

// changeEmail proposes a new address, and tells the previous one. If a limit withholds that notice, the change has to wait. Otherwise
// a thief could hide it by using up the limit of the own network address.
func (s *Service) changeEmail(c *edge.Call, user *state.User, cmd state.VerifyEmail) error {
	if err := s.CheckNewEmail(user, cmd.NewEmail); err != nil {
		return err
	}
	cmd.Audit = cluster.InOrder(c.Event(EventEmailChanged, user.PersonalOrg, cluster.KindUser, user.ID), cmd.Audit[0])
	holder, err := s.state.UserByEmail(cmd.NewEmail)
	if err != nil {
		return err
	}
	if holder != nil && s.cfg.Auth.MustVerify(holder) {
		cmd.TakeFrom, cmd.Taken = holder.ID, EmailTaken(c, holder, user)
	}
	notice := s.cfg.Mail.New(c, mailing.Notice, mailing.ToUser(user))
	if err := notice.Admit(); err != nil {
		return err
	}
	if err := s.proposeEmail(c, cmd); err != nil && !s.hasEmailAfterAll(cmd, err) {
		notice.Cancel()
		return err
	}
	notice.Send(s.noticeLetter(user))
	return nil
}

func (s *Service) proposeEmail(c *edge.Call, cmd state.VerifyEmail) error {
	ctx, cancel := c.Context()
	defer cancel()
	_, err := s.cluster.Propose(ctx, cmd)
	if cluster.RefusedWith(err, state.CodeConflict) { // the password or the address has just changed
		return errEmailCode()
	}
	return err
}

// hasEmailAfterAll reports whether the user has the new address, although its command has failed with err.
func (s *Service) hasEmailAfterAll(cmd state.VerifyEmail, err error) bool {
	user := s.userAfter(err, cmd.UserID)
	return user != nil && user.Email == cmd.NewEmail
}

// EmailTaken returns the audit events for a user who has proved the address that holder has. detail is pairs of name and value.
func EmailTaken(c *edge.Call, holder, user *state.User, detail ...string) []state.AuditEvent {
	lost := c.Event("user.email_lost", holder.PersonalOrg, cluster.KindUser, holder.ID, detail...)
	lost.ActorType, lost.ActorID, lost.IP, lost.UserAgent = cluster.KindSystem, "", "", "" // who took it is none of the other account's business
	return cluster.InOrder(lost, cluster.ByUser(user.ID, c.Event("user.email_taken", user.PersonalOrg, cluster.KindUser, user.ID, detail...)))
}
