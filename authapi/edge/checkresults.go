package edge

import (
	"errors"
	"net/http"

	"sluice/authapi/replica"
	"sluice/authapi/web"
)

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
