package edge

import (
	"errors"

	"sluice/authapi/credential"
	"sluice/authapi/replica"
	"sluice/raftfsm/state"
)

// Any genuine token of a session is enough to end it. After an idle hour, a browser has only its refresh cookie. A page cannot
// remove that cookie, so a 401 would leave the session to the next person at that browser.

// sentSession returns the session that the request's access or refresh token belongs to, even if the token has expired. It
// returns "" if this cluster did not make the token.
func (a *authenticator) sentSession(c *Call) string {
	if c.sent.keyOnly() {
		return ""
	}
	if claims, err := a.credentials.Tokens().Verify(c.sent.text, c.Now); err == nil || errors.Is(err, credential.ErrTokenExpired) {
		return claims.SessionID
	}
	if c.sent.byCookie() {
		return a.sessionOf(c.Browser().RefreshCookie())
	}
	return a.sessionOf(string(c.sent.text))
}

// signsOutByCookie reports whether the request ends a session, and has a genuine refresh cookie.
func (a *authenticator) signsOutByCookie(c *Call) bool {
	return c.to.route != nil && c.to.route.EndsSession && a.sessionOf(c.Browser().RefreshCookie()) != ""
}

// sessionOf returns the session of a refresh token, or "" if this cluster did not make the token.
func (a *authenticator) sessionOf(refreshToken string) string {
	keys, err := a.credentials.Secrets()
	if err != nil {
		return ""
	}
	token, ok := keys.Parse(refreshToken)
	if !ok {
		return ""
	}
	return token.SessionID()
}

// admitSignOut charges the request like a renewal, and makes the session's user its principal. If the session has already ended,
// the request stays anonymous.
func (a *authenticator) admitSignOut(c *Call, sessionID string) error {
	c.decide().GatherRenewal(sessionID)
	if err := c.take(); err != nil {
		return err
	}
	if c.sent.byCookie() {
		if err := c.Browser().CheckCSRF(sessionID); err != nil {
			return err
		}
	}
	session, err := replica.Found(a.cluster, func() (*state.Session, error) { return c.edge.cfg.State.Session(sessionID) })
	if err != nil || session == nil || session.EndedAt != 0 {
		return err
	}
	c.Principal = &credential.Principal{
		Method: credential.MethodJWT, UserID: session.UserID, SessionID: session.ID, OrganizationID: session.OrganizationID,
	}
	return nil
}
