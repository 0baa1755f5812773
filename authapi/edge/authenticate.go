package edge

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"net/http"

	"sluice/authapi/credential"
	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/replica/waiting"
	"sluice/authapi/web"
)

// authenticator finds out who sends a request, and makes that caller pay for it.
type authenticator struct {
	credentials *credential.Store
	cluster     *replica.Client
	requests    *Traffic
	serveStale  bool
	sampler     *Sampler // nil in every Edge that serves
}

var refusesStale = web.NewSetting("auth.on_stale", "refuse")

// authenticate finds out who calls and whose limit the request spends from, and spends. cost is what the route takes.
// permit returns why the caller may not make the request. Such a request spends no quota, and gets that error if its limits admit it.
//
// A known credential is not refused because of its address's limit, unless a configured policy counts its layer by address, or the request
// begins a session. A wrong credential spends from the address. A well-formed but unknown one makes the node catch up once; see
// [Call.lookUpAgain].
//
// If the route needs no credential, one that is invalid or cannot be checked is ignored: clients send what they have stored with every request.
func (a *authenticator) authenticate(c *Call, cost int64, permit func() error) error {
	var bad *web.Problem
	c.sent, bad = a.readCredential(c)
	if bad != nil {
		return a.admitWithout(c, bad, cost, permit)
	}
	cred, err := a.findCredential(c)
	if cred == nil && c.to.route != nil && c.to.route.EndsSession {
		if session := a.sentSession(c); session != "" {
			return a.admitSignOut(c, session)
		}
	}
	if cred != nil && cred.Principal.Foreign != nil && c.ignoresForeign() {
		err = errForeignHere()
	}
	if cred != nil && !c.to.route.waives(cred) {
		if outside := c.checkUse(cred); outside != nil {
			if err = outside; !c.ignores(err) {
				c.peekAddress() // nothing is spent, and the key's limits stay hidden
				c.checkResults.noteFailedKey(outside)
				return err
			}
		}
	}
	if err != nil || cred == nil {
		return a.admitWithout(c, err, cost, permit)
	}
	c.Credential, c.Principal = cred, cred.Principal
	if cred.Principal.Foreign != nil {
		if err := c.checkAudience(); err != nil {
			c.checkResults.denial = err
			c.peekAddress()
			return err
		}
	}
	// The permission is checked before the limits, because they leave the quotas alone after a denial.
	// It is enforced after them, or refusals would be free.
	c.checkResults.denial = permit()
	return cmp.Or(a.admit(c, cost), c.checkResults.denial)
}

// admitWithout is authenticate for a request without a valid credential. failure says why its credential has failed, and is nil if it has none.
func (a *authenticator) admitWithout(c *Call, failure error, cost int64, permit func() error) error {
	if failure != nil && !c.ignores(failure) {
		return c.refuse(failure)
	}
	c.checkResults.denial = permit()
	return a.admitAnonymous(c, cost)
}

// admitAnonymous spends cost from the limits of a request without a credential.
//
// A client of HTTP Basic sends its key only after a 401, and git asks for one at every fetch. So at a route with Basic, the 401 spends
// nothing, and it takes the place of every 429.
func (a *authenticator) admitAnonymous(c *Call, cost int64) error {
	a.gatherAnonymous(c, c.to.target == nil || c.to.open, cost)
	if c.to.places.Basic() && c.needsChallenge() {
		c.decision.Peek()
		return c.checkResults.denial
	}
	switch err := c.take(); {
	case !errors.Is(err, policy.ErrRefused):
		return cmp.Or(err, c.checkResults.denial)
	case c.needsChallenge():
		return c.checkResults.denial
	case c.to.places.Basic():
		p := web.NoCredential()
		p.Detail = "the limit for requests without a credential is used up; send a credential, or wait"
		return p
	default:
		return err
	}
}

// needsChallenge reports whether a request without a credential gets its 401 even if its address has used up its limit. An
// application's clients sign in only after a 401. A page whose session cookie has expired refreshes only after one.
func (c *Call) needsChallenge() bool {
	p, denied := errors.AsType[*web.Problem](c.checkResults.denial)
	if !denied || p.Status != http.StatusUnauthorized {
		return false
	}
	return c.to.route.Auth == AuthRule || c.Browser().HasCSRFCookie()
}

// admit spends cost from the limits of the request's credential.
func (a *authenticator) admit(c *Call, cost int64) error {
	cred := c.Credential
	if c.to.consoleReads() && c.sent.byCookie() && c.Principal.SessionID != "" {
		c.decide().GatherConsole(c.Principal.UserID)
		return c.take()
	}
	c.gatherCaller(cred, cost)
	if err := c.take(); err != nil {
		return err
	}
	c.checkResults.usedKey = cred.Principal.Method == credential.MethodAPIKey
	return nil
}

// waives reports whether a session that lacks requirements makes one of the calls that are allowed without them. r may be nil.
func (r *Endpoint) waives(cred *credential.Entry) bool {
	return cred.Lacks != credential.NoRequirement && r != nil && cred.Lacks&^r.Waives == 0
}

