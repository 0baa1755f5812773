package web

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strconv"

	"sluice/raftfsm/state"
)

// Problem is an error that a client gets as application/problem+json (RFC 9457). Its exported fields are public. Handlers
// return one for what the client did; any other error becomes one through [ProblemOf].
type Problem struct {
	Type       string       `json:"type"`
	Title      string       `json:"title"`
	Status     int          `json:"status"`
	Detail     string       `json:"detail"`
	Code       string       `json:"code"`
	Reason     string       `json:"reason,omitempty"` // one of endReasons
	RequestID  string       `json:"request_id"`
	Errors     []FieldError `json:"errors,omitempty"`
	RetryAfter int64        `json:"retry_after,omitempty"` // seconds
	// RetryAfterMS is set when a 429 is written.
	RetryAfterMS int64 `json:"retry_after_ms,omitempty"`
	// Violated are the names of the policies that refused, for a 429.
	Violated []string `json:"violated-policies,omitempty"`
	// Policy names the balance or the slots that refused. The three amounts are set only for a balance.
	Policy    string `json:"policy,omitempty"`
	Needed    int64  `json:"needed,omitempty"`
	Remaining *int64 `json:"remaining,omitempty"`
	InDoubt   *int64 `json:"in_doubt,omitempty"`
	// PersonalOrganizationID is set if a refresh has to name another organization.
	PersonalOrganizationID string `json:"personal_organization_id,omitempty"`

	// OAuth is the error code of RFC 6749, section 5.2, for the endpoints whose clients look for it.
	OAuth string `json:"error,omitempty"`
	// OAuthDescription is Detail for those clients.
	OAuthDescription string `json:"error_description,omitempty"`

	// Challenge is the WWW-Authenticate of a 401 or 403; "" for none.
	Challenge string `json:"-"`
	// Allow is the Allow header of a 405.
	Allow string `json:"-"`
	// concern is for the audit log; nil if there is nothing to say.
	concern *Concern
	// setting is for operators; see CausedBy.
	setting Setting
	// unchanged is the result of [Unchanged] for the error that the problem was made from.
	unchanged bool
}

// FieldError is one mistake in a request's body or query.
type FieldError struct {
	Field  string `json:"field"`
	Detail string `json:"detail"`
}

// Error makes a Problem an error. It is for logs and tests.
func (p *Problem) Error() string {
	s := strconv.Itoa(p.Status) + " " + p.Code
	if p.Detail != "" {
		s += ": " + p.Detail
	}
	return s
}

// NewProblem makes the answer for one mistake. detail is a sentence for people.
func NewProblem(status int, code, detail string) *Problem {
	return &Problem{Type: "about:blank", Title: http.StatusText(status), Status: status, Code: code, Detail: detail}
}

// Invalid returns the 422 for one field; more pairs of (field, detail) may follow.
func Invalid(field, detail string, more ...string) *Problem {
	p := NewProblem(http.StatusUnprocessableEntity, "invalid_input", "some fields are not valid")
	p.Errors = append(p.Errors, FieldError{Field: field, Detail: detail})
	for i := 0; i+1 < len(more); i += 2 {
		p.Errors = append(p.Errors, FieldError{Field: more[i], Detail: more[i+1]})
	}
	return p
}

// InvalidFields returns the 422 for several fields, or nil if fields is empty.
func InvalidFields(fields []FieldError) error {
	if len(fields) == 0 {
		return nil
	}
	p := NewProblem(http.StatusUnprocessableEntity, "invalid_input", "some fields are not valid")
	p.Errors = fields
	return p
}

// NotFound returns the 404, both for what does not exist and for what the caller may not see.
func NotFound() *Problem { return NewProblem(http.StatusNotFound, state.CodeNotFound, detailNotFound) }

const detailNotFound = "there is nothing here, or nothing that this credential may see"

// RetryUnavailable is the Retry-After of a 503, in seconds: an election takes about one.
const RetryUnavailable = 1

