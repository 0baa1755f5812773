package header

import (
	"bytes"

	"github.com/valyala/fasthttp"

	"sluice/authapi/web"
)

// Misreadable returns why another server could read the request differently, or "". r must hold the headers of req. fasthttp refuses
// most malformed requests; this function finds those that it tolerates. authapi/gateway/testdata/smuggling has a case for each.
func (r *Request) Misreadable(req *fasthttp.Request) string {
	h := &req.Header
	if p := h.Protocol(); string(p) != "HTTP/1.1" && string(p) != "HTTP/1.0" {
		return "the request is neither HTTP/1.1 nor HTTP/1.0"
	}
	if r.framedTwice(h.ContentLength()) {
		return "the request has a Content-Length and a Transfer-Encoding"
	}
	// Others take a line that begins with a space for the end of the one before, and a bare LF for the end of a line or for a part of it.
	if r.irregular {
		return "a header line is folded, does not end with CR and LF, or has no valid name"
	}
	host, target := h.Host(), h.RequestURI()
	if !web.PlainHost(host) {
		return "the host is not a name or an address"
	}
	// If the target has a host, fasthttp has put that in the header's place. For a request without any line, r has got it from there.
	if target[0] != '/' && (len(h.RawHeaders()) == 0 || !bytes.EqualFold(req.URI().Host(), r.Get(Host))) {
		return "the host in the request's target differs from its Host header"
	}
	for _, ch := range target {
		if ch <= ' ' || ch == 0x7f || ch == '#' {
			return "the request's target has a fragment or a control character"
		}
	}
	return ""
}

// framedTwice reports whether a request has a header that contradicts the length that fasthttp has found. Servers disagree where such
// a request ends. fasthttp serves it and closes the connection; we refuse it.
func (r *Request) framedTwice(length int) bool {
	if length == -1 { // chunked
		return len(r.values[ContentLength]) > 0
	}
	return length >= 0 && len(r.values[TransferEncoding]) > 0
}
