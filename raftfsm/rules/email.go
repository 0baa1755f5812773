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
	case c.SessionID != "" && !hasSession(b, user, c.SessionID):
		return batch.Refuse(state.CodeSessionEnded)
	case user.Email != c.OldEmail, c.SessionID != "" && !user.MustVerify:
		return batch.Refuse(state.CodeConflict)
	case moves && !emailAvailable(b, c.NewEmail, c.Take):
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
	switch {
	case moves:
		takeEmail(b, c.NewEmail, c.Take)
		moveEmail(b, user, c.NewEmail)
	case c.Unverify:
		user.EmailVerified = false
		b.Store(record.User.Key(user.ID), user)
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
	case c.SessionID != "" && !hasSession(b, user, c.SessionID):
		return batch.Refuse(state.CodeSessionEnded)
	case c.NewEmail != user.Email:
		take := &state.EmailTransfer{From: c.TakeFrom, Audit: c.Taken}
		if !emailAvailable(b, c.NewEmail, take) {
			return batch.Refuse(state.CodeEmailTaken)
		}
		takeEmail(b, c.NewEmail, take)
		moveEmail(b, user, c.NewEmail)
	case c.SessionID != "" && user.EmailVerified && b.Level() >= lockedAccountsLevel:
		return batch.Refuse(state.CodeConflict)
	}
	markVerified(b, user)
	batch.Audit(b, c.Audit)
	return state.Result{}
}

// hasSession reports whether a session is the user's, and has not been ended.
func hasSession(b *batch.Batch, user *state.User, id string) bool {
	s := batch.Load[state.Session](b, record.Session.Key(id))
	return s != nil && s.UserID == user.ID && s.EndedAt == 0
}

// emailHolder returns the user who has an address, or nil.
func emailHolder(b *batch.Batch, address string) *state.User {
	id := b.Get(record.UserEmail.Key(address))
	if id == nil {
		return nil
	}
	return batch.Load[state.User](b, record.User.Key(string(id)))
}

// emailAvailable reports whether an address is free, or takeEmail may free it. take may be nil.
func emailAvailable(b *batch.Batch, address string, take *state.EmailTransfer) bool {
	holder := emailHolder(b, address)
	return holder == nil || (take.Takes(holder) && mayLoseEmail(b, holder))
}

// mayLoseEmail reports false for a disabled account, whose address stays banned. A locked account is the exception, because the
// address may be another person's.
func mayLoseEmail(b *batch.Batch, holder *state.User) bool {
	return holder.DisabledAt == 0 || (holder.MustVerify && b.Level() >= lockedAccountsLevel)
}

// takeEmail takes an available address from the user who has it, if there is one. The caller gives it to another user.
func takeEmail(b *batch.Batch, address string, take *state.EmailTransfer) {
	if take == nil {
		return
	}
	if holder := emailHolder(b, address); holder != nil {
		loseEmail(b, holder)
		batch.Audit(b, take.Audit)
	}
}

// markVerified stores a user whose address has become verified. Every rule that verifies an address calls it.
func markVerified(b *batch.Batch, user *state.User) {
	user.EmailVerified, user.MustVerify = true, false
	b.Store(record.User.Key(user.ID), user)
	b.Touch(state.OnAccount(user.ID))
}

// moveEmail stores a user with a new address, and frees the previous one.
func moveEmail(b *batch.Batch, user *state.User, address string) {
	switch {
	case user.MustVerify && b.Level() >= lockedAccountsLevel:
		user.FirstEmail = "" // otherwise an import would take a stranger for the previous address's owner
	case user.FirstEmail == "":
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
	if b.Level() >= emailVersionsLevel {
		user.EmailVersion++
	}
}
