package edge

import (
	"net/http"

	"sluice/authapi/refusal"
	"sluice/authapi/web"
	"sluice/limiter"
)

// limitUsedUp stands for policy.ErrRefused, whose answer is written without a Problem.
var limitUsedUp = web.NewProblem(http.StatusTooManyRequests, "rate_limit_exceeded", "")

// remember records a request that gets a 401, 403, 429 or 5xx, so that people can find out why.
func (e *Edge) remember(c *Call, p *web.Problem) {
	status := p.Status
	if status != http.StatusUnauthorized && status != http.StatusForbidden && status != http.StatusTooManyRequests && status < http.StatusInternalServerError {
		return
	}
	note := refusal.Note{
		ID: c.idBuf, IDLen: c.idLen, At: c.Now.UnixMilli(), Status: status, Code: p.Code, Detail: p.Detail, Address: c.Client.Addr,
		Principal: c.Principal, Failed: p.Concern(),
	}
	switch {
	case c.target != nil:
		note.Method, note.Pattern = "route", c.target.Name
	case c.route != nil:
		note.Method, note.Pattern = c.route.Method, c.route.Pattern
	}
	if status == http.StatusTooManyRequests {
		for i := range c.decision.Len() {
			if name, bucket, outcome := c.decision.At(i); outcome == limiter.Refused {
				note.Policy, note.Bucket = name, bucket
				e.refused.Add(&note)
			}
		}
	}
	if note.Policy == "" {
		e.refused.Add(&note)
	}
}

// Refusals returns the memory of refused requests.
func (e *Edge) Refusals() *refusal.Memory { return e.refused }
