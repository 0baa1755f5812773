package account

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

const scopeIntrospect = "tokens:introspect"

// anyOrganization replaces the caller's organization if the caller may ask about all of them. The answer then names the token's own.
const anyOrganization = "*"

// Kinds of tokens. The first two are also hints in RFC 7009.
const (
	tokenAccess  = "access_token"
	tokenRefresh = "refresh_token"
	tokenKey     = "api_key"
)

// sentToken returns the token of an introspection or revocation request. It ignores the hint, even an unknown one, because the
// token itself shows its kind (RFC 7009, section 2.1).
func sentToken(c *edge.Call) (string, error) {
	if err := c.CheckClient(); err != nil {
		return "", err
	}
	form, err := c.DecodeForm()
	if err != nil {
		return "", err
	}
	token := form["token"]
	if token == "" {
		p := web.InvalidForm("the form has no token")
		p.Errors = []web.FieldError{{Field: "token", Detail: "is required"}}
		return "", p
	}
	return token, nil
}

// introspection is the answer of RFC 7662, section 2.2, for a token that is active. Times are in Unix seconds.
type introspection struct {
	Active    bool   `json:"active"`
	Scope     string `json:"scope,omitempty"`
	ClientID  string `json:"client_id,omitempty"`
	Username  string `json:"username,omitempty"`
	TokenType string `json:"token_type,omitempty"`
	Expires   int64  `json:"exp,omitempty"`
	Issued    int64  `json:"iat,omitempty"`
	Subject   string `json:"sub,omitempty"`
	Audience  string `json:"aud,omitempty"`
	Issuer    string `json:"iss,omitempty"`
	ID        string `json:"jti,omitempty"`

	// Sluice's extensions.
	OrganizationID string `json:"organization_id,omitempty"`
	Role           string `json:"role,omitempty"`
	SessionID      string `json:"sid,omitempty"`
	Environment    string `json:"environment,omitempty"`

	// Of a key or its token. Only the caller knows the client's address, so it has to check the networks.
	Owner           string          `json:"owner,omitempty"`
	Metadata        json.RawMessage `json:"metadata,omitempty"`
	AllowedNetworks []netip.Prefix  `json:"allowed_networks,omitempty"`

	storedOwner string // decides whether a caller with an owner may see the token
}

// withKeyFields adds the fields of the credential's key to in, which may be nil.
func (s *Service) withKeyFields(in *introspection, cred *credential.Entry, now time.Time) (_ *introspection, err error) {
	if in != nil {
		in.Owner, in.storedOwner = cred.Principal.CountedOwner(), cred.Principal.Owner
		in.Environment, in.AllowedNetworks = cred.Principal.Environment, cred.Networks()
		in.Metadata, err = s.cfg.Credentials.Metadata(cred, now)
	}
	return in, err
}

// inactive is the whole answer for a token that is not active or belongs to another organization.
var inactive = []byte(`{"active":false}`)

// handleIntrospect describes a key of the caller's organization, or a member's token with the role and scopes that the member
// has there (RFC 7662). With scopes.self_service, the token itself must be for that organization. It bypasses the cache, spends nothing from the token's limit and does not count as a use.
func (s *Service) handleIntrospect(c *edge.Call) error {
	token, err := sentToken(c)
	if err != nil {
		return err
	}
	org, owner := s.introspectedBy(c.Principal), c.Principal.Owner
	in, err := s.introspect(c, token, org)
	if errors.Is(err, credential.ErrUnknown) {
		// Another node may have made it an instant ago. The caller's limit bounds how often made-up tokens cause this wait.
		if err := c.SpendWaived(); err != nil {
			return err
		}
		if err := s.cfg.Cluster.CatchUp(); err != nil {
			return err
		}
		in, err = s.introspect(c, token, org)
	}
	var bad *web.Problem
	switch {
	case errors.As(err, &bad) && bad.Status == http.StatusTooManyRequests: // its issuer was not asked, so the token may be valid
		return bad
	case errors.Is(err, credential.ErrUnknown), bad != nil, err == nil && (in == nil || owner != "" && in.storedOwner != owner),
		err == nil && c.Principal.IsTest() && in.Environment == credential.EnvLive:
		if err := c.SpendWaived(); err != nil {
			return err
		}
		c.WriteBody(http.StatusOK, inactive)
		return nil
	case err != nil:
		return err
	}
	in.Active, in.Issuer = true, cmp.Or(in.Issuer, s.cfg.Credentials.Tokens().Issuer())
	return c.WriteJSON(http.StatusOK, in)
}

