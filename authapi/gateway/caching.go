package gateway

import (
	"bytes"
	"net/http"

	"sluice/authapi/edge"
	"sluice/authapi/web"
)

// Shared caches know that Authorization makes a response personal (RFC 9111, section 3.5), but not that X-API-Key or a cookie does.
// The application cannot tell either, because it does not get the credential.
//
// Cache-Control: private is not enough. A cache would give an anonymous caller's response to customers, and Varnish ignores private
// beside Surrogate-Control. So responses also vary by the headers that may hold a credential.

// writeCaching sets Cache-Control and Vary, each in one line, because some caches read only one. directives and vary are the
// application's. Call it after the status is set.
func (x *exchange) writeCaching(c *edge.Call, directives, vary []byte) {
	h := &c.HTTP.Response.Header
	shared, restricted := sharingOf(directives)
	personal := x.known && !shared && !restricted
	switch {
	case len(directives) > 0 && personal:
		var room [256]byte
		h.AddBytesV("Cache-Control", append(append(room[:0], "private, "...), directives...))
	case len(directives) > 0:
		h.AddBytesV("Cache-Control", directives)
	case personal && h.StatusCode() != http.StatusNotModified: // on a 304, it would replace the directives that the client has stored
		h.Add("Cache-Control", "private")
	}
	if len(vary) > 0 {
		h.AddBytesV("Vary", vary)
	}
	if !shared {
		c.VaryByCredential()
	}
}

// sharingOf reports whether the directives let shared caches keep the response, and whether they forbid it. A private with a list of
// headers does neither.
func sharingOf(directives []byte) (shared, restricted bool) {
	quoted := false
	for len(directives) > 0 {
		var entry []byte
		entry, directives = web.NextEntry(directives)
		switch name, _, _ := bytes.Cut(entry, []byte{'='}); {
		case quoted:
		case web.EqualFold(entry, "public"), web.EqualFold(name, "s-maxage"):
			shared = true
		case web.EqualFold(entry, "private"), web.EqualFold(entry, "no-store"):
			restricted = true
		}
		if bytes.Count(entry, []byte{'"'})%2 == 1 {
			quoted = !quoted
		}
	}
	return shared, restricted
}
