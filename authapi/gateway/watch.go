package gateway

import (
	"time"

	"sluice/authapi/edge"
	"sluice/authapi/edge/conn"
)

// This file looks after an exchange that takes long. One timer serves all checks, and a quick exchange has none.

// hangupEvery is how long it may take until a client that went away is noticed while its request waits for an upstream.
const hangupEvery = 250 * time.Millisecond

// longTransfer is the time from which an upload or a response ends if its caller loses access.
const longTransfer = time.Second

// watch makes check run until the exchange ends. Later calls do nothing.
func (x *exchange) watch() {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.watching == nil && !x.ended {
		x.watching = time.AfterFunc(hangupEvery-connTick, x.check) // up to one tick has passed already
	}
}

// noteWaiting is for a request whose handler waits for an upstream. It may take long, so it is watched and counts for its caller.
func (x *exchange) noteWaiting(out *outgoing) {
	x.watch()
	x.hold(out.call, nil, heldRequest)
}

// unwatch ends the watch. A call of clientGone or cancel may still be running.
func (x *exchange) unwatch() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.unwatchLocked()
}

func (x *exchange) unwatchLocked() {
	if x.watching != nil {
		x.watching.Stop()
		x.watching = nil
	}
}

// check notices a client that has hung up, a caller that has lost access, and an upload that has become slow.
//
// fasthttp does not notice a hang-up while nothing is read or written. A client that closes only its sending side counts as gone, as
// it does for most servers, because the two look the same.
func (x *exchange) check() {
	x.mu.Lock()
	if x.watching == nil {
		x.mu.Unlock()
		return
	}
	justGone := !x.gone && conn.HungUp(x.conn)
	x.gone = x.gone || justGone
	if x.body.slow() {
		x.wasSlow = true
		x.route.pool.slowUploads.Store(x, nil)
	}
	longDownload := !x.downloadBegan.IsZero() && time.Since(x.downloadBegan) >= longTransfer && !x.costIsRead
	long := longDownload || x.body.long()
	// Under the lock, because the pass may refer to the request's header, which lives only until the exchange ends.
	lost := long && x.pass != nil && !x.gateway.streams.admitsTransfer(x.pass)
	x.watching.Reset(hangupEvery)
	x.mu.Unlock()
	switch {
	case lost && longDownload:
		x.cancel(errAccessLost)
	case lost:
		x.cutUpload(errAccessLost)
	}
	if justGone {
		x.clientGone()
	}
}

// followAccess makes check end the exchange's transfers if the caller of c loses access.
func (x *exchange) followAccess(c *edge.Call) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.pass != nil {
		return
	}
	x.pass = c.NewTransferPass()
	if x.body != nil {
		x.pass.Detach() // trailers may change the request's header
	}
}

// handOverPass returns a pass of c that outlives the exchange. check no longer uses it.
func (x *exchange) handOverPass(c *edge.Call) *edge.Pass {
	x.followAccess(c)
	x.mu.Lock()
	defer x.mu.Unlock()
	p := x.pass
	x.pass = nil
	p.Detach()
	return p
}

// beginDownload notes that the handler has returned, and that the response's body is being written.
func (x *exchange) beginDownload() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.downloadBegan = time.Now()
}
