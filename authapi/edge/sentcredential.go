package edge

import (
	"bytes"
	"crypto/sha256"
	"strings"

	"sluice/authapi/credential"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// This part reads a request's credential. Start with [authenticator.readCredential]. Nothing here judges the credential.

// origin is where a request has its credential.
type origin uint8

const (
	fromNowhere origin = iota
	fromClient         // a header, parameter, subprotocol or form, which only the client's own code can fill
	fromBasic          // HTTP Basic at a configured route, which a browser sends by itself
	fromCookie         // a session's cookie, which a browser sends by itself
)

// authorizationUse says whose the header Authorization is, at a route that lists schemes.
type authorizationUse uint8

const (
	authorizationByScheme      authorizationUse = iota // it is Sluice's if the route lists its scheme
	authorizationOfApplication                         // it has a listed scheme, but holds the application's own token
	authorizationRepeatsKey                            // it has a copy of the key in X-API-Key, whatever its scheme
)

// sentCredential is what a request has presented, and where. Only the functions of this file make one.
type sentCredential struct {
	text   []byte // nil if there is none, also for a sign-out with only a refresh cookie
	origin origin
	// asKey means that the text is meant as an API key. So it is not accepted as a token, and never sent to another issuer.
	asKey         bool
	authorization authorizationUse
	client        oauthClient // only if Route.OAuth is set
}

// keyOnly reports whether the credential came where only a key belongs: in X-API-Key, or as the secret of a key's id.
func (s *sentCredential) keyOnly() bool { return s.asKey || s.client.looksLikeKey() }

// byCookie reports whether the credential came in a cookie.
func (s *sentCredential) byCookie() bool { return s.origin == fromCookie }

// readCredential returns the request's credential. Generated clients send it in every place that the API names, so
// equal copies count as one. Two different credentials or a repeated header get a 400. An unknown scheme gets a 401. Headers
// and schemes that the route leaves to the application are ignored. After a problem, sent has what was read until then.
//
// An empty place holds no credential. Programs send one if their variable for the key is not set.
func (a *authenticator) readCredential(c *Call) (sent sentCredential, bad *web.Problem) {
	bad = a.readUsualHeaders(c, &sent)
	if bad == nil && c.to.places != nil {
		bad = a.readNamedPlaces(c, &sent)
	}
	if bad == nil {
		bad = a.readSubprotocolOrForm(c, &sent)
	}
	if bad != nil {
		return sent, bad
	}
	// The cookie comes last. A browser adds it to every request, so it must not conflict with a credential that the page has chosen.
	switch {
	case sent.text == nil:
		sent.text = c.sentCookie()
		if sent.text != nil || a.signsOutByCookie(c) {
			sent.origin = fromCookie
		}
		return sent, nil
	case sent.asKey && looksLikeToken(sent.text) && bytes.Equal(sent.text, c.sentCookie()):
		sent.asKey = false
	}
	if sent.origin == fromNowhere {
		sent.origin = fromClient
	}
	return sent, nil
}

// readUsualHeaders reads X-API-Key and Authorization.
func (a *authenticator) readUsualHeaders(c *Call, s *sentCredential) *web.Problem {
	if lines := c.Header.Values(header.XAPIKey); len(lines) > 0 && c.to.places.APIKey() {
		if len(lines) > 1 {
			return web.DuplicateHeader("X-API-Key")
		}
		if len(lines[0]) > 0 {
			s.text, s.asKey = lines[0], true
		}
	}
	lines := c.Header.Values(header.Authorization)
	if len(lines) == 0 || !c.to.places.Authorization() || c.to.places.ListsScheme(lines[0]) {
		return nil
	}
	if len(lines) > 1 {
		return web.DuplicateHeader("Authorization")
	}
	schemeBesideKey := s.text != nil && web.EqualFold(lines[0], "bearer")
	if len(lines[0]) == 0 || schemeBesideKey {
		return nil
	}
	token, ok := web.Bearer(lines[0])
	if !ok && c.to.route != nil && c.to.route.OAuth {
		token, ok = s.client.Basic(a.credentials, lines[0])
	}
	switch {
	case s.text != nil && !bytes.Equal(s.text, token):
		return web.TwoCredentials()
	case !ok:
		return credential.Invalid(`Authorization must contain "Bearer" and a token`).Because(replica.WhyMalformed)
	}
	s.addCopy(token)
	return nil
}

// addCopy takes text from a place that may hold a token. If s has a text already, the two must be equal.
func (s *sentCredential) addCopy(text []byte) {
	s.text, s.asKey = text, s.asKey && !looksLikeToken(text)
}

// readNamedPlaces adds the schemes, headers and parameters that the route names. A value that is neither a JWT nor comes after
// Bearer is meant as a key.
func (a *authenticator) readNamedPlaces(c *Call, s *sentCredential) *web.Problem {
	query := c.described.queryOr(&c.HTTP.Request)
	shared := a.isApplications(c.to.places.Shared(c.Header), s.text)
	switch {
	case c.to.places.Repeats(c.Header, s.text, &c.buf.decoded):
		s.authorization = authorizationRepeatsKey
	case shared:
		s.authorization = authorizationOfApplication
	}
	switch named, bad := c.to.places.Find(c.Header, query, shared, &c.buf.decoded); {
	case bad != nil:
		return bad
	case named.NotBase64:
		return credential.Invalid("HTTP Basic must contain a user name, a colon and the key, in Base64").Because(replica.WhyMalformed)
	case named.NoPassword && a.mereName(c, named.Value):
	case len(s.text) > 0 && named.Value != nil:
		if !bytes.Equal(s.text, named.Value) {
			return web.TwoCredentials()
		}
		s.addCopy(named.Value)
	case named.Value == nil:
	default:
		s.text, s.asKey = named.Value, !named.Bearer && !looksLikeToken(named.Value)
		if named.Basic {
			s.origin = fromBasic
		}
	}
	return nil
}

// readSubprotocolOrForm adds a WebSocket's subprotocol if the request is for an application, and the form at an endpoint of OAuth.
func (a *authenticator) readSubprotocolOrForm(c *Call, s *sentCredential) (bad *web.Problem) {
	var text []byte
	switch {
	case c.to.route == nil, c.to.places.None():
	case c.to.route.Auth == AuthRule:
		text, bad = subprotocolCredential(c.Header)
	case c.to.route.OAuth:
		text, bad = a.formCredential(c, &s.client, s.text == nil)
	}
	if bad != nil || text == nil {
		return bad
	}
	if s.text != nil && !bytes.Equal(s.text, text) {
		return web.TwoCredentials()
	}
	s.addCopy(text)
	return nil
}

// isApplications reports whether the value after a listed scheme is the application's own token. It is if the request has a key in
// X-API-Key, unless Sluice has issued the value: the application must never get such a secret.
func (a *authenticator) isApplications(value, key []byte) bool {
	return len(value) > 0 && len(key) > 0 && !bytes.Equal(value, key) && !a.credentials.MeantForSluice(value)
}

// WithholdsAuthorization reports whether a line of Authorization must not reach the application, even if the route's credentials leave
// that header to it. That holds for a credential for Sluice, and for every line at a route that forwards tokens.
func (c *Call) WithholdsAuthorization(line []byte) bool {
	if c.to.need.Access.OwnsAuthorization {
		return true
	}
	if c.sent.authorization == authorizationByScheme {
		return c.to.places.ListsScheme(line)
	}
	return c.sent.authorization == authorizationRepeatsKey
}

// mereName reports whether a user name without a password is no attempt at a key. If a URL has a user name, git sends that name alone
// before it asks for the password. A longer name cannot be told from a wrong key.
func (a *authenticator) mereName(c *Call, name []byte) bool {
	if len(name) >= credential.ImportedKeyMin {
		return false
	}
	hash := sha256.Sum256(name)
	return a.credentials.Remembered(&c.buf.key, &hash, c.Settings, c.Now) == nil && !a.credentials.MeantAsKey(name)
}

// looksLikeToken reports whether a credential has the form of a JWT. One that is in X-API-Key and in another place, too, is a
// token then.
func looksLikeToken(b []byte) bool {
	return bytes.HasPrefix(b, []byte("eyJ")) && bytes.Count(b, []byte(".")) == 2
}

// This part finds and removes the credential that a page sends among the subprotocols of a WebSocket.
//
// Start with [subprotocolCredential] and [WithoutCredential].

// SubprotocolHeader lists the subprotocols of a WebSocket.
const SubprotocolHeader = "Sec-Websocket-Protocol"

// A page cannot set a header when it opens a WebSocket, but it can offer subprotocols. One that begins with protocolCredential
// holds a credential. Browsers require the response to select an offered subprotocol, and it must not echo the credential.
const (
	protocolCredential = "sluice.token."
	// OwnSubprotocol is the subprotocol that a page offers next to its credential, for the response to select.
	OwnSubprotocol = "sluice"
)

// subprotocolCredential finds the credential among the subprotocols that a page offers, nil if there is none.
func subprotocolCredential(h *header.Request) (found []byte, bad *web.Problem) {
	for _, line := range h.Values(header.SecWebSocketProtocol) {
		for len(line) > 0 {
			var entry []byte
			entry, line = web.NextEntry(line)
			if !bytes.HasPrefix(entry, []byte(protocolCredential)) {
				continue
			}
			entry = entry[len(protocolCredential):]
			switch {
			case len(entry) == 0:
				return nil, credential.Invalid("the subprotocol " + protocolCredential + " contains no credential").Because(replica.WhyMalformed)
			case found != nil && !bytes.Equal(found, entry):
				return nil, web.TwoCredentials()
			}
			found = entry
		}
	}
	return found, nil
}

// OffersSubprotocol reports whether a page offers a subprotocol.
func OffersSubprotocol(h *header.Request, protocol string) bool {
	for _, line := range h.Values(header.SecWebSocketProtocol) {
		for len(line) > 0 {
			var entry []byte
			if entry, line = web.NextEntry(line); string(entry) == protocol {
				return true
			}
		}
	}
	return false
}

// WithoutCredential returns a list of subprotocols (Sec-WebSocket-Protocol) without the entries that hold a credential, "" if
// there is no other.
func WithoutCredential(protocols string) string {
	return withoutProtocols(protocols, func(entry string) bool { return strings.HasPrefix(entry, protocolCredential) })
}

// UpstreamSubprotocols is WithoutCredential for an upstream whose response the gateway completes: Own is not offered either.
func UpstreamSubprotocols(protocols string) string {
	return withoutProtocols(protocols, func(entry string) bool {
		return strings.HasPrefix(entry, protocolCredential) || entry == OwnSubprotocol
	})
}

func withoutProtocols(list string, unwanted func(entry string) bool) string {
	if !strings.Contains(list, OwnSubprotocol) {
		return list
	}
	var kept []string
	for entry := range strings.SplitSeq(list, ",") {
		if entry = strings.TrimSpace(entry); entry != "" && !unwanted(entry) {
			kept = append(kept, entry)
		}
	}
	return strings.Join(kept, ", ")
}
