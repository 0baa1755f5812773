package rules

import (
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
func takeOnce(b *Batch, once state.Once, session string) string {
	switch {
	case len(once.Hash) != record.HashSize || len(once.Kind) > maxReason || once.ExpiresAt-b.at.Time > maxOnceAhead:
		return state.CodeInvalid
	case once.ExpiresAt+onceMargin <= b.at.Time:
		return state.CodeAlreadyUsed // what was used by then may be forgotten
	}
	key := record.Once.Key(string(once.Hash))
	if b.has(key) {
		return state.CodeAlreadyUsed
	}
	forgetOnce(b)
	used := state.OnceRecord{Kind: once.Kind, ExpiresAt: once.ExpiresAt}
	if b.level() >= 3 {
		used.SessionID = session
	}
	b.store(key, used)
	b.put(record.OnceEnd.Timed(once.ExpiresAt, string(once.Hash)), nil)
	return ""
}

// forgetOnce drops what is over for long.
func forgetOnce(b *Batch) {
	prefix := record.OnceEnd.Prefix()
	for _, r := range b.scan(prefix, prefix, onceStep) {
		if record.TimeOf(r.key[1:])+onceMargin > b.at.Time {
			return
		}
		b.delete(r.key)
		b.delete(record.Once.Key(string(r.key[9:])))
	}
}

func useOnce(b *Batch, c state.UseOnce) state.Result {
	if code := takeOnce(b, c.Once, ""); code != "" {
		return refuse(code)
	}
	audit(b, c.Audit)
	return state.Result{}
}

func validIdentity(i state.Identity) bool {
	return validID(i.Provider) && i.Subject != "" && len(i.Subject) <= maxSubject && validID(i.UserID) && len(i.Email) <= maxName
}

// PutIdentity stores an identity with its index entry. It checks nothing.
func PutIdentity(b *Batch, i state.Identity) {
	b.store(record.IdentityKey(i.Provider, i.Subject), i)
	b.put(record.UserIdentityKey(i.UserID, i.Provider, i.Subject), nil)
}

// subjectOf returns the subject of a user's identity at a provider, or "".
func subjectOf(b *Batch, user, provider string) string {
	prefix := record.UserIdentityKey(user, provider, "")
	records := b.scan(prefix, prefix, 1)
	if len(records) == 0 {
		return ""
	}
	return string(records[0].key[len(prefix):])
}

func registerIdentity(b *Batch, c state.RegisterIdentity) state.Result {
	if !validIdentity(c.Identity) || c.Identity.UserID != c.User.ID || c.User.PasswordHash != "" {
		return refuse(state.CodeInvalid)
	}
	if b.has(record.IdentityKey(c.Identity.Provider, c.Identity.Subject)) {
		return refuse(state.CodeIdentityTaken)
	}
	var holder *state.User
	if c.TakeEmailFrom != "" && b.level() >= 3 {
		holder = activeUser(b, c.TakeEmailFrom)
		if holder != nil && (holder.Email != c.User.Email || emailVerified(b, holder)) {
			holder = nil
		}
	}
	result := registerTaking(b, state.RegisterUser{User: c.User, Organization: c.Organization, Session: c.Session, Audit: c.Audit}, holder)
	if result.Refused == "" {
		PutIdentity(b, c.Identity)
		if holder != nil {
			audit(b, c.Taken)
		}
	}
	return result
}

// emailVerified reports whether a provider has ever verified a user's address.
func emailVerified(b *Batch, user *state.User) bool {
	if user.EmailVerified {
		return true
	}
	prefix := record.UserIdentity.Pair(user.ID, "")
	for _, r := range b.scan(prefix, prefix, record.MaxIdentities) {
		if i := load[state.Identity](b, record.Identity.Key(string(r.key[len(prefix):]))); i != nil && i.Email == user.Email {
			return true
		}
	}
	return false
}

// keepVerified notes that a provider has verified a user's address, if that is known by an identity that is about to go.
func keepVerified(b *Batch, identity []byte) {
	i := load[state.Identity](b, identity)
	if i == nil || i.Email == "" || b.level() < 3 {
		return
	}
	if user := load[state.User](b, record.User.Key(i.UserID)); user != nil && user.Email == i.Email && !user.EmailVerified {
		user.EmailVerified = true
		b.store(record.User.Key(user.ID), user)
	}
}

func signInByIdentity(b *Batch, c state.SignInByIdentity) state.Result {
	if !validID(c.Provider) || !validSession(c.Session) {
		return refuse(state.CodeInvalid)
	}
	if len(c.Once.Hash) > 0 {
		if code := takeOnce(b, c.Once, c.Session.ID); code != "" {
			return refuse(code)
		}
	}
	identity := load[state.Identity](b, record.IdentityKey(c.Provider, c.Subject))
	switch {
	case identity == nil:
		return refuse(state.CodeNotFound)
	case identity.UserID != c.Session.UserID:
		return refuse(state.CodeConflict)
	case activeUser(b, identity.UserID) == nil:
		return refuse(state.CodeForbidden)
	}
	return createSession(b, state.CreateSession{Session: c.Session, MaxSessions: c.MaxSessions, Audit: c.Audit})
}

func endExchanged(b *Batch, c state.EndExchanged) state.Result {
	if len(c.Hash) != record.HashSize {
		return refuse(state.CodeInvalid)
	}
	once := load[state.OnceRecord](b, record.Once.Key(string(c.Hash)))
	if once == nil || once.SessionID == "" {
		return state.Result{}
	}
	s := load[state.Session](b, record.Session.Key(once.SessionID))
	if s == nil || s.UserID != c.UserID || s.EndedAt != 0 {
		return state.Result{}
	}
	endOne(b, s, c.At, c.Reason)
	audit(b, c.Audit)
	return state.Result{Count: 1}
}

func keepIssuers(b *Batch, c state.RecordIssuers) state.Result {
	if b.has(record.AtIssuers) {
		return refuse(state.CodeConflict)
	}
	b.store(record.AtIssuers, c.Issuers)
	return state.Result{}
}

// issuerOf is the issuer of an identity, "" if that is not known yet.
func issuerOf(b *Batch, i *state.Identity) string {
	if i.Issuer != "" {
		return i.Issuer
	}
	if known := load[state.ProviderIssuers](b, record.AtIssuers); known != nil {
		return known.Of(i.Provider)
	}
	return ""
}

func linkIdentity(b *Batch, c state.LinkIdentity) state.Result {
	i := c.Identity
	if !validIdentity(i) {
		return refuse(state.CodeInvalid)
	}
	s := load[state.Session](b, record.Session.Key(c.SessionID))
	if s == nil || s.UserID != i.UserID || s.EndedAt != 0 || s.ExpiresAt <= c.At || activeUser(b, i.UserID) == nil {
		return refuse(state.CodeSessionEnded)
	}
	if taken := load[state.Identity](b, record.IdentityKey(i.Provider, i.Subject)); taken != nil {
		switch {
		case taken.UserID != i.UserID:
			return refuse(state.CodeIdentityTaken)
		case i.Issuer == "" || issuerOf(b, taken) == i.Issuer:
			return state.Result{}
		}
		keepVerified(b, record.IdentityKey(i.Provider, i.Subject))
		b.store(record.IdentityKey(i.Provider, i.Subject), i)
		b.touch(state.OnAccount(i.UserID))
		audit(b, c.Audit)
		return state.Result{Count: 1}
	}
	prefix := record.UserIdentity.Pair(i.UserID, "")
	if subjectOf(b, i.UserID, i.Provider) != "" || len(b.scan(prefix, prefix, record.MaxIdentities)) >= record.MaxIdentities {
		return refuse(state.CodeConflict)
	}
	PutIdentity(b, i)
	b.touch(state.OnAccount(i.UserID)) // it may have verified the user's address
	audit(b, c.Audit)
	return state.Result{Count: 1}
}

// unlinkIdentity needs only the provider's name, because a user has at most one identity per provider. It checks for the last
// way to sign in here, so that two concurrent requests cannot remove both.
func unlinkIdentity(b *Batch, c state.UnlinkIdentity) state.Result {
	if !validID(c.UserID) || !validID(c.Provider) {
		return refuse(state.CodeInvalid)
	}
	user, subject := activeUser(b, c.UserID), subjectOf(b, c.UserID, c.Provider)
	if user == nil || subject == "" {
		return refuse(state.CodeNotFound)
	}
	if user.PasswordHash == "" {
		prefix := record.UserIdentity.Pair(user.ID, "")
		if len(b.scan(prefix, prefix, 2)) < 2 {
			return refuse(state.CodeLastSignIn)
		}
	}
	keepVerified(b, record.IdentityKey(c.Provider, subject))
	b.delete(record.IdentityKey(c.Provider, subject))
	b.delete(record.UserIdentityKey(user.ID, c.Provider, subject))
	b.touch(state.OnAccount(user.ID))
	audit(b, c.Audit)
	return state.Result{Count: 1}
}
