package gateway

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/edge/conn"
)

// lastWrite is how long the client of a cancelled exchange has to take what is still being written.
const lastWrite = time.Second

// downloadReader is the upstream's body on its way to the client. Whenever there is something to write, a patient one gives the client
// its whole pause again to take it. Any other gives the client its lead.
type downloadReader struct {
	x    *exchange
	src  io.ReadCloser
	left int64 // of max_answer_bytes; negative for no bound
	// ctx gets its write deadline moved. It is nil if the bytes do not go straight to the client.
	ctx     *fasthttp.RequestCtx
	patient bool // the route's idle_timeout applies to the client, in place of minDownloadRate
	lead    lead // zero if the download is patient
	begun   bool // begin has been called

	err   error // that Read returns from now on
	ended error // why nothing more comes from the upstream: io.EOF at the body's proper end
}

func (x *exchange) newDownload(ctx *fasthttp.RequestCtx, src io.ReadCloser) *downloadReader {
	awaitsCost := x.billing != nil && x.billing.admission.AwaitsCost()
	d := &downloadReader{x: x, src: src, left: -1, ctx: ctx, patient: x.known && !awaitsCost}
	if !d.patient {
		first := d.pause()
		d.lead = lead{left: first.longest, most: min(leadTimeouts*first.longest, x.route.orIdleTimeout(first).longest), since: d.now()}
	}
	if x.route.Settings.MaxAnswerBytes > 0 {
		d.left = x.route.Settings.MaxAnswerBytes
	}
	if x.idle == nil {
		x.idle = new(idleTimer)
	}
	if ctx != nil {
		x.beginRelay()
		x.await(downloading, clientSide) // to take the header
	}
	return d
}

// beginRelay notes that the client gets the upstream's body as it comes.
func (x *exchange) beginRelay() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.relays = true
	switch {
	case x.cause != nil:
		conn.LimitGain(x.conn, 0)
	case x.costIsRead:
		conn.LimitGain(x.conn, awaitedGain)
	}
}

// now returns the time of the lead's clock. It stands still while other streams of an HTTP/2 connection use the client's line.
func (d *downloadReader) now() time.Time { return time.Now().Add(-conn.Gained(d.x.conn)) }

// pause returns how long the client may take nothing, unless it has gained a lead.
func (d *downloadReader) pause() pauseBound {
	b := pauseBound{d.x.gateway.cfg.HTTP.WriteTimeout, keyWriteTimeout}
	if d.patient {
		return d.x.route.orIdleTimeout(b)
	}
	return b
}

// begin notes that the body is being written to the client. Later calls do nothing.
func (d *downloadReader) begin() {
	if d.ctx != nil && !d.begun {
		d.begun = true
		d.x.beginDownload()
	}
}

// Read implements io.Reader.
func (d *downloadReader) Read(p []byte) (int, error) {
	if d.err != nil {
		return 0, d.err
	}
	d.begin()
	n, err := d.readUpstream(p)
	d.ended, d.err = err, err
	if d.ctx == nil {
		return n, err
	}
	d.x.delivered.Add(int64(n))
	if errors.Is(err, io.EOF) {
		d.x.billing.finish(true) // before the client sees the end and sends its next request
	}
	// The client of a subscription reconnects, and a balancer would count a broken response against this node. Any other response
	// must not look complete.
	if err != nil && d.x.events.subscribes() && d.x.outcomeOf(err) == outcomeAbandoned && !d.x.wasCut() {
		d.err = io.EOF
	}
	d.awaitClient(n)
	return n, d.err
}

// readUpstream returns io.EOF only at the body's proper end. Other errors are the exchange's cause.
func (d *downloadReader) readUpstream(p []byte) (int, error) {
	x := d.x
	d.awaitUpstream()
	n, err := d.src.Read(p)
	if d.left >= 0 {
		if int64(n) > d.left {
			x.billing.interrupt()
			return 0, x.broke(x.route.errLargeResponse())
		}
		d.left -= int64(n)
	}
	if err == nil || errors.Is(err, io.EOF) {
		return n, err
	}
	if cause := x.cancelled(); cause != nil {
		return n, x.broke(cause)
	}
	return n, x.broke(fmt.Errorf("%w: %s", errBrokenResponse, err.Error()))
}

// awaitUpstream notes that the client has taken all that Read has returned.
func (d *downloadReader) awaitUpstream() {
	if !d.patient {
		d.lead.endWrite(d.now())
	}
	d.x.await(downloading, upstreamSide)
}

// awaitClient sets the deadline for writing the n bytes that Read returns.
func (d *downloadReader) awaitClient(n int) {
	x, pause, now := d.x, d.pause().longest, time.Now()
	if !d.patient {
		pause = d.lead.beginWrite(n, now.Add(-conn.Gained(x.conn)))
	}
	x.await(downloading, clientSide)
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.cause != nil {
		pause = lastWrite
	}
	_ = d.ctx.SetWriteDeadline(now.Add(pause)) // if the connection is closed, the write fails too
	if x.cause == nil {
		conn.PaceWrites(x.conn, pause, d.patient)
	}
	if d.patient {
		x.writePause = pause
	}
}

// renewWriteDeadline gives a client that does not read its whole pause again, if the route's idle_timeout applies to it.
func (x *exchange) renewWriteDeadline() {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.writePause > 0 && x.cause == nil && !x.ended {
		_ = x.conn.SetWriteDeadline(time.Now().Add(x.writePause)) // if the connection is closed, the write fails too
		conn.PaceWrites(x.conn, x.writePause, true)
	}
}

// readWhole returns a body that is held back. Its client has no header yet, so the route's timeout runs on, from the end of the request.
func (d *downloadReader) readWhole() ([]byte, error) {
	x, done := d.x, make(chan struct{})
	defer close(done)
	go func() {
		if x.body != nil {
			<-x.body.sent
		}
		select {
		case <-done:
		case <-time.After(time.Until(x.deadline())):
			x.cancel(x.route.errNoResponse())
		}
	}()
	return io.ReadAll(d)
}

// broke counts and logs a response that has ended with err, if that is the upstream's fault. It returns err.
func (x *exchange) broke(err error) error {
	if x.outcomeOf(err) != outcomeAbandoned {
		x.up.counts[outcomeBroken].Add(1)
		x.gateway.cfg.Logger.Warn("answer broken off", "route", x.route.Name, "upstream", x.up.URL, "error", err)
	}
	return err
}

// CloseWithError ends the exchange, and closes the upstream's connection unless its body was read to the end. writeErr says why the
// client has not got everything. It implements fasthttp.ReadCloserWithError.
func (d *downloadReader) CloseWithError(writeErr error) error { return d.end(d.failure(writeErr)) }

func (d *downloadReader) end(failure error) error {
	d.readForCost()
	d.x.endWith(failure)
	if err := d.src.Close(); err != nil {
		return fmt.Errorf("close response: %w", err)
	}
	return nil
}

// failure returns why the client has not got the whole body, or nil.
func (d *downloadReader) failure(writeErr error) error {
	complete, cause := errors.Is(d.ended, io.EOF), d.x.cancelled()
	switch {
	case complete && writeErr == nil:
		return nil
	case !complete && d.ended != nil:
		return d.ended
	case cause != nil:
		return cause
	case !errors.Is(writeErr, os.ErrDeadlineExceeded) && !conn.Expired(d.x.conn): // a header that is late gives no writeErr
		return errClientGone
	case d.patient:
		return d.x.route.errClientPaused(d.pause())
	}
	return d.x.gateway.errSlowDownload()
}
