package replica

import (
	"slices"

	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Kinds of subjects and actors in audit events.
const (
	KindUser         = "user"
	KindKey          = "api_key"
	KindAnonymous    = "anonymous"
	KindSystem       = "system"
	KindOperator     = "operator" // whoever may call the admin listener
	KindSession      = "session"
	KindOrganization = "organization"
	KindEmail        = "email" // the address of an invitation
	KindOwner        = "owner"
	KindSigningKey   = "signing_key"
	KindEndpoint     = "endpoint"
	KindProvider     = "provider"
	KindSettings     = "settings"
	KindSecretsKey   = "secrets_key"
	KindForeignUser  = "foreign_user" // a subject of another issuer
	KindForeignToken = "foreign_token"
)

// Results in audit events.
const (
	ResultSuccess = "success"
	ResultFailure = "failure"
	ResultDenied  = "denied"
)

// InOrder redistributes the ids of events from the same millisecond, so that they sort in the given order. Lists are sorted by
// id.
func InOrder(events ...state.AuditEvent) []state.AuditEvent {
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

// ByUser makes a user the actor of an event whose request carried no credential yet.
func ByUser(userID string, e state.AuditEvent) state.AuditEvent {
	e.ActorType, e.ActorID = KindUser, userID
	return e
}

// Party is the actor or the subject of an audit entry.
type Party struct {
	Type string  `json:"type"`
	ID   *string `json:"id"`
}

// AuditEntry is one event as owners and admins see it.
type AuditEntry struct {
	ID             string            `json:"id"`
	Event          string            `json:"event"`
	OrganizationID *string           `json:"organization_id"`
	Actor          Party             `json:"actor"`
	Subject        Party             `json:"subject"`
	Result         string            `json:"result"`
	IP             *string           `json:"ip"`
	UserAgent      *string           `json:"user_agent"`
	RequestID      *string           `json:"request_id"`
	At             string            `json:"at"`
	Detail         map[string]string `json:"detail"`
}

// NewAuditEntry returns an event as the API shows it.
func NewAuditEntry(e *state.AuditEvent) AuditEntry {
	b := AuditEntry{
		ID: e.ID, Event: e.Event, OrganizationID: web.TextOrNull(e.OrganizationID),
		Actor: Party{e.ActorType, web.TextOrNull(e.ActorID)}, Subject: Party{e.SubjectType, web.TextOrNull(e.SubjectID)},
		Result: e.Result, IP: web.TextOrNull(e.IP), UserAgent: web.TextOrNull(e.UserAgent), RequestID: web.TextOrNull(e.RequestID),
		At: web.FormatTime(e.At), Detail: make(map[string]string, len(e.Detail)),
	}
	for _, p := range e.Detail {
		b.Detail[p.Name] = p.Value
	}
	return b
}
