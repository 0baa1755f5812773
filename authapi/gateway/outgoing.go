package gateway

import (
	"bytes"
	"iter"
	"net/http"
	"slices"
	"strconv"
	"sync"

	"golang.org/x/net/http/httpguts"

	"sluice/authapi/edge"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// outgoing is the part of a request that is the same for all upstreams, with the buffers that sending it needs. It is valid
// only until the handler returns.
type outgoing struct {
	call    *edge.Call
	method  []byte
	host    []byte // empty: the upstream's own
	path    []byte // as sent, without the upstream's own
	query   []byte
	kept    []byte         // holds query if credentials were removed from it
	cookie  []byte         // the application's cookies
	options header.Options // of the client's Connection
	lines   []byte         // all header lines, except Host, the framing and those in changing
	// changing holds the headers that billing and tracing rewrite. It is nil if the request is neither billed nor traced.
	changing   http.Header
	length     int64  // of the body: -1 if it comes in chunks
	body       []byte // a short body; a long one is in the exchange
	upgrade    bool   // it is a WebSocket handshake
	billed     bool   // the response's body has to pass through billing
	needsUsage bool   // include_usage applies
	signsIn    bool   // see signsInConnection

	own ownHeaders

	message []byte // what the current attempt writes

	// head is true for a HEAD. awaitsCost means that a response is read for its cost even after the route's timeout. The request's
	// own bytes are gone by then.
	head, awaitsCost bool
	handedOn         bool // it outlives the handler, so it is not reused
	// The connection's goroutine sends one value to responded for each request that begins on it. It uses outgoing until then.
	responded chan result
	response  response
}

var outgoings = sync.Pool{New: func() any { return &outgoing{responded: make(chan result, 1)} }}

// release keeps the buffers for another request.
func (out *outgoing) release() {
	*out = outgoing{
		kept: out.kept[:0], lines: out.lines[:0], body: out.body[:0], message: out.message[:0],
		cookie: out.cookie[:0], responded: out.responded,
		options: out.options, response: out.response.emptied(),
	}
	outgoings.Put(out)
}

// scheme returns the scheme that upstreams are told the client uses.
func (out *outgoing) scheme() string {
	if out.own.https {
		return "https"
	}
	return "http"
}

// prepare builds the upstream's request in out. It copies the client's headers, except hop-by-hop headers, credentials and those
// that only this node may set, and adds this node's headers. It checks everything that could end a line of the request.
// The caller sets out.billed first.
func (g *Gateway) prepare(out *outgoing, c *edge.Call, r *proxy) error {
	in := &c.HTTP.Request
	out.call, out.head = c, c.HTTP.IsHead()
	out.method, out.path, out.query = in.Header.Method(), upstreamPath(r.CompiledRoute, in.URI().PathOriginal()), in.URI().QueryString()
	if r.Settings.PreserveHost {
		out.host = in.Header.Host()
	}
	if !web.IsHeaderName(out.method) || !plainWord(out.path) || !plainWord(out.query) || !httpguts.ValidHostHeader(string(out.host)) {
		return errMalformed("the method, the target or the host has a character that is not allowed")
	}
	if r.Places.Parameters() != nil {
		out.kept = r.Places.AppendQuery(out.kept, out.query)
		out.query = out.kept
	}
	if out.billed || c.Traced() != nil {
		out.changing = http.Header{}
	}
	showsHeaders := web.EqualFold(out.method, "trace") || web.EqualFold(out.method, "track")
	if showsHeaders && len(r.headers.spans) > 0 { // the response would show upstream_headers to the client
		return web.MethodNotAllowed(r.Allow())
	}
	out.options.Read(c.Header.Values(header.Connection)...)
	// The edge has refused folded lines and invalid names: see header.Request.Misreadable.
	for _, line := range c.Header.Lines() {
		key, value := line.Name, line.Value
		if hopHeader(key) || out.options.Has(key) || r.withholds(c, &line) {
			continue
		}
		if !plainValue(value) {
			return errMalformed("a header has a control character")
		}
		switch string(key) {
		case "Authorization":
			out.signsIn = out.signsIn || signsInConnection(value)
		case edge.SubprotocolHeader:
			if value = []byte(edge.UpstreamSubprotocols(string(value))); len(value) == 0 {
				continue
			}
		case "Cookie": // the request itself keeps them, because an open WebSocket is checked again
			out.addCookies(g.cfg.Browsers.WithoutCookies(value))
			continue
		case "Accept-Encoding", "Range", "Traceparent", "Tracestate":
			if out.changing != nil {
				out.changing.Add(string(key), string(value))
				continue
			}
		}
		out.lines = appendLine(out.lines, key, value)
	}
	if len(out.cookie) > 0 {
		out.lines = appendLine(out.lines, "Cookie", out.cookie)
	}
	out.own = ownHeaders{lines: out.lines, route: &r.headers}
	g.cfg.Edge.Introduce(c, &out.own)
	for name, value := range r.headers.all() {
		// Providers refuse some empty headers. An empty value only blanks one of this node's, and withholds drops the client's.
		if len(value) > 0 && !hopHeader(name) {
			out.own.add(name, value)
		}
		if string(name) == "Authorization" {
			out.signsIn = signsInConnection(value)
		}
	}
	if out.own.invalid != "" {
		g.cfg.Logger.Warn("request not sent", "route", r.Name, "error", "the header "+out.own.invalid+" has a control character", c.LogIDs())
		return errBadGateway()
	}
	via := viaHTTP11
	if !in.Header.IsHTTP11() {
		via = viaHTTP10
	}
	out.lines = appendLine(out.own.lines, "Via", via)
	return nil
}

// addCookies joins the lines of Cookie. A proxy that speaks HTTP/2 may pass on several, but HTTP/1.1 allows only one.
func (out *outgoing) addCookies(line []byte) {
	if len(out.cookie) > 0 && len(line) > 0 {
		out.cookie = append(out.cookie, "; "...)
	}
	out.cookie = append(out.cookie, line...)
}

// ownHeaders appends the headers that this node sets to the lines of a request.
type ownHeaders struct {
	lines   []byte
	route   *fields // upstream_headers, which take the place of this node's
	https   bool    // X-Forwarded-Proto says so
	invalid string  // the name of a header whose value has a control character, or ""
}

// SetCanonical implements web.HeaderSetter.
func (o *ownHeaders) SetCanonical(name, value []byte) {
	for configured, replacement := range o.route.all() {
		if bytes.Equal(configured, name) {
			if len(replacement) > 0 {
				return
			}
			value = nil
		}
	}
	o.add(name, value)
}

func (o *ownHeaders) add(name, value []byte) {
	if !plainValue(value) {
		o.invalid = string(name)
	}
	if string(name) == "X-Forwarded-Proto" {
		o.https = string(value) == "https"
	}
	o.lines = appendLine(o.lines, name, value)
}

// withholds reports whether a client's header, in any spelling, holds a credential for Sluice or may be set only by this node.
func (r *proxy) withholds(c *edge.Call, line *header.Line) bool {
	key := line.Name
	if line.Kind == header.Authorization && c.WithholdsAuthorization(line.Value) {
		return true
	}
	for name := range r.headers.all() {
		if web.SameName(key, string(name)) {
			return true
		}
	}
	if r.Places.Names(key) {
		return true
	}
	reserved := r.gateway.cfg.Edge.Claims(key) && !r.Places.Leaves(key)
	if reserved {
		r.gateway.cfg.Edge.NoteRemovedFromRequest(key)
	}
	return reserved
}

func errMalformed(detail string) *web.Problem {
	return web.NewProblem(http.StatusBadRequest, "malformed_request", detail)
}

// upstreamPath returns the request's path for upstreams, without their base path.
func upstreamPath(r *route.CompiledRoute, path []byte) []byte {
	if r.Settings.StripPrefix {
		return r.Prefix().Below(path)
	}
	return path
}

// encode writes the request for u to out.message, with its body if that is short.
func (out *outgoing) encode(u *upstream) {
	b := append(append(out.message[:0], out.method...), ' ')
	b = append(append(b, u.Base...), out.path...)
	if u.Base == "" && len(out.path) == 0 {
		b = append(b, '/')
	}
	if len(out.query) > 0 {
		b = append(append(b, '?'), out.query...)
	}
	b = append(b, " HTTP/1.1\r\n"...)
	if len(out.host) > 0 {
		b = appendLine(b, "Host", out.host)
	} else {
		b = appendLine(b, "Host", u.conns.host)
	}
	b = append(b, out.lines...)
	for name, values := range out.changing {
		for _, value := range values {
			b = appendLine(b, name, value)
		}
	}
	if out.upgrade {
		b = append(b, "Connection: Upgrade\r\nUpgrade: websocket\r\n"...)
	}
	switch {
	case out.length < 0:
		b = append(b, "Transfer-Encoding: chunked\r\n"...)
	case out.length > 0, out.methodIn(http.MethodPost, http.MethodPut, http.MethodPatch): // many servers require a length for these
		b = append(strconv.AppendInt(append(b, "Content-Length: "...), out.length, 10), "\r\n"...)
	}
	out.message = append(append(b, "\r\n"...), out.body...)
}

// headers returns the names and values in out.lines.
func (out *outgoing) headers() iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		for line := range bytes.Lines(out.lines) {
			name, value, _ := bytes.Cut(line, []byte(":"))
			if !yield(name, bytes.Trim(value, " \t\r\n")) {
				return
			}
		}
	}
}

// removeHeaders removes the lines with these canonical names from out.lines.
func (out *outgoing) removeHeaders(names ...string) {
	var kept []byte
	for name, value := range out.headers() {
		if !slices.Contains(names, string(name)) {
			kept = appendLine(kept, name, value)
		}
	}
	out.lines = kept
}

func (out *outgoing) methodIn(methods ...string) bool {
	return slices.Contains(methods, string(out.method))
}

func appendLine[N, V string | []byte](b []byte, name N, value V) []byte {
	b = append(append(b, name...), ": "...)
	return append(append(b, value...), "\r\n"...)
}
