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
		if user.FirstEmail == "" {
			user.FirstEmail = state.HashDigest(user.Email)
		}
		b.Delete(record.UserEmail.Key(user.Email))
		user.Email = c.NewEmail
		user.EmailVerified = false // that was about the previous address
		PutUser(b, user)
	}
	b.Touch(state.OnAccount(user.ID))
	batch.Audit(b, c.Audit)
	return state.Result{}
}
