package authapi

import (
	"crypto/subtle"
	"errors"
	"net/http"
	"strings"
	"time"
	"unicode"

	"sluice/authapi/cluster"
	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// credential is what is known of one good credential: an entry of the cache. It is immutable.
type credential struct {
	hash      [32]byte // SHA-256 of the credential as sent
	live      uint64   // policy.Set.Seq of the settings that it was looked up with
	epoch     uint64   // State.Epoch() from before anything was read for it
	validTo   int64    // Unix milliseconds, exclusive; math.MaxInt64 for never
	principal *Principal
	role      string     // JWT: in the organization of the principal
	scopes    string     // joined by spaces, as X-Auth-Scopes shows them
	names     *userNames // JWT, if applications are told any
	payer     policy.Payer
}

// errUnknownCredential: well-formed, but this node's state does not know it.
var errUnknownCredential = errors.New("unknown credential")

// failed is the 401 for a credential that is present and not good.
func failed(detail string) *Problem {
	p := web.NewProblem(http.StatusUnauthorized, "invalid_credential", detail)
	p.Challenge = web.ChallengeInvalid
	return p
}

// failedKey is failed for a key that is known; why is for the audit log of its organization.
func failedKey(k *state.APIKey, detail, why string) *Problem {
	return failed(detail).Concerning(k.OrganizationID, cluster.KindKey, k.ID, why)
}

// failedSession is failed for a genuine token of a session that has ended.
func failedSession(cl *claims) *Problem {
	return failed("the session has ended").Concerning(cl.OrganizationID, cluster.KindSession, cl.SessionID, cluster.WhySessionEnded)
}

// remembered is what the cache knows of a credential, nil where it has to be looked up.
func (s *credentialStore) remembered(hash *[32]byte, live uint64, now time.Time) *credential {
	if s.cfg.NoCredentialCache {
		return nil
	}
	return s.cache.get(hash, live, s.state.Epoch(), now.UnixMilli())
}

// lookup checks a credential against this node's state as it is. Errors: a *Problem where it is known and not good,
// errUnknownCredential, or the store's.
func (s *credentialStore) lookup(lv *policy.Set, raw []byte, hash [32]byte, key bool, now time.Time) (*credential, error) {
	epoch := s.state.Epoch()
	var cred *credential
	var err error
	if key {
		cred, err = s.lookupKey(lv, hash, now.UnixMilli())
	} else {
		cred, err = s.lookupToken(lv, raw, now)
	}
	if err != nil {
		return nil, err
	}
	cred.hash, cred.live, cred.epoch = hash, lv.Seq(), epoch
	return cred, nil
}

const never = int64(1<<63 - 1)

func (s *credentialStore) lookupKey(lv *policy.Set, hash [32]byte, nowMillis int64) (*credential, error) {
	auth, err := s.state.KeyAuth(hash)
	if err != nil {
		return nil, err
	}
	if auth == nil {
		return nil, errUnknownCredential
	}
	k, org := &auth.Key, auth.Organization
	validTo := never
	switch {
	case k.RevokedAt != 0:
		return nil, failedKey(k, "the API key has been revoked", cluster.WhyRevoked)
	case k.ExpiresAt != 0 && k.ExpiresAt <= nowMillis:
		return nil, failedKey(k, "the API key has expired", cluster.WhyExpired)
	case subtle.ConstantTimeCompare(hash[:], k.Hash) == 1:
	case subtle.ConstantTimeCompare(hash[:], k.PreviousHash) == 1:
		if k.PreviousUntil <= nowMillis {
			return nil, failedKey(k, "the API key has been replaced", cluster.WhyReplaced)
		}
		validTo = k.PreviousUntil
	default:
		return nil, errUnknownCredential
	}
	if k.ExpiresAt != 0 {
		validTo = min(validTo, k.ExpiresAt)
	}
	switch {
	case org == nil || org.DeletedAt != 0:
		return nil, failedKey(k, "the API key has been revoked", cluster.WhyRevoked)
	case auth.Disabled:
		return nil, failedKey(k, "the API key is disabled", cluster.WhyDisabled)
	}
	cred := keyCredential(k)
	cred.validTo = validTo
	cred.payer = lv.KeyPayer(s.limits, cred.principal.KeyID, k, org)
	return cred, nil
}

// keyCredential is what a key's record says. All its text is in one piece, and the record, of which the rest is not needed,
// is not kept by it.
func keyCredential(k *state.APIKey) *credential {
	size := len(k.ID) + len(k.OrganizationID)
	for _, scope := range k.Scopes {
		size += len(scope) + 1
	}
	var text strings.Builder
	text.Grow(size)
	text.WriteString(k.ID)
	text.WriteString(k.OrganizationID)
	for i, scope := range k.Scopes {
		if i > 0 {
			text.WriteByte(' ')
		}
		text.WriteString(scope)
	}
	rest := text.String()
	next := func(n int) (part string) {
		part, rest = rest[:n], rest[n:]
		return part
	}
	made := &struct { // in one allocation
		credential credential
		principal  Principal
	}{}
	made.principal = Principal{Method: MethodAPIKey, KeyID: next(len(k.ID)), OrganizationID: next(len(k.OrganizationID)), ExpiresAt: k.ExpiresAt}
	made.credential.principal, made.credential.scopes = &made.principal, rest
	scopes := make([]string, len(k.Scopes))
	for i, scope := range k.Scopes {
		if i > 0 {
			next(1)
		}
		scopes[i] = next(len(scope))
	}
	made.principal.Scopes = scopes
	return &made.credential
}

func (s *credentialStore) lookupToken(lv *policy.Set, raw []byte, now time.Time) (*credential, error) {
	cl, err := s.tokens.verify(raw, now)
	switch {
	case err == nil:
	case errors.Is(err, errUnknownKey):
		return nil, errUnknownCredential
	case errors.Is(err, errTokenExpired):
		return nil, failed("the token has expired").Because(cluster.WhyExpired)
	case errors.Is(err, errTokenInvalid):
		return nil, failed("the token is not valid").Because(cluster.WhyInvalid)
	default:
		return nil, err
	}
	auth, err := s.state.TokenAuth(cl.SessionID, cl.UserID, cl.OrganizationID)
	if err != nil {
		return nil, err
	}
	if auth == nil {
		return nil, errUnknownCredential
	}
	session, org := &auth.Session, auth.OrganizationID
	if session.EndedAt != 0 || session.UserID != cl.UserID || session.ExpiresAt <= now.UnixMilli() || !auth.UserActive {
		return nil, failedSession(&cl)
	}
	// What is kept are the claims' strings: the session's would keep all of its record.
	cred := &credential{
		validTo: min(cl.ExpiresAt, session.ExpiresAt),
		role:    auth.Role,
		principal: &Principal{
			Method: MethodJWT, UserID: cl.UserID, SessionID: cl.SessionID, OrganizationID: org, ExpiresAt: cl.ExpiresAt, TokenID: cl.TokenID,
		},
	}
	if cred.names, err = s.namesOf(cl.UserID); err != nil {
		return nil, err
	}
	if cred.payer, err = lv.UserPayer(s.limits, s.state, cl.UserID, org); err != nil {
		return nil, err
	}
	return cred, nil
}

// userNames are what applications may call a token's user. "" stands for what they are not told.
type userNames struct{ username, email string }

// namesOf reads what applications are told of a user, nil if that is nothing. What changes it raises the epoch.
func (s *credentialStore) namesOf(userID string) (*userNames, error) {
	if !s.cfg.WithUsername && !s.cfg.WithEmail {
		return nil, nil
	}
	user, err := s.state.User(userID)
	if err != nil || user == nil {
		return nil, err
	}
	names := &userNames{username: headerText(user.Username)}
	if !s.cfg.WithEmail {
		return names, nil
	}
	identities, err := s.state.IdentitiesOf(userID)
	if err != nil {
		return nil, err
	}
	for i := range identities { // which have an address only if the provider has verified it
		email, ok := web.NormalEmail(identities[i].Email)
		if own, same := web.NormalEmail(user.Email); ok && same && email == own {
			names.email = headerText(email)
		}
	}
	return names, nil
}

// headerText returns text as a header's value, "" for one that has a control character.
func headerText(text string) string {
	if strings.ContainsFunc(text, unicode.IsControl) {
		return ""
	}
	return strings.Clone(text) // which may be a part of a whole record's
}