// ignores reports whether a request goes on as anonymous after its credential has failed with err.
func (c *Call) ignores(err error) bool {
	if c.sent.byCookie() && c.to.open { // a page cannot remove the cookie of a session that has ended
		var bad *web.Problem
		return errors.As(err, &bad)
	}
	if c.to.route == nil {
		return c.speaksOAuth() // the 405 or 404 is what helps, however the client authenticates
	}
	return c.to.route.Auth == AuthNone && !c.sent.client.looksLikeKey()
}

// findCredential returns the request's credential, nil if there is none. The error is a *web.Problem if the credential is
// invalid. Other errors say why this node cannot decide.
func (a *authenticator) findCredential(c *Call) (*credential.Entry, error) {
	raw := c.sent.text
	if raw == nil {
		return nil, nil
	}
	if a.sampler != nil {
		return a.sampler.credential(c)
	}
	hash := sha256.Sum256(raw)
	c.checkResults.fingerprint = fingerprintOf(&hash)
	// Freshness is read first. Otherwise a node that catches up just then would accept what it has looked up before the revocation.
	stale := !a.serveStale && !a.cluster.Fresh()
	cred := a.credentials.Remembered(&c.buf.key, &hash, c.Settings, c.Now)
	if cred != nil && c.sent.keyOnly() && !cred.IsKey() {
		cred = nil
	}
	if cred == nil {
		a.requests.Miss(c.buf.stripe)
		return a.resolve(c, raw, hash, stale)
	}
	a.requests.Hit(c.buf.stripe)
	if stale {
		c.gatherCaller(cred, 1)
		c.decision.Peek()
		c.Blame(refusesStale)
		return nil, waiting.ErrLeader
	}
	return cred, nil
}

// refuse is the response for a request whose credential findCredential did not accept.
func (c *Call) refuse(err error) error {
	switch bad, refused := errors.AsType[*web.Problem](err); {
	case !refused:
	case bad.Status == http.StatusTooManyRequests, // its issuer was not asked, so the token may be valid
		credential.ExpiredToken(bad), credential.InactiveToken(bad), credential.UncheckedToken(bad):
		c.checkResults.tokenExpired = credential.ExpiredToken(bad)
		c.peekAddress()
	default:
		return c.reject(c.withPlaceForTokens(bad))
	}
	return err
}

// rejectUnread charges the address for a request that is refused before its credential is read. It returns p even if the address has
// used up its limit: p says nothing about a credential, and a 429 would hide the mistake from a caller with a valid one.
func (c *Call) rejectUnread(p *web.Problem) error {
	if err := c.reject(p); !errors.Is(err, policy.ErrRefused) {
		return err
	}
	return p
}

// reject charges the address for a bad request or credential. It returns p, or the 429 or 503 of the address's limit.
func (c *Call) reject(p *web.Problem) error {
	c.checkResults.noteFailedKey(p)
	c.gatherAddress(false, 1)
	if err := c.take(); err != nil && (!errors.Is(err, policy.ErrRefused) || !pausedKey(p)) {
		return err
	}
	return p
}

// pausedKey reports whether p refuses a key that its organization can make valid again. The holder gets p even if the address has used up
// its limit: a 429 would say that waiting helps. The key is genuine, so nobody is guessing.
func pausedKey(p *web.Problem) bool {
	k := p.Concern()
	return k != nil && k.Kind == replica.KindKey && (k.Why == replica.WhyDisabled || k.Why == replica.WhyExpired)
}

// resolve looks a credential up in the state, and then at its issuer. If the state is stale, it can only refuse.
func (a *authenticator) resolve(c *Call, raw []byte, hash [32]byte, stale bool) (*credential.Entry, error) {
	lookUp := func() (*credential.Entry, error) {
		return a.credentials.Lookup(c.Settings, raw, hash, c.sent.keyOnly(), c.Now)
	}
	cred, err := lookUp()
	if errors.Is(err, credential.ErrUnknown) && !stale {
		// A failure that the route ignores spends nothing from the address, so only the limit for unknown credentials bounds it.
		exhausted := c.peekAddress()
		cred, err = c.lookUpAgain(exhausted || c.ignores(err), nil, lookUp)
		if errors.Is(err, policy.ErrRefused) {
			return nil, err
		}
	}
	if errors.Is(err, issuer.ErrMustAsk) && !stale {
		cred, err = a.askIssuer(c, raw, hash)
	}
	var bad *web.Problem
	switch {
	case errors.As(err, &bad):
		return nil, bad
	case stale:
		c.peekAddress()
		c.Blame(refusesStale)
		return nil, waiting.ErrLeader
	case errors.Is(err, credential.ErrUnknown):
		return nil, credential.StillUnknown(err)
	case err != nil:
		c.peekAddress()
		return nil, err
	}
	a.credentials.Remember(cred, c.Now)
	return cred, nil
}
