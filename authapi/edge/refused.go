package edge

import (
	"cmp"
	"net/http"

	"sluice/authapi/refusal"
	"sluice/authapi/web"
	"sluice/limiter"
)

// limitUsedUp stands for policy.ErrRefused, whose answer is written without a Problem.
var limitUsedUp = web.NewProblem(http.StatusTooManyRequests, "rate_limit_exceeded", "")

// remember records a request that gets a 401, 402, 403, 429 or 5xx, so that people can find out why.
func (e *Edge) remember(c *Call, p *web.Problem) {
	status := p.Status
	if (status < http.StatusUnauthorized || status > http.StatusForbidden) && status != http.StatusTooManyRequests && status < http.StatusInternalServerError {
		return
	}
	note := c.RefusalNote()
	note.Status, note.Code, note.Detail, note.Failed = status, p.Code, p.Detail, p.Concern()
	if status == http.StatusTooManyRequests && p.Policy == "" {
		note.Detail = cmp.Or(note.Detail, c.decision.Trouble())
		for i := range c.decision.Len() {
			if name, charge, outcome := c.decision.At(i); outcome == limiter.Refused {
				note.Policy, note.Bucket, note.Quota = name, charge.Bucket, charge.Quota
				e.refused.Add(&note)
			}
		}
	}
	if note.Policy == "" {
		e.refused.Add(&note)
	}
}

// RefusalNote returns a note that says who has made the call, when, and to which route.
func (c *Call) RefusalNote() refusal.Note {
	note := refusal.Note{ID: c.id.buffer, IDLen: c.id.length, At: c.Now.UnixMilli(), Address: c.Client.Addr, Principal: *c.Principal}
	note.Principal.Scopes = nil // they belong to the call
	switch {
	case c.target != nil:
		note.Method, note.Pattern = "route", c.target.Name
	case c.route != nil:
		note.Method, note.Pattern = c.route.Method, c.route.Pattern
	}
	return note
}

// Refusals returns the memory of refused requests.
func (e *Edge) Refusals() *refusal.Memory { return e.refused }
