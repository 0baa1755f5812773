package account

import (
	"bytes"
	"context"
	"crypto/rand"
	"strconv"
	"strings"
	"time"

	"sluice/authapi/account/organization"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/replica"
	"sluice/raftfsm/state"
)

// A reset code lets a user who forgot the password set a new one. The cluster stores one hash of the code, the user, the e-mail
// address and the password's hash. So an account can have any number of codes, and a new password or address ends all of them.
const (
	resetPrefix = "rc_"
	resetLife   = time.Hour // of an operator's code
)

// EventResetCodeIssued is the audit event for a new reset code.
const EventResetCodeIssued = "user.reset_code_issued"

// oneTime is a kind of secret that a sign-in must replace with a new password, as the audit log names it. It is "" for a password.
type oneTime string

const (
	oneTimePassword oneTime = "one_time"
	byOperator      oneTime = state.OnceResetCode
	byMail          oneTime = "mailed_reset_code" // only this one proves the address
)

func (o oneTime) isResetCode() bool { return o == byOperator || o == byMail }

// NewResetCode returns an operator's code. It is valid after the cluster has recorded issued with state.UseOnce.
func NewResetCode(user *state.User, now time.Time) (code string, issued state.Once) {
	return newResetCode(user, byOperator, now.Add(resetLife))
}

// newResetCode returns a code of at least 128 random bits.
func newResetCode(user *state.User, kind oneTime, until time.Time) (code string, issued state.Once) {
	code = resetPrefix + strings.ToLower(rand.Text())
	return code, state.Once{Kind: state.OnceResetCode, Hash: resetHash(user, kind, code), ExpiresAt: until.UnixMilli()}
}

// addressHash returns the second hash of a mailed code, with which it opens whichever locked account has the address. Otherwise a
// stranger could register with the address, use up its limit on mail, and end the codes by replacing the account, or by correcting
// the address back and forth.
func addressHash(email, code string) []byte {
	return resetHash(&state.User{Email: email, MustVerify: true}, byMail, code)
}

// storeMailedCode makes a code valid. issued has its hash for the user.
func (s *Service) storeMailedCode(user *state.User, code string, issued state.UseOnce) error {
	forAddress := issued.Once
	forAddress.Hash = addressHash(user.Email, code)
	if s.ProvisionalEmails() && !bytes.Equal(forAddress.Hash, issued.Once.Hash) {
		if _, err := s.step(context.Background(), state.UseOnce{Once: forAddress}); err != nil {
			return err
		}
	}
	_, err := s.step(context.Background(), issued)
	return err
}

// resetHash returns the hash under which a code is stored for a user. Its form must not change, because codes outlast an upgrade.
func resetHash(user *state.User, kind oneTime, code string) []byte {
	parts := []string{user.ID, user.Email, user.PasswordHash, code}
	if kind == byMail && user.MustVerify {
		parts = []string{"", user.Email, strconv.FormatInt(user.PasswordVersion, 10), code}
	}
	if user.EmailVersion != 0 {
		parts = append(parts, strconv.FormatInt(user.EmailVersion, 10))
	}
	return credential.OnceHash(string(kind), []byte(strings.Join(parts, "\x00")))
}

// resetCodeKind returns the kind of a valid reset code of the user, who may be nil. For any other secret it returns "".
func (s *Service) resetCodeKind(user *state.User, secret string, now time.Time) (oneTime, error) {
	code := strings.TrimSpace(secret) // people copy it from a mail
	if !strings.HasPrefix(code, resetPrefix) {
		return "", nil
	}
	if user == nil {
		user = &state.User{} // has no codes, and takes as long as an account that exists
	}
	for _, try := range []struct {
		hash    []byte
		kind    oneTime
		applies bool
	}{
		{addressHash(user.Email, code), byMail, s.HasProvisionalEmail(user)},
		{resetHash(user, byMail, code), byMail, true},
		{resetHash(user, byOperator, code), byOperator, true},
	} {
		issued, err := s.cfg.State.Once(try.hash)
		if err != nil {
			return "", err
		}
		if try.applies && issued != nil && now.UnixMilli() < issued.ExpiresAt {
			return try.kind, nil
		}
	}
	return "", nil
}

// resetPassword sets the password of a user who has shown a reset code, and returns what still opens the account. Unless the account
// has proved its address before, it also unlinks all identities: they may belong to a stranger who registered with this address.
// Keys and members stay, because customers may depend on them.
func (s *Service) resetPassword(ctx context.Context, c *edge.Call, user *state.User, kind oneTime, set state.SetPassword) (*StandingAccess, error) {
	identities, err := s.cfg.State.IdentitiesOf(user.ID)
	if err != nil {
		return nil, err
	}
	event := EventsBy(c, user)
	if kind == byMail {
		set.MailedTo = user.Email
		if !user.EmailVerified {
			set.Audit = replica.InOrder(append(set.Audit, event(EventEmailVerified, user.PersonalOrg, replica.KindUser, user.ID, "by", "reset"))...)
		}
	}
	stays, err := s.ChangePassword(ctx, PasswordChange{
		User: user, Set: set, Cleanup: Cleanup{Identities: !user.OwnsEmail(identities)}, Event: event,
		roles:     organization.Permissions()[organization.OpManageKeys].Roles,
		newPerson: !user.EmailVerified,
	})
	return &stays, err
}
