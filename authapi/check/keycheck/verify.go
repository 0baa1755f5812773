package keycheck

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode"

	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/replica"
	"sluice/authapi/traffic/meter"
	"sluice/authapi/web"
	"sluice/limiter/quota"
)

// Request asks about one credential.
type Request struct {
	Credential *string `json:"credential"`
	Scope      *string `json:"scope,omitempty"` // several are separated by spaces
	Cost       *int64  `json:"cost,omitempty" web:"amount"`
	DryRun     bool    `json:"dry_run,omitempty"`
	IP         string  `json:"ip,omitempty"`    // of the service's client
	Route      *string `json:"route,omitempty"` // the name of the route whose rules, cost and policies apply
	Method     string  `json:"method,omitempty"`
	Tag        string  `json:"tag,omitempty"` // for usage reports and prices
	// Hold is set aside in place of Cost, until the hold is settled or TTLSeconds have passed.
	Hold       *int64 `json:"hold,omitempty" web:"amount"`
	TTLSeconds *int64 `json:"ttl_seconds,omitempty" web:"amount"`
	// IPIsProxy means that IP is a proxy's address, and not that of its client.
	IPIsProxy bool `json:"ip_is_proxy,omitempty"`
}

// Answer says who holds a credential and whether the request may pass. The identity is empty if the credential itself is invalid.
type Answer struct {
	Valid          bool            `json:"valid"`
	Code           string          `json:"code"`
	Detail         *string         `json:"detail"`
	Reason         *string         `json:"reason"`
	Method         *string         `json:"method"`
	Issuer         *string         `json:"issuer"`
	KeyID          *string         `json:"key_id"`
	UserID         *string         `json:"user_id"`
	OrganizationID *string         `json:"organization_id"`
	Owner          *string         `json:"owner"`
	Environment    *string         `json:"environment"`
	Plan           *string         `json:"plan"`
	Metadata       json.RawMessage `json:"metadata"`
	Scopes         []string        `json:"scopes"`
	ExpiresAt      *string         `json:"expires_at"`
	RateLimit      *RateLimit      `json:"rate_limit"`
	// Violated names the policies that refuse the request, and Exceeded is then "quota", "rate", "slots" or "balance".
	Violated []string  `json:"violated_policies"`
	Exceeded *string   `json:"exceeded"`
	Balances []Balance `json:"balances"`
	HoldID   *string   `json:"hold_id"`
}

// Balance is a balance that the request spends. Remaining is an estimate.
type Balance struct {
	ID        string `json:"id"`
	Policy    string `json:"policy"`
	Remaining int64  `json:"remaining"`
}

// RateLimit describes the credential's tightest limit.
type RateLimit struct {
	Limit      int64  `json:"limit"`
	Remaining  int64  `json:"remaining"`
	ResetAt    string `json:"reset_at"`
	RetryAfter int64  `json:"retry_after"` // seconds
	// RetryAfterMS is the same wait in milliseconds.
	RetryAfterMS int64 `json:"retry_after_ms"`
	// RemainingRequests is how many more such requests the limit admits.
	RemainingRequests int64 `json:"remaining_requests"`
}

// check is a Request on its way to an answer.
type check struct {
	sent
	edge.Check
	key     credential.Buffer // holds the Credential of a cached API key
	verdict verdict           // set only in a batch
	opened  string            // the ID of the hold that an earlier attempt has opened; the check is then a dry run
	// omitsNulls is for the client in Go, which reads a missing field like null, and a third faster.
	omitsNulls bool
}

// prepare fills q from what was sent, and returns the mistakes in that.
func (q *check) prepare(c *edge.Call, trusted bool) (wrong []web.FieldError) {
	add := func(field, detail string) { wrong = append(wrong, web.FieldError{Field: field, Detail: detail}) }
	q.Check = edge.Check{Settings: c.Settings, Client: q.ip, ClientIsProxy: q.ipIsProxy, Scopes: q.scope, Tag: q.tag, DryRun: q.dryRun, Trusted: trusted}
	q.Hash = sha256.Sum256(q.raw)
	if q.raw == nil {
		add("credential", "is required: an API key or an access token")
	}
	if q.hasScope && !validScopes(q.scope) {
		add("scope", "must be a scope, or several separated by spaces")
	}
	if q.hasCost && (q.cost < 1 || q.cost > policy.MaxCost) {
		add("cost", fmt.Sprintf("must be from 1 to %d; dry_run spends nothing", policy.MaxCost))
	}
	if q.badIP {
		add("ip", "must be an IP address without a port")
	}
	if len(q.tag) > meter.MaxTag || strings.ContainsFunc(q.tag, unicode.IsControl) {
		add("tag", fmt.Sprintf("must have at most %d bytes, and no control characters", meter.MaxTag))
	}
	if field, detail := q.readHold(c); field != "" {
		add(field, detail)
	}
	if field, detail := q.findRule(); field != "" {
		add(field, detail)
	}
	return wrong
}

