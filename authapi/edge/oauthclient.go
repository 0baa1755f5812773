package edge

import (
	"bytes"
	"encoding/base64"
	"net/http"
	"net/url"
	"strings"

	"sluice/authapi/credential"
	"sluice/authapi/replica"
	"sluice/authapi/web"
)

// This file reads how an OAuth client authenticates, and gives problems the members that such a client expects.
//
// A client uses HTTP Basic or the form (RFC 6749, section 2.3.1). Its secret is an API key. Start with [oauthClient].

// oauthClient is how a request authenticated as a client. The zero value means that it did not try.
type oauthClient struct {
	tried      bool
	hasKeyForm bool
	id         string
}

// looksLikeKey reports whether the id or the secret has the form of a key or of its id. Then it was sent for this server, and not for a
// proxy before it.
func (o *oauthClient) looksLikeKey() bool { return o.hasKeyForm }

// Basic finds a client's secret in the value of an Authorization header.
func (o *oauthClient) Basic(keys *credential.Store, value []byte) (secret []byte, ok bool) {
	scheme, text, _ := strings.Cut(string(value), " ")
	if !strings.EqualFold(scheme, "basic") {
		return nil, false
	}
	o.tried = true
	pair, err := base64.StdEncoding.DecodeString(strings.TrimSpace(text))
	if err != nil {
		return nil, false
	}
	id, password, _ := strings.Cut(string(pair), ":")
	secret = o.Secret(keys, unescaped(id), unescaped(password))
	return secret, secret != nil
}

// Secret returns the secret of a client, nil for a client that has only an id. A key may stand in the place of the id, as
// with curl's -u "$KEY:".
func (o *oauthClient) Secret(keys *credential.Store, id, secret string) []byte {
	if secret == "" {
		if !keys.MeantAsKey([]byte(id)) {
			return nil
		}
		id, secret = "", id
	}
	*o = oauthClient{tried: true, hasKeyForm: isKeyID(id) || keys.MeantAsKey([]byte(secret)), id: id}
	return []byte(secret)
}

// Check returns a 401 if the OAuth client id is the id of a different key. Any other client id is accepted.
func (o *oauthClient) Check(keyID string) error {
	if isKeyID(o.id) && o.id != keyID {
		return credential.Invalid("the client's id does not match its key").Because(replica.WhyMalformed)
	}
	return nil
}

// unescaped undoes the encoding that RFC 6749 requires and many clients omit. Keys have no spaces, so a plus sign stays.
func unescaped(text string) string {
	if plain, err := url.PathUnescape(text); err == nil {
		return plain
	}
	return text
}

func isKeyID(id string) bool { return strings.HasPrefix(id, web.IDKey+"_") }

const (
	challengeBasic  = `Basic realm="sluice"`
	challengeClient = web.ChallengeNone + ", " + challengeBasic
)

// AddToProblem adds the challenge, the error code and the description that OAuth clients expect.
func (o *oauthClient) AddToProblem(p *web.Problem) {
	switch {
	case p.Status != http.StatusUnauthorized:
	case o.tried:
		p.Challenge = challengeBasic
	case p.Challenge == "":
		p.Challenge = challengeClient
	}
	p.OAuth, p.OAuthDescription = oauthError(p), web.OAuthText(p.Detail)
}

// oauthUnavailable is the error code of OAuth for a 429 or a 503.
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

// speaksOAuth reports whether the request is for an endpoint of OAuth, even with a wrong method or a mistyped last segment.
func (c *Call) speaksOAuth() bool {
	if c.to.route != nil {
		return c.to.route.OAuth
	}
	return bytes.HasPrefix(c.HTTP.Request.URI().PathOriginal(), []byte("/oauth2/"))
}

// formCredential returns the client's secret from the form, or nil. If the request has no other credential (alone), a body that
// is no valid form is a problem: the secret may be in it, and a 401 would send the user looking for a wrong key.
func (a *authenticator) formCredential(c *Call, client *oauthClient, alone bool) (secret []byte, bad *web.Problem) {
	form, err := c.DecodeForm()
	if err == nil {
		return client.Secret(a.credentials, form["client_id"], form["client_secret"]), nil
	}
	if b, unread := c.Body(); alone && (len(b) > 0 || unread != nil) {
		bad, _ = web.ProblemOf(err)
	}
	return nil, bad
}

// CheckClient returns a 401 if the OAuth client id is the id of a different key.
func (c *Call) CheckClient() error { return c.sent.client.Check(c.Principal.KeyID) }
