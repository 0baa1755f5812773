package edge

import (
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"sluice/authapi/cluster"
	"sluice/authapi/edge/conn"
	"sluice/authapi/policy"
	"sluice/authapi/refusal"
	"sluice/authapi/requestlog"
	"sluice/authapi/usage/meter"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/limiter/quota"
)

// This file makes the record of a request, at its end. The Call collects in its entry what only a handler or the gateway knows.

// RequestLog returns the records of the latest requests.
func (e *Edge) RequestLog() *requestlog.Log { return e.records }

// Entry returns the request's record, for a handler that knows of an upstream, a refusal or a cost that the call does not see.
func (c *Call) Entry() *requestlog.Entry { return c.entry }

// hasRecord reports whether a call that is answered with this status gets a record of its own.
func (c *Call) hasRecord(status int) bool {
	if c.route != nil && c.route.Layer == LayerNone {
		return false // a health probe
	}
	if c.unreadable && conn.Recorded(c.HTTP.Conn()) {
		return false // it is the body of a request that has its record; see waitingCall.Close
	}
	// The checks of a service have their records. They stand for its call, unless that has failed for another reason.
	checked := int(c.checkStatus.Load())
	failsOtherwise := status >= http.StatusBadRequest && status != checked
	return checked == 0 || failsOtherwise
}

// record ends the record of a call that is answered with this status. Call it after end, when the charges are final.
func (c *Call) record(status int, now time.Time) {
	if !c.hasRecord(status) {
		return
	}
	entry := c.entry
	entry.Began, entry.ID, entry.Client, entry.Status = c.Now, c.id.bytes(), c.Client.Addr, status
	c.recordRequest()
	c.recordCaller()
	c.recordRefusal()
	if c.clientGone {
		entry.Status, entry.Code, entry.Bytes = requestlog.StatusClientClosed, requestlog.ClientClosed, 0
	}
	if c.openRecord != nil {
		c.openRecord.take(c)
		return
	}
	entry.Ended = now
	if !c.settles {
		entry.Costs = c.Admission().AppendCosts(entry.Costs)
	}
	c.edge.warnOfCosts(entry)
	c.edge.records.Add(entry)
}

// recordAnswer is record for a call whose answer is written next.
func (c *Call) recordAnswer(now time.Time) {
	answer := &c.HTTP.Response
	if !answer.IsBodyStream() && !c.HTTP.IsHead() && c.asked == nil {
		c.entry.Bytes = int64(len(answer.Body()))
	}
	c.record(answer.StatusCode(), now)
}

// recordRequest notes what was asked for. For a check, that is the request which the proxy describes.
func (c *Call) recordRequest() {
	entry, request := c.entry, &c.HTTP.Request
	switch {
	case c.unreadable, c.described:
	case c.asked != nil:
		entry.Method, entry.Host, entry.Path = []byte(c.asked.Method), []byte(c.asked.Host), []byte(c.asked.Path)
	default:
		entry.Method, entry.Host, entry.Path = request.Header.Method(), request.Header.Host(), request.URI().PathOriginal()
	}
	if c.target != nil {
		entry.Route = c.target.Name
	}
}

// recordCaller notes whose credential the request had, even if the key was not accepted.
func (c *Call) recordCaller() {
	entry, p := c.entry, c.Principal
	if c.settles {
		return
	}
	entry.KeyID, entry.UserID, entry.OrganizationID, entry.Owner = p.KeyID, p.UserID, p.OrganizationID, p.Owner
	if p.Foreign != nil {
		entry.UserID = p.Foreign.Subject
	}
	if k := c.failedKey; k != nil {
		entry.OrganizationID, entry.Owner = k.Organization, k.Owner
		if k.Kind == cluster.KindKey {
			entry.KeyID = k.ID
		}
	}
}

// recordRefusal notes the limits and guards that have refused the request.
func (c *Call) recordRefusal() {
	limited := c.entry.Status == http.StatusTooManyRequests || c.entry.Status == http.StatusPaymentRequired || c.unfunded
	if !limited {
		return // after another error, a verdict only says what the headers show
	}
	for i := range c.decision.Len() {
		if name, _, outcome := c.decision.At(i); outcome == limiter.Refused {
			c.entry.Refuse(name)
		}
	}
	if c.guarded != nil {
		for _, b := range c.guarded.buckets {
			c.entry.Refuse(b.Policy)
		}
	}
}

