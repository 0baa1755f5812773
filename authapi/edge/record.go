package edge

import (
	"cmp"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/credential"
	"sluice/authapi/edge/conn"
	"sluice/authapi/edge/http2"
	"sluice/authapi/edge/refusal"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/traffic/meter"
	"sluice/authapi/traffic/requestlog"
	"sluice/authapi/traffic/warning"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
	"sluice/limiter"
	"sluice/limiter/quota"
)

// This part makes the record of a request, at its end. The Call collects in its entry what only a handler or the gateway knows.

// record is the record of a request, while the request runs.
type record struct {
	entry       *requestlog.Entry // reused with the call
	open        *OpenRecord       // nil unless the response goes on after the handler
	checkStatus atomic.Int32      // in the last record of a check that the call carries, or 0; checks may overlap
	unreadable  bool              // the request could not be parsed
	settles     bool              // entry has the customer and the costs of a hold
	clientGone  bool
}

// wanted reports whether a request on this connection that gets this status has a record of its own.
func (r *record) wanted(ctx *fasthttp.RequestCtx, status int) bool {
	if r.unreadable && conn.Recorded(ctx.Conn()) {
		return false // it is the body of a request that has its record; see waitingCall.Close
	}
	// The checks of a service have their records. They stand for its call, unless that has failed for another reason.
	checked := int(r.checkStatus.Load())
	failsOtherwise := status >= http.StatusBadRequest && status != checked
	return checked == 0 || failsOtherwise
}

// noteCaller notes whose credential the request had, even if the key was not accepted.
func (r *record) noteCaller(p *credential.Principal, results *checkResults) {
	if r.settles {
		return
	}
	entry := r.entry
	entry.KeyID, entry.UserID, entry.OrganizationID, entry.Owner = cmp.Or(results.failedKeyID(), p.KeyID), p.UserID, p.OrganizationID, p.CountedOwner()
	if p.Foreign != nil {
		entry.UserID, entry.Issuer = p.Foreign.Subject, p.Foreign.Issuer
	}
	if k := results.failedKey; k != nil {
		entry.OrganizationID, entry.Owner = k.Organization, k.Owner
		if k.Kind == replica.KindUser { // the session of a disabled organization
			entry.UserID = k.ID
		}
	}
}

// noteRefusal notes the limits and guards that have refused the request, or would have.
func (r *record) noteRefusal(d *policy.Decision, results *checkResults) {
	r.entry.Values = d.Values()
	r.entry.ShadowRefusedBy = d.AppendShadowRefusals(r.entry.ShadowRefusedBy)
	if !results.limited(r.entry.Status) {
		return // after another error, the decision only says what the headers show
	}
	for i := range d.Len() {
		if name, _, outcome := d.At(i); outcome == limiter.Refused {
			r.entry.Refuse(name)
		}
	}
	if results.guarded != nil {
		for _, b := range results.guarded.buckets {
			r.entry.Refuse(b.Policy)
		}
	}
}

// RequestLog returns the records of the latest requests.
func (e *Edge) RequestLog() *requestlog.Log { return e.records }

// Entry returns the request's record, for a handler that knows of an upstream, a refusal or a cost that the call does not see.
func (c *Call) Entry() *requestlog.Entry { return c.record.entry }

// endRecord ends the record of a call whose response has this status. Call it after end, when the charges are final.
func (c *Call) endRecord(status int, now time.Time) {
	if c.fillRecord(status) {
		c.addRecord(now)
	}
}

