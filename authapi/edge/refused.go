package edge

import (
	"cmp"
	"net/http"
	"net/netip"

	"sluice/authapi/credential"
	"sluice/authapi/edge/refusal"
	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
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

// This part tells the operators which settings have refused a request. Code that compares a request with a setting names it, with
// [web.Problem.CausedBy]. If it returns no problem, it calls [Call.Blame]. Limits are named by their policies instead.

// Blame names a setting as a cause in the request's record. If the call fails later, its refusal has the setting too.
func (c *Call) Blame(s web.Setting) { c.record.entry.Setting = c.record.entry.Setting.And(s) }

// blameRefusal names the settings behind p, and those that the code which made p cannot know of.
func (c *Call) blameRefusal(p *web.Problem) {
	c.Blame(p.Setting())
	if c.to.kind == kindOnBehalf {
		return // the headers are those of the service, and not of its customer
	}
	// Sluice cannot tell whether a place that it does not read has a key. So it always says where it has looked.
	foundNone := p.Status == http.StatusUnauthorized && c.checkResults.fingerprint == 0
	if r := c.to.need.Route; r != nil && c.to.target != nil && foundNone {
		c.Blame(r.CredentialsSetting())
		if !c.to.need.Cookies() && c.Browser().AccessCookie() != nil {
			c.Blame(r.Setting("cookies", false))
		}
	}
	c.blameOrigins()
}

// blameOrigins names the list of origins if a browser will hide Sluice's response from the page that sent the request.
func (c *Call) blameOrigins() {
	origin, host := c.Header.Get(header.Origin), c.described.Host
	if !c.described.Given {
		host = c.HTTP.Request.Header.Host()
	}
	if c.to.inLayer(LayerDocuments) || !c.edge.cfg.Browsers.Hides(c.to.pages, origin, host) {
		return
	}
	const effect = " (does not list the request's Origin, so its page sees only a CORS error)"
	if r := c.to.need.Route; c.to.pages != nil {
		c.Blame(r.Setting("cors.origins", r.Settings.CORS.Origins) + effect)
		return
	}
	c.Blame(web.NewSetting("cors.origins", c.edge.cfg.HTTP.CORS.Origins) + effect)
}

// statusClosed is what nginx's logs show for a connection that was closed without a response.
const statusClosed = 444

// NoteTooManyConnections remembers that a connection was closed, because its address has too many.
func (e *Edge) NoteTooManyConnections(addr netip.Addr) {
	e.refused.Add(&refusal.Note{
		At: e.cfg.Clock().UnixMilli(), Status: statusClosed, Address: addr, IPv6Prefix: e.Live().IPv6Prefix(),
		Detail:  "the connection or HTTP/2 stream was closed, because the address has too many",
		Setting: web.NewSetting("http.max_connections_per_address", e.cfg.HTTP.MaxConnsPerIP),
	})
}
