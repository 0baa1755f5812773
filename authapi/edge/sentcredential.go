package edge

import (
	"bytes"
	"net/http"
	"strings"

	"github.com/valyala/fasthttp"

	"sluice/authapi/cluster"
	"sluice/authapi/credential"
	"sluice/authapi/route"
	"sluice/authapi/web"
)

const (
	headerXAPIKey       = "X-Api-Key"
	headerAuthorization = "Authorization"
	// HeaderProtocol lists the subprotocols of a WebSocket.
	HeaderProtocol = "Sec-Websocket-Protocol"
)

// A page cannot set a header when it opens a WebSocket, but it can offer subprotocols. One that begins with protocolCredential
// holds a credential. Browsers require the answer to select an offered subprotocol, and it must not echo the credential.
const (
	protocolCredential = "sluice.token."
	// ProtocolOwn is the subprotocol that a page offers next to its credential, for the answer to select.
	ProtocolOwn = "sluice"
)

// sentCredential returns the request's credential, or nil. Generated clients send it in every place that the API names, so
// equal copies count as one. Two different credentials or a repeated header get a 400. An unknown scheme gets a 401. Headers
// that the route leaves to the application are ignored.
func (a *authenticator) sentCredential(c *Call) ([]byte, *web.Problem) {
	h := &c.HTTP.Request.Header
	c.inKeyHeader = false
	var found []byte
	if lines := h.PeekAll(headerXAPIKey); len(lines) > 0 && c.left&route.InAPIKey == 0 {
		if len(lines) > 1 {
			return nil, web.DuplicateHeader("X-API-Key")
		}
		found, c.inKeyHeader = web.TrimSpace(lines[0]), true
	}
	if lines := h.PeekAll(headerAuthorization); len(lines) > 0 && c.left&route.InAuthorization == 0 {
		if len(lines) > 1 {
			return nil, web.DuplicateHeader("Authorization")
		}
		if len(found) == 0 {
			found, c.inKeyHeader = nil, false // programs send an empty X-API-Key if they have no key
		}
		token, ok := bearer(web.TrimSpace(lines[0]))
		if !ok && c.route != nil && c.route.OAuth {
			token, ok = a.basicCredential(c, web.TrimSpace(lines[0]))
		}
		switch {
		case found != nil && !bytes.Equal(found, token):
			return nil, errTwoCredentials()
		case !ok:
			return nil, credential.Invalid(`Authorization has to hold "Bearer" and a token`).Because(cluster.WhyMalformed)
		}
		found, c.inKeyHeader = token, c.inKeyHeader && !looksLikeToken(token)
	}
	var other []byte
	var bad *web.Problem
	switch {
	case c.target != nil || c.route != nil && c.route.verify != 0:
		other, bad = offeredCredential(h)
	case c.route != nil && c.route.OAuth:
		other, bad = a.formCredential(c, found == nil)
	}
	switch {
	case bad != nil:
		return nil, bad
	case found != nil && other != nil && !bytes.Equal(found, other):
		return nil, errTwoCredentials()
	case other != nil:
		found, c.inKeyHeader = other, c.inKeyHeader && !looksLikeToken(other)
	}
	switch {
	case c.inKeyHeader && len(found) == 0:
		return nil, credential.Invalid("X-API-Key does not hold an API key").Because(cluster.WhyMalformed)
	case c.inKeyHeader && looksLikeToken(found) && bytes.Equal(found, sentCookie(c)):
		c.inKeyHeader = false
	case found == nil:
		found = sentCookie(c)
		c.byCookie = found != nil
	}
	return found, nil
}

func errTwoCredentials() *web.Problem {
	return web.NewProblem(http.StatusBadRequest, "invalid_request", "the request carries two different credentials")
}

// bearer takes the token out of "Bearer <token>"; the scheme's case does not matter.
func bearer(b []byte) (token []byte, ok bool) {
	const scheme = "bearer"
	if len(b) <= len(scheme) || b[len(scheme)] != ' ' {
		return nil, false
	}
	for i := range len(scheme) {
		if b[i]|0x20 != scheme[i] {
			return nil, false
		}
	}
	token = web.TrimSpace(b[len(scheme):])
	if len(token) == 0 || bytes.IndexByte(token, ' ') >= 0 {
		return nil, false
	}
	return token, true
}

// offeredCredential finds the credential among the subprotocols that a page offers, nil if there is none.
func offeredCredential(h *fasthttp.RequestHeader) (found []byte, bad *web.Problem) {
	for _, line := range h.PeekAll(HeaderProtocol) {
		for len(line) > 0 {
			var entry []byte
			entry, line = web.NextEntry(line)
			if !bytes.HasPrefix(entry, []byte(protocolCredential)) {
				continue
			}
			entry = entry[len(protocolCredential):]
			switch {
			case len(entry) == 0:
				return nil, credential.Invalid("the subprotocol " + protocolCredential + " holds no credential").Because(cluster.WhyMalformed)
			case found != nil && !bytes.Equal(found, entry):
				return nil, errTwoCredentials()
			}
			found = entry
		}
	}
	return found, nil
}

// Offers reports whether a page offers a subprotocol.
func Offers(h *fasthttp.RequestHeader, protocol string) bool {
	for _, line := range h.PeekAll(HeaderProtocol) {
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

// UpstreamProtocols is WithoutCredential for an upstream whose answer the gateway completes: ProtocolOwn is not offered either.
func UpstreamProtocols(protocols string) string {
	return withoutProtocols(protocols, func(entry string) bool { return strings.HasPrefix(entry, protocolCredential) || entry == ProtocolOwn })
}

func withoutProtocols(list string, unwanted func(entry string) bool) string {
	if !strings.Contains(list, ProtocolOwn) {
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

// looksLikeToken reports whether a credential has the form of a JWT. One that is in X-API-Key and in another place, too, is a
// token then.
func looksLikeToken(b []byte) bool {
	return bytes.HasPrefix(b, []byte("eyJ")) && bytes.Count(b, []byte(".")) == 2
}
