package account

import (
	"context"
	"crypto/rand"
	"strings"
	"time"

	"sluice/authapi/cluster"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/raftfsm/state"
)

// A reset code lets a user who forgot the password set a new one. The cluster stores one hash of the code, the user, the e-mail
// address and the password's hash. So an account can have any number of codes, and a new password or address ends all of them.
const (
	resetPrefix = "rc_"
	resetKind   = state.OnceResetCode
	resetLife   = time.Hour
)

// NewResetCode returns a code of at least 128 random bits. It is valid after the cluster has recorded issued with state.UseOnce.
func NewResetCode(user *state.User, now time.Time) (code string, issued state.Once) {
	code = resetPrefix + strings.ToLower(rand.Text())
	return code, state.Once{Kind: resetKind, Hash: resetHash(user, code), ExpiresAt: now.Add(resetLife).UnixMilli()}
}

func resetHash(user *state.User, code string) []byte {
	return credential.OnceHash(resetKind, []byte(strings.Join([]string{user.ID, user.Email, user.PasswordHash, code}, "\x00")))
}

// isResetCode reports whether secret is a valid reset code of the user, who may be nil.
func (s *Service) isResetCode(user *state.User, secret string, now time.Time) (bool, error) {
	code := strings.TrimSpace(secret) // people copy it from a mail
	if !strings.HasPrefix(code, resetPrefix) {
		return false, nil
	}
	if user == nil {
		user = &state.User{} // has no codes, and takes as long as an account that exists
	}
	issued, err := s.state.Once(resetHash(user, code))
	return issued != nil && now.UnixMilli() < issued.ExpiresAt, err
}

// resetPassword sets the password of a user who has shown a reset code. If no provider has ever verified the address, it also
// unlinks all identities: they may belong to a stranger who registered with this address.
func (s *Service) resetPassword(ctx context.Context, c *edge.Call, user *state.User, set state.SetPassword) error {
	identities, err := s.state.IdentitiesOf(user.ID)
	if err != nil {
		return err
	}
	_, err = s.ChangePassword(ctx, PasswordChange{
		User: user, Set: set, Cleanup: Cleanup{Identities: !user.OwnsEmail(identities)},
		Event: func(name, organizationID, subjectType, subjectID string, detail ...string) state.AuditEvent {
			return cluster.ByUser(user.ID, c.Event(name, organizationID, subjectType, subjectID, detail...))
		},
	})
	return err
}
