package account

import (
	"net/netip"
	"slices"
	"strconv"

	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// passwordAttempt returns a guess at the password of user, who may be nil. name is the name that was tried, or a signed-in user's
// id. The password's hash is part of the subject, so guesses at a previous password do not count against a new one.
func (s *Service) passwordAttempt(set *policy.Settings, from netip.Addr, name string, user *state.User) *policy.Attempt {
	if user != nil {
		name += "\x00" + user.PasswordHash
	}
	return set.PasswordAttempt(s.cfg.Limits, from, name)
}

// Three codes in a million are valid at a time, so maxWrongCodes guesses succeed once in about 3,300 cases.
const (
	maxWrongCodes = 100
	resetReserve  = 20 // further guesses for the holder of a reset code
)

// codeGuesses says how guesses at the codes of a second factor are limited. That depends on what the caller has proved before.
type codeGuesses struct {
	subject string // of the hourly limit
	inARow  int64  // no code is checked once state.User.WrongCodes has reached this
}

// signInGuesses begin again with a new password, which the thief does not have.
func signInGuesses(user *state.User) codeGuesses {
	return codeGuesses{factorID(user) + " password " + user.PasswordHash, maxWrongCodes}
}

// resetGuesses are for a sign-in with a reset code. It replaces the password, so a thief of the password must not use them up.
func resetGuesses(user *state.User) codeGuesses {
	return codeGuesses{factorID(user) + " reset " + user.PasswordHash, maxWrongCodes + resetReserve}
}

// removalGuesses are for turning the factor off. That caller can change the password, so a new one does not restart the hourly limit.
func removalGuesses(user *state.User) codeGuesses { return codeGuesses{factorID(user), maxWrongCodes} }

func factorID(user *state.User) string { return user.ID + " " + strconv.FormatInt(user.FactorAt, 10) }

// GuardedBy reports whether a bucket counts the user's next sign-in from an address.
func (s *Service) GuardedBy(set *policy.Settings, bucket limiter.BucketID, user *state.User, from netip.Addr) bool {
	for _, name := range []string{guardedName(user.Username), guardedName(user.Email), user.ID} {
		if s.passwordAttempt(set, from, name, user).Spends(bucket) {
			return true
		}
	}
	return slices.ContainsFunc([]codeGuesses{signInGuesses(user), resetGuesses(user), removalGuesses(user)}, func(g codeGuesses) bool {
		return policy.CodeAttempt(s.cfg.Limits, g.subject).Spends(bucket)
	})
}
