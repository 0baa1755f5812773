package edge

import "sluice/authapi/web"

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
