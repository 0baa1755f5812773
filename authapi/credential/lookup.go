package credential

import (
	"crypto/subtle"
	"errors"
	"net/http"
	"strings"
	"time"
	"unicode"

	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Entry is what is known of one good credential. It must not be changed. The entry of an API key may lie in a [Buffer].
type Entry struct {
	Hash      [32]byte // SHA-256 of the credential as sent
	live      uint64   // policy.Settings.Seq of the settings that it was looked up with
	Epoch     uint64   // replica.State.Epoch() from before anything was read for it
	ValidTo   int64    // Unix milliseconds, exclusive; math.MaxInt64 for never
	Principal *Principal
	Role      string     // JWT: in the organization of the principal
	Scopes    string     // joined by spaces, before scopes.self_service narrows them
	Names     *UserNames // JWT: nil unless names are sent to applications
	Payer     policy.Payer
	key       packedKey // of a key or a key's token
	madeFrom  *[32]byte // of a key's token: the SHA-256 of the key

	ownerDisabled bool // or the organization of a key or of another issuer's token; see CheckHolder
	Personal      bool // JWT: the session is for the user's personal organization
	// Lacks is what a session needs first. CheckUse refuses the credential unless it is NoRequirement.
	Lacks Requirement
}

// CountedScopes returns the scopes that the credential has at rules and checks. For a session, they follow from its role.
// The caller must not change them.
func (e *Entry) CountedScopes(set *policy.Settings) []string {
	return set.CountedScopes(e.Principal.SelfService, e.StatedScopes(set))
}

// StatedScopes is CountedScopes before scopes.self_service narrows them. It allocates only for a session.
func (e *Entry) StatedScopes(set *policy.Settings) []string {
	switch p := e.Principal; {
	case p.Foreign != nil:
		return p.Foreign.Scopes
	case p.Method == MethodJWT:
		return set.ScopesOfRole(e.Role)
	default:
		return p.Scopes
	}
}

// ErrUnknown means that this node's state does not have the credential. Another node may just have made it.
var ErrUnknown = errors.New("unknown credential")

// Invalid returns the 401 for an invalid credential.
func Invalid(detail string) *web.Problem {
	p := web.NewProblem(http.StatusUnauthorized, "invalid_credential", detail)
	p.Challenge = web.ChallengeInvalid
	return p
}

// ExpiredToken reports whether p refuses a genuine token because it has expired. Such a request spends no limit, because clients
// refresh a token only after a 401.
func ExpiredToken(p *web.Problem) bool {
	about := p.Concern()
	return about != nil && about.Why == replica.WhyExpired && about.Kind != replica.KindKey
}

// failedKey is Invalid for a key that is known, and has this counted owner. why is for the audit log of its organization.
func failedKey(k *state.APIKey, owner, detail, why string) *web.Problem {
	return Invalid(detail).Concerning(k.OrganizationID, replica.KindKey, k.ID, why).OfKey(owner, k.Env())
}

func replacedKey(k *state.APIKey, owner string) *web.Problem {
	return failedKey(k, owner, "the API key has been replaced", replica.WhyReplaced)
}

// failedSession is Invalid for a genuine token of a session that has ended.
func failedSession(cl *Claims) *web.Problem {
	return Invalid("the session has ended").Concerning(cl.OrganizationID, replica.KindSession, cl.SessionID, replica.WhySessionEnded)
}

// Lookup checks a credential against this node's state, without catching up. keyOnly says that it came where only an API key
// belongs. Errors: ErrUnknown; a *web.Problem if the credential is invalid; the state's.
//
// It never waits. After issuer.ErrMustAsk, continue with AskIssuer or Renew.
func (s *Store) Lookup(set *policy.Settings, raw []byte, hash [32]byte, keyOnly bool, now time.Time) (*Entry, error) {
	epoch := s.state.Epoch()
	var cred *Entry
	id, err := s.Identify(raw, hash, now)
	switch {
	case err != nil:
	case id.Kind == KindKey:
		cred, err = s.keyEntry(set, id.Key, hash, now.UnixMilli())
	case keyOnly:
		err = s.unknownKey(raw)
	case id.Kind == KindAccess:
		cred, err = s.lookupToken(set, raw, now)
	case id.Kind == KindForeign:
		cred, err = s.foreignEntry(set, id.Foreign, id.Failure, now)
	case id.Kind == KindRefresh:
		err = invalidToken()
	default:
		err = id.Failure
	}
	if err != nil {
		return nil, err
	}
	cred.Hash, cred.live, cred.Epoch = hash, set.Seq(), epoch
	return cred, nil
}

// Never is the ValidTo of a credential that does not expire.
const Never = int64(1<<63 - 1)

// LookupKey reads the API key with this hash from the state, without the cache. Errors: ErrUnknown; a *web.Problem if the key
// has ended; the state's.
func (s *Store) LookupKey(set *policy.Settings, hash [32]byte, nowMillis int64) (*Entry, error) {
	epoch := s.state.Epoch()
	auth, err := s.state.KeyAuth(hash)
	if err != nil {
		return nil, err
	}
	if auth == nil {
		return nil, ErrUnknown
	}
	cred, err := s.keyEntry(set, auth, hash, nowMillis)
	if err == nil {
		cred.Epoch = epoch
	}
	return cred, err
}

// keyEntry is LookupKey for a key that has been read.
func (s *Store) keyEntry(set *policy.Settings, auth *state.KeyAuth, hash [32]byte, nowMillis int64) (*Entry, error) {
	k, owner := &auth.Key, set.CountedOwner(auth.Organization, auth.Key.Owner)
	validTo, keyState := Never, auth.Resolve(nowMillis)
	switch {
	case keyState == state.KeyRevoked:
		return nil, failedKey(k, owner, "the API key has been revoked", replica.WhyRevoked)
	case keyState == state.KeyExpired:
		return nil, failedKey(k, owner, "the API key has expired", replica.WhyExpired)
	case subtle.ConstantTimeCompare(hash[:], k.Hash) == 1:
	case subtle.ConstantTimeCompare(hash[:], k.PreviousHash) == 1:
		if k.PreviousUntil <= nowMillis {
			return nil, replacedKey(k, owner)
		}
		validTo = k.PreviousUntil
	default:
		return nil, ErrUnknown
	}
	if k.ExpiresAt != 0 {
		validTo = min(validTo, k.ExpiresAt)
	}
	suspended := k.DisabledBy == state.ByOwner || k.DisabledBy == state.ByDisabledOrganization // Entry.CheckUse refuses it, with a 403
	if keyState == state.KeyDisabled && !suspended {
		return nil, failedKey(k, owner, "the API key is disabled", replica.WhyDisabled)
	}
	fields, err := s.fieldsOf(&auth.Key)
	if err != nil {
		return nil, err
	}
	tenant := policy.TenantOf(s.limits, auth.Organization.Tenant())
	return packKey(auth, &hash, validTo, tenant, fields).unpack(new(Buffer), set), nil
}

// lookupToken verifies an access token and reads its session from the state. Errors: ErrUnknown; a *web.Problem if the token is
// invalid or has ended; the state's.
func (s *Store) lookupToken(set *policy.Settings, raw []byte, now time.Time) (*Entry, error) {
	cl, err := s.tokens.Verify(raw, now)
	switch {
	case err == nil:
	case errors.Is(err, ErrUnknownKey):
		return nil, ErrUnknown
	case errors.Is(err, ErrTokenExpired):
		return nil, Invalid("the token has expired").Because(replica.WhyExpired)
	case errors.Is(err, ErrTokenInvalid):
		return nil, invalidToken()
	default:
		return nil, err
	}
	signedTo, err := s.tokens.verifiedUntil(raw)
	if err != nil {
		return nil, err
	}
	lookup := s.lookupSession
	if cl.Key != nil {
		lookup = s.lookupKeyToken
	}
	cred, err := lookup(set, &cl, now)
	if err == nil {
		cred.ValidTo = min(cred.ValidTo, signedTo)
	}
	return cred, err
}

// lookupSession is lookupToken for the verified claims of a user's token.
func (s *Store) lookupSession(set *policy.Settings, cl *Claims, now time.Time) (*Entry, error) {
	auth, err := s.state.TokenAuth(cl.SessionID, cl.UserID, cl.OrganizationID)
	if err != nil {
		return nil, err
	}
	if auth == nil {
		return nil, ErrUnknown
	}
	session, org := &auth.Session, auth.OrganizationID
	expires := s.cfg.Auth.SessionExpiry(session)
	if session.EndedAt != 0 || session.UserID != cl.UserID || expires <= now.UnixMilli() || !auth.UserActive {
		return nil, failedSession(cl)
	}
	// Keep the claims' strings: the session's strings would keep its whole record in memory.
	cred := &Entry{
		ValidTo:  min(cl.ExpiresAt, expires),
		Role:     auth.Role,
		Personal: !auth.Chosen,
		Principal: &Principal{
			Method: MethodJWT, UserID: cl.UserID, SessionID: cl.SessionID, OrganizationID: org, ExpiresAt: cl.ExpiresAt, TokenID: cl.TokenID,
		},
	}
	if s.cfg.Auth.RequireVerifiedEmail || s.cfg.Auth.RequireSecondFactor { // a change of either touches state.OnAccount
		user, err := s.state.User(cl.UserID)
		if err != nil {
			return nil, err
		}
		if user == nil {
			return nil, failedSession(cl)
		}
		cred.Lacks = s.Lacks(user)
	}
	if auth.OrganizationDisabled { // a change touches state.OnAccount of each member
		cred.Lacks |= EnabledOrganization
	}
	if cred.Names, err = s.namesOf(cl.UserID); err != nil {
		return nil, err
	}
	if cred.Payer, err = s.sessionPayer(set, cl, auth); err != nil {
		return nil, err
	}
	cred.Principal.SelfService = cred.Payer.IsSelfService()
	return cred, nil
}

// UserNames are the names of a token's user for the identity headers. A name that is not sent is "".
type UserNames struct{ Username, Email string }

// namesOf reads a user's names, or returns nil if none are sent to applications. They are part of state.OnAccount.
func (s *Store) namesOf(userID string) (*UserNames, error) {
	if s.cfg.HTTP.Identity.Username == "" && s.cfg.HTTP.Identity.Email == "" {
		return nil, nil
	}
	user, err := s.state.User(userID)
	if err != nil || user == nil {
		return nil, err
	}
	names := &UserNames{Username: headerText(user.Username)}
	if s.cfg.HTTP.Identity.Email == "" {
		return names, nil
	}
	if user.EmailVerified {
		names.Email = headerText(user.Email)
		return names, nil
	}
	identities, err := s.state.IdentitiesOf(userID)
	if err != nil {
		return nil, err
	}
	for i := range identities { // which have an address only if the provider has verified it
		email, ok := web.NormalEmail(identities[i].Email)
		if own, same := web.NormalEmail(user.Email); ok && same && email == own {
			names.Email = headerText(email)
		}
	}
	return names, nil
}

// headerText returns text as a header's value, "" for one that has a control character.
func headerText(text string) string {
	if strings.ContainsFunc(text, unicode.IsControl) {
		return ""
	}
	return strings.Clone(text) // text may share its memory with a whole record
}
