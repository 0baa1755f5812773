package account

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pquerna/otp/hotp"

	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// The second factor is TOTP (RFC 6238) with the parameters that all authenticator apps know: SHA-1, six digits and 30 seconds.
// Any node checks a code, and the state machine spends it. So a code works once in the whole cluster.
const (
	stepSeconds   = 30
	recoveryCodes = 10
)

// CodeRequired returns the 403 for a request that lacks a code of the second factor. advice says how to send it.
func CodeRequired(advice string) *web.Problem {
	return web.NewProblem(http.StatusForbidden, "code_required", "this account has a second factor: "+advice)
}

// SpendCode checks and spends a TOTP or recovery code. field is its name in the request. Call it only after the first factor
// has been proved, or strangers could use up the user's guesses. For a user without a second factor, code must be empty.
func (s *Service) SpendCode(c *edge.Call, user *state.User, field, code string) error {
	return s.spendCode(c, user, field, code, signInGuesses(user))
}

func (s *Service) spendCode(c *edge.Call, user *state.User, field, code string, guesses codeGuesses) error {
	code = plainCode(code)
	switch {
	case user.FactorAt == 0 && code == "":
		return nil
	case user.FactorAt == 0:
		return web.Invalid(field, "must be left out: the account has no second factor")
	case code == "":
		return CodeRequired("send the code of the authenticator app, or a recovery code, as " + field)
	}
	var ok bool
	var err error
	advice := "the code is wrong or already used; wait for the next one, or use a recovery code"
	switch {
	case slices.Contains(strings.Fields(user.RecoveryHashes), recoveryHash(user.ID, code)):
		ok, err = s.useRecoveryCode(c, user, code)
	case user.WrongCodes >= guesses.inARow:
		advice = "too many codes were wrong, so the app's codes are refused until the password or the second factor is replaced; " +
			"use a recovery code, or ask an operator for a new password"
	default:
		ok, err = s.useTOTP(c, user, code, guesses)
	}
	if ok || err != nil {
		return err
	}
	c.Note(replica.SessionFailed, web.Concern{Organization: user.PersonalOrg, Kind: replica.KindUser, ID: user.ID, Why: "wrong_code"})
	return web.NewProblem(http.StatusUnauthorized, "wrong_code", advice)
}

// useTOTP spends a code of the authenticator app, within the limit on guesses. It reports whether the code was valid.
func (s *Service) useTOTP(c *edge.Call, user *state.User, code string, guesses codeGuesses) (bool, error) {
	seed, err := s.cfg.Sealer.Open(state.SeedPurpose(user.ID), user.SealedSeed())
	if err != nil {
		return false, fmt.Errorf("open the second factor of %s: %w", user.ID, err)
	}
	attempt := policy.CodeAttempt(s.cfg.Limits, guesses.subject)
	if err := c.Guard(attempt, user); err != nil {
		return false, err
	}
	step, ok := stepOf(code, string(seed), c.Now)
	if !ok {
		attempt.Fail()
		return false, s.countWrongCode(c, user)
	}
	// A right code is not a guess, even if it was already used. Parallel sign-ins all send the same one.
	attempt.Refund()
	if step <= user.TOTPStep {
		return false, nil // repeating a used code must not write to the log
	}
	return s.useCode(c, state.UseCode{UserID: user.ID, FactorAt: user.FactorAt, Step: step})
}

// useRecoveryCode spends one of the user's recovery codes. The limit on guesses does not stop it: the code is too long to be
// guessed, and a thief of the password must not be able to lock the owner out.
func (s *Service) useRecoveryCode(c *edge.Call, user *state.User, code string) (bool, error) {
	return s.useCode(c, state.UseCode{
		UserID: user.ID, FactorAt: user.FactorAt, RecoveryHash: recoveryHash(user.ID, code),
		Audit: []state.AuditEvent{replica.ByUser(user.ID, c.Event("user.recovery_code_used", user.PersonalOrg, replica.KindUser, user.ID))},
	})
}

func (s *Service) useCode(c *edge.Call, use state.UseCode) (bool, error) {
	_, err := c.Propose(use)
	if replica.RefusedWith(err, state.CodeAlreadyUsed) || replica.RefusedWith(err, state.CodeNotFound) {
		return false, nil
	}
	return err == nil, err
}

// countWrongCode keeps the count in the replicated state, because no window or restart may end it.
func (s *Service) countWrongCode(c *edge.Call, user *state.User) error {
	_, err := s.useCode(c, state.UseCode{UserID: user.ID, FactorAt: user.FactorAt, Wrong: true})
	return err
}

// stepOf returns the latest time step at which a seed in base32 gives this code. Clocks may differ by one step.
func stepOf(code, seed string, now time.Time) (step int64, ok bool) {
	current := now.Unix() / stepSeconds
	for step := current + 1; step >= current-1; step-- {
		if hotp.Validate(code, uint64(step), seed) {
			return step, true
		}
	}
	return 0, false
}

// plainCode returns a code in lower case, without the spaces and hyphens that make it easier to read.
func plainCode(code string) string {
	return strings.ToLower(strings.Join(strings.Fields(strings.ReplaceAll(code, "-", "")), ""))
}

// newRecoveryCodes returns codes and their hashes as state.User keeps them. A code has 120 random bits, so a fast hash is enough.
func newRecoveryCodes(userID string) (codes []string, hashes string) {
	var list []string
	for range recoveryCodes {
		text := strings.ToLower(rand.Text())[:24]
		codes = append(codes, text[:6]+"-"+text[6:12]+"-"+text[12:18]+"-"+text[18:])
		list = append(list, recoveryHash(userID, text))
	}
	return codes, strings.Join(list, " ")
}

func recoveryHash(userID, code string) string {
	return base64.RawStdEncoding.EncodeToString(credential.OnceHash("recovery_code", []byte(userID+"\x00"+code)))
}