// readHold sets the hold that the request asks for, or returns a mistake.
func (q *check) readHold(c *edge.Call) (field, detail string) {
	switch {
	case q.hold == nil && q.ttl != nil:
		return "ttl_seconds", "needs a hold"
	case q.hold == nil:
		return "", ""
	case c.Principal.Owner != "":
		return "hold", "needs a caller without an owner, because a key with an owner cannot settle holds"
	case q.hasCost:
		return "hold", "must not be given with cost: the settlement of the hold states the cost"
	case *q.hold < 1 || *q.hold > policy.MaxCost:
		return "hold", fmt.Sprintf("must be from 1 to %d", policy.MaxCost)
	case q.ttl != nil && (*q.ttl < 1 || *q.ttl > quota.MaxTTL/1000):
		return "ttl_seconds", fmt.Sprintf("must be from 1 to %d", quota.MaxTTL/1000)
	}
	if q.Hold, q.HoldFor = *q.hold, defaultHoldFor; q.ttl != nil {
		q.HoldFor = time.Duration(*q.ttl) * time.Second
	}
	return "", ""
}

// findRule sets what the request needs and costs under q.Settings, or returns a mistake. As in the forward-auth check, the caller
// can only raise a route's cost.
func (q *check) findRule() (field, detail string) {
	q.Need, q.Cost, q.Stated = route.Requirement{Methods: route.Methods{Sent: q.method}}, 1, q.cost
	if q.method != nil && !route.PlainMethod(q.method) {
		return "method", "must be an HTTP method in capitals, such as GET"
	}
	if !q.hasRoute {
		return "", ""
	}
	if q.route == nil {
		return "route", "must not be empty: name a route, or leave the field out to ask only about the credential"
	}
	r := q.Settings.Route(q.route)
	if r == nil {
		return "route", "must be the name of a configured route"
	}
	q.Need = q.Settings.Requirement(r, q.method)
	if q.Need.Rule != nil {
		q.Cost = q.Need.Rule.Cost
	} else if q.method == nil {
		return "method", "is required, because the rules of the route differ by method"
	}
	return "", ""
}

func validScopes(list string) bool {
	for scope := range strings.SplitSeq(list, " ") {
		if scope != "" && !web.ScopeToken(scope) {
			return false
		}
	}
	return strings.TrimSpace(list) != ""
}

func (s *Service) handleVerify(c *edge.Call) error {
	x := exchanges.Get().(*exchange)
	defer x.release()
	if err := x.read(c, false); err != nil {
		return err
	}
	q := &x.checks[0]
	if wrong := q.prepare(c, s.seesAll(c)); wrong != nil {
		return web.InvalidFields(wrong)
	}
	if !s.remembered(c, q) {
		s.lookUp(c, q)
	}
	return s.answerOnce(c, x, (*Service).answerOne)
}

func (s *Service) answerOne(c *edge.Call, x *exchange) (valid bool, err error) {
	q := &x.checks[0]
	v, err := s.decide(c, q)
	if err != nil {
		return false, err
	}
	x.out = v.append(x.out, q)
	c.WriteBody(http.StatusOK, x.out)
	return v.code == codeValid, nil
}

// VerifyForOperator is a dry run for a credential of any organization. c comes from [edge.Edge.Detached].
func (s *Service) VerifyForOperator(c *edge.Call, req Request) (a Answer, err error) {
	if !req.DryRun {
		return a, web.Invalid("dry_run", "must be true: an operator cannot spend from a limit")
	}
	q := &check{sent: req.sent()}
	if wrong := q.prepare(c, true); wrong != nil {
		return a, web.InvalidFields(wrong)
	}
	s.Cluster.CatchUpToRead()
	s.lookUp(c, q)
	v, err := s.decide(c, q)
	if err == nil {
		err = json.Unmarshal(v.append(nil, q), &a)
	}
	return a, err
}

