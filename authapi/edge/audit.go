package edge

import (
	"cmp"
	"net/http"

	"sluice/authapi/credential"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
	"sluice/raftfsm/state"
)

// Event makes the audit event of a successful change, with the caller as its actor. detail is pairs of name and value.
func (c *Call) Event(name, organizationID, subjectType, subjectID string, detail ...string) state.AuditEvent {
	e := state.AuditEvent{
		ID: web.NewID(web.IDEvent, c.Now), OrganizationID: organizationID, Event: name, SubjectType: subjectType, SubjectID: subjectID,
		IP: c.ClientIP, UserAgent: c.UserAgent(), RequestID: c.RequestID, Result: replica.ResultSuccess, At: c.Now.UnixMilli(),
	}
	switch c.Principal.Method {
	case credential.MethodJWT:
		e.ActorType, e.ActorID = replica.KindUser, c.Principal.UserID
	case credential.MethodAPIKey:
		e.ActorType, e.ActorID = replica.KindKey, c.Principal.KeyID
	default:
		e.ActorType = replica.KindAnonymous
	}
	if t := c.Principal.Foreign; t != nil {
		e.ActorType, e.ActorID, e.Detail = replica.KindForeignUser, t.Subject, []state.Pair{{Name: "issuer", Value: t.Issuer}}
	}
	for i := 0; i+1 < len(detail); i += 2 {
		e.Detail = append(e.Detail, state.Pair{Name: detail[i], Value: detail[i+1]})
	}
	return e
}

// UserAgent returns the request's User-Agent in the form in which it is stored.
func (c *Call) UserAgent() string {
	b := c.Header.Get(header.UserAgent)
	return web.Printable(string(b[:min(len(b), web.MaxUserAgent)]))
}

// Note counts an incident of the caller for the audit log. detail is pairs of name and value.
func (c *Call) Note(kind replica.IncidentKind, what web.Concern, detail ...string) {
	actor := cmp.Or(c.Principal.UserID, c.Principal.KeyID)
	if t := c.Principal.Foreign; t != nil {
		actor = t.Issuer + " " + t.Subject
	}
	c.edge.cfg.Incidents.Note(kind, what, c.Client.Addr, c.Settings.IPv6Prefix(), actor, c.Now, func(name string) state.AuditEvent {
		e := c.Event(name, what.Organization, what.Kind, what.ID, detail...)
		if what.Issuer != "" {
			e.Detail = append(e.Detail, state.Pair{Name: "issuer", Value: what.Issuer})
		}
		e.RequestID = string(c.id.bytes()) // the call may have been refused before its id became a string
		return e
	})
}

// noteRefusal audits a response that refused the caller.
func (c *Call) noteRefusal(p *web.Problem) {
	switch {
	case p.Concern() != nil && (p.Status == http.StatusUnauthorized || p.Concern().Why == replica.WhyNetwork || p.Concern().Why == replica.WhyOwnerDisabled):
		c.Note(replica.CredentialFailed, *p.Concern())
	case c.Principal.Method == credential.MethodAnonymous:
		// There is no actor to audit.
	case p.Concern() != nil:
		c.noteDenied(p, *p.Concern())
	case p.Status == http.StatusForbidden:
		c.noteDenied(p, web.Concern{Why: p.Code})
	}
}

// noteDenied audits a denial in the log of the caller's own organization. The subject is the id of the foreign entity that the
// caller asked for, otherwise the endpoint.
func (c *Call) noteDenied(p *web.Problem, what web.Concern) {
	what.Organization = c.Principal.OrganizationID
	endpoint := c.Pattern()
	if c.to.target != nil {
		endpoint = "route " + c.to.target.Name // without the method, which may be any text
	}
	if what.ID == "" {
		what.Kind, what.ID = replica.KindEndpoint, endpoint
		c.Note(replica.AccessDenied, what, "code", p.Code)
		return
	}
	c.Note(replica.AccessDenied, what, "code", p.Code, "endpoint", endpoint)
}
