package edge

import (
	"bytes"
	"encoding/base64"

	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// This file passes a verified token on to the application. It is apart from the identity headers, because policies can count by those.

var headerAuthorization = []byte("Authorization")

// forwardsToken reports whether the application gets the caller's token. It never gets Sluice's own keys and tokens, because those can
// manage accounts.
func (c *Call) forwardsToken() bool {
	return c.to.need.Access.ForwardsToken && c.Principal.Foreign != nil
}

// setAuthorization sets Authorization to the forwarded token, or to an empty value if there is none.
func (c *Call) setAuthorization(h web.HeaderSetter) {
	value := c.buf.scratch[:0]
	if c.forwardsToken() {
		value = append(append(value, "Bearer "...), c.sent.text...)
	}
	h.SetCanonical(headerAuthorization, value)
	c.buf.scratch = value[:0]
}

// leavesAuthorization reports whether Authorization belongs to the application under forward auth. If any route forwards tokens, the
// application may trust that header everywhere. Then only a route without any credential leaves it alone.
func (c *Call) leavesAuthorization() bool {
	places := c.to.places
	return places.None() || (places.IgnoresAuthorization() && !c.routing.forwardsTokens)
}

// returnAuthorization gives a trusted proxy the client's Authorization back, because the proxy replaces that header with the check's.
// The check over gRPC leaves the header alone, and so needs no copy.
func (c *Call) returnAuthorization(h web.HeaderSetter) {
	lines := c.Header.Values(header.Authorization)
	if len(lines) == 1 && c.Client.Trusted && c.described.asked == nil && !c.holdsOwnSecret(lines[0]) {
		h.SetCanonical(headerAuthorization, lines[0])
	}
}

// holdsOwnSecret reports whether a line of Authorization has a key or a token of Sluice: alone, after a scheme, or in HTTP Basic.
func (c *Call) holdsOwnSecret(line []byte) bool {
	text := line[bytes.LastIndexAny(line, " \t")+1:]
	decoded, _ := base64.StdEncoding.AppendDecode(c.buf.scratch[:0], text) // other schemes yield bytes that match nothing
	c.buf.scratch = decoded[:0]
	name, password, _ := bytes.Cut(decoded, []byte(":"))
	store := c.edge.cfg.Credentials
	return store.MeantForSluice(text) || store.MeantForSluice(name) || store.MeantForSluice(password)
}
