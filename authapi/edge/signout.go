package edge

import (
	"errors"

	"sluice/authapi/cluster"
	"sluice/authapi/credential"
	"sluice/raftfsm/state"
)

// Any genuine token of a session is enough to end it. After an idle hour, a browser has only its refresh cookie. A page cannot
// remove that cookie, so a 401 would leave the session to the next person at that browser.

// sentSession returns the session that the request's access or refresh token belongs to, even if the token has expired. It
// returns "" if this cluster did not make the token.
func (a *authenticator) sentSession(c *Call) string {
	raw, bad := a.sentCredential(c)
	if bad != nil || c.inKeyPlace() {
		return ""
	}
	if claims, err := a.credentials.Tokens().Verify(raw, c.Now); err == nil || errors.Is(err, credential.ErrTokenExpired) {
		return claims.SessionID
	}
	keys, err := a.credentials.Secrets()
	if err != nil {
		return ""
	}
	text, byCookie := string(raw), raw == nil || c.byCookie
	if byCookie {
		text = c.Browser().RefreshCookie()
	}
	token, ok := keys.Parse(text)
	if !ok {
		return ""
	}
	c.byCookie = byCookie
	return token.SessionID()
}

// admitSignOut charges the request like a renewal, and makes the session's user its principal. If the session has already ended,
// the request stays anonymous.
func (a *authenticator) admitSignOut(c *Call, sessionID string) error {
	c.decide().GatherRenewal(sessionID)
	if err := c.take(); err != nil {
		return err
	}
	if c.byCookie {
		if err := c.Browser().CheckCSRF(sessionID); err != nil {
			return err
		}
	}
	session, err := cluster.Found(a.cluster, func() (*state.Session, error) { return c.edge.state.Session(sessionID) })
	if err != nil || session == nil || session.EndedAt != 0 {
		return err
	}
	c.Principal = &credential.Principal{
		Method: credential.MethodJWT, UserID: session.UserID, SessionID: session.ID, OrganizationID: session.OrganizationID,
	}
	return nil
}