// RecordSettlement makes the call's record that of the customer whose hold it has settled, so that the cost is found with the customer.
func (c *Call) RecordSettlement(held *meter.Held, cost int64) {
	c.settles = true
	entry := c.entry
	entry.OrganizationID, entry.Owner, entry.Route = held.Organization, held.Owner, held.Route
	if strings.HasPrefix(held.Subject, web.IDKey+"_") {
		entry.KeyID = held.Subject
	} else {
		entry.UserID = held.Subject
	}
	for _, stored := range held.Policies {
		paid := requestlog.Cost{Policy: c.Settings.PolicyName(stored), Units: quota.SettledCost(cost, held.Least[stored]), Basis: requestlog.BasisStated}
		if paid.Units != cost {
			paid.Basis = requestlog.BasisFixed
		}
		entry.Costs = append(entry.Costs, paid)
	}
}

// NoteClientGone says that the client has left, so that it will not read the answer.
func (c *Call) NoteClientGone() { c.clientGone = true }

// OpenRecord is the record of a request whose answer goes on after its handler. The record is added when both have ended.
type OpenRecord struct {
	edge    *Edge
	running atomic.Int32 // how many of the two have not ended

	// The handler's end sets these.
	entry     requestlog.Entry
	admission *policy.Admission // nil unless it is kept, and may still charge
	note      refusal.Note      // in case the transfer is cut

	transfer Transfer // End sets it
}

// Transfer says what has become of a response that went on after its handler.
type Transfer struct {
	Bytes      int64
	Cut        *web.Problem // why this node or the upstream has cut it off, or nil
	ClientLeft bool         // before the end
}

// KeepRecordOpen makes the record wait for the end of the answer. The caller must call End once.
func (c *Call) KeepRecordOpen() *OpenRecord {
	c.openRecord = &OpenRecord{edge: c.edge}
	c.openRecord.running.Store(2)
	return c.openRecord
}

// take keeps what the call knows, because the call is reused.
func (r *OpenRecord) take(c *Call) {
	r.entry, r.note = c.entry.Clone(), c.RefusalNote()
	if a := c.Admission(); a.Kept() {
		r.admission = a
	} else {
		r.entry.Costs = a.AppendCosts(r.entry.Costs)
	}
	r.addIfLast()
}

// End says that the answer has ended, and that its charges are final. It may be called from any goroutine.
func (r *OpenRecord) End(t Transfer) {
	r.transfer = t
	r.addIfLast()
}

func (r *OpenRecord) addIfLast() {
	if r.running.Add(-1) > 0 {
		return
	}
	r.entry.Ended, r.entry.Bytes = r.edge.clock(), r.transfer.Bytes
	switch {
	case r.transfer.Cut != nil:
		r.noteCut(r.transfer.Cut)
	case r.transfer.ClientLeft && r.entry.Status < http.StatusBadRequest: // with a code, an upstream's error would look like Sluice's
		r.entry.Code = requestlog.ClientClosed
	}
	if r.admission != nil {
		r.entry.Costs = r.admission.AppendCosts(r.entry.Costs)
	}
	r.edge.warnOfCosts(&r.entry)
	r.edge.records.Add(&r.entry)
}

// noteCut puts the cause of a cut into the record, and remembers it like a refusal.
func (r *OpenRecord) noteCut(p *web.Problem) {
	entry, note := &r.entry, &r.note
	entry.Code, entry.Setting = requestlog.BrokenOff, entry.Setting.And(p.Setting())
	note.At, note.Status, note.Code, note.Detail, note.Setting = entry.Ended.UnixMilli(), entry.Status, entry.Code, p.Detail, p.Setting()
	r.edge.refused.Add(note)
}

// RecordCall makes the record of a call that did not come over HTTP, and that asks about limits alone. fill sets the outcome.
func (e *Edge) RecordCall(path []byte, began time.Time, fill func(entry *requestlog.Entry)) {
	c := e.acquireCall()
	defer c.release()
	c.id.generate()
	c.entry.Began, c.entry.Ended, c.entry.ID, c.entry.Path = began, c.Now, c.id.bytes(), path
	fill(c.entry)
	e.records.Add(c.entry)
}
