package authapi

import (
	"slices"

	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Kinds of subjects and actors in audit events.
const (
	kindUser         = "user"
	kindKey          = "api_key"
	kindAnonymous    = "anonymous"
	kindSystem       = "system"
	kindOperator     = "operator" // whoever may call the admin listener
	kindSession      = "session"
	kindOrganization = "organization"
	kindSigningKey   = "signing_key"
	kindEndpoint     = "endpoint"
	kindProvider     = "provider"
	kindSettings     = "settings"
	kindSecretsKey   = "secrets_key"
)

// Results in audit events.
const (
	resultSuccess = "success"
	resultFailure = "failure"
	resultDenied  = "denied"
)

// inOrder gives events that were made in the same millisecond ids that sort as the events stand: lists go by id.
func inOrder(events ...state.AuditEvent) []state.AuditEvent {
	ids := make([]string, len(events))
	for i := range events {
		ids[i] = events[i].ID
	}
	slices.Sort(ids)
	for i := range events {
		events[i].ID = ids[i]
	}
	return events
}

// by makes a user the actor of an event whose request carried no credential yet.
func by(userID string, e state.AuditEvent) state.AuditEvent {
	e.ActorType, e.ActorID = kindUser, userID
	return e
}

type partyBody struct {
	Type string  `json:"type"`
	ID   *string `json:"id"`
}

// AuditEntry is one event as owners and admins see it.
type AuditEntry struct {
	ID             string            `json:"id"`
	Event          string            `json:"event"`
	OrganizationID *string           `json:"organization_id"`
	Actor          partyBody         `json:"actor"`
	Subject        partyBody         `json:"subject"`
	Result         string            `json:"result"`
	IP             *string           `json:"ip"`
	UserAgent      *string           `json:"user_agent"`
	RequestID      *string           `json:"request_id"`
	At             string            `json:"at"`
	Detail         map[string]string `json:"detail"`
}

func newAuditEntry(e *state.AuditEvent) AuditEntry {
	b := AuditEntry{
		ID: e.ID, Event: e.Event, OrganizationID: web.TextOrNull(e.OrganizationID),
		Actor: partyBody{e.ActorType, web.TextOrNull(e.ActorID)}, Subject: partyBody{e.SubjectType, web.TextOrNull(e.SubjectID)},
		Result: e.Result, IP: web.TextOrNull(e.IP), UserAgent: web.TextOrNull(e.UserAgent), RequestID: web.TextOrNull(e.RequestID),
		At: web.FormatTime(e.At), Detail: make(map[string]string, len(e.Detail)),
	}
	for _, p := range e.Detail {
		b.Detail[p.Name] = p.Value
	}
	return b
}
