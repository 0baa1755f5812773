package web

import (
	"bytes"

	"github.com/valyala/fasthttp"
)

// Misreadable returns why another server could read the request differently, or "". fasthttp refuses most malformed requests;
// this function finds those that it tolerates. authapi/gateway/testdata/smuggling has a case for each.
func Misreadable(req *fasthttp.Request) string {
	h := &req.Header
	if p := h.Protocol(); string(p) != "HTTP/1.1" && string(p) != "HTTP/1.0" {
		return "the request is neither HTTP/1.1 nor HTTP/1.0"
	}
	if framedTwice(h) {
		return "the request has a Content-Length and a Transfer-Encoding"
	}
	if !plainLines(h.RawHeaders()) {
		return "a header line is folded, does not end with CR and LF, or has no proper name"
	}
	host, target := h.Host(), h.RequestURI()
	if !PlainHost(host) {
		return "the host is not a name or an address"
	}
	if target[0] != '/' && !bytes.EqualFold(req.URI().Host(), sentHost(h.RawHeaders())) {
		return "the host in the request's target differs from its Host header"
	}
	for _, ch := range target {
		if ch <= ' ' || ch == 0x7f || ch == '#' {
			return "the request's target has a fragment or a control character"
		}
	}
	return ""
}

// sentHost returns the Host header as it was sent, or nil. If the target has a host, fasthttp has put that in the header's place.
func sentHost(raw []byte) []byte {
	for line := range bytes.Lines(raw) {
		if name, value, _ := bytes.Cut(line, []byte(":")); EqualFold(name, "host") {
			return bytes.TrimSpace(value)
		}
	}
	return nil
}

// plainLines reports whether all header lines end with CR and LF and begin with a name and its colon. Others take a line that begins
// with a space for the end of the one before, and a bare LF for the end of a line or for a part of it.
func plainLines(raw []byte) bool {
	for len(raw) > 0 {
		end := bytes.IndexByte(raw, '\n')
		if end < 1 || raw[end-1] != '\r' {
			return false
		}
		line := raw[:end-1]
		raw = raw[end+1:]
		if len(line) == 0 {
			continue // the end of the headers
		}
		n := 0
		for n < len(line) && IsTokenChar(line[n]) {
			n++
		}
		if n == 0 || n == len(line) || line[n] != ':' {
			return false
		}
	}
	return true
}

// PlainHost reports whether b has only the characters of a host name or address and a port. b may be empty, as in HTTP/1.0.
func PlainHost(b []byte) bool {
	for _, ch := range b {
		if !IsBase62(ch) && ch != '-' && ch != '.' && ch != '_' && ch != '~' && ch != ':' && ch != '[' && ch != ']' {
			return false
		}
	}
	return true
}

// framedTwice reports whether a request has both a Content-Length and a Transfer-Encoding, on which servers disagree where
// it ends. fasthttp serves such a request and closes the connection; we refuse it.
func framedTwice(h *fasthttp.RequestHeader) bool {
	switch n := h.ContentLength(); {
	case n == -1: // chunked
		return RawCount(h.RawHeaders(), "content-length") > 0
	case n >= 0:
		return RawCount(h.RawHeaders(), "transfer-encoding") > 0
	}
	return false
}

// RawCount counts the header lines of that name, in lower case, as they were sent.
func RawCount(raw []byte, name string) int {
	n := 0
	for len(raw) > 0 {
		line := raw
		if i := bytes.IndexByte(raw, '\n'); i >= 0 {
			line, raw = raw[:i], raw[i+1:]
		} else {
			raw = nil
		}
		if len(line) > len(name) && line[len(name)] == ':' && EqualFold(line[:len(name)], name) {
			n++
		}
	}
	return n
}
