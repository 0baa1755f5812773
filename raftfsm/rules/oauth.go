package rules

import (
	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// Bounds of what may happen once. They are part of the rules, as those in rules.go.
const (
	maxSubject   = 255             // bytes of a provider's name for a user (OpenID Connect Core 1.0, section 2)
	onceMargin   = 60 * 60 * 1000  // how long after its end something is still known to have happened, log time
	maxOnceAhead = 24 * onceMargin // how far ahead its end may be
	onceStep     = 4               // how many are forgotten by one command: more than it adds
)

// takeOnce records the use of a Once and its session, which may be "". It returns the code of the refusal, or "".
//
// The record outlives the expiry by onceMargin, which is more than clocks may differ.
func takeOnce(b *batch.Batch, once state.Once, session string) string {
	switch {
	case len(once.Hash) != record.HashSize || len(once.Kind) > maxReason || once.ExpiresAt-b.At.Time > maxOnceAhead:
		return state.CodeInvalid
	case once.ExpiresAt+onceMargin <= b.At.Time:
		return state.CodeAlreadyUsed // what was used by then may be forgotten
	}
	key := record.Once.Key(string(once.Hash))
	if b.Has(key) {
		return state.CodeAlreadyUsed
	}
	forgetOnce(b)
	used := state.OnceRecord{Kind: once.Kind, ExpiresAt: once.ExpiresAt}
	if b.Level() >= sessionsOfCodesLevel {
		used.SessionID = session
	}
	b.Store(key, used)
	b.Put(record.OnceEnd.Timed(once.ExpiresAt, string(once.Hash)), nil)
	return ""
}

// forgetOnce drops what is over for long.
func forgetOnce(b *batch.Batch) {
	prefix := record.OnceEnd.Prefix()
	for _, r := range b.Scan(prefix, prefix, onceStep) {
		if record.TimeOf(r.Key[1:])+onceMargin > b.At.Time {
			return
		}
		b.Delete(r.Key)
		b.Delete(record.Once.Key(string(r.Key[9:])))
	}
}

func useOnce(b *batch.Batch, c state.UseOnce) state.Result {
	if code := takeOnce(b, c.Once, ""); code != "" {
		return batch.Refuse(code)
	}
	batch.Audit(b, c.Audit)
	return state.Result{}
}

func validIdentity(i state.Identity) bool {
	return batch.ValidID(i.Provider) && i.Subject != "" && len(i.Subject) <= maxSubject && batch.ValidID(i.UserID) && len(i.Email) <= maxName
}

// PutIdentity stores an identity with its index entry. It checks nothing.
func PutIdentity(b *batch.Batch, i state.Identity) {
	b.Store(record.IdentityKey(i.Provider, i.Subject), i)
	b.Put(record.UserIdentityKey(i.UserID, i.Provider, i.Subject), nil)
}

// subjectOf returns the subject of a user's identity at a provider, or "".
func subjectOf(b *batch.Batch, user, provider string) string {
	prefix := record.UserIdentityKey(user, provider, "")
	records := b.Scan(prefix, prefix, 1)
	if len(records) == 0 {
		return ""
	}
	return string(records[0].Key[len(prefix):])
}

func registerIdentity(b *batch.Batch, c state.RegisterIdentity) state.Result {
	if !validIdentity(c.Identity) || c.Identity.UserID != c.User.ID || c.User.PasswordHash != "" {
		return batch.Refuse(state.CodeInvalid)
	}
	if b.Has(record.IdentityKey(c.Identity.Provider, c.Identity.Subject)) {
		return batch.Refuse(state.CodeIdentityTaken)
	}
	var holder *state.User
	if c.TakeEmailFrom != "" && validName(c.User.Email) && b.Level() >= verifiedOwnersLevel {
		holder = emailHolder(b, c.User.Email)
		if holder != nil && (holder.ID != c.TakeEmailFrom || !mayLoseEmail(b, holder) || holder.OwnsEmail(identitiesOf(b, holder.ID))) {
			holder = nil
		}
	}
	result := registerTaking(b, state.RegisterUser{User: c.User, Organization: c.Organization, Session: c.Session, Audit: c.Audit}, holder)
	if result.Refused == "" {
		PutIdentity(b, c.Identity)
		if holder != nil {
			batch.Audit(b, c.Taken)
		}
	}
	return result
}

func identitiesOf(b *batch.Batch, user string) (identities []state.Identity) {
	prefix := record.UserIdentity.Pair(user, "")
	for _, r := range b.Scan(prefix, prefix, record.MaxIdentities) {
		if i := batch.Load[state.Identity](b, record.Identity.Key(string(r.Key[len(prefix):]))); i != nil {
			identities = append(identities, *i)
		}
	}
	return identities
}

// keepVerified notes that a provider has verified a user's address, if that is known by an identity that is about to go.
func keepVerified(b *batch.Batch, identity []byte) {
	i := batch.Load[state.Identity](b, identity)
	if i == nil || i.Email == "" || b.Level() < verifiedOwnersLevel {
		return
	}
	if user := batch.Load[state.User](b, record.User.Key(i.UserID)); user != nil && user.Email == i.Email && !user.EmailFromProvider {
		user.EmailFromProvider = true
		b.Store(record.User.Key(user.ID), user)
	}
}

func signInByIdentity(b *batch.Batch, c state.SignInByIdentity) state.Result {
	if !batch.ValidID(c.Provider) || !validSession(c.Session) {
		return batch.Refuse(state.CodeInvalid)
	}
	if len(c.Once.Hash) > 0 {
		if code := takeOnce(b, c.Once, c.Session.ID); code != "" {
			return batch.Refuse(code)
		}
	}
	identity := batch.Load[state.Identity](b, record.IdentityKey(c.Provider, c.Subject))
	switch {
	case identity == nil:
		return batch.Refuse(state.CodeNotFound)
	case identity.UserID != c.Session.UserID:
		return batch.Refuse(state.CodeConflict)
	case activeUser(b, identity.UserID) == nil:
		return batch.Refuse(state.CodeForbidden)
	}
	return createSession(b, state.CreateSession{Session: c.Session, MaxSessions: c.MaxSessions, Audit: c.Audit})
}

func endExchanged(b *batch.Batch, c state.EndExchanged) state.Result {
	if len(c.Hash) != record.HashSize {
		return batch.Refuse(state.CodeInvalid)
	}
	once := batch.Load[state.OnceRecord](b, record.Once.Key(string(c.Hash)))
	if once == nil || once.SessionID == "" {
		return state.Result{}
	}
	s := batch.Load[state.Session](b, record.Session.Key(once.SessionID))
	if s == nil || s.UserID != c.UserID || s.EndedAt != 0 {
		return state.Result{}
	}
	endOne(b, s, c.At, c.Reason)
	batch.Audit(b, c.Audit)
	return state.Result{Count: 1}
}

func keepIssuers(b *batch.Batch, c state.RecordIssuers) state.Result {
	if b.Has(record.AtIssuers) {
		return batch.Refuse(state.CodeConflict)
	}
	b.Store(record.AtIssuers, c.Issuers)
	return state.Result{}
}

// issuerOf is the issuer of an identity, "" if that is not known yet.
func issuerOf(b *batch.Batch, i *state.Identity) string {
	if i.Issuer != "" {
		return i.Issuer
	}
	if known := batch.Load[state.ProviderIssuers](b, record.AtIssuers); known != nil {
		return known.Of(i.Provider)
	}
	return ""
}

func linkIdentity(b *batch.Batch, c state.LinkIdentity) state.Result {
	i := c.Identity
	if !validIdentity(i) {
		return batch.Refuse(state.CodeInvalid)
	}
	s := batch.Load[state.Session](b, record.Session.Key(c.SessionID))
	if s == nil || s.UserID != i.UserID || s.EndedAt != 0 || s.ExpiresAt <= c.At || activeUser(b, i.UserID) == nil {
		return batch.Refuse(state.CodeSessionEnded)
	}
	return addIdentity(b, i, c.Audit)
}

// addIdentity links a valid identity. The caller has checked that the account's owner asks for it.
func addIdentity(b *batch.Batch, i state.Identity, events []state.AuditEvent) state.Result {
	if taken := batch.Load[state.Identity](b, record.IdentityKey(i.Provider, i.Subject)); taken != nil {
		switch {
		case taken.UserID != i.UserID:
			return batch.Refuse(state.CodeIdentityTaken)
		case i.Issuer == "" || issuerOf(b, taken) == i.Issuer:
			return state.Result{}
		}
		keepVerified(b, record.IdentityKey(i.Provider, i.Subject))
		b.Store(record.IdentityKey(i.Provider, i.Subject), i)
		b.Touch(state.OnAccount(i.UserID))
		batch.Audit(b, events)
		return state.Result{Count: 1}
	}
	prefix := record.UserIdentity.Pair(i.UserID, "")
	if subjectOf(b, i.UserID, i.Provider) != "" || len(b.Scan(prefix, prefix, record.MaxIdentities)) >= record.MaxIdentities {
		return batch.Refuse(state.CodeConflict)
	}
	PutIdentity(b, i)
	b.Touch(state.OnAccount(i.UserID)) // it may have verified the user's address
	batch.Audit(b, events)
	return state.Result{Count: 1}
}

// unlinkIdentity needs only the provider's name, because a user has at most one identity per provider. It checks for the last
// way to sign in here, so that two concurrent requests cannot remove both.
func unlinkIdentity(b *batch.Batch, c state.UnlinkIdentity) state.Result {
	if !batch.ValidID(c.UserID) || !batch.ValidID(c.Provider) {
		return batch.Refuse(state.CodeInvalid)
	}
	user, subject := activeUser(b, c.UserID), subjectOf(b, c.UserID, c.Provider)
	if user == nil || subject == "" {
		return batch.Refuse(state.CodeNotFound)
	}
	if user.PasswordHash == "" {
		prefix := record.UserIdentity.Pair(user.ID, "")
		if len(b.Scan(prefix, prefix, 2)) < 2 {
			return batch.Refuse(state.CodeLastSignIn)
		}
	}
	keepVerified(b, record.IdentityKey(c.Provider, subject))
	b.Delete(record.IdentityKey(c.Provider, subject))
	b.Delete(record.UserIdentityKey(user.ID, c.Provider, subject))
	b.Touch(state.OnAccount(user.ID))
	batch.Audit(b, c.Audit)
	return state.Result{Count: 1}
}
