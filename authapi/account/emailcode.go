package account

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"sluice/authapi/edge"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// A mailed code verifies a user's present address, or gives the user a new one. It is bound to the account as it is, so nothing is
// stored, and a new password or address ends it.
//
// A code is not enough by itself. Anyone can register with any address, or ask for any new one, and the address's owner would then
// verify a stranger's account with one click. So it needs a session of the account. A new address also needs the session that has
// shown the password to last, so that ending a thief's session ends its code.
const (
	emailCodeLife = 24 * time.Hour
	emailCodeEnd  = "0" // mail programs leave a final "-" or "_" out of a link
)

// emailCode is what a code contains. It is sealed for the user's id alone, so that it can still be read after it has ended.
type emailCode struct {
	Email     string `json:"e,omitempty"` // that the code was mailed to
	ExpiresAt int64  `json:"t"`           // Unix milliseconds
	Binding   string `json:"b,omitempty"` // the digest of emailBinding
	Session   string `json:"s,omitempty"` // that has asked for a new address
}

func emailPurpose(user *state.User) string { return "email\x00" + user.ID }

// emailBinding returns what must not change while a user's code is valid. sessionID is "" for the present address.
func emailBinding(user *state.User, sessionID string) string {
	return strings.Join([]string{emailPurpose(user), user.Email, strconv.FormatInt(user.EmailVersion, 10), user.PasswordHash, sessionID}, "\x00")
}

// newEmailCode returns a code as it is mailed. sessionID and newEmail are "" for the present address.
func (s *Service) newEmailCode(c *edge.Call, user *state.User, sessionID, newEmail string) (string, error) {
	secrets, err := s.cfg.Credentials.Secrets()
	if err != nil {
		return "", err
	}
	sealed, err := secrets.SealOAuth(emailPurpose(user), emailCode{
		Email: cmp.Or(newEmail, user.Email), ExpiresAt: c.Now.Add(emailCodeLife).UnixMilli(),
		Binding: state.HashDigest(emailBinding(user, sessionID)), Session: sessionID,
	})
	return sealed + emailCodeEnd, err
}

// readEmailCode returns the address to which a code of the user was mailed. valid is false if the caller cannot use the code.
func (s *Service) readEmailCode(c *edge.Call, user *state.User, text string) (email string, valid bool, err error) {
	secrets, err := s.cfg.Credentials.Secrets()
	if err != nil {
		return "", false, err
	}
	var code emailCode
	sealed, whole := strings.CutSuffix(strings.TrimSpace(text), emailCodeEnd)
	if _, genuine := secrets.OpenOAuth(emailPurpose(user), sealed, &code); !genuine || !whole {
		return "", false, errEmailCode()
	}
	boundTo := func(sessionID string) bool { return code.Binding == state.HashDigest(emailBinding(user, sessionID)) }
	bound := boundTo("") || boundTo(c.Principal.SessionID)
	if !bound && code.Session != "" && boundTo(code.Session) {
		asking, err := s.cfg.State.TokenAuth(code.Session, user.ID, "")
		if err != nil {
			return "", false, err
		}
		bound = asking != nil && asking.Session.EndedAt == 0
	}
	return code.Email, bound && c.Now.UnixMilli() < code.ExpiresAt, nil
}

// errEmailCode is not a 401, because clients sign the user out after one.
func errEmailCode() error {
	return web.Invalid("code", "is wrong, used or expired, or was asked for in another account, or in a session that has ended; ask for a new one")
}
