package web

import (
	"net/http"

	"github.com/valyala/fasthttp"
)

// AddVary adds a list of request headers to a response's Vary. Call it after the status is set. The response must have at most one
// line of Vary, and keeps it so, because some caches read only one.
//
// A 304 without Vary gets none. A cache would replace the whole list that it has stored (RFC 9111, section 3.2), and that list has
// these names already.
func AddVary(h *fasthttp.ResponseHeader, names []byte) {
	list := h.PeekCanonical(headerVary)
	switch {
	case len(names) == 0, Listed(list, []byte("*")):
	case len(list) > 0:
		var room [256]byte
		merged := append(room[:0], list...)
		for len(names) > 0 {
			var name []byte
			name, names = NextEntry(names)
			if !Listed(list, name) {
				merged = AppendEntry(merged, name)
			}
		}
		h.SetCanonical(headerVary, merged)
	case h.StatusCode() != http.StatusNotModified:
		h.SetCanonical(headerVary, names)
	}
}