// refusals maps the state machine's refusals to answers. state.CodeInvalid is left out: it means a bug in this node, so it
// becomes a 500 and is logged.
var refusals = map[string]struct {
	status int
	detail string
}{
	state.CodeNotFound:      {http.StatusNotFound, detailNotFound},
	state.CodeForbidden:     {http.StatusForbidden, "this credential may not do that"},
	state.CodeConflict:      {http.StatusConflict, "another change came first"},
	state.CodeUsernameTaken: {http.StatusConflict, "this user name is taken: another account has it, or a deleted one had it"},
	state.CodeEmailTaken:    {http.StatusConflict, "this e-mail address is taken"},
	state.CodeSessionEnded:  {http.StatusUnauthorized, "the session has ended"},
	state.CodeLastOwner: {http.StatusConflict,
		"an organization needs an active owner: make another member an owner first, or delete the organization"},
	state.CodePersonalOrganization: {http.StatusConflict,
		"a personal organization has exactly one owner and is deleted only with the account"},
	state.CodeAlreadyMember: {http.StatusConflict, "the user is a member already; change the role instead"},
	state.CodeMembershipLimit: {http.StatusConflict,
		"the maximum number of members or memberships is reached; remove a member or leave an organization first"},
	state.CodeKeyLimit:      {http.StatusConflict, "the organization has the maximum number of API keys; revoke some first"},
	state.CodeIdentityTaken: {http.StatusConflict, "this identity belongs to another account"},
	state.CodeTooManyKeys: {http.StatusTooManyRequests, "the account has used about 40,000 Idempotency-Keys within a day, and nothing was charged; " +
		"retry later, or ask an operator to make the organization a seller"},
	state.CodeStorageLimit: {http.StatusConflict, "the account, or the owner of this key, has stored as much as it may; " +
		"ask the operator to make the organization a seller, or to raise auth.max_account_bytes"},
	state.CodeChangeTooLarge: {http.StatusConflict,
		"this change would write more than the cluster can store in one step, so nothing has changed; make it in smaller parts"},
	state.CodeOwnerLimit: {http.StatusConflict, "the organization has the maximum number of owners; delete some first"},
	state.CodeNotASeller: {http.StatusForbidden,
		"only a seller can set plan, overrides, anchor_day and time_zone; an operator makes the organization one with `sluice org set-seller`"},
	state.CodeLastSignIn: {http.StatusConflict,
		"the account would be left without a way to sign in; set a password or link another identity first"},
	state.CodeMetadataLimit:       {http.StatusConflict, "with metadata_patch, the metadata would exceed 50 pairs or 27 KiB; remove some pairs"},
	state.CodePreconditionFailed:  {http.StatusPreconditionFailed, "If-Match does not have the current ETag; read the resource again, then repeat the change"},
	state.CodeIdempotencyMismatch: {http.StatusUnprocessableEntity, "this Idempotency-Key was used with another request"},
}

// The errors that are not the client's fault but whose meaning a client may use.
var conditions = []struct {
	err    error
	status int
	code   string
	detail string
}{
	{state.ErrUnknown, http.StatusServiceUnavailable, "cluster_unavailable", OutcomeUnknown},
	{state.ErrUnavailable, http.StatusServiceUnavailable, "cluster_unavailable", "this node cannot decide now; " + NothingChanged},
	{state.ErrOverloaded, http.StatusServiceUnavailable, "overloaded", "too many requests of this kind at a time; " + NothingChanged},
	{context.DeadlineExceeded, http.StatusServiceUnavailable, "cluster_unavailable", OutcomeUnknown},
	{context.Canceled, http.StatusServiceUnavailable, "cluster_unavailable", OutcomeUnknown},
}

// What a 503 says about a change. [Unchanged] decides between the two.
const (
	NothingChanged = "nothing was changed"
	OutcomeUnknown = "the outcome is unknown; check the current state before you retry the request"
)

// Unchanged reports whether err proves that the cluster has not taken a change. An unknown outcome outranks whatever comes with it.
// err may be a result of [ProblemOf].
func Unchanged(err error) bool {
	if p, ok := errors.AsType[*Problem](err); ok {
		return p.unchanged
	}
	refused := errors.Is(err, state.ErrUnavailable) || errors.Is(err, state.ErrOverloaded)
	return refused && !errors.Is(err, state.ErrUnknown)
}

