package authapi

import (
	"hash/maphash"
	"net/http"

	"sluice/raftfsm/state"
)

// event makes the audit event of a successful change, with the caller as its actor. detail is pairs of name and value.
func (c *call) event(name, organizationID, subjectType, subjectID string, detail ...string) state.AuditEvent {
	e := state.AuditEvent{
		ID: newID(idEvent, c.now), OrganizationID: organizationID, Event: name, SubjectType: subjectType, SubjectID: subjectID,
		IP: c.clientIP, UserAgent: c.userAgent(), RequestID: c.requestID, Result: resultSuccess, At: c.now.UnixMilli(),
	}
	switch c.principal.Method {
	case MethodJWT:
		e.ActorType, e.ActorID = kindUser, c.principal.UserID
	case MethodAPIKey:
		e.ActorType, e.ActorID = kindKey, c.principal.KeyID
	default:
		e.ActorType = kindAnonymous
	}
	for i := 0; i+1 < len(detail); i += 2 {
		e.Detail = append(e.Detail, state.Pair{Name: detail[i], Value: detail[i+1]})
	}
	return e
}

// userAgent is the request's, as it is kept.
func (c *call) userAgent() string {
	b := c.ctx.UserAgent()
	return printable(string(b[:min(len(b), maxUserAgent)]))
}

// note counts an incident of the caller's.
func (c *call) note(kind incidentKind, what concern, detail ...string) {
	in := c.srv.accounts.incidents
	id := incidentID{kind: kind, organization: what.organization, subject: what.id, why: what.why}
	var buf [16]byte
	id.sourceLen = uint8(copy(id.source[:], c.client.subject(&buf)))
	switch c.principal.Method {
	case MethodJWT:
		id.actor = c.principal.UserID
	case MethodAPIKey:
		id.actor = c.principal.KeyID
	}
	shard := &in.shards[maphash.Comparable(in.seed, id)%incidentShards]
	shard.mu.Lock()
	defer shard.mu.Unlock()
	pending := shard.pending[id.class()][kind]
	p := pending[id]
	if p == nil {
		if !shard.held[id.class()][kind].take(id.part()) {
			in.sum(shard, kind, id.organization, 1)
			return
		}
		p = &incident{}
		pending[id] = p
	}
	p.latest = c.now.UnixMilli()
	if p.count++; p.count > 1 {
		return
	}
	// The call may still be before the point where these are set.
	e := c.event(incidentEvents[kind].event, what.organization, what.kind, what.id, detail...)
	e.IP, e.RequestID, e.Result = c.client.addr.String(), string(c.idBuf[:c.idLen]), incidentEvents[kind].result
	if what.why != "" {
		e.Detail = append(e.Detail, state.Pair{Name: "reason", Value: what.why})
	}
	p.event = e
}

// noteRefusal audits an answer that refused the caller.
func (c *call) noteRefusal(p *Problem) {
	switch {
	case p.Status == http.StatusUnauthorized && p.concern != nil:
		c.note(credentialFailed, *p.concern)
	case c.principal.Method == MethodAnonymous:
		// Nobody was denied anything.
	case p.concern != nil:
		c.noteDenied(p, *p.concern)
	case p.Status == http.StatusForbidden:
		c.noteDenied(p, concern{why: p.Code})
	}
}

// noteDenied audits what the caller may not do in the log of the caller's own organization. The subject is what was
// asked for: a foreign entity by its id, else the endpoint.
func (c *call) noteDenied(p *Problem, what concern) {
	what.organization = c.principal.OrganizationID
	endpoint := c.pattern()
	if c.target != nil {
		endpoint = "route " + c.target.name // without the method, which may be any text
	}
	if what.id == "" {
		what.kind, what.id = kindEndpoint, endpoint
		c.note(accessDenied, what, "code", p.Code)
		return
	}
	c.note(accessDenied, what, "code", p.Code, "endpoint", endpoint)
}
