package gateway

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/textproto"
	"strings"
	"time"

	"sluice/authapi/conn"
	"sluice/authapi/edge"
	"sluice/authapi/route"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// errBadGateway and errGatewayTimeout answer for an upstream that cannot be reached or does not answer.
func errBadGateway() *web.Problem {
	return web.NewProblem(http.StatusBadGateway, "bad_gateway", "the upstream could not be reached or aborted the exchange")
}

func errGatewayTimeout() *web.Problem {
	return web.NewProblem(http.StatusGatewayTimeout, "gateway_timeout", "the upstream did not answer in time")
}

func errLargeAnswer() *web.Problem {
	return web.NewProblem(http.StatusBadGateway, "answer_too_large", "the upstream's answer is longer than this route allows")
}

// proxy passes the request to an upstream and its answer back. Bodies are streamed both ways.
func (g *Gateway) proxy(c *edge.Call, r *proxy) error {
	out, err := g.outgoing(c, r)
	if err != nil {
		return err
	}
	x := g.newExchange(c, r)
	x.scheme = out.header.Get("X-Forwarded-Proto")
	kept := false
	defer func() {
		if !kept {
			x.end()
		}
	}()
	in := &c.HTTP.Request
	switch stream, length := in.BodyStream(), in.Header.ContentLength(); {
	case stream != nil && length != 0:
		x.body = newUploadReader(c, r, stream, x)
		out.length = int64(max(length, -1))
	case len(in.Body()) > 0:
		x.body = newUploadReader(c, r, bytes.NewReader(in.Body()), x)
		out.length = int64(len(in.Body()))
	}
	var t *tunnel
	if x.body == nil && asksForWebSocket(c, r) {
		if t, err = g.newTunnel(c, x); err != nil {
			return err
		}
		out.header["Connection"], out.header["Upgrade"] = []string{"Upgrade"}, []string{"websocket"}
		defer func() {
			if !kept {
				t.end()
			}
		}()
	}
	if x.billing != nil {
		for _, bill := range x.billing.open {
			bill.Finder.Prepare(out.header)
		}
	}
	resp, err := x.send(out)
	if err != nil {
		return g.upstreamError(c, x, err)
	}
	if x.billing != nil {
		x.billing.answered(c, resp)
	}
	if resp.StatusCode == http.StatusSwitchingProtocols {
		if err := g.switchProtocols(c, x, t, out, resp); err != nil {
			return err
		}
		kept = true
		return nil
	}
	if t != nil {
		t.unneeded()
	}
	kept, err = g.copyResponse(c, x, resp)
	return err
}

// upstreamError finds out whose fault a failed exchange was.
func (g *Gateway) upstreamError(c *edge.Call, x *exchange, err error) error {
	var p *web.Problem
	if errors.As(err, &p) || errors.Is(err, state.ErrOverloaded) {
		return err
	}
	if errors.Is(err, errClientGone) {
		c.CloseAfter()
		return errBadGateway() // the client will not read it
	}
	if x.body != nil {
		if bad := x.body.failure(); bad != nil {
			// What came from the client broke, not the upstream; the connection to the client is of no more use.
			c.CloseAfter()
			if errors.Is(bad, errRouteBody) {
				return edge.RouteBodyTooLarge()
			}
			return web.NewProblem(http.StatusBadRequest, "invalid_body", "the body ended early, came too slowly or is not framed correctly")
		}
		if !x.body.finished() {
			c.CloseAfter()
		}
	}
	g.log.Warn("upstream failed", "route", x.route.Name, "error", err, c.LogIDs())
	if x.outcomeOf(err) == outcomeTimeout {
		return errGatewayTimeout()
	}
	return errBadGateway()
}

// holdBack is the highest max_answer_bytes for which an answer of unknown length is buffered, so that the client gets an error
// if it is too long. With a higher limit, the answer is streamed and cut off.
const holdBack = 64 << 10

