package edge

import (
	"bytes"
	"encoding/base64"
	"net/http"
	"net/url"
	"strings"

	"sluice/authapi/cluster"
	"sluice/authapi/credential"
	"sluice/authapi/web"
)

// oauthClient is how a request to an endpoint of OAuth authenticated as a client: by HTTP Basic, or by the form (RFC 6749,
// section 2.3.1). The client's secret is an API key.
type oauthClient struct {
	tried bool
	// meant: the id or the secret has the form of a key or of its id. So it was sent for this server, and not for a proxy before it.
	meant bool
	id    string
}

const (
	challengeBasic  = `Basic realm="sluice"`
	challengeClient = web.ChallengeNone + ", " + challengeBasic
)

// speaksOAuth reports whether the request is for an endpoint of OAuth, even with a wrong method or a mistyped last segment.
func speaksOAuth(c *Call) bool {
	if c.route != nil {
		return c.route.OAuth
	}
	return bytes.HasPrefix(c.HTTP.Request.URI().PathOriginal(), []byte("/oauth2/"))
}

// basicCredential finds a client's secret in the value of an Authorization header.
func (a *authenticator) basicCredential(c *Call, value []byte) (secret []byte, ok bool) {
	scheme, text, _ := strings.Cut(string(value), " ")
	if !strings.EqualFold(scheme, "basic") {
		return nil, false
	}
	c.oauth.tried = true
	pair, err := base64.StdEncoding.DecodeString(strings.TrimSpace(text))
	if err != nil {
		return nil, false
	}
	id, password, _ := strings.Cut(string(pair), ":")
	secret = a.clientSecret(c, unescaped(id), unescaped(password))
	return secret, secret != nil
}

// unescaped undoes the encoding that RFC 6749 requires and many clients omit. Keys have no spaces, so a plus sign stays.
func unescaped(text string) string {
	if plain, err := url.PathUnescape(text); err == nil {
		return plain
	}
	return text
}

// formCredential returns the client's secret from the form, or nil. If the request has no other credential (alone), a body that
// is no valid form is a problem: the secret may be in it, and a 401 would send the user looking for a wrong key.
func (a *authenticator) formCredential(c *Call, alone bool) (secret []byte, bad *web.Problem) {
	form, err := c.DecodeForm()
	if err == nil {
		return a.clientSecret(c, form["client_id"], form["client_secret"]), nil
	}
	if b, unread := c.Body(); alone && (len(b) > 0 || unread != nil) {
		bad, _ = web.ProblemOf(err)
	}
	return nil, bad
}

// clientSecret returns the secret of a client, nil for a client that has only an id. A key may stand in the place of the id, as
// with curl's -u "$KEY:".
func (a *authenticator) clientSecret(c *Call, id, secret string) []byte {
	if secret == "" {
		if !a.credentials.MeantAsKey([]byte(id)) {
			return nil
		}
		id, secret = "", id
	}
	c.oauth = oauthClient{tried: true, meant: isKeyID(id) || a.credentials.MeantAsKey([]byte(secret)), id: id}
	return []byte(secret)
}

func isKeyID(id string) bool { return strings.HasPrefix(id, web.IDKey+"_") }

// CheckClient returns a 401 if the OAuth client id is the id of a different key. Any other client id is accepted.
func (c *Call) CheckClient() error {
	if isKeyID(c.oauth.id) && c.oauth.id != c.Principal.KeyID {
		return credential.Invalid("the client's id does not match its key").Because(cluster.WhyMalformed)
	}
	return nil
}

// addToProblem adds the challenge, the error code and the description that OAuth clients expect.
func (o *oauthClient) addToProblem(p *web.Problem) {
	switch {
	case p.Status != http.StatusUnauthorized:
	case o.tried:
		p.Challenge = challengeBasic
	case p.Challenge == "":
		p.Challenge = challengeClient
	}
	p.OAuth, p.OAuthDescription = oauthError(p), web.OAuthText(p.Detail)
}

const oauthUnavailable = "temporarily_unavailable"

// oauthError is the error code that OAuth has for a problem (RFC 6749, section 5.2; RFC 6750, section 3.1).
func oauthError(p *web.Problem) string {
	switch p.Status {
	case http.StatusUnauthorized:
		if p.Challenge == web.ChallengeInvalid {
			return "invalid_token"
		}
		return "invalid_client"
	case http.StatusForbidden:
		if p.Code == "insufficient_scope" {
			return p.Code
		}
		return "unauthorized_client"
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		return oauthUnavailable
	case http.StatusInternalServerError:
		return "server_error"
	}
	if p.Code == "unsupported_token_type" || p.Code == "unsupported_grant_type" || p.Code == "invalid_scope" {
		return p.Code
	}
	return "invalid_request"
}