// introspectedBy returns the organization whose credentials a key may ask about, or anyOrganization.
func (s *Service) introspectedBy(caller *credential.Principal) string {
	if caller.Owner == "" && slices.Contains(s.cfg.Auth.Introspectors, caller.OrganizationID) {
		return anyOrganization
	}
	return caller.OrganizationID
}

// introspect looks a token up in this node's state, without catching up. It returns nil if the token is not the organization's.
// A spent refresh token is inactive even within its grace period. Errors are those of the credential store.
func (s *Service) introspect(c *edge.Call, token, org string) (*introspection, error) {
	hash := hashOf(token)
	id, err := s.cfg.Credentials.Identify([]byte(token), hash, c.Now)
	switch {
	case err != nil:
		return nil, err
	case id.Kind == credential.KindKey:
		return s.introspectKey(c, hash, org)
	case id.Kind == credential.KindRefresh:
		return s.introspectRefresh(c, id.Refresh, org)
	case id.Kind == credential.KindAccess:
		return s.introspectAccess(c, token, org)
	case id.Kind == credential.KindUnknown:
		return nil, id.Failure
	case org == anyOrganization, c.Principal.Owner == "" && s.cfg.Credentials.Issuers().HasSeller(org):
		return s.introspectForeign(c, token, org)
	}
	return nil, nil
}

func (s *Service) introspectKey(c *edge.Call, hash [32]byte, org string) (*introspection, error) {
	cred, err := s.cfg.Credentials.LookupKey(c.Settings, hash, c.Now.UnixMilli())
	if err != nil || org != anyOrganization && cred.Principal.OrganizationID != org || cred.CheckHolder() != nil {
		return nil, err
	}
	key, err := s.cfg.State.Key(cred.Principal.KeyID)
	if err != nil || key == nil {
		return nil, err
	}
	in := &introspection{
		Scope: strings.Join(cred.CountedScopes(c.Settings), " "), ClientID: key.ID, TokenType: tokenKey, Subject: key.ID, ID: key.ID,
		Issued: key.CreatedAt / 1000, OrganizationID: key.OrganizationID,
	}
	if cred.ValidTo != credential.Never {
		in.Expires = cred.ValidTo / 1000
	}
	return s.withKeyFields(in, cred, c.Now)
}

func (s *Service) introspectAccess(c *edge.Call, token, org string) (*introspection, error) {
	cred, err := s.cfg.Credentials.Examine(c.Settings, []byte(token), c.Asker(netip.Addr{}), c.Now)
	if err != nil || cred.CheckHolder() != nil {
		return nil, err
	}
	cl, err := s.cfg.Credentials.Tokens().Verify([]byte(token), c.Now)
	if err != nil {
		return nil, err
	}
	if cl.Key != nil {
		return s.withKeyFields(s.introspectKeyToken(c, cred, &cl, org), cred, c.Now)
	}
	in, err := s.introspectSession(c, cl.UserID, cred.Principal.OrganizationID, org)
	if err != nil || in == nil {
		return nil, err
	}
	scopes := c.Settings.CountedScopes(cred.Principal.SelfService, c.Settings.ScopesOfRole(in.Role))
	in.Scope, in.Owner = strings.Join(scopes, " "), cred.Principal.CountedOwner()
	in.TokenType, in.ClientID = "Bearer", credential.OwnClient
	in.Issued, in.Expires, in.ID = cl.IssuedAt/1000, cred.ValidTo/1000, cl.TokenID
	in.SessionID, in.Audience = cl.SessionID, s.cfg.Credentials.Tokens().Issuer()
	return in, nil
}

