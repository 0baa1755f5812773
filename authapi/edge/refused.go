package edge

import (
	"cmp"
	"net/http"

	"sluice/authapi/credential"
	"sluice/authapi/edge/refusal"
	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// limitUsedUp stands for policy.ErrRefused, whose response is written without a Problem.
var limitUsedUp = web.NewProblem(http.StatusTooManyRequests, "rate_limit_exceeded", "")

// remember records a request that gets an error from Sluice itself, so that people can find out why.
func (e *Edge) remember(c *Call, p *web.Problem) {
	status := p.Status
	c.blameRefusal(p)
	c.flagTerms(p.Code)
	note := c.RefusalNote()
	note.Terms = c.record.entry.Terms
	note.Status, note.Code, note.Detail, note.Failed, note.Setting = status, p.Code, p.Detail, p.Concern(), c.record.entry.Setting
	if status == http.StatusTooManyRequests || status == http.StatusPaymentRequired {
		note.Detail = cmp.Or(note.Detail, c.decision.Trouble())
		note.Failed = cmp.Or(note.Failed, c.checkResults.failedKey) // its address's limit has taken the place of the 401
		for i := range c.decision.Len() {
			if name, charge, outcome := c.decision.At(i); outcome == limiter.Refused {
				note.Policy, note.Bucket, note.Quota, note.Cost = name, charge.Bucket, charge.Quota, charge.Cost
				note.ValuesLen = copy(note.Values[:], c.decision.ValuesAt(i))
				e.refused.Add(&note)
			}
		}
		// A service's own address says nothing about the client that it describes.
		if c.to.kind != kindOnBehalf && c.decision.RefusedByAddress() {
			e.cfg.Acceptor.NoteLimited(c.Header, &c.Client)
		}
	}
	if g := c.checkResults.guarded; g != nil {
		if g.user != nil && c.Principal.Method == credential.MethodAnonymous { // another caller must not learn who has the name
			note.Principal.UserID, note.Principal.OrganizationID = g.user.ID, g.user.PersonalOrg
		}
		for _, b := range g.buckets {
			note.Policy, note.Bucket = b.Policy, b.Bucket
			e.refused.Add(&note)
		}
	}
	if note.Policy == "" {
		e.refused.Add(&note)
	}
}

// guardRefusal says which guards have refused a guess, and at whose account.
type guardRefusal struct {
	buckets []policy.SubjectBucket
	user    *state.User
}

// Guard charges a guess at a user's password or code, or returns a 429. user is nil if no account has the name that was tried.
func (c *Call) Guard(a *policy.Attempt, user *state.User) error {
	ctx, cancel := c.Context()
	defer cancel()
	err := c.Settings.Guard(ctx, a)
	if err != nil {
		c.checkResults.guarded = &guardRefusal{a.Refused, user}
	}
	return err
}

// GuardInvitation is Guard for an invitation that the user, or one of the user's keys, sends.
func (c *Call) GuardInvitation(a *policy.Attempt, user *state.User) error {
	err := c.Settings.AdmitMail(a)
	if err != nil {
		c.checkResults.guarded = &guardRefusal{a.Refused, user}
	}
	return err
}

// RefusalNote returns a note that says who has made the call, when, and to which route.
func (c *Call) RefusalNote() refusal.Note {
	note := refusal.Note{ID: c.id.buffer, IDLen: c.id.length, At: c.Now.UnixMilli(), Address: c.Client.Addr, Principal: *c.Principal}
	note.IPv6Prefix = c.Settings.IPv6Prefix()
	note.Principal.Scopes = nil // they belong to the call
	switch {
	case c.to.target != nil:
		note.Method, note.Pattern = "route", c.to.target.Name
	case c.to.route != nil:
		note.Method, note.Pattern = c.to.route.Method, c.to.route.Pattern
	}
	return note
}

// Refusals returns the memory of refused requests.
func (e *Edge) Refusals() *refusal.Memory { return e.refused }