// ProblemOf returns the answer for an error. If the tables do not have err, listed is false, p is a 500 without details, and
// the caller should log err. The caller may change p.
func ProblemOf(err error) (p *Problem, listed bool) {
	if own, ok := errors.AsType[*Problem](err); ok {
		p := *own
		return &p, true
	}
	if refusal, ok := errors.AsType[*state.Refusal](err); ok {
		if r, ok := refusals[refusal.Code]; ok {
			return NewProblem(r.status, refusal.Code, r.detail), true
		}
	}
	if errors.Is(err, state.ErrTooLarge) {
		return NewProblem(http.StatusRequestEntityTooLarge, "body_too_large", "the fields together are too large to be stored; shorten the longest"), true
	}
	for _, c := range conditions {
		if errors.Is(err, c.err) {
			p := NewProblem(c.status, c.code, c.detail)
			p.RetryAfter, p.unchanged = RetryUnavailable, Unchanged(err)
			return p, true
		}
	}
	return NewProblem(http.StatusInternalServerError, "internal_error", "something went wrong on this node; search its log for the request id"), false
}

// Encode returns the problem as JSON.
func (p *Problem) Encode() []byte {
	b, err := json.Marshal(p)
	if err != nil {
		return []byte(`{"type":"about:blank","title":"Internal Server Error","status":500,"code":"internal_error"}`)
	}
	return b
}

// Concern describes a refusal for the audit log: the organization whose log gets it, the subject and the reason.
type Concern struct {
	Organization string // "" if unknown
	Kind, ID     string
	Why          string
	Owner        string // of a key, for its usage
	Environment  string // of a key
	Issuer       string // of another issuer's user or token
	Email        string // of a person who was refused, if the event shows it
	Inactive     bool   // the credential is an opaque token that its issuer calls inactive
}

// endReasons say why a genuine credential is invalid. Only its holder can learn them.
var endReasons = []string{"disabled", "expired", "revoked", "replaced", "session_ended"}

// Concerning attaches a Concern to p and returns p. The client sees only why, and only if it is one of endReasons.
func (p *Problem) Concerning(organization, kind, id, why string) *Problem {
	p.concern = &Concern{Organization: organization, Kind: kind, ID: id, Why: why}
	if p.Code == "invalid_credential" && slices.Contains(endReasons, why) {
		p.Reason = why
	}
	return p
}

// OfKey names the owner and the environment of the key that p concerns, and returns p. Call Concerning first.
func (p *Problem) OfKey(owner, environment string) *Problem {
	p.concern.Owner, p.concern.Environment = owner, environment
	return p
}

// OfIssuer names the issuer of the user or token that p concerns, and returns p. Call Concerning first.
func (p *Problem) OfIssuer(issuer string) *Problem {
	p.concern.Issuer = issuer
	return p
}

// Because is like Concerning, for a refusal without a known subject.
func (p *Problem) Because(why string) *Problem { return p.Concerning("", "", "", why) }

// DuplicateHeader returns the 400 for a header that must occur only once.
func DuplicateHeader(name string) *Problem {
	return NewProblem(http.StatusBadRequest, "invalid_request", "the header "+name+" occurs twice")
}

// NoCredential returns the 401 for a request that needs a credential and has none.
func NoCredential() *Problem {
	return NewProblem(http.StatusUnauthorized, "authentication_required", "this needs a credential")
}

// Conflict returns the 409 for a change that does not fit the present state.
func Conflict(detail string) *Problem {
	return NewProblem(http.StatusConflict, state.CodeConflict, detail)
}

// MissingScope returns the 403 for a credential that lacks a required scope. scopes is a list separated by spaces.
func MissingScope(scopes string) *Problem {
	p := NewProblem(http.StatusForbidden, "insufficient_scope", "the credential lacks the scope "+scopes)
	p.Challenge = `Bearer realm="sluice", error="insufficient_scope", scope="` + scopes + `"`
	return p
}

// NoSuchUser returns the 404 for an unknown user.
func NoSuchUser() *Problem {
	return NewProblem(http.StatusNotFound, "not_found", "there is no such user")
}

// InvalidRedirectURI returns the 400 for a redirect_uri that a sign-in may not return to.
func InvalidRedirectURI() *Problem {
	return NewProblem(http.StatusBadRequest, "invalid_redirect_uri", "redirect_uri is not among the allowed redirect URIs")
}

// Concern returns what the refusal is about, for the audit log. It is nil if nothing is known.
func (p *Problem) Concern() *Concern { return p.concern }

// MethodNotAllowed returns the 405 of a path that takes only the methods in allow.
func MethodNotAllowed(allow string) *Problem {
	p := NewProblem(http.StatusMethodNotAllowed, "method_not_allowed", "this path does not accept the method; Allow lists the accepted methods")
	p.Allow = allow
	return p
}
