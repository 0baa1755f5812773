package edge

import (
	"crypto/sha256"
	"slices"

	"sluice/authapi/credential"
	"sluice/authapi/web/header"
)

// gatherCaller names what a request with a valid credential spends from.
func (c *Call) gatherCaller(cred *credential.Entry, cost int64) {
	if c.to.beginsSession() && !cred.Payer.IsSellersOwnKey() { // otherwise each new key or account would bring a new limit
		c.gatherNewSession(cost)
		return
	}
	layer := LayerAll
	if c.to.route != nil && c.to.kind != kindOnBehalf {
		layer = c.to.route.Layer
	}
	switch d := c.decide(); layer {
	case LayerManaging, LayerRegistration, LayerSignIn, LayerRenewal:
		if session := cred.Principal.SessionID; session != "" && c.to.route.Revokes {
			d.GatherRevoking(&cred.Payer, session)
		} else {
			d.GatherManaging(&cred.Payer)
		}
	case LayerService:
		d.GatherService(&cred.Payer, cost, slices.Contains(c.edge.cfg.Auth.Introspectors, cred.Principal.OrganizationID))
	default:
		d.GatherPayer(&cred.Payer, cost)
	}
}

// gatherNewSession names the address's limits for such a request. Sign-ins have their own policy, because an office, a school or a
// mobile carrier is one address.
func (c *Call) gatherNewSession(cost int64) {
	if c.to.route.Layer == LayerSignIn {
		c.decide().GatherSignIn(cost)
	} else {
		c.decide().GatherRegistration(cost)
	}
}

// SpendWaived makes a call of LayerService pay its basic limit after all, if that was waived.
func (c *Call) SpendWaived() error {
	if !c.decision.Waived() {
		return nil
	}
	c.Refund()
	c.decide().GatherOwn(&c.Credential.Payer, 1)
	return c.take()
}

// gatherAnonymous names what a request without a good credential spends from.
func (a *authenticator) gatherAnonymous(c *Call, open bool, cost int64) {
	if c.to.beginsSession() {
		c.gatherNewSession(cost)
		return
	}
	if c.to.consoleReads() { // its cookie has expired, and it needs the 401 to renew it
		c.decide().GatherDocument()
		return
	}
	if c.to.route != nil {
		switch c.to.route.Layer {
		case LayerManaging:
			if id := a.revokedID(c); id != "" {
				c.decide().GatherRenewal("revoke " + id) // a thief's refreshes must not use this bucket up
				return
			}
		case LayerRenewal:
			if session := a.renewedSession(c); session != "" {
				c.decide().GatherRenewal(session)
				return
			}
		}
	}
	if c.fromSignedOutPage() {
		c.decide().GatherDocument()
		return
	}
	c.gatherAddress(open, cost)
}

// fromSignedOutPage reports whether a request without a credential is a web page's question whether anybody is signed in. A page
// asks whenever it loads, which must not use up the limit that registration needs.
func (c *Call) fromSignedOutPage() bool {
	switch r := c.to.route; {
	case r == nil || !r.FindsSession:
		return false
	case r.Layer == LayerRenewal:
		return c.Header.Has(header.XSessionMode) && c.Browser().RefreshCookie() == ""
	}
	return c.Header.Has(header.Origin) || c.Header.Has(header.SecFetchSite)
}

// gatherAddress names the anonymous limit and the policies that count the request with it.
func (c *Call) gatherAddress(open bool, cost int64) {
	if c.to.inLayer(LayerManaging) {
		c.decide().GatherManagingAddress()
	} else {
		c.decide().GatherAddress(open, cost)
	}
}

// renewedSession returns the session that the refresh token of the request belongs to, "" if this cluster did not make the
// token. Mistakes are the handler's to find.
func (a *authenticator) renewedSession(c *Call) string {
	var req RefreshRequest
	if c.DecodeOptional(&req) != nil {
		return ""
	}
	if req.RefreshToken == "" {
		req.RefreshToken = c.Browser().RefreshCookie()
	}
	return a.sessionOf(req.RefreshToken)
}

// revokedID returns the session or the key whose genuine token a request to /oauth2/revoke names. Otherwise it returns "".
func (a *authenticator) revokedID(c *Call) string {
	if !c.to.route.OAuth || c.to.route.Auth != AuthNone {
		return ""
	}
	form, err := c.DecodeForm()
	if err != nil {
		return ""
	}
	token := []byte(form["token"])
	switch id, err := a.credentials.Identify(token, sha256.Sum256(token), c.Now); {
	case err != nil:
	case id.Kind == credential.KindRefresh:
		return id.Refresh.SessionID()
	case id.Kind == credential.KindKey && id.Key.Key.RevokedAt == 0:
		return id.Key.Key.ID
	case id.Kind == credential.KindAccess:
		claims, _ := a.credentials.Tokens().Verify(token, c.Now) // a token that is not genuine has no claims
		return claims.SessionID
	}
	return ""
}

// RefreshRequest is the body of a renewal. The edge reads it too, because a renewal counts against its session.
type RefreshRequest struct {
	RefreshToken string `json:"refresh_token"`
	// OrganizationID changes the organization that the session speaks for; "" keeps it.
	OrganizationID string `json:"organization_id"`
}