// fillRecord is the first half of endRecord. It reports whether the call has a record.
func (c *Call) fillRecord(status int) bool {
	if c.to.isProbe() || !c.record.wanted(c.HTTP, status) {
		return false
	}
	entry := c.record.entry
	entry.Began, entry.ID, entry.Client, entry.Status = c.began(), c.id.bytes(), c.Client.Addr, status
	if !c.record.unreadable {
		entry.Method, entry.Host, entry.Path = c.described.lineOr(&c.HTTP.Request)
	}
	if c.to.target != nil {
		entry.Route = c.to.target.Name
	}
	c.record.noteCaller(c.Principal, &c.checkResults)
	c.record.noteRefusal(c.decision, &c.checkResults)
	c.flagTerms(entry.Code)
	if c.record.clientGone {
		entry.Status, entry.Code, entry.Bytes = requestlog.StatusClientClosed, requestlog.ClientClosed, 0
	}
	if c.edge.records.Probes.Running() {
		c.recordForProbe()
	}
	return true
}

// sendOnStream writes the response to a request of HTTP/2 now, so that its record can show a reset. A refusal keeps its code.
func (c *Call) sendOnStream() {
	if c.record.open != nil || !conn.IsStream(c.HTTP.Conn()) {
		return
	}
	if len(c.Header.Lines()) > manyHeaders && !c.HTTP.Response.IsBodyStream() {
		c.dropHeaders()
	}
	timeout := c.edge.cfg.HTTP.WriteTimeout
	stream := http2.Send(c.HTTP, timeout)
	if stream.Whole || c.record.entry.Code != "" {
		return
	}
	transfer := Transfer{Bytes: stream.Written()}
	switch {
	case conn.Expired(stream):
		transfer.Cut = web.NewProblem(http.StatusRequestTimeout, "request_timeout", "the client did not take the response in time").
			CausedBy(web.NewSetting("http.write_timeout", timeout))
	case conn.HungUp(stream):
		transfer.ClientLeft = true
	default:
		transfer.Cut = web.NewProblem(http.StatusInternalServerError, "internal_error", "the response could not be written to its end")
	}
	c.KeepRecordOpen().End(transfer)
}

// manyHeaders is the number from which parsed headers take several times the memory of their text.
const manyHeaders = 128

// dropHeaders frees the request's headers, because the response may wait long for its client. The record keeps the bytes that it refers to.
func (c *Call) dropHeaders() {
	method := c.HTTP.Method()
	c.HTTP.Request.Header = fasthttp.RequestHeader{}
	c.HTTP.Request.Header.SetMethodBytes(method)
	c.buf.headers = new(header.Request)
	c.Header = c.buf.headers
}

// addRecord is the second half of endRecord.
func (c *Call) addRecord(now time.Time) {
	entry := c.record.entry
	if c.record.open != nil {
		c.record.open.take(c)
		return
	}
	entry.Ended = now
	if !c.record.settles {
		entry.Costs = c.Admission().AppendCosts(entry.Costs)
	}
	c.edge.warnOfCosts(entry)
	c.edge.records.Add(entry)
}

// RecordSettlement makes the call's record that of the customer whose hold it has settled, so that the cost is found with the customer.
func (c *Call) RecordSettlement(held *meter.Held, cost int64) {
	c.record.settles = true
	entry := c.record.entry
	entry.OrganizationID, entry.Owner, entry.Route = held.Organization, held.Owner, held.Route
	if strings.HasPrefix(held.Subject, web.IDKey+"_") {
		entry.KeyID = held.Subject
	} else {
		entry.UserID = held.Subject
	}
	if c.edge.cfg.Credentials.Issuers().Has(held.Organization) { // see whoIs
		entry.Issuer = held.Organization
	}
	for _, stored := range held.Policies {
		paid := requestlog.Cost{Policy: c.Settings.PolicyName(stored), Units: quota.SettledCost(cost, held.Least[stored]), Basis: requestlog.BasisStated}
		if paid.Units != cost {
			paid.Basis = requestlog.BasisFixed
		}
		entry.Costs = append(entry.Costs, paid)
	}
}

// NoteClientGone says that the client has left, so that it will not read the response.
func (c *Call) NoteClientGone() { c.record.clientGone = true }

// OpenRecord is the record of a request whose response goes on after its handler. The record is added when both have ended.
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

