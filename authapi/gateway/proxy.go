package gateway

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"time"

	"sluice/authapi/edge"
	"sluice/authapi/edge/conn"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// proxy passes the request to an upstream and its response back. Bodies are streamed both ways.
func (g *Gateway) proxy(c *edge.Call, r *proxy) error {
	out := outgoings.Get().(*outgoing)
	// Not deferred: after a panic, a connection may still use out.
	err := g.pass(c, r, out)
	if !out.handedOn {
		out.release()
	}
	return err
}

// pass does the work of proxy, with the buffers of out.
func (g *Gateway) pass(c *edge.Call, r *proxy, out *outgoing) (err error) {
	finders := c.Admission().Finders()
	out.billed = finders != nil || r.Tagger != nil
	if err := g.prepare(out, c, r); err != nil {
		return err
	}
	x := g.newExchange(c, r)
	x.scheme, x.costIsRead = out.scheme(), finders != nil && c.Admission().AwaitsCost()
	if r.Settings.StripPrefix && r.Prefix().Settings.Template {
		path := c.HTTP.URI().PathOriginal()
		x.prefix = string(path[:len(path)-len(upstreamPath(r.CompiledRoute, path))])
	}
	kept, responded := false, false
	defer func() {
		if !responded {
			x.noResponse(c, err)
		}
		switch {
		case kept:
			x.keepRecordOpen(c)
		case responded && x.wasQuick(out):
			x.end()
			*x = exchange{}
			exchanges.Put(x)
		default:
			x.end()
		}
	}()
	if err := x.takeBody(c, out); err != nil {
		return err
	}
	var t *tunnel
	if out.length == 0 && asksForWebSocket(c, r) {
		if t, err = g.newTunnel(c, x); err != nil {
			return err
		}
		out.upgrade = true
		defer func() {
			if !kept {
				t.end()
			}
		}()
	} else {
		r.noteDroppedUpgrade(c)
	}
	for _, finder := range finders {
		finder.Prepare(out.changing)
	}
	r.Tagger.Prepare(out.changing)
	out.needsUsage = needsUsage(r.CompiledRoute, c.HTTP.URI().PathOriginal(), finders)
	out.awaitsCost = x.costIsRead && !out.head && !out.upgrade
	if err := x.send(c, out); err != nil {
		err = g.upstreamError(c, x, err)
		if x.late {
			out.handedOn = true // even if nothing is read, the connection still uses out
			responded = x.readLate(c, out, err)
			kept = responded
		}
		return err
	}
	a := &out.response
	if a.status == http.StatusSwitchingProtocols {
		if err := g.switchProtocols(c, x, t, a); err != nil {
			return err
		}
		kept = true
	}
	responded = true
	x.noteEdit(c, a.status)
	fit := r.fitOf(c, a)
	x.responded(c, out, fit != passOn)
	if kept {
		return nil
	}
	if t != nil {
		t.unneeded()
	}
	x.hideUsage(a)
	switch {
	case a.body == nil, fit == corsOnly:
	case isEventStream(&a.header):
		g.followEvents(c, x, out)
	case !x.costIsRead:
		x.followAccess(c)
	}
	kept, err = g.copyResponse(c, x, a, fit)
	if kept {
		x.holdResponse(c)
	}
	if fit != passOn {
		x.released(c, out, err)
	}
	return err
}

// upstreamError finds out whose fault a failed exchange was.
func (g *Gateway) upstreamError(c *edge.Call, x *exchange, err error) error {
	if _, ok := errors.AsType[*web.Problem](err); ok || errors.Is(err, state.ErrOverloaded) {
		return err
	}
	if x.body.unfinished() {
		c.CloseAfter()
	}
	switch cut := x.body.failure(); {
	case x.wasCut():
		c.CloseAfter()
		return errCut()
	case errors.Is(err, errClientGone):
		c.CloseAfter()
		c.NoteClientGone()
		return errBadGateway() // the client will not read it
	case cut != nil:
		return cut.problem
	}
	p := x.problemOf(err)
	if what := x.outcomeOf(err); what == outcomeFailed || what == outcomeTimeout {
		fields := []any{"route", x.route.Name, "error", err, c.LogIDs()}
		if p.Setting() != "" {
			fields = append(fields, "setting", p.Setting())
		}
		if x.stale {
			fields = append(fields, "cure", cureOfStale)
		}
		g.cfg.Logger.Warn("upstream failed", fields...)
	}
	return p
}

const cureOfStale = "if the upstream has not crashed, it has closed a connection that it seemed to keep: make it keep idle connections " +
	"for two seconds, or send the header Connection: close"

