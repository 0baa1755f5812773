package edge

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"net/http"
	"time"

	"sluice/authapi/edge/callers"
	"sluice/authapi/web"
)

// fingerprintOf returns the number by which the table of callers knows the credential with this hash.
func fingerprintOf(hash *[sha256.Size]byte) uint64 { return binary.LittleEndian.Uint64(hash[:]) }

// countCaller notes how a call with a credential has ended.
func (c *Call) countCaller(status int, now time.Time) {
	outcome, counts := c.outcome(status)
	if !counts {
		return
	}
	caller := callers.Caller{Credential: c.fingerprint}
	if t := c.Principal.Foreign; t != nil && t.Seller == "" {
		caller.Name = cmp.Or(t.Organization, t.Subject)
	} else if c.Credential != nil {
		caller.Account, caller.Name = c.Credential.Payer.Customer()
	}
	c.edge.callers.Note(caller, outcome, now)
}

// outcome returns the cause of a call's status. A used-up limit hides other refusals behind a 429, so the status alone would name
// the wrong one. counts is false if the call says nothing about an outage.
func (c *Call) outcome(status int) (outcome callers.Outcome, counts bool) {
	switch {
	case c.fingerprint == 0:
		return 0, false
	case c.proxied, status < http.StatusBadRequest:
		return callers.Admitted, c.Credential != nil
	case status == http.StatusServiceUnavailable:
		return callers.Unavailable, true
	case c.Credential == nil:
		return callers.Unauthorized, c.refusesCredential(status)
	case c.lacksRoute():
		return callers.NoRoute, true
	}
	return callers.Limited, status == http.StatusTooManyRequests
}

// refusesCredential reports whether a call without an accepted credential has failed for that reason.
func (c *Call) refusesCredential(status int) bool {
	switch {
	case c.tokenExpired: // healthy clients renew their tokens after such a 401
		return false
	case c.route != nil && c.route.Auth == AuthNone: // the credential was ignored
		return false
	}
	return status == http.StatusUnauthorized || status == http.StatusTooManyRequests
}

// lacksRoute reports whether no route covers the call, or the request that it describes.
func (c *Call) lacksRoute() bool {
	p, denied := errors.AsType[*web.Problem](c.denial)
	if !denied {
		return false
	}
	if c.route == nil {
		return p.Status == http.StatusNotFound
	}
	return p.Code == "no_route"
}

// Callers counts the customers whom this node has recently admitted, and those of them who are refused now.
func (e *Edge) Callers() callers.Counts { return e.callers.Count(e.clock()) }