// KeepRecordOpen makes the record wait for the end of the response. The caller must call End once.
func (c *Call) KeepRecordOpen() *OpenRecord {
	c.record.open = &OpenRecord{edge: c.edge}
	c.record.open.running.Store(2)
	return c.record.open
}

// take keeps what the call knows, because the call is reused.
func (r *OpenRecord) take(c *Call) {
	r.entry, r.note = c.record.entry.Clone(), c.RefusalNote()
	if a := c.Admission(); a.Kept() {
		r.admission = a
	} else {
		r.entry.Costs = a.AppendCosts(r.entry.Costs)
	}
	r.addIfLast()
}

// End says that the response has ended, and that its charges are final. It may be called from any goroutine.
func (r *OpenRecord) End(t Transfer) {
	r.transfer = t
	r.addIfLast()
}

func (r *OpenRecord) addIfLast() {
	if r.running.Add(-1) > 0 {
		return
	}
	r.entry.Ended, r.entry.Bytes = r.edge.cfg.Clock(), r.transfer.Bytes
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
	c.record.entry.Began, c.record.entry.Ended, c.record.entry.ID, c.record.entry.Path = began, c.Now, c.id.bytes(), path
	fill(c.record.entry)
	e.records.Add(c.record.entry)
}

// warnOfCosts logs the costs of an ended request that stand in for one which its response should have stated.
func (e *Edge) warnOfCosts(entry *requestlog.Entry) {
	upstreamRefused := entry.Status >= http.StatusBadRequest && entry.Code == ""
	for _, cost := range entry.Costs {
		switch {
		case cost.Basis == requestlog.BasisFixed, cost.Basis == requestlog.BasisStated:
			continue
		case cost.Basis == requestlog.BasisWaived && upstreamRefused: // such refunds are routine, and would crowd out the rest
			continue
		}
		e.cfg.Warnings.Report(warning.NoFinalCost, "", func() []any {
			fields := []any{
				"owner", entry.Owner, "organization_id", entry.OrganizationID, "request_id", string(entry.ID), "route", entry.Route,
				"policy", cost.Policy, "units", cost.Units, "basis", cost.Basis,
			}
			if cause := cost.Cause(); cause != "" {
				fields = append(fields, "cause", cause)
			}
			return fields
		})
	}
}

// checkResults holds what the checks of a request have found. The record, the usage and the table of callers read it at the request's end.
type checkResults struct {
	// fingerprint identifies the credential that was sent, even an invalid one. It is 0 if none was read.
	fingerprint uint64
	// denial is why the caller may not make the request, or nil.
	denial error
	// guarded is nil unless Guard has refused the request.
	guarded *guardRefusal
	// failedKey is the key that was sent, if it is known but was not accepted.
	failedKey *web.Concern

	usedKey      bool // the credential is a key, and its limits have admitted the request
	tokenExpired bool // the credential is a genuine token that has expired
	unfunded     bool // a balance has refused the request, whatever the status of the response
}

// noteFailedKey makes the request count for the key that p turns away, if p names one.
func (r *checkResults) noteFailedKey(p *web.Problem) {
	if k := p.Concern(); k != nil && (k.Kind == replica.KindKey || k.Why == replica.WhyOwnerDisabled) {
		r.failedKey = k
	}
}

// failedKeyID returns the id of the key that was not accepted, or "".
func (r *checkResults) failedKeyID() string {
	if k := r.failedKey; k != nil && k.Kind == replica.KindKey {
		return k.ID
	}
	return ""
}

// limited reports whether a limit or a balance has refused a request that gets this status.
func (r *checkResults) limited(status int) bool {
	return status == http.StatusTooManyRequests || status == http.StatusPaymentRequired || r.unfunded
}

// deniedRoute reports whether no route covers the request that a check describes.
func (r *checkResults) deniedRoute() bool {
	p, denied := errors.AsType[*web.Problem](r.denial)
	return denied && p.Code == "no_route"
}