// handleVerifyMany looks unknown credentials up concurrently, because each may wait.
func (s *Service) handleVerifyMany(c *edge.Call) error {
	x := exchanges.Get().(*exchange)
	defer x.release()
	if err := x.read(c, true); err != nil {
		return err
	}
	x.gathered, x.mayWait = c.Gathered()
	omitsNulls := x.gathered && string(c.HTTP.Request.Header.Peek("Prefer")) == "omit-values=nulls"
	var missed []int
	for i := range x.checks {
		q := &x.checks[i]
		q.verdict, q.omitsNulls = verdict{}, omitsNulls
		switch wrong := q.prepare(c, s.seesAll(c)); {
		case x.gathered && (wrong != nil || q.Hold > 0):
			q.verdict.code = codeSendAlone
		case wrong != nil:
			return web.Invalid(fmt.Sprintf("checks[%d].%s", i, wrong[0].Field), wrong[0].Detail)
		case s.remembered(c, q):
		case x.mayWait:
			missed = append(missed, i)
		case !s.lookUpHere(c, q):
			q.verdict.code = codeSendToWait
		}
	}
	if missed != nil {
		replica.Concurrently(missed, func(i int) { s.lookUp(c, &x.checks[i]) })
	}
	return s.answerOnce(c, x, (*Service).answerMany)
}

func (s *Service) answerMany(c *edge.Call, x *exchange) (anyValid bool, err error) {
	s.decideAll(c, x)
	before := `{"checks":[`
	for i := range x.checks {
		q := &x.checks[i]
		x.out, before = q.verdict.append(append(x.out, before...), q), ","
		anyValid = anyValid || q.verdict.code == codeValid
	}
	x.out = append(x.out, "]}"...)
	c.WriteBody(http.StatusOK, x.out)
	return anyValid, nil
}

// decideAll sets the verdicts of a batch in order. Checks that must wait for units come last and wait together, so that one commit serves
// them all.
func (s *Service) decideAll(c *edge.Call, x *exchange) {
	checks := x.checks
	var waiting []int
	for i := range checks {
		switch q := &checks[i]; {
		case q.verdict.code != "", !s.setVerdict(c, x, q, true):
		case x.mayWait:
			waiting = append(waiting, i)
		default:
			q.verdict.code = codeSendToWait
		}
	}
	if waiting == nil {
		return
	}
	replica.Concurrently(waiting, func(i int) { s.setVerdict(c, x, &checks[i], false) })
	replica.BestFirst(waiting,
		func(i, j int) bool {
			a, b := &checks[i], &checks[j]
			return a.Hash == b.Hash && max(a.Cost, a.Stated) == max(b.Cost, b.Stated) && a.scope == b.scope && a.ip == b.ip && a.Settings == b.Settings &&
				a.Need.Route == b.Need.Route && string(a.method) == string(b.method) && a.tag == b.tag && a.Hold == b.Hold && a.HoldFor == b.HoldFor &&
				a.ipIsProxy == b.ipIsProxy
		},
		func(i, j int) bool {
			a, b := &checks[i].verdict, &checks[j].verdict
			if validA, validB := a.code == codeValid, b.code == codeValid; validA != validB {
				return validA
			}
			return a.standing.Remaining > b.standing.Remaining
		},
		func(i, j int) { checks[i].verdict, checks[j].verdict = checks[j].verdict, checks[i].verdict })
}

// setVerdict decides one check of a batch. If noWait is true and the check would wait, it only reports that.
func (s *Service) setVerdict(c *edge.Call, x *exchange, q *check, noWait bool) (wouldWait bool) {
	var err error
	q.NoWait = noWait
	if q.verdict, err = s.decide(c, q); errors.Is(err, policy.ErrWouldWait) {
		return true
	}
	if err != nil && x.gathered {
		q.verdict.code = codeSendAlone
	} else if err != nil { // the others have spent, so the call as a whole must not fail
		p, listed := web.ProblemOf(err)
		if !listed {
			s.Logger.Error("verification failed", "error", err, c.LogIDs())
		}
		q.verdict.code, q.verdict.detail = p.Code, p.Detail
	}
	return false
}

func (s *Service) remembered(c *edge.Call, q *check) bool {
	q.Credential = s.Credentials.Remembered(&q.key, &q.Hash, q.Settings, c.Now)
	return q.Credential != nil
}

func (s *Service) seesAll(c *edge.Call) bool {
	return c.Principal.Owner == "" && slices.Contains(s.Auth.Introspectors, c.Principal.OrganizationID)
}

// lookUpHere is lookUp if this node's own state settles the question, and reports whether it does.
func (s *Service) lookUpHere(c *edge.Call, q *check) bool {
	cred, err := s.Credentials.Lookup(q.Settings, q.raw, q.Hash, false, c.Now)
	if err != nil {
		return false
	}
	q.Credential = cred
	s.Credentials.Remember(cred, c.Now)
	return true
}

