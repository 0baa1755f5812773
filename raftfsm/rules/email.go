package rules

import (
	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

func setEmail(b *batch.Batch, c state.SetEmail) state.Result {
	user := batch.Load[state.User](b, record.User.Key(c.UserID))
	moves := c.NewEmail != c.OldEmail
	switch {
	case moves && !validName(c.NewEmail), c.Identity != nil && !validIdentity(*c.Identity):
		return batch.Refuse(state.CodeInvalid)
	case user == nil || user.DeletedAt != 0:
		return batch.Refuse(state.CodeNotFound)
	case user.Email != c.OldEmail:
		return batch.Refuse(state.CodeConflict)
	case moves && b.Has(record.UserEmail.Key(c.NewEmail)):
		return batch.Refuse(state.CodeEmailTaken)
	}
	if c.Identity != nil {
		key := record.IdentityKey(c.Identity.Provider, c.Identity.Subject)
		identity := batch.Load[state.Identity](b, key)
		if identity == nil || identity.UserID != user.ID {
			return batch.Refuse(state.CodeNotFound)
		}
		identity.Email = c.Identity.Email
		b.Store(key, identity)
	}
	if moves {
		moveEmail(b, user, c.NewEmail)
	}
	b.Touch(state.OnAccount(user.ID))
	batch.Audit(b, c.Audit)
	return state.Result{}
}

func verifyEmail(b *batch.Batch, c state.VerifyEmail) state.Result {
	user := batch.Load[state.User](b, record.User.Key(c.UserID))
	switch {
	case !validName(c.NewEmail):
		return batch.Refuse(state.CodeInvalid)
	case user == nil || user.DeletedAt != 0:
		return batch.Refuse(state.CodeNotFound)
	case user.Email != c.OldEmail, c.SessionID != "" && user.PasswordHash != c.PasswordHash:
		return batch.Refuse(state.CodeConflict)
	}
	if c.SessionID != "" {
		if s := batch.Load[state.Session](b, record.Session.Key(c.SessionID)); s == nil || s.UserID != user.ID || s.EndedAt != 0 {
			return batch.Refuse(state.CodeSessionEnded)
		}
	}
	if c.NewEmail != user.Email {
		if id := b.Get(record.UserEmail.Key(c.NewEmail)); id != nil {
			holder := activeUser(b, string(id))
			if holder == nil || holder.ID != c.TakeFrom || !holder.MustVerify {
				return batch.Refuse(state.CodeEmailTaken)
			}
			loseEmail(b, holder)
			batch.Audit(b, c.Taken)
		}
		moveEmail(b, user, c.NewEmail)
	}
	markVerified(b, user)
	batch.Audit(b, c.Audit)
	return state.Result{}
}

// markVerified stores a user whose address has become verified. Every rule that verifies an address calls it.
func markVerified(b *batch.Batch, user *state.User) {
	user.EmailVerified, user.MustVerify = true, false
	b.Store(record.User.Key(user.ID), user)
	b.Touch(state.OnAccount(user.ID))
}

// moveEmail stores a user with a new address, and frees the previous one.
func moveEmail(b *batch.Batch, user *state.User, address string) {
	if user.FirstEmail == "" {
		user.FirstEmail = state.HashDigest(user.Email)
	}
	b.Delete(record.UserEmail.Key(user.Email))
	replaceEmail(b, user, address)
	PutUser(b, user)
}

// loseEmail stores a user without an address. The caller gives the address to another user.
func loseEmail(b *batch.Batch, user *state.User) {
	replaceEmail(b, user, "")
	b.Store(record.User.Key(user.ID), user)
	b.Touch(state.OnAccount(user.ID))
}

// replaceEmail sets a user's address, and drops what was known about the previous one.
func replaceEmail(b *batch.Batch, user *state.User, address string) {
	user.Email, user.EmailVerified, user.EmailFromProvider = address, false, false
	if b.Level() >= state.Level10 {
		user.EmailVersion++
	}
}
