package keycheck

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"sluice/authapi/cluster"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/authapi/web"
)

// Request asks about one credential.
type Request struct {
	Credential *string `json:"credential"`
	Scope      string  `json:"scope,omitempty"` // several are separated by spaces
	Cost       *int64  `json:"cost,omitempty"`
	DryRun     bool    `json:"dry_run,omitempty"`
	IP         string  `json:"ip,omitempty"` // of the service's client
}

// Answer says who holds a credential and whether the request may pass. The identity is empty if the credential itself is invalid.
type Answer struct {
	Valid          bool            `json:"valid"`
	Code           string          `json:"code"`
	Detail         *string         `json:"detail"`
	Method         *string         `json:"method"`
	Issuer         *string         `json:"issuer"`
	KeyID          *string         `json:"key_id"`
	UserID         *string         `json:"user_id"`
	OrganizationID *string         `json:"organization_id"`
	Owner          *string         `json:"owner"`
	Metadata       json.RawMessage `json:"metadata"`
	Scopes         []string        `json:"scopes"`
	ExpiresAt      *string         `json:"expires_at"`
	RateLimit      *RateLimit      `json:"rate_limit"`
}

// RateLimit describes the credential's tightest limit.
type RateLimit struct {
	Limit      int64  `json:"limit"`
	Remaining  int64  `json:"remaining"`
	ResetAt    string `json:"reset_at"`
	RetryAfter int64  `json:"retry_after"` // seconds
}

type many[T any] struct {
	Checks []T `json:"checks"`
}

// check is a valid Request.
type check struct {
	edge.Check
	raw  []byte
	hash [sha256.Size]byte
	all  bool // the caller may know about every credential
}

func (r *Request) read(lv *policy.Set, all bool) (q check, wrong []web.FieldError) {
	add := func(field, detail string) { wrong = append(wrong, web.FieldError{Field: field, Detail: detail}) }
	q.Check = edge.Check{Settings: lv, Scopes: r.Scope, Cost: 1, DryRun: r.DryRun}
	q.all = all
	if r.Credential == nil {
		add("credential", "is required: an API key or an access token")
	} else {
		q.raw = []byte(*r.Credential)
		q.hash = sha256.Sum256(q.raw)
	}
	if r.Scope != "" && !web.ScopeToken(strings.ReplaceAll(r.Scope, " ", "")) {
		add("scope", "must be a scope, or several separated by spaces")
	}
	if r.Cost != nil {
		if q.Cost = *r.Cost; q.Cost < 1 || q.Cost > policy.MaxCost {
			add("cost", fmt.Sprintf("must be from 1 to %d; dry_run spends nothing", policy.MaxCost))
		}
	}
	if r.IP != "" {
		addr, err := netip.ParseAddr(r.IP)
		if q.Client = addr.Unmap().WithZone(""); err != nil {
			add("ip", "must be an IP address without a port")
		}
	}
	return q, wrong
}

func (s *Service) handleVerify(c *edge.Call) error {
	var req Request
	if err := c.Decode(&req); err != nil {
		return err
	}
	q, wrong := req.read(c.Settings, s.seesAll(c))
	if wrong != nil {
		return web.InvalidFields(wrong)
	}
	if !s.remembered(c, &q) {
		s.lookUp(c, &q)
	}
	answer, err := s.decide(c, &q)
	if err != nil {
		return err
	}
	return c.WriteJSON(http.StatusOK, &answer)
}

// VerifyForOperator is a dry run for a credential of any organization. c comes from [edge.Edge.Detached].
func (s *Service) VerifyForOperator(c *edge.Call, req Request) (Answer, error) {
	if !req.DryRun {
		return Answer{}, web.Invalid("dry_run", "must be true: an operator cannot spend from a limit")
	}
	q, wrong := req.read(c.Settings, true)
	if wrong != nil {
		return Answer{}, web.InvalidFields(wrong)
	}
	s.Cluster.CatchUpToRead()
	s.lookUp(c, &q)
	return s.decide(c, &q)
}

// handleVerifyMany looks unknown credentials up concurrently, because each may wait. Then it decides in order.
func (s *Service) handleVerifyMany(c *edge.Call) error {
	var req many[Request]
	if err := c.Decode(&req); err != nil {
		return err
	}
	if len(req.Checks) == 0 || len(req.Checks) > maxChecks {
		return web.Invalid("checks", fmt.Sprintf("must have 1 to %d entries", maxChecks))
	}
	checks := make([]check, len(req.Checks))
	var missed []int
	for i := range checks {
		var wrong []web.FieldError
		if checks[i], wrong = req.Checks[i].read(c.Settings, s.seesAll(c)); wrong != nil {
			return web.Invalid(fmt.Sprintf("checks[%d].%s", i, wrong[0].Field), wrong[0].Detail)
		}
		if !s.remembered(c, &checks[i]) {
			missed = append(missed, i)
		}
	}
	cluster.Concurrently(missed, func(i int) { s.lookUp(c, &checks[i]) })
	answers := make([]Answer, len(checks))
	for i := range checks {
		var err error
		if answers[i], err = s.decide(c, &checks[i]); err != nil { // the others have spent, so the call as a whole must not fail
			p, listed := web.ProblemOf(err)
			if !listed {
				s.Logger.Error("verification failed", "error", err, c.LogIDs())
			}
			answers[i].Code, answers[i].Detail = p.Code, &p.Detail
		}
	}
	return c.WriteJSON(http.StatusOK, many[Answer]{answers})
}