// lookUp sets the credential of a check, or its failure. It changes nothing in c.
func (s *Service) lookUp(c *edge.Call, q *check) {
	if c.CheckNetworks(&q.Check) != nil {
		return
	}
	store, now := s.Credentials, q.Now(c)
	lookUp := func() (*credential.Entry, error) { return store.Lookup(q.Settings, q.raw, q.Hash, false, now) }
	cred, err := lookUp()
	if errors.Is(err, credential.ErrUnknown) {
		cred, err = c.LookUpAgain(&q.Check, lookUp)
	}
	if errors.Is(err, issuer.ErrMustAsk) && (q.Trusted || c.Principal.Owner == "" && store.Issuers().HasSeller(c.Principal.OrganizationID)) {
		cred, err = store.AskIssuer(q.Settings, q.raw, q.Hash, c.Asker(q.Client), now)
	}
	if q.Credential, q.Failure = cred, err; err == nil {
		store.Remember(cred, now)
	}
}

// environment returns the environment of the key that was looked up, even if it is not valid, or "" for any other credential.
func (q *check) environment() string {
	if q.Credential != nil {
		return q.Credential.Principal.Environment
	}
	if bad, ok := errors.AsType[*web.Problem](q.Failure); ok && bad.Concern() != nil {
		return bad.Concern().Environment
	}
	return ""
}

// hidden reports whether the result of a look-up must look like that of an unknown credential.
func (s *Service) hidden(c *edge.Call, q *check) bool {
	caller := c.Principal
	bad, refused := errors.AsType[*web.Problem](q.Failure)
	switch {
	case errors.Is(q.Failure, credential.ErrUnknown), errors.Is(q.Failure, issuer.ErrMustAsk):
		return true
	case caller.IsTest() && q.environment() == credential.EnvLive:
		return true
	case q.Trusted, refused && credential.ExpiredToken(bad): // a token shows its expiry to whoever holds it
		return false
	case q.Credential != nil:
		p := q.Credential.Principal
		return p.OrganizationID != caller.OrganizationID || caller.Owner != "" && p.Owner != caller.Owner
	}
	return refused && (caller.Owner != "" || bad.Concern() == nil || bad.Concern().Organization != caller.OrganizationID)
}

// withoutReason returns the failure of a hidden credential. failure is that of its look-up, or nil.
func withoutReason(failure error) *web.Problem {
	p := credential.Invalid("the credential is not valid")
	if credential.InactiveToken(failure) || credential.UncheckedToken(failure) {
		return credential.AsInactive(p)
	}
	return p
}

// decide decides a check that has been looked up. An error means that this node cannot decide, and that nothing was spent.
func (s *Service) decide(c *edge.Call, q *check) (v verdict, err error) {
	if len(q.raw) == 0 || c.CheckNetworks(&q.Check) != nil { // from outside the route's networks, no credential is read
		q.Credential, q.Failure = nil, web.NoCredential()
	} else if s.hidden(c, q) {
		q.Credential, q.Failure = nil, withoutReason(q.Failure)
	}
	if q.Credential != nil {
		if err := q.mayStateCost(c.Principal); err != nil {
			return v, err
		}
		if v.metadata, err = s.Credentials.Metadata(q.Credential, c.Now); err != nil {
			return v, err
		}
	}
	standing, err := c.OnBehalf(&q.Check)
	if q.opened != "" && q.Credential != nil && overLimit(err) { // the limits have admitted the earlier attempt, and that counts
		standing.Exceeded, standing.RetryAfter, standing.RetryMillis, err = "", 0, 0, nil
		clear(standing.Violated[:])
	}
	switch bad, refused := errors.AsType[*web.Problem](err); {
	case err == nil:
		v.code, v.holdID = codeValid, cmp.Or(q.opened, q.HoldID)
	case refused && bad.Errors != nil: // the service's mistake, and not its customer's
		return v, err
	case refused:
		v.code, v.detail, v.reason = bad.Code, bad.Detail, bad.Reason
	case errors.Is(err, policy.ErrRefused) && q.Credential == nil:
		v.code, v.detail = "rate_limit_exceeded", cmp.Or(standing.Trouble, "too many requests had an invalid credential")
	case errors.Is(err, policy.ErrRefused):
		v.code, v.detail = "rate_limit_exceeded", cmp.Or(standing.Trouble, "the limit has too few units left for this cost")
	case errors.Is(err, policy.ErrMoved):
		q.Settings = s.Settings.Live()
		if field, detail := q.findRule(); field != "" {
			return v, web.Invalid(field, detail)
		}
		s.lookUp(c, q)
		return s.decide(c, q)
	default:
		return v, err
	}
	v.standing = standing
	return v, nil
}

// overLimit reports whether err is the refusal of a limit, a balance or slots.
func overLimit(err error) bool {
	if bad, ok := errors.AsType[*web.Problem](err); ok {
		return bad.Policy != ""
	}
	return errors.Is(err, policy.ErrRefused)
}
