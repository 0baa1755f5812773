package credential

import (
	"slices"
	"time"

	"sluice/authapi/policy"
	"sluice/raftfsm/state"
)

// Bearer is whom a valid token has stood for. It lets an answer that outlasts the token still end with the token's session, key or
// subject. It must never admit a request.
type Bearer struct {
	principal Principal
	madeFrom  *[32]byte // as in Entry
}

// BearerOf returns the Bearer of an entry that is a token.
func BearerOf(token *Entry) *Bearer {
	b := &Bearer{principal: *token.Principal, madeFrom: token.madeFrom}
	b.principal.Scopes = slices.Clone(b.principal.Scopes)
	return b
}

// Expired reports whether the token has expired. It returns false if b is nil.
func (b *Bearer) Expired(now time.Time) bool {
	if b == nil || b.principal.ExpiresAt == 0 {
		return false
	}
	return b.principal.ExpiresAt <= now.UnixMilli()
}

// LookupBearer is Lookup for a token that was valid earlier. It ignores the token's signature and expiry.
func (s *Store) LookupBearer(set *policy.Settings, b *Bearer, now time.Time) (*Entry, error) {
	p := &b.principal
	switch {
	case p.Foreign != nil:
		if !s.issuers.Has(p.Foreign.Issuer) {
			return nil, invalidToken()
		}
		cred, err := s.foreignEntry(set, p.Foreign, nil, now)
		if err == nil {
			cred.ValidTo = Never
		}
		return cred, err
	case b.madeFrom != nil:
		cred, err := s.LookupKey(set, *b.madeFrom, now.UnixMilli())
		if err == nil {
			cred.Principal.Scopes = state.ScopesWithin(p.Scopes, cred.Principal.Scopes)
		}
		return cred, err
	}
	claims := Claims{UserID: p.UserID, SessionID: p.SessionID, OrganizationID: p.OrganizationID, TokenID: p.TokenID, ExpiresAt: Never}
	return s.lookupSession(set, &claims, now)
}
