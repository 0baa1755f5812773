package gateway

import (
	"bytes"

	"github.com/valyala/fasthttp"

	"sluice/authapi/web"
)

// Shared caches know that Authorization makes a response personal (RFC 9111, section 3.5), but not that X-API-Key or a cookie does.
// The application cannot tell either, because it does not get the credential.

// addPrivate adds the Cache-Control of a response to a caller with a credential. directives are the application's.
func addPrivate(h *fasthttp.ResponseHeader, directives []byte) {
	switch {
	case len(directives) == 0:
		h.Add("Cache-Control", "private")
	case decidesSharing(directives):
		h.AddBytesV("Cache-Control", directives)
	default:
		var room [128]byte // some caches read only one line
		h.AddBytesV("Cache-Control", append(append(room[:0], "private, "...), directives...))
	}
}

// decidesSharing reports whether the directives say if a shared cache may keep the response. A private with a list of headers
// does not.
func decidesSharing(directives []byte) bool {
	quoted := false
	for len(directives) > 0 {
		var entry []byte
		entry, directives = web.NextEntry(directives)
		name, _, _ := bytes.Cut(entry, []byte{'='})
		decides := web.EqualFold(entry, "public") || web.EqualFold(entry, "private") || web.EqualFold(entry, "no-store") ||
			web.EqualFold(name, "s-maxage")
		if decides && !quoted {
			return true
		}
		if bytes.Count(entry, []byte{'"'})%2 == 1 {
			quoted = !quoted
		}
	}
	return false
}
