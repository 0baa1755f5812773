package authapi

import (
	"cmp"
	"net/http"

	"sluice/authapi/cluster"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// event makes the audit event of a successful change, with the caller as its actor. detail is pairs of name and value.
func (c *call) event(name, organizationID, subjectType, subjectID string, detail ...string) state.AuditEvent {
	e := state.AuditEvent{
		ID: web.NewID(web.IDEvent, c.now), OrganizationID: organizationID, Event: name, SubjectType: subjectType, SubjectID: subjectID,
		IP: c.clientIP, UserAgent: c.userAgent(), RequestID: c.requestID, Result: cluster.ResultSuccess, At: c.now.UnixMilli(),
	}
	switch c.principal.Method {
	case MethodJWT:
		e.ActorType, e.ActorID = cluster.KindUser, c.principal.UserID
	case MethodAPIKey:
		e.ActorType, e.ActorID = cluster.KindKey, c.principal.KeyID
	default:
		e.ActorType = cluster.KindAnonymous
	}
	for i := 0; i+1 < len(detail); i += 2 {
		e.Detail = append(e.Detail, state.Pair{Name: detail[i], Value: detail[i+1]})
	}
	return e
}

// userAgent is the request's, as it is kept.
func (c *call) userAgent() string {
	b := c.ctx.UserAgent()
	return web.Printable(string(b[:min(len(b), web.MaxUserAgent)]))
}

// note counts an incident of the caller's.
func (c *call) note(kind cluster.IncidentKind, what web.Concern, detail ...string) {
	actor := cmp.Or(c.principal.UserID, c.principal.KeyID)
	c.edge.incidents.Note(kind, what, c.client.Addr, actor, c.now, func(name string) state.AuditEvent {
		e := c.event(name, what.Organization, what.Kind, what.ID, detail...)
		e.RequestID = string(c.idBuf[:c.idLen]) // the call may have been refused before its id became a string
		return e
	})
}

// noteRefusal audits an answer that refused the caller.
func (c *call) noteRefusal(p *Problem) {
	switch {
	case p.Status == http.StatusUnauthorized && p.Concern() != nil:
		c.note(cluster.CredentialFailed, *p.Concern())
	case c.principal.Method == MethodAnonymous:
		// Nobody was denied anything.
	case p.Concern() != nil:
		c.noteDenied(p, *p.Concern())
	case p.Status == http.StatusForbidden:
		c.noteDenied(p, web.Concern{Why: p.Code})
	}
}

// noteDenied audits what the caller may not do in the log of the caller's own organization. The subject is what was
// asked for: a foreign entity by its id, else the endpoint.
func (c *call) noteDenied(p *Problem, what web.Concern) {
	what.Organization = c.principal.OrganizationID
	endpoint := c.pattern()
	if c.target != nil {
		endpoint = "route " + c.target.Name // without the method, which may be any text
	}
	if what.ID == "" {
		what.Kind, what.ID = cluster.KindEndpoint, endpoint
		c.note(cluster.AccessDenied, what, "code", p.Code)
		return
	}
	c.note(cluster.AccessDenied, what, "code", p.Code, "endpoint", endpoint)
}
