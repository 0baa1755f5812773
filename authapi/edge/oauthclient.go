package edge

import (
	"bytes"

	"sluice/authapi/web"
)

// speaksOAuth reports whether the request is for an endpoint of OAuth, even with a wrong method or a mistyped last segment.
func speaksOAuth(c *Call) bool {
	if c.route != nil {
		return c.route.OAuth
	}
	return bytes.HasPrefix(c.HTTP.Request.URI().PathOriginal(), []byte("/oauth2/"))
}

// formCredential returns the client's secret from the form, or nil. If the request has no other credential (alone), a body that
// is no valid form is a problem: the secret may be in it, and a 401 would send the user looking for a wrong key.
func (a *authenticator) formCredential(c *Call, alone bool) (secret []byte, bad *web.Problem) {
	form, err := c.DecodeForm()
	if err == nil {
		return c.oauth.Secret(a.credentials, form["client_id"], form["client_secret"]), nil
	}
	if b, unread := c.Body(); alone && (len(b) > 0 || unread != nil) {
		bad, _ = web.ProblemOf(err)
	}
	return nil, bad
}

// CheckClient returns a 401 if the OAuth client id is the id of a different key.
func (c *Call) CheckClient() error { return c.oauth.Check(c.Principal.KeyID) }