func (s *Service) remembered(c *edge.Call, q *check) bool {
	q.Credential = s.Credentials.Remembered(&q.hash, q.Settings.Seq(), c.Now)
	return q.Credential != nil
}

func (s *Service) seesAll(c *edge.Call) bool {
	return c.Principal.Owner == "" && slices.Contains(s.Introspectors, c.Principal.OrganizationID)
}

// lookUp sets the credential of a check, or its failure. It changes nothing in c.
func (s *Service) lookUp(c *edge.Call, q *check) {
	store := s.Credentials
	try := func() (*credential.Entry, error) {
		cred, err := store.Lookup(q.Settings, q.raw, q.hash, true, c.Now) // an imported key can have any form
		if errors.Is(err, credential.ErrUnknown) && !store.MeantAsKey(q.raw) && len(q.raw) > 0 {
			return store.Lookup(q.Settings, q.raw, q.hash, false, c.Now)
		}
		return cred, err
	}
	cred, err := try()
	switch {
	case errors.Is(err, issuer.ErrMustAsk) && q.all:
		cred, err = store.AskIssuer(q.Settings, q.raw, q.hash, c.Now)
	case errors.Is(err, credential.ErrUnknown) && store.PossibleKey(q.raw): // another node may just have made it
		if err = s.Cluster.CatchUp(); err == nil {
			cred, err = try()
		}
	}
	if q.Credential, q.Failure = cred, err; err == nil {
		store.Remember(cred)
	}
}

// hidden reports whether the result of a look-up must look like that of an unknown credential.
func (s *Service) hidden(c *edge.Call, q *check) bool {
	caller := c.Principal
	bad, refused := errors.AsType[*web.Problem](q.Failure)
	switch {
	case errors.Is(q.Failure, credential.ErrUnknown), errors.Is(q.Failure, issuer.ErrMustAsk):
		return true
	case q.all:
		return false
	case q.Credential != nil:
		p := q.Credential.Principal
		return p.OrganizationID != caller.OrganizationID || caller.Owner != "" && p.Owner != caller.Owner
	}
	return refused && (caller.Owner != "" || bad.Concern() == nil || bad.Concern().Organization != caller.OrganizationID)
}

var noMetadata = json.RawMessage("{}")

// decide answers a check that has been looked up. An error means that this node cannot decide, and that nothing was spent.
func (s *Service) decide(c *edge.Call, q *check) (Answer, error) {
	a := Answer{Metadata: noMetadata, Scopes: []string{}}
	if len(q.raw) == 0 {
		q.Credential, q.Failure = nil, web.NoCredential()
	} else if s.hidden(c, q) {
		q.Credential, q.Failure = nil, credential.Invalid("the credential is not valid")
	}
	if q.Credential != nil {
		if err := s.identify(&a, q); err != nil {
			return a, err
		}
	}
	standing, err := edge.OnBehalf(c, &q.Check)
	switch bad, refused := errors.AsType[*web.Problem](err); {
	case err == nil:
		a.Valid, a.Code = true, "valid"
	case refused:
		a.Code, a.Detail = bad.Code, &bad.Detail
	case errors.Is(err, policy.ErrRefused):
		a.Code, a.Detail = "rate_limit_exceeded", new("the limit has no room for this cost")
	case errors.Is(err, policy.ErrMoved):
		q.Settings = s.Settings.Live()
		s.lookUp(c, q)
		return s.decide(c, q)
	default:
		return a, err
	}
	if standing != (policy.Standing{}) {
		a.RateLimit = &RateLimit{standing.Limit, standing.Remaining, web.FormatTime(standing.ResetAt * 1000), standing.RetryAfter}
	}
	return a, nil
}

func (s *Service) identify(a *Answer, q *check) error {
	p := q.Credential.Principal
	a.Method, a.KeyID, a.UserID = new(string(p.Method)), web.TextOrNull(p.KeyID), web.TextOrNull(p.UserID)
	a.OrganizationID, a.Owner, a.ExpiresAt = web.TextOrNull(p.OrganizationID), web.TextOrNull(p.Owner), web.TimeOrNull(p.ExpiresAt)
	scopes := p.Scopes
	if t := p.Foreign; t != nil { // organization_id always means one of this cluster's, as in introspection
		a.Issuer, a.UserID, scopes = &t.Issuer, &t.Subject, t.Scopes
	} else if p.Method == credential.MethodJWT {
		scopes = q.Settings.ScopesOfRole(q.Credential.Role)
	}
	if scopes != nil {
		a.Scopes = scopes
	}
	metadata, err := s.Credentials.Metadata(q.Credential)
	if metadata != nil {
		a.Metadata = metadata
	}
	return err
}
