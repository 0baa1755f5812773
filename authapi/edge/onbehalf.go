package edge

import (
	"cmp"
	"errors"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/replica/waiting"
	"sluice/authapi/traffic/requestlog"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Check describes a request that a service has received from its own client.
type Check struct {
	Settings   *policy.Settings  // that the credential was looked up with
	Credential *credential.Entry // nil if the look-up failed
	Failure    error             // why it failed
	Hash       [32]byte          // SHA-256 of the credential as sent
	Client     netip.Addr        // zero if it is not known
	Scopes     string            // separated by spaces; all are required
	Need       route.Requirement // of the route and the method that the service names
	Cost       int64             // of the route
	Stated     int64             // see policy.Request.Stated
	Tag        string            // for usage reports
	DryRun     bool
	Trusted    bool // the service speaks for all organizations
	NoWait     bool // OnBehalf returns policy.ErrWouldWait rather than wait for units

	// ClientIsProxy means that the service has received the request from a proxy that it does not trust, or that names no client.
	// Client is then the proxy's address. Only allowed_networks refuse it.
	ClientIsProxy bool

	// Hold is how many units are set aside in place of Stated, or 0. OnBehalf sets HoldID if it admits the request.
	Hold    int64
	HoldFor time.Duration
	HoldID  string
	Claim   *state.Idempotency // stored with the hold; nil for none

	notSought bool             // the limit for unknown credentials has kept LookUpAgain from catching up
	wait      *waiting.Request // nil unless an attempt has failed for something that may come back
	waitEnded time.Time
}

// Now returns the time at which the check's credential must be valid. service is the call that carries the check.
func (q *Check) Now(service *Call) time.Time {
	if q.wait != nil {
		return q.waitEnded
	}
	return service.Now
}

// Detached returns a call without a request. It serves only for dry runs of OnBehalf.
func (e *Edge) Detached() *Call {
	return &Call{edge: e, Settings: e.Live(), Now: e.cfg.Clock(), attempt: attempt{Principal: credential.Anonymous}}
}

// described returns the call of the request that q describes. The caller must release it.
func (q *Check) described(service *Call) *Call {
	c := service.edge.acquireCall()
	c.HTTP, c.Header = service.HTTP, service.Header
	c.Settings, c.to.route, c.id, c.wait = q.Settings, service.to.route, service.id, q.wait
	c.Client.Addr = cmp.Or(c.edge.cfg.Acceptor.Untranslated(q.Client), service.Client.Addr)
	c.to.kind, c.to.need, c.to.target = kindOnBehalf, q.Need, q.Need.Counted
	c.checkResults.fingerprint = fingerprintOf(&q.Hash)
	c.statedCost = statedCost{tag: q.Tag, claimedAddr: q.Client.IsValid() && !q.Trusted, undelivered: service.Undelivered()}
	if !q.Trusted && service.Credential != nil {
		c.statedCost.trust = service.Credential.Payer.Trust()
	}
	return c
}

// record keeps the terms of the check for [Edge.Replay]. c is the described call.
func (q *Check) record(c *Call) {
	kept := &c.record.entry.Terms
	kept.Pack(&requestlog.Terms{
		Via: requestlog.ViaService, Trust: uint8(c.statedCost.trust), Cost: q.Stated, Hold: q.Hold, Method: q.Need.Methods.Sent, Tag: q.Tag, Scopes: q.Scopes,
	})
	if q.Client.IsValid() {
		kept.AddFlags(requestlog.NamesClient)
	}
	if q.Trusted {
		kept.AddFlags(requestlog.Trusted)
	}
	if q.ClientIsProxy && q.Need.Access.Networks != nil {
		kept.AddFlags(requestlog.Incomplete) // a replay would admit the proxy's address
	}
}

// gatherFailure names what the check spends from if its credential is invalid. A dry run spends nothing of its client's.
func (q *Check) gatherFailure(c *Call, service *credential.Entry) {
	c.decide().GatherFailure(&service.Payer, q.Client.IsValid() && !q.DryRun)
}

// OnBehalf takes a request that c describes through the steps of the forward-auth check: network, limit, permission. It returns the error that
// the request would get. After policy.ErrMoved, look the credential up again. Calls may overlap.
//
// The service names a route and sends no cookie. So there is only one rule to meet, and no CSRF check.
func (c *Call) OnBehalf(q *Check) (policy.Standing, error) {
	other := q.described(c)
	defer other.release()
	q.record(other)
	err := q.run(other, c.Credential)
	// The call claims its Idempotency-Key only if it knew the credential at first. Without the claim, a retry would open a second hold.
	unclaimed := q.Hold > 0 && q.Credential == nil
	if waiting.Helps(err) && !q.DryRun && !unclaimed {
		err = c.awaitFor(q, err)
	}
	if !q.DryRun {
		other.endCheck(c, err)
	}
	if p, refused := errors.AsType[*web.Problem](err); refused && !q.DryRun {
		other.noteRefusal(p)
		c.edge.remember(other, p)
	} else if errors.Is(err, policy.ErrRefused) && !q.DryRun {
		c.edge.remember(other, limitUsedUp)
	}
	standing := other.decision.Standing(other.Now.Unix())
	if q.notSought && errors.Is(err, policy.ErrRefused) {
		standing.RetryAfter = max(standing.RetryAfter, 1) // the window may have ended since the look-up
		standing.RetryMillis = max(standing.RetryMillis, 1)
	}
	return standing, err
}

// reject charges a failed check to the limits for failures. It returns the failure, or policy.ErrRefused if they are used up.
func (q *Check) reject(c *Call, service *credential.Entry) error {
	bad, refused := errors.AsType[*web.Problem](q.Failure)
	c.checkResults.tokenExpired = refused && credential.ExpiredToken(bad)
	free := c.checkResults.tokenExpired || credential.InactiveToken(q.Failure) || credential.UncheckedToken(q.Failure)
	if !refused || bad.Status != http.StatusUnauthorized || service == nil || free {
		return q.Failure
	}
	if q.notSought { // the credential may be new, so the client is told the short wait
		c.decide().GatherUnknown(&service.Payer)
		c.decision.Peek()
		return policy.ErrRefused
	}
	c.checkResults.noteFailedKey(bad)
	q.gatherFailure(c, service)
	// If the limiter cannot decide, the credential is still invalid. A 503 would let it through a service that fails open.
	if err := c.take(); errors.Is(err, policy.ErrRefused) && !pausedKey(bad) || errors.Is(err, policy.ErrMoved) {
		return err
	}
	c.decision.Reset() // an invalid credential has no limit to show
	return bad
}

// run decides the check in c. service is the caller's credential, nil for an operator.
func (q *Check) run(c *Call, service *credential.Entry) error {
	if q.blocked(c) {
		return errBlocked()
	}
	if outside := c.CheckNetworks(q); outside != nil {
		return outside
	}
	cred := q.Credential
	if cred == nil {
		return q.reject(c, service)
	}
	if outside := c.checkStatedUse(q); outside != nil {
		return outside
	}
	c.Credential, c.Principal = cred, cred.Principal
	if err := c.caller().checkAudience(q.Need.Route, q.Need.Rule); err != nil {
		c.checkResults.denial = err
		q.Credential, q.Failure = nil, err // the service gets no identity, as for any invalid credential
		return err
	}
	q.applyTo(c, service)
	if q.DryRun {
		c.decide().GatherPayer(&cred.Payer, q.Cost)
		return cmp.Or(c.decision.DryRun(), c.checkResults.denial)
	}
	return cmp.Or(c.edge.auth.admit(c, q.Cost), c.checkResults.denial)
}

// applyTo gives the described call its denial, and the cost or the hold that the service states.
func (q *Check) applyTo(c *Call, service *credential.Entry) {
	c.statedCost.noWait, c.statedCost.units = q.NoWait, q.Stated
	c.checkResults.denial = q.permit(c.caller())
	if c.checkResults.denial == nil && q.Hold > 0 {
		c.statedCost.hold = q.hold(c, service)
	}
}

// permit returns why the caller may not make the request.
func (q *Check) permit(c caller) error {
	if rule := q.Need.Rule; rule != nil {
		if err := c.meets(rule); err != nil {
			return err
		}
	} else if q.Need.Route != nil {
		return route.Unclear("no_route", "no rule of the route covers this method").CausedBy(q.Need.Route.MethodsSetting())
	}
	for scope := range strings.FieldsSeq(q.Scopes) {
		if !c.has(scope) {
			return c.explainMissing(scope, web.MissingScope(scope))
		}
	}
	return nil
}
