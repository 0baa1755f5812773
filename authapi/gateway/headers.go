package gateway

import (
	"bytes"
	"encoding/binary"

	"sluice/authapi/edge"
	"sluice/authapi/web"
)

const eventStream = "text/event-stream"

func isEventStream(h *fields) bool {
	kind := h.get("Content-Type")
	return len(kind) >= len(eventStream) && web.EqualFold(kind[:len(eventStream)], eventStream)
}

// copyResponseHeader copies the response's headers, except hop-by-hop headers and those that this node sets. It rewrites upstream
// URLs for the client.
func copyResponseHeader(c *edge.Call, x *exchange, a *response) {
	h := &c.HTTP.Response.Header
	if !h.DisableNormalizing() { // the names are in canonical form
		defer h.EnableNormalizing()
	}
	encoded, preflight := false, c.IsUncheckedPreflight()
	var rooms [2][256]byte
	directives, vary := rooms[0][:0], rooms[1][:0]
	for name, value := range a.header.all() {
		switch {
		case hopHeader(name), a.options.Has(name), x.route.hides(name, value):
		case preflight && !preflightHeader(name):
		case string(name) == "Content-Encoding":
			encoded = true
		case string(name) == "Cache-Control":
			directives = web.AppendEntry(directives, value)
		case string(name) == "Vary":
			vary = web.AppendEntry(vary, value)
		default:
			h.AddBytesKV(name, x.readdress(name, value))
		}
	}
	if encoded { // fasthttp keeps only one line
		h.SetContentEncodingBytes(a.header.get("Content-Encoding"))
	}
	x.writeCaching(c, directives, vary)
	if a.http11 {
		h.Add("Via", viaHTTP11)
	} else {
		h.Add("Via", viaHTTP10)
	}
}

// preflightHeader reports whether a header belongs in the response to a preflight. Any other may hold the application's data.
func preflightHeader(name []byte) bool {
	return bytes.HasPrefix(name, []byte("Access-Control-")) || string(name) == "Vary" || string(name) == "Allow"
}

// signsInConnection reports whether a list of credentials or challenges has a scheme that authenticates a connection, and not a request
// (RFC 4559, section 6). It looks only at how each entry begins, and ignores quotes, because a false match costs only a connection.
func signsInConnection(list []byte) bool {
	for more := true; more; {
		var entry []byte
		entry, list, more = bytes.Cut(list, []byte{','})
		entry = web.TrimSpace(entry)
		if web.HasNamePrefix(entry, "ntlm") || web.HasNamePrefix(entry, "negotiate") || web.HasNamePrefix(entry, "kerberos") {
			return true
		}
	}
	return false
}

// ownLocations begins the names of the locations in the shipped nginx files. A redirect to one would repeat the request.
const ownLocations = "@sluice_"

// isProvider reports whether the route has upstream_headers. Its upstream is then usually a provider at which the operator has an account.
func (r *proxy) isProvider() bool { return len(r.headers.spans) > 0 }

// hides reports whether a header of an upstream's response must not reach the client.
func (r *proxy) hides(name, value []byte) bool {
	provider := r.isProvider()
	switch string(name) {
	case web.HeaderAccelRedirect:
		return bytes.HasPrefix(value, []byte(ownLocations))
	case "Alt-Svc": // it names the upstream's ports, but clients would apply it to the gateway's host
		return true
	case "Strict-Transport-Security":
		return provider && !r.Settings.PreserveHost
	}
	if web.HasNamePrefix(name, "x-auth-") {
		r.gateway.cfg.Edge.NoteRemovedFromResponse(name)
		return true
	}
	return limitHeader(name) || provider && accountHeader(name) || r.CORS != nil && web.HasNamePrefix(name, "access-control-")
}

// accountHeader reports whether a provider's header may describe the operator's account or its limits.
func accountHeader(name []byte) bool {
	return web.HasNamePrefix(name, "openai-") || web.HasNamePrefix(name, "anthropic-") ||
		bytes.Contains(name, []byte("Ratelimit")) || bytes.Contains(name, []byte("Rate-Limit"))
}

// Via entries by HTTP version. They name the product, so that clients do not learn the node's name.
const (
	viaHTTP11 = "1.1 sluice"
	viaHTTP10 = "1.0 sluice"
)

// plainWord reports whether b has no space and no control character.
func plainWord(b []byte) bool {
	for _, ch := range b {
		if ch <= ' ' || ch == 0x7f {
			return false
		}
	}
	return true
}

// plainValue reports whether b has no control character other than a tab.
func plainValue(b []byte) bool {
	for len(b) >= 8 && !hasControl(binary.LittleEndian.Uint64(b)) {
		b = b[8:]
	}
	for _, ch := range b {
		if isControl[ch] {
			return false
		}
	}
	return true
}

// hasControl reports whether any of eight bytes is below a space or is 0x7f. Subtracting n from a byte below n sets its high bit.
func hasControl(word uint64) bool {
	const each = 0x0101010101010101
	belowSpace, isDelete := word-each*' ', (word^(each*0x7f))-each
	return (belowSpace|isDelete)&^word&(each*0x80) != 0
}

var isControl = func() (table [256]bool) {
	for ch := range ' ' {
		table[ch] = ch != '\t'
	}
	table[0x7f] = true
	return table
}()

// hopHeader reports whether a header is of one connection only (RFC 9110, section 7.6.1) or frames the message. Trailer is
// among them: trailers are not passed on, which a recipient of theirs may do (section 6.5.1). Connection may name more.
func hopHeader(key []byte) bool {
	switch string(key) {
	case "Connection", "Proxy-Connection", "Keep-Alive", "Te", "Trailer", "Transfer-Encoding", "Upgrade", "Proxy-Authenticate",
		"Proxy-Authorization", "Proxy-Authentication-Info", "Content-Length", "Host", "Expect", "Http2-Settings":
		return true
	}
	return false
}

// limitHeader reports whether a response header is one that this node sets for every response, or would contradict one.
func limitHeader(key []byte) bool {
	switch string(key) {
	case "X-Request-Id", "Ratelimit", "Date":
		return true
	}
	return web.HasNamePrefix(key, "ratelimit-") || web.HasNamePrefix(key, "x-ratelimit-")
}