// maxBuffered is the highest max_answer_bytes for which a response of unknown length is buffered, so that the client gets an error
// if it is too long. With a higher limit, the response is streamed and cut off.
const maxBuffered = 64 << 10

// fit says how much of a response the client gets, and when. Unless it is passOn, the response is held back.
type fit uint8

const (
	passOn    fit = iota // the client gets the response as it comes
	tooLong              // its Content-Length exceeds max_answer_bytes
	readFirst            // the response is buffered, to learn its length
	corsOnly             // it is for a preflight, whose sender may be anybody: the client gets no body, and few headers
)

// fitOf returns the fit of a response, by its header.
func (r *proxy) fitOf(c *edge.Call, a *response) fit {
	most := r.Settings.MaxAnswerBytes
	switch {
	case c.IsUncheckedPreflight():
		return corsOnly
	case most <= 0, c.HTTP.IsHead():
		return passOn
	case a.length > most:
		return tooLong
	case a.length < 0 && most <= maxBuffered && !isEventStream(&a.header):
		return readFirst
	}
	return passOn
}

// copyResponse passes the upstream's response to the client. kept reports whether the exchange stays open for the body. If not,
// the end of the exchange closes a connection whose response is unread.
func (g *Gateway) copyResponse(c *edge.Call, x *exchange, a *response, fit fit) (kept bool, err error) {
	out := &c.HTTP.Response
	length := a.length
	if fit == tooLong {
		return false, g.upstreamError(c, x, x.broke(x.route.errLargeResponse()))
	}
	if x.body.unfinished() {
		c.CloseAfter() // the rest is not of interest, or goes on beside the response
	}
	var body []byte
	if fit == readFirst {
		d := x.newDownload(nil, a.body)
		body, err = d.readWhole()
		if err != nil {
			return false, g.upstreamError(c, x, err)
		}
		x.delivered.Store(int64(len(body)))
		_ = c.HTTP.SetWriteDeadline(time.Now().Add(d.pause().longest)) // if the connection is closed, the write fails too
	}
	c.SetProxied()
	out.SetStatusCode(a.status)
	copyResponseHeader(c, x, a)
	if invitesRetry(a.status) && fit != corsOnly {
		c.SetRetryAt(x.route.retryAt(&a.header, g.cfg.Clock()))
	}
	switch {
	case fit == corsOnly:
	case fit == readFirst:
		out.SetBodyRaw(body)
	case c.HTTP.IsHead():
		// A HEAD's response says how long GET's body would be.
		out.SkipBody = true
		out.Header.SetContentLength(int(max(length, -1)))
	case a.body == nil:
		out.SetBody(a.arrived)
	case length < 0 && !c.HTTP.Request.Header.IsHTTP11():
		// HTTP/1.0 has no chunks, which fasthttp would send. So the end of the connection marks the end of the body.
		out.Header.SetContentLength(-2)
		untilClose(c, x, a.body)
		return true, nil
	default:
		// The body may come late or break off. A balancer that gets no header takes this node for dead.
		out.ImmediateHeaderFlush = true
		out.SetBodyStream(&relay{x.newDownload(c.HTTP, a.body), length}, int(max(length, -1)))
		if length >= 0 && a.begun { // the first piece is there, so the header can leave with it
			conn.Cork(x.conn)
		}
		return true, nil
	}
	return false, nil
}

// untilClose writes a body to a connection that ends with it.
func untilClose(c *edge.Call, x *exchange, body io.ReadCloser) {
	c.CloseAfter()
	d := x.newDownload(c.HTTP, body)
	unsent := func() {
		if x.cancelled() == nil { // the header could not be written, so nothing else reads d
			_ = d.CloseWithError(errClientGone)
		}
		x.end()
	}
	takeOver(c, x, unsent, func(raw net.Conn) {
		failure := errClientGone // after a panic
		defer func() { _ = d.end(failure) }()
		_, err := io.Copy(raw, d)
		failure = d.failure(err) // before the reset, which breaks a running upload too
		if err != nil {
			conn.Reset(x.conn) // or the client would take what it has for the whole
		}
	})
}

// takeOver hijacks the connection, writes the response's header and calls use. The connection closes when use returns. If use is
// never reached, over is called.
func takeOver(c *edge.Call, x *exchange, over func(), use func(conn net.Conn)) {
	ctx := c.HTTP // which outlives the call, as it belongs to the connection until use returns
	unused := context.AfterFunc(x.context(), over)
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
		g.cfg.Logger.Error("handler panicked", "panic", r, "in", where)
	}
}