// copyResponse passes the upstream's answer to the client. kept reports whether the exchange stays open for the body.
func (g *Gateway) copyResponse(c *edge.Call, x *exchange, resp *http.Response) (kept bool, err error) {
	out := &c.HTTP.Response
	length := resp.ContentLength
	most := x.route.Settings.MaxAnswerBytes
	head := c.HTTP.IsHead()
	switch {
	case !plainHeader(resp.Header):
		resp.Body.Close()
		g.log.Warn("upstream failed", "route", x.route.Name, "upstream", x.up.URL, "error", "a header of its answer is not well-formed", c.LogIDs())
		return false, errBadGateway()
	case most > 0 && length > most && !head:
		resp.Body.Close()
		x.broke(errAnswerTooLarge)
		return false, errLargeAnswer()
	}
	if x.body != nil && !x.body.finished() {
		c.CloseAfter() // the rest is not of interest, or goes on beside the answer
	}
	var held []byte
	hold := !head && length < 0 && most > 0 && most <= holdBack && !isEventStream(resp.Header)
	if hold {
		d := x.newDownload(nil, resp.Body)
		held, err = io.ReadAll(d)
		d.stall.Stop()
		resp.Body.Close()
		switch {
		case errors.Is(err, errAnswerTooLarge):
			return false, errLargeAnswer()
		case err != nil:
			return false, g.upstreamError(c, x, err)
		}
	}
	c.SetProxied()
	out.SetStatusCode(resp.StatusCode)
	copyAnswerHeader(c, x, resp)
	switch {
	case hold:
		out.SetBodyRaw(held)
	case head:
		// A HEAD's answer says how long GET's body would be.
		out.SkipBody = true
		out.Header.SetContentLength(int(max(length, -1)))
	case length == 0 || resp.Body == http.NoBody:
	case length < 0 && !c.HTTP.Request.Header.IsHTTP11():
		// HTTP/1.0 has no chunks, which fasthttp would send. So the end of the connection marks the end of the body.
		out.Header.SetContentLength(-2)
		untilClose(c, x, resp.Body)
		return true, nil
	default:
		out.ImmediateHeaderFlush = length < 0 // what comes in pieces may begin long after its header
		out.SetBodyStream(x.newDownload(c.HTTP, resp.Body), int(max(length, -1)))
		return true, nil
	}
	resp.Body.Close()
	return false, nil
}

// untilClose writes a body to a connection that ends with it.
func untilClose(c *edge.Call, x *exchange, body io.ReadCloser) {
	c.CloseAfter()
	d := x.newDownload(c.HTTP, body)
	unsent := func() {
		if x.ctx.Err() == nil { // the header could not be written, so nothing else reads d
			d.Close()
		}
		x.end()
	}
	takeOver(c, x, unsent, func(raw net.Conn) {
		defer d.Close()
		if _, err := io.Copy(raw, d); err != nil {
			conn.Reset(x.conn) // or the client would take what it has for the whole
		}
	})
}

// takeOver hijacks the connection, writes the answer's header and calls use. The connection closes when use returns. If use is
// never reached, over is called.
func takeOver(c *edge.Call, x *exchange, over func(), use func(conn net.Conn)) {
	ctx := c.HTTP // which outlives the call, as it belongs to the connection until use returns
	unused := context.AfterFunc(x.ctx, over)
	ctx.HijackSetNoResponse(true) // fasthttp would close an HTTP/1.0 connection after the header
	ctx.Hijack(func(conn net.Conn) {
		defer x.gateway.recovered("connection")
		unused()
		if conn.SetWriteDeadline(time.Now().Add(x.gateway.cfg.HTTP.WriteTimeout)) != nil {
			over()
			return
		}
		if _, err := conn.Write(ctx.Response.Header.Header()); err != nil || conn.SetWriteDeadline(time.Time{}) != nil {
			over()
			return
		}
		use(conn)
	})
}

// recovered keeps a panic in a connection's goroutine from ending the process.
func (g *Gateway) recovered(where string) {
	if r := recover(); r != nil {
		g.log.Error("handler panicked", "panic", r, "in", where)
	}
}

const eventStream = "text/event-stream"

func isEventStream(h http.Header) bool {
	kind := h.Get("Content-Type")
	return len(kind) >= len(eventStream) && strings.EqualFold(kind[:len(eventStream)], eventStream)
}

// copyAnswerHeader copies the answer's headers, except hop-by-hop headers and those that this node sets. It rewrites upstream
// URLs for the client.
func copyAnswerHeader(c *edge.Call, x *exchange, resp *http.Response) {
	h := &c.HTTP.Response.Header
	named := connectionNames(resp.Header["Connection"])
	for key, values := range resp.Header {
		name := []byte(key)
		if hopHeader(name, named) || limitHeader(name) || x.route.CORS != nil && web.HasNamePrefix(name, "access-control-") {
			continue
		}
		for _, value := range values {
			if key != web.HeaderAccelRedirect || value != web.RetryLocation {
				h.AddBytesK(name, x.readdress(key, value))
			}
		}
	}
	if resp.ProtoAtLeast(1, 1) {
		h.Add("Via", viaHTTP11)
	} else {
		h.Add("Via", viaHTTP10)
	}
}

// Via entries by HTTP version. They name the product, so that clients do not learn the node's name.
const (
	viaHTTP11 = "1.1 sluice"
	viaHTTP10 = "1.0 sluice"
)

