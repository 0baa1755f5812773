package account

import (
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"net/http"

	"sluice/authapi/account/organization"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

const eventTokenRevoked = "token.revoked"

func hashOf(token string) [sha256.Size]byte { return sha256.Sum256([]byte(token)) }

// handleRevokeToken revokes a token (RFC 7009). An access or refresh token ends its session, and a key's secret ends the key.
// After a rotation, the previous secret ends only itself: an old secret found in a repository must not disable the key in use.
//
// No credential is needed, because whoever holds a token could do worse with it. If the request has a credential, it must own
// the token, so that a confused client finds out. An unknown or dead token gets a 200. A token of another issuer, or a JWT of
// another type such as an ID token, gets a 400, because the client can revoke it at its provider.
func (s *Service) handleRevokeToken(c *edge.Call) error {
	token, err := sentToken(c)
	if err != nil {
		return err
	}
	// A 200 promises that the token is dead, and any text may be a key that was just imported.
	if err := s.cfg.Cluster.CatchUpToWrite(); err != nil {
		return err
	}
	id, err := s.cfg.Credentials.Identify([]byte(token), hashOf(token), c.Now)
	switch id.Kind {
	case credential.KindKey:
		err = s.revokeKey(c, hashOf(token))
	case credential.KindRefresh: // a token of any generation ends the session, even a spent one
		err = s.revokeSession(c, id.Refresh.SessionID(), "", tokenRefresh)
	case credential.KindAccess:
		err = s.revokeAccess(c, token)
	case credential.KindForeign:
		err = s.refuseForeign(c, token)
	}
	if err != nil {
		return err
	}
	c.HTTP.SetStatusCode(http.StatusOK)
	c.HTTP.Response.Header.SetContentLength(0)
	c.HTTP.Response.Header.SetCanonical(web.HeaderCacheControl, web.ValueNoStore)
	return nil
}

func errNotOwner() *web.Problem {
	return web.NewProblem(http.StatusForbidden, "forbidden", "the token does not belong to the caller")
}

func errForeignType() *web.Problem {
	return web.NewProblem(http.StatusBadRequest, "unsupported_token_type", "this server cannot revoke signed tokens of that type")
}

// refuseForeign returns a 400 for a token of another issuer, unless the token is certainly invalid. It asks the issuer if
// necessary, so that all nodes give the same answer.
func (s *Service) refuseForeign(c *edge.Call, token string) error {
	_, err := s.cfg.Credentials.ForeignToken(c.Settings, []byte(token), hashOf(token), policy.Asker{Addr: c.Client.Addr}, c.Now)
	if refused, ok := errors.AsType[*web.Problem](err); ok {
		return refused
	}
	switch _, invalid := errors.AsType[*issuer.Refusal](err); {
	case !invalid:
		return web.NewProblem(http.StatusBadRequest, "unsupported_token_type", "the token comes from another issuer; only an operator can revoke it here")
	case credential.ForeignType(token):
		return errForeignType()
	}
	return nil
}

func (s *Service) revokeAccess(c *edge.Call, token string) error {
	cl, err := s.cfg.Credentials.Tokens().Verify([]byte(token), c.Now)
	switch {
	case err == nil && cl.Key != nil:
		return web.NewProblem(http.StatusBadRequest, "unsupported_token_type", "this token can be revoked only through its API key; rotate or revoke the key")
	case err == nil, errors.Is(err, credential.ErrTokenExpired) && cl.SessionID != "":
		return s.revokeSession(c, cl.SessionID, cl.UserID, tokenAccess)
	case errors.Is(err, credential.ErrTokenInvalid) && credential.ForeignType(token):
		return errForeignType()
	case errors.Is(err, credential.ErrTokenInvalid), errors.Is(err, credential.ErrTokenExpired), errors.Is(err, credential.ErrUnknownKey):
		return nil
	}
	return err
}

// revokeSession ends a session. Unless userID is empty, the session must belong to that user.
func (s *Service) revokeSession(c *edge.Call, id, userID, kind string) error {
	session, err := s.cfg.State.Session(id)
	if err != nil {
		return err
	}
	if session == nil || session.EndedAt != 0 || session.ExpiresAt <= c.Now.UnixMilli() || userID != "" && session.UserID != userID {
		return nil
	}
	if err := s.mayEnd(c, session); err != nil {
		return err
	}
	user, err := s.cfg.State.User(session.UserID)
	if err != nil || user == nil {
		return err
	}
	_, err = c.Propose(state.EndSession{
		SessionID: id, UserID: session.UserID, At: c.Now.UnixMilli(), Reason: EndRevoked,
		Audit: replica.InOrder(
			c.Event(eventTokenRevoked, user.PersonalOrg, replica.KindSession, id, "token_type", kind),
			c.Event("session.ended", user.PersonalOrg, replica.KindSession, id, "reason", EndRevoked),
		),
	})
	if replica.RefusedWith(err, state.CodeNotFound) {
		return nil
	}
	return err
}

// mayEnd checks a credential that came beside a session's token: one of the same user, or the key of a backend that may
// introspect the user's tokens.
func (s *Service) mayEnd(c *edge.Call, session *state.Session) error {
	caller := c.Principal
	if caller.Method == credential.MethodAnonymous || caller.UserID == session.UserID {
		return nil
	}
	if caller.Method != credential.MethodAPIKey || caller.Owner != "" || !state.ScopeAllows(caller.Scopes, scopeIntrospect) {
		return errNotOwner()
	}
	member, err := s.introspectUser(session.UserID, "", s.introspectedBy(caller))
	if err == nil && member == nil {
		return errNotOwner()
	}
	return err
}

// revokeDeletedKey keeps a key that only a deletion has revoked from returning out of a backup. It leaves other revoked keys alone.
func (s *Service) revokeDeletedKey(c *edge.Call, key *state.APIKey, hash [32]byte) error {
	mayReturn, err := s.cfg.State.RevokedByDeletion(key)
	harmless := subtle.ConstantTimeCompare(hash[:], key.Hash) != 1 && key.PreviousUntil <= c.Now.UnixMilli()
	if !mayReturn || harmless {
		return err
	}
	event := c.Event(eventTokenRevoked, key.OrganizationID, replica.KindKey, key.ID, "token_type", tokenKey)
	_, err = c.Propose(state.RevokeDeletedKey{KeyID: key.ID, Audit: []state.AuditEvent{event}})
	if replica.RefusedWith(err, state.CodeNotFound) {
		return nil
	}
	return err
}

// revokeKey ends an API key by the hash of its secret, or the secret alone if a rotation has replaced it.
func (s *Service) revokeKey(c *edge.Call, hash [32]byte) error {
	// A concurrent rotation may turn the current secret into the previous one, so retry once.
	for attempt := 0; ; attempt++ {
		key, err := s.cfg.State.KeyByHash(hash)
		if err != nil {
			return err
		}
		if key == nil {
			return nil
		}
		cause, err := replica.UndoableCause(s.cfg.State, key)
		if err != nil {
			return err
		}
		if key.RevokedAt != 0 && cause == 0 {
			return s.revokeDeletedKey(c, key, hash)
		}
		if key.RevokedAt == 0 { // a dead key gets a 200 whoever sends it, and is then kept from coming back
			if err := s.mayRevoke(c, key); err != nil {
				return err
			}
		}
		previous := subtle.ConstantTimeCompare(hash[:], key.Hash) != 1
		event := c.Event(eventTokenRevoked, key.OrganizationID, replica.KindKey, key.ID, "token_type", tokenKey)
		events := []state.AuditEvent{event}
		if previous {
			events[0].Detail = append(events[0].Detail, state.Pair{Name: "secret", Value: "previous"})
		} else {
			events = replica.InOrder(event, c.Event("api_key.revoked", key.OrganizationID, replica.KindKey, key.ID, "name", key.Name))
		}
		ctx, cancel := c.Context()
		_, err = s.cfg.Cluster.Propose(ctx, state.RevokeKeyBySecret{Hash: hash[:], At: c.Now.UnixMilli(), Previous: previous, Audit: events})
		cancel()
		switch {
		case replica.RefusedWith(err, state.CodeNotFound):
			return nil
		case replica.RefusedWith(err, state.CodeConflict) && attempt == 0:
			continue
		}
		return err
	}
}

// mayRevoke checks a credential that came beside an API key: the key itself, or one that may manage that key.
func (s *Service) mayRevoke(c *edge.Call, key *state.APIKey) error {
	if c.Principal.Method == credential.MethodAnonymous || c.Principal.KeyID == key.ID {
		return nil
	}
	_, err := s.cfg.Organizations.Allow(c, organization.OpManageKeys, key.OrganizationID)
	if _, ok := errors.AsType[*web.Problem](err); ok || err == nil && !c.Principal.Sees(key.Owner, key.Environment) {
		return errNotOwner()
	}
	return err
}
