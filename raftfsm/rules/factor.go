package rules

import (
	"slices"
	"strings"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// maxFactor bounds the bytes of a seed and its recovery codes. It is part of the rules, as those in rules.go.
const maxFactor = 2048

func setSecondFactor(b *batch.Batch, c state.SetSecondFactor) state.Result {
	user := activeUser(b, c.UserID)
	switch {
	case len(c.SealedSeed)+len(c.RecoveryHashes) > maxFactor:
		return batch.Refuse(state.CodeInvalid)
	case user == nil:
		return batch.Refuse(state.CodeNotFound)
	case user.FactorAt != c.OldFactorAt:
		return batch.Refuse(state.CodeConflict)
	}
	if c.SessionID != "" {
		if s := batch.Load[state.Session](b, record.Session.Key(c.SessionID)); s == nil || s.UserID != user.ID || s.EndedAt != 0 {
			return batch.Refuse(state.CodeSessionEnded)
		}
	}
	user.SetSealedSeed(c.SealedSeed)
	user.FactorAt, user.TOTPStep, user.RecoveryHashes = 0, 0, ""
	user.WrongCodes = 0
	if len(c.SealedSeed) > 0 {
		user.FactorAt, user.TOTPStep, user.RecoveryHashes = max(c.At, 1), c.Step, c.RecoveryHashes
	}
	b.Store(record.User.Key(user.ID), user)
	count := endAll(b, user.ID, c.SessionID, c.At, "second_factor_changed")
	b.Touch(state.OnAccount(user.ID))
	batch.Audit(b, c.Audit)
	return state.Result{Count: count}
}

func useCode(b *batch.Batch, c state.UseCode) state.Result {
	user := activeUser(b, c.UserID)
	if user == nil || user.FactorAt == 0 || user.FactorAt != c.FactorAt {
		return batch.Refuse(state.CodeNotFound)
	}
	hashes := strings.Fields(user.RecoveryHashes)
	switch i := slices.Index(hashes, c.RecoveryHash); {
	case c.Wrong:
		user.WrongCodes++
	case i >= 0:
		user.RecoveryHashes = strings.Join(slices.Delete(hashes, i, i+1), " ")
	case c.RecoveryHash == "" && c.Step > user.TOTPStep:
		user.TOTPStep = c.Step
		user.WrongCodes = 0
	default:
		return batch.Refuse(state.CodeAlreadyUsed)
	}
	b.Store(record.User.Key(user.ID), user)
	batch.Audit(b, c.Audit)
	return state.Result{}
}

// resealSeed reports whether it has replaced a user's seed. Disabled users keep theirs, so they count too.
func resealSeed(b *batch.Batch, r *state.ResealedRecord) bool {
	if !batch.ValidID(string(r.ID)) {
		return false
	}
	key := record.User.Key(string(r.ID))
	user := batch.Load[state.User](b, key)
	if user == nil || user.FactorAt == 0 {
		return false
	}
	sealed := user.SealedSeed()
	if !replaceSealed(&sealed, r) {
		return false
	}
	user.SetSealedSeed(sealed)
	b.Store(key, user)
	return true
}