func (s *Service) introspectRefresh(c *edge.Call, presented credential.RefreshToken, org string) (*introspection, error) {
	session, err := s.cfg.State.Session(presented.SessionID())
	if err != nil {
		return nil, err
	}
	if session == nil {
		return nil, credential.ErrUnknown
	}
	if session.EndedAt != 0 || s.cfg.Auth.SessionExpiry(session) <= c.Now.UnixMilli() {
		return nil, nil
	}
	if string(presented.Hash()) != string(session.RefreshHash) {
		if presented.Generation() < session.Generation {
			return nil, nil // spent
		}
		return nil, credential.ErrUnknown // its predecessor may have been spent on another node an instant ago
	}
	if disabled, err := s.inDisabledOrganization(session); disabled || err != nil {
		return nil, err
	}
	in, err := s.introspectSession(c, session.UserID, session.OrganizationID, org)
	if err != nil || in == nil {
		return nil, err
	}
	in.TokenType, in.SessionID, in.ClientID = tokenRefresh, session.ID, credential.OwnClient
	in.Issued, in.Expires = session.RefreshedAt/1000, s.cfg.Auth.SessionExpiry(session)/1000
	return in, nil
}

// inDisabledOrganization reports whether the session's next access token would be for a disabled organization.
func (s *Service) inDisabledOrganization(session *state.Session) (bool, error) {
	auth, err := s.cfg.State.TokenAuth(session.ID, session.UserID, session.OrganizationID)
	return auth != nil && auth.OrganizationDisabled, err
}

// introspectSession is introspectUser for a token. With scopes.self_service, a token for another organization must not get the
// role that its user has in org, because a rule would not give it that role either.
func (s *Service) introspectSession(c *edge.Call, userID, own, org string) (*introspection, error) {
	if c.Settings.SelfServiceScopes() == nil {
		return s.introspectUser(userID, own, org)
	}
	in, err := s.introspectUser(userID, own, anyOrganization)
	if in == nil || (org != anyOrganization && in.OrganizationID != org) {
		return nil, err
	}
	return in, nil
}

// introspectUser describes a member of org, and returns nil for anybody else. own is the token's organization, "" for the personal one.
func (s *Service) introspectUser(userID, own, org string) (*introspection, error) {
	user, err := s.cfg.State.User(userID)
	if err != nil || user == nil || user.DeletedAt != 0 || user.DisabledAt != 0 {
		return nil, err
	}
	if s.cfg.Credentials.Lacks(user) != credential.NoRequirement {
		return nil, nil
	}
	if org == anyOrganization {
		org = cmp.Or(own, user.PersonalOrg)
	}
	member, err := s.cfg.State.Membership(org, userID)
	if err != nil || member == nil {
		return nil, err
	}
	return &introspection{Username: user.Username, Subject: user.ID, OrganizationID: org, Role: member.Role}, nil
}

// introspectForeign describes a valid token of another issuer, and returns nil for anything else. Its organization is the seller
// or none, because organization_id always means one of this cluster's.
func (s *Service) introspectForeign(c *edge.Call, token, org string) (*introspection, error) {
	cred, err := s.cfg.Credentials.Examine(c.Settings, []byte(token), c.Asker(netip.Addr{}), c.Now)
	if err != nil || cred.Principal.Foreign == nil || org != anyOrganization && cred.Principal.OrganizationID != org || cred.CheckHolder() != nil {
		return nil, err
	}
	t := cred.Principal.Foreign
	if !c.Settings.TokenValidAt(t, nil) || c.Settings.BarrierWithoutRoute(t) != nil { // the caller names no route
		return nil, nil
	}
	return &introspection{
		Active: true, TokenType: "Bearer", Issuer: t.Issuer, Subject: t.Subject, Audience: t.Audience, ID: t.ID, Scope: t.ScopeText, Expires: t.ExpiresAt / 1000,
		OrganizationID: t.Seller, Owner: t.Owner, storedOwner: t.Owner, Environment: cred.Principal.Environment,
	}, nil
}
