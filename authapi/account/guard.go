package account

import (
	"net/netip"

	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// passwordAttempt returns a guess at the password of user, who may be nil. name is the name that was tried, or a signed-in user's
// id. The password's hash is part of the subject, so guesses at a previous password do not count against a new one.
func (s *Service) passwordAttempt(from netip.Addr, name string, user *state.User) *policy.Attempt {
	if user != nil {
		name += "\x00" + user.PasswordHash
	}
	return policy.PasswordAttempt(s.limits, from, name)
}

// GuardedBy reports whether a bucket counts the user's next sign-in from an address.
func (s *Service) GuardedBy(bucket limiter.BucketID, user *state.User, from netip.Addr) bool {
	for _, name := range []string{guardedName(user.Username), guardedName(user.Email), user.ID} {
		if s.passwordAttempt(from, name, user).Spends(bucket) {
			return true
		}
	}
	return s.codeAttempt(user).Spends(bucket)
}
