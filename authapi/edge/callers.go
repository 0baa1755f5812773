package edge

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"net/http"
	"time"

	"sluice/authapi/credential"
	"sluice/authapi/edge/callers"
	"sluice/authapi/internal/header"
	"sluice/authapi/policy/route"
	"sluice/raftfsm/state"
)

// This file tells the table of callers who has sent a request, and how the request has ended.

// fingerprintOf returns the number by which the table of callers knows the credential with this hash.
func fingerprintOf(hash *[sha256.Size]byte) uint64 { return binary.LittleEndian.Uint64(hash[:]) }

// countCaller notes how a call has ended.
func (c *Call) countCaller(status int, now time.Time) {
	if status >= http.StatusBadRequest && !c.response.proxied() {
		c.countRefusal(status, now)
	} else if c.Credential != nil && c.edge.callers.Note(c.verdict.fingerprint, callers.Admitted, now) {
		c.edge.callers.Add(callerOf(c.Credential, c.verdict.fingerprint), callers.Admitted, now)
	}
}

func callerOf(cred *credential.Entry, fingerprint uint64) callers.Caller {
	caller := callers.Caller{Credential: fingerprint}
	if t := cred.Principal.Foreign; t != nil && t.Seller == "" {
		caller.Name = cmp.Or(t.Organization, t.Subject)
	} else {
		caller.Account, caller.Name = cred.Payer.Customer()
	}
	return caller
}

// countRefusal is countCaller for an error from Sluice itself. A forged credential costs at most one more hash. In the hour after a
// start, it also costs one lookup of that hash. A genuine key is read from the state until the table has it.
func (c *Call) countRefusal(status int, now time.Time) {
	if !c.isRefusal(status) {
		return
	}
	e, fingerprint, cause := c.edge, c.verdict.fingerprint, c.cause(status)
	if fingerprint != 0 && !e.callers.Note(fingerprint, cause, now) {
		return
	}
	afterStart := now.Sub(e.began) < callers.Lately // later, the table has seen every admission that counts
	// If a key cannot be read, its caller is only missing from the counts.
	var key *state.APIKey
	if c.Credential == nil && c.verdict.failedKey == nil {
		raw := c.likelyCredential()
		if len(raw) == 0 {
			return
		}
		hash := sha256.Sum256(raw)
		fingerprint = fingerprintOf(&hash)
		if fingerprint == c.verdict.fingerprint || !e.callers.Note(fingerprint, cause, now) {
			return
		}
		if afterStart {
			key, _ = e.state.KeyByHash(hash)
		}
	} else if id := cmp.Or(c.verdict.failedKeyID(), c.Principal.KeyID); id != "" && afterStart {
		key, _ = e.state.Key(id)
	}
	cred := c.Credential
	if cred == nil && key != nil {
		cred = e.credentials.Holder(c.Settings, key)
	}
	if cred != nil && cred.Payer.OrganizationTenant().Customer != 0 { // until the limiter has started, all customers have the number 0
		caller := callerOf(cred, fingerprint)
		caller.Admitted = e.usedBeforeStart(key)
		e.callers.Add(caller, cause, now)
	}
}

// isRefusal reports whether an error means that Sluice has not let the caller pass.
func (c *Call) isRefusal(status int) bool {
	switch {
	case status == http.StatusServiceUnavailable:
		return c.verdict.fingerprint != 0 // a node that reads no credentials is unready, and the status says that
	case status >= http.StatusInternalServerError: // an upstream or a handler has failed after the admission
		return false
	case status == http.StatusMisdirectedRequest, c.verdict.tokenExpired: // healthy clients try another node, or renew their tokens
		return false
	case c.record.clientGone, c.body.state == bodyAwaited, c.record.unreadable:
		return false
	}
	ignored := c.Credential == nil && c.to.needsNoCredential()
	return !ignored
}

// cause names a refusal. A used-up limit hides other refusals behind a 429, so the status alone would name the wrong one.
func (c *Call) cause(status int) callers.Outcome {
	limited := status == http.StatusTooManyRequests
	switch {
	case status == http.StatusServiceUnavailable:
		return callers.Unavailable
	case c.to.kind == KindUnrouted, c.verdict.deniedRoute():
		return callers.NoRoute
	case c.Credential != nil:
		if limited && c.verdict.denial == nil {
			return callers.Limited
		}
	case limited, status == http.StatusUnauthorized:
		return callers.Unauthorized
	}
	return callers.Refused
}

var basicOnly, _ = route.NewPlaces([]string{"basic"}) // the list is valid

// likelyCredential returns what is most likely the caller's credential, or nil. The settings that named its place may be gone, so it
// looks at all headers and parameters. The result only selects an entry of the table, and never admits a request.
func (c *Call) likelyCredential() []byte {
	if c.to.kind == kindOnBehalf { // the headers are those of the service
		return nil
	}
	own := func(value []byte) bool {
		return len(value) >= credential.ImportedKeyMin && c.edge.credentials.MeantForSluice(value)
	}
	basic, _ := basicOnly.Find(c.Header, nil, false, &c.buf.decoded) // a repeated header has no value
	if own(basic.Value) {
		return basic.Value
	}
	other := basic.Value // an imported key, or a token of another issuer
	for _, line := range c.Header.Lines() {
		value := line.Value[bytes.LastIndexByte(line.Value, ' ')+1:] // without a scheme
		if own(value) {
			return value
		}
		plausible := line.Kind == header.XAPIKey || line.Kind == header.Authorization || looksLikeToken(value)
		if plausible && len(other) == 0 {
			other = value
		}
	}
	query := c.described.queryOr(&c.HTTP.Request)
	for len(query) > 0 {
		var pair []byte
		pair, query, _ = bytes.Cut(query, []byte("&"))
		if _, value, _ := bytes.Cut(pair, []byte("=")); own(value) {
			return value
		}
	}
	if len(other) == 0 && c.to.need.Route != nil {
		return c.Browser().AccessCookie()
	}
	return other
}

// usedBeforeStart returns the last use of a key, but no later time than this node's start. It returns zero if there is none, or if key
// is nil. A request that lacks a permission is a use too. So a key that is younger than the start has to be admitted here to count.
func (e *Edge) usedBeforeStart(key *state.APIKey) time.Time {
	began := e.began.UnixMilli()
	if key == nil || key.CreatedAt >= began {
		return time.Time{}
	}
	var last int64
	for _, unsent := range e.cfg.Meter.Unsent([]string{key.ID}) { // a node that was killed has not sent its last uses
		for rows := (state.UsageReader{Rest: unsent.Rows}); rows.Next(); {
			last = max(last, rows.Cells.Tally().LastAt)
		}
	}
	if uses, err := e.state.KeyUsage(key.ID); err == nil {
		last = max(last, uses[0].LastAt)
	}
	if last == 0 {
		return time.Time{}
	}
	return time.UnixMilli(min(last, began))
}

// Callers counts the customers who were admitted lately, and those of them whom this node refuses now.
func (e *Edge) Callers() callers.Counts { return e.callers.Count(e.clock()) }
