package edge

import (
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/base/tick"
	"sluice/authapi/edge/conn"
	"sluice/authapi/policy"
	"sluice/authapi/replica/waiting"
)

// This file bills a check only if its response has left for a caller that is still connected. A proxy or a service that gets no response
// asks another node, and the request would be billed twice.
//
// A caller gives up only if it has waited. So the node looks at the connection only if the call took long, or if the process has
// stood still. Only then can a caller that has closed just its sending side be mistaken for one that has left.

const (
	// pulseEvery is how often the node shows that it runs. A pulse that is pulseLate behind means that the process has stood still.
	pulseEvery = 100 * time.Millisecond
	pulseLate  = 50 * time.Millisecond
	// afterPause is how long the requests that came during a pause may take to be read.
	afterPause = time.Second
	// longCall is the time from which a caller may have given up.
	longCall = 100 * time.Millisecond
)

var processStart = time.Now()

// uptime reads the monotonic clock. The cluster's clock may stand still or jump.
func uptime() time.Duration { return time.Since(processStart) }

// pulse notices pauses of the process. Its times are uptimes, and last is 0 unless WatchPauses runs.
type pulse struct{ last, pausedUntil atomic.Int64 }

// WatchPauses notices pauses of the process until done is closed.
func (e *Edge) WatchPauses(done <-chan struct{}) {
	defer e.pulse.last.Store(0)
	for {
		now := uptime()
		if e.pulse.overdue(now) {
			e.pulse.pausedUntil.Store(int64(now + afterPause))
		}
		e.pulse.last.Store(int64(now))
		select {
		case <-done:
			return
		case <-tick.Next(pulseEvery):
		}
	}
}

func (p *pulse) overdue(now time.Duration) bool {
	last := time.Duration(p.last.Load())
	return last != 0 && now-last > pulseEvery+pulseLate
}

// nearPause reports whether the process has just stood still. After a pause, a request may run before the next pulse.
func (p *pulse) nearPause(now time.Duration) bool {
	return p.overdue(now) || int64(now) < p.pausedUntil.Load()
}

// Undelivered returns where the prices and the usage of the call's checks wait for its response. It returns nil after [Call.BillAtOnce].
func (c *Call) Undelivered() *policy.Undelivered {
	if c.delivery == nil || c.billsAtOnce {
		return nil
	}
	return &c.delivery.Undelivered
}

// BillAtOnce is for a call whose response is stored. Its repetition gets that response, and is not billed.
func (c *Call) BillAtOnce() { c.billsAtOnce = true }

// callerLeft reports whether the caller has given up. It makes a system call only if the caller had a reason.
func (c *Call) callerLeft() bool {
	mayHaveLeft := c.edge.pulse.nearPause(uptime()) || c.edge.cfg.Clock().Sub(c.began()) >= longCall
	return mayHaveLeft && c.clientGone()
}

// refuseIfLeft turns the response of checks that await their delivery into a 503 if the caller has left. It may have closed only its
// sending side, and must not read that an unbilled check is valid.
func (c *Call) refuseIfLeft() {
	if c.delivery.Empty() && !c.decision.AwaitsDelivery() {
		return
	}
	c.delivery.ready = uptime()
	if c.callerLeft() {
		c.NoteClientGone()
		c.fail(waiting.ErrClientGone)
	}
}

// delivery bills the checks of one response when its connection has sent it.
type delivery struct {
	policy.Undelivered
	edge  *Edge
	ready time.Duration // the uptime at which the caller was last believed to wait
}

var deliveries = sync.Pool{New: func() any { return new(delivery) }}

// deliver hands the call's prices to its connection. Call it last.
func (c *Call) deliver() {
	d := c.delivery
	if d.Empty() {
		return
	}
	c.delivery = deliveries.Get().(*delivery)
	d.edge = c.edge
	switch {
	case c.HTTP.Response.StatusCode() >= http.StatusInternalServerError:
		d.finish(false)
	case c.described.asked != nil || !conn.AfterWrite(c.HTTP.Conn(), d): // over HTTP/2, another goroutine writes at a time of its own
		d.finish(true)
	}
}

// Written implements conn.WriteWatcher.
func (d *delivery) Written(w conn.Write) {
	pausedMeanwhile := uptime()-d.ready >= longCall
	d.finish(w.OK && !(pausedMeanwhile && w.Lost()))
}

func (d *delivery) finish(delivered bool) {
	d.Finish(d.edge.cfg.Limits, d.edge.cfg.Meter, delivered)
	deliveries.Put(d)
}