// plainHeader reports whether all names are valid tokens and no value has a control character, which a client might take for
// the end of a line.
func plainHeader(h http.Header) bool {
	for name, values := range h {
		for i := range len(name) {
			if !web.IsTokenChar(name[i]) {
				return false
			}
		}
		for _, value := range values {
			if !plainValue([]byte(value)) {
				return false
			}
		}
	}
	return true
}

func plainValue(b []byte) bool {
	for _, ch := range b {
		if ch < ' ' && ch != '\t' || ch == 0x7f {
			return false
		}
	}
	return true
}

// upstreamHeader adapts an http.Header to web.HeaderSetter.
type upstreamHeader http.Header

// SetCanonical implements web.HeaderSetter.
func (h upstreamHeader) SetCanonical(key, value []byte) { h[string(key)] = []string{string(value)} }

// outgoing builds the upstream's request. It copies the client's headers, except hop-by-hop headers, credentials and those that
// only this node may set. Then it adds this node's headers.
func (g *Gateway) outgoing(c *edge.Call, r *proxy) (*outgoing, error) {
	in := &c.HTTP.Request
	h := make(upstreamHeader, in.Header.Len()+12)
	out := &outgoing{
		method: string(in.Header.Method()), path: string(upstreamPath(r.CompiledRoute, in.URI().PathOriginal())), query: string(in.URI().QueryString()), header: http.Header(h),
	}
	if r.Settings.PreserveHost {
		out.host = string(in.Header.Host())
	}
	named := connectionNames(web.Strings(in.Header.PeekAll("Connection")))
	for key, value := range in.Header.All() {
		if hopHeader(key, named) || g.edge.Claims(key) && !r.Left.Has(key) {
			continue
		}
		if !plainValue(value) {
			return nil, web.NewProblem(http.StatusBadRequest, "malformed_request", "a header has a control character")
		}
		name, text := textproto.CanonicalMIMEHeaderKey(string(key)), string(value)
		if name == edge.HeaderProtocol {
			if text = edge.UpstreamProtocols(text); text == "" {
				continue
			}
		}
		if name == "Cookie" { // the request itself keeps them, because an open WebSocket is checked again
			if text = g.browsers.WithoutCookies(text); text == "" {
				continue
			}
		}
		h[name] = append(h[name], text)
	}
	// net/http takes these headers as permission to retry a request that the upstream may have seen. It does not recognize them
	// in lower case. It would also add its own User-Agent.
	for _, name := range []string{"Idempotency-Key", "X-Idempotency-Key"} {
		if values, ok := h[name]; ok {
			delete(h, name)
			h[strings.ToLower(name)] = values
		}
	}
	if _, ok := h["User-Agent"]; !ok {
		h["User-Agent"] = nil
	}
	g.edge.Introduce(c, h)
	via := viaHTTP11
	if !in.Header.IsHTTP11() {
		via = viaHTTP10
	}
	h["Via"] = append(h["Via"], via)
	return out, nil
}

// upstreamPath returns the request's path for upstreams, without their base path.
func upstreamPath(r *route.CompiledRoute, path []byte) []byte {
	if r.Settings.StripPrefix {
		return r.Below(path)
	}
	return path
}

// connectionNames returns the headers that Connection headers declare to be of this hop only.
func connectionNames(lines []string) [][]byte {
	var names [][]byte
	for _, line := range lines {
		for name := range bytes.SplitSeq([]byte(line), []byte{','}) {
			if name = web.TrimSpace(name); len(name) > 0 {
				names = append(names, name)
			}
		}
	}
	return names
}

// hopHeader reports whether a header is of one connection only (RFC 9110, section 7.6.1) or frames the message. Trailer is
// among them: trailers are not passed on, which a recipient of theirs may do (section 6.5.1).
func hopHeader(key []byte, named [][]byte) bool {
	switch string(key) {
	case "Connection", "Proxy-Connection", "Keep-Alive", "Te", "Trailer", "Transfer-Encoding", "Upgrade", "Proxy-Authenticate",
		"Proxy-Authorization", "Proxy-Authentication-Info", "Content-Length", "Host", "Expect", "Http2-Settings":
		return true
	}
	for _, name := range named {
		if bytes.EqualFold(key, name) {
			return true
		}
	}
	return false
}

// limitHeader reports whether a response header is one that this node sets for every response.
func limitHeader(key []byte) bool {
	switch string(key) {
	case "X-Request-Id", "Ratelimit", "Ratelimit-Policy", "Date":
		return true
	}
	return web.HasNamePrefix(key, "x-ratelimit-") || web.HasNamePrefix(key, "x-auth-")
}
