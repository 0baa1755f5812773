package gateway

import (
	"time"

	"sluice/authapi/edge/conn"
)

// hangupEvery is how long it may take until a client that went away is noticed while its request waits for an upstream.
const hangupEvery = 250 * time.Millisecond

// watch makes the exchange notice a client that closes its connection while nothing is read from it or written to it: while an
// upstream is asked, and between the pieces of its answer. fasthttp does not notice that. Only an exchange that may take long
// calls watch, so a quick one needs no timer and no system call. Later calls do nothing.
//
// A client that closes only its sending side counts as gone, as it does for most servers, because the two look the same.
func (x *exchange) watch() {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.watching == nil && hangupNoticed && conn.TCPOf(x.conn) != nil {
		x.watching = time.AfterFunc(hangupEvery-connTick, x.checkClient) // up to one tick has passed already
	}
}

// checkClient calls clientGone if the client has hung up. Otherwise it runs again after hangupEvery.
func (x *exchange) checkClient() {
	gone := hungUp(conn.TCPOf(x.conn))
	x.mu.Lock()
	watched := x.watching != nil
	if watched && !gone {
		x.watching.Reset(hangupEvery)
	}
	x.mu.Unlock()
	if watched && gone {
		x.clientGone()
	}
}

// unwatch ends the watch. A call of clientGone may still be running.
func (x *exchange) unwatch() {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.watching != nil {
		x.watching.Stop()
		x.watching = nil
	}
}
