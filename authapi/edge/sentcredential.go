package edge

import (
	"bytes"
	"crypto/sha256"

	"sluice/authapi/cluster"
	"sluice/authapi/credential"
	"sluice/authapi/internal/header"
	"sluice/authapi/web"
)

// sentCredential returns the request's credential, or nil. Generated clients send it in every place that the API names, so
// equal copies count as one. Two different credentials or a repeated header get a 400. An unknown scheme gets a 401. Headers
// and schemes that the route leaves to the application are ignored.
func (a *authenticator) sentCredential(c *Call) ([]byte, *web.Problem) {
	h := c.Header
	c.inKeyHeader = false
	var found []byte
	if lines := h.Values(header.XAPIKey); len(lines) > 0 && c.places.APIKey() {
		if len(lines) > 1 {
			return nil, web.DuplicateHeader("X-API-Key")
		}
		found, c.inKeyHeader = lines[0], true
	}
	if lines := h.Values(header.Authorization); len(lines) > 0 && c.places.Authorization() && !c.places.ListsScheme(lines[0]) {
		if len(lines) > 1 {
			return nil, web.DuplicateHeader("Authorization")
		}
		if len(found) == 0 {
			found, c.inKeyHeader = nil, false // programs send an empty X-API-Key if they have no key
		}
		token, ok := web.Bearer(lines[0])
		if !ok && c.route != nil && c.route.OAuth {
			token, ok = c.oauth.Basic(a.credentials, lines[0])
		}
		switch {
		case found != nil && !bytes.Equal(found, token):
			return nil, web.TwoCredentials()
		case !ok:
			return nil, credential.Invalid(`Authorization must contain "Bearer" and a token`).Because(cluster.WhyMalformed)
		}
		found, c.inKeyHeader = token, c.inKeyHeader && !looksLikeToken(token)
	}
	var other []byte
	var bad *web.Problem
	if c.places != nil {
		found, bad = a.namedCredential(c, found)
	}
	switch {
	case bad != nil:
	case c.target != nil || c.route != nil && c.route.verify != 0:
		other, bad = subprotocolCredential(h)
	case c.route != nil && c.route.OAuth:
		other, bad = a.formCredential(c, found == nil)
	}
	switch {
	case bad != nil:
		return nil, bad
	case found != nil && other != nil && !bytes.Equal(found, other):
		return nil, web.TwoCredentials()
	case other != nil:
		found, c.inKeyHeader = other, c.inKeyHeader && !looksLikeToken(other)
	}
	switch {
	case c.inKeyHeader && len(found) == 0:
		return nil, credential.Invalid("X-API-Key does not contain an API key").Because(cluster.WhyMalformed)
	case c.inKeyHeader && looksLikeToken(found) && bytes.Equal(found, c.sentCookie()):
		c.inKeyHeader = false
	case found == nil:
		found = c.sentCookie()
		c.byCookie = found != nil
	}
	return found, nil
}

// namedCredential adds the schemes, headers and parameters that the route names to what was found in the usual headers. A value
// that is neither a JWT nor comes after Bearer is meant as a key, so it is never sent to another issuer.
func (a *authenticator) namedCredential(c *Call, found []byte) ([]byte, *web.Problem) {
	query := c.HTTP.URI().QueryString()
	if c.route.verify != 0 {
		query = c.describedQuery
	}
	c.repeatsKey = c.places.Repeats(c.Header, found, &c.decoded)
	c.sharedScheme = a.isApplications(c.places.Shared(c.Header), found)
	switch sent, bad := c.places.Find(c.Header, query, c.sharedScheme, &c.decoded); {
	case bad != nil:
		return nil, bad
	case sent.NotBase64:
		return nil, credential.Invalid("HTTP Basic must contain a user name, a colon and the key, in Base64").Because(cluster.WhyMalformed)
	case sent.NoPassword && a.mereName(c, sent.Value):
		return found, nil
	case len(found) > 0 && sent.Value != nil && !bytes.Equal(found, sent.Value):
		return nil, web.TwoCredentials()
	case len(found) > 0 && sent.Value != nil:
		c.inKeyHeader = c.inKeyHeader && !looksLikeToken(found)
		return found, nil
	case len(found) > 0 || !sent.Present:
		return found, nil
	case sent.Value == nil:
		return nil, credential.Invalid("the header or parameter for the API key is empty").Because(cluster.WhyMalformed)
	default:
		c.inKeyHeader, c.byBasic = !sent.Bearer && !looksLikeToken(sent.Value), sent.Basic
		return sent.Value, nil
	}
}

// isApplications reports whether the value after a listed scheme is the application's own token. It is if the request has a key in
// X-API-Key, unless Sluice has issued the value: the application must never get such a secret.
func (a *authenticator) isApplications(value, key []byte) bool {
	return len(value) > 0 && len(key) > 0 && !bytes.Equal(value, key) && !a.credentials.MeantForSluice(value)
}

// WithholdsAuthorization reports whether a line of Authorization has a credential for Sluice, at a route that lists schemes.
func (c *Call) WithholdsAuthorization(line []byte) bool {
	if c.repeatsKey {
		return true
	}
	return !c.sharedScheme && c.places.ListsScheme(line)
}

// mereName reports whether a user name without a password is no attempt at a key. If a URL has a user name, git sends that name alone
// before it asks for the password. A longer name cannot be told from a wrong key.
func (a *authenticator) mereName(c *Call, name []byte) bool {
	if len(name) >= credential.ImportedKeyMin {
		return false
	}
	hash := sha256.Sum256(name)
	return a.credentials.Remembered(&c.key, &hash, c.Settings, c.Now) == nil && !a.credentials.MeantAsKey(name)
}

// looksLikeToken reports whether a credential has the form of a JWT. One that is in X-API-Key and in another place, too, is a
// token then.
func looksLikeToken(b []byte) bool {
	return bytes.HasPrefix(b, []byte("eyJ")) && bytes.Count(b, []byte(".")) == 2
}
