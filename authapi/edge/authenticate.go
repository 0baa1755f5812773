package edge

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"net/http"
	"net/netip"

	"sluice/authapi/credential"
	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/replica/waiting"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/raftfsm/state"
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

// lookUpAgain catches up with the leader and repeats a look-up that has ended with credential.ErrUnknown. Another node may just have
// made the credential. If the address has used up its limit for failures, exhausted is true, and the limit for unknown credentials
// applies: the error may then be policy.ErrRefused. service is the caller who names the address, or nil.
func (c *Call) lookUpAgain(exhausted bool, service *policy.Payer, lookUp func() (*credential.Entry, error)) (*credential.Entry, error) {
	if exhausted {
		c.decide().GatherUnknown(service)
		if c.decision.Peek() { // nothing is spent yet, so any number of requests with a new key can arrive at once
			return nil, policy.ErrRefused
		}
	}
	if err := c.catchUp(); err != nil {
		return nil, err
	}
	cred, err := lookUp()
	if exhausted && errors.Is(err, credential.ErrUnknown) {
		_ = c.take() // the credential is refused in any case
	}
	return cred, err
}

// catchUp waits until this node has all changes that were acknowledged before the request came.
func (c *Call) catchUp() error {
	if c.wait.CaughtUp() {
		return nil
	}
	err := c.edge.cfg.Cluster.CatchUpFor(c.Settings.AddressKey(c.Client.Addr, new([16]byte)))
	if errors.Is(err, state.ErrUnavailable) {
		return waiting.ErrLeader
	}
	return err
}

// LookUpAgain is for a check whose credential is unknown. It catches up with the leader and returns the result of lookUp. If the
// limits for failures have no room for that, the credential stays unknown. It changes nothing in c.
func (c *Call) LookUpAgain(q *Check, lookUp func() (*credential.Entry, error)) (*credential.Entry, error) {
	if c.Credential == nil { // an operator asks
		if err := c.edge.cfg.Cluster.CatchUp(); err != nil {
			return nil, err
		}
		return lookUp()
	}
	other := q.described(c)
	defer other.release()
	q.gatherFailure(other, c.Credential)
	exhausted := other.decision.Peek()
	_, _, ofService := other.decision.At(0)
	if ofService == limiter.Refused || q.blocked(other) {
		return nil, credential.ErrUnknown
	}
	cred, err := other.lookUpAgain(exhausted, &c.Credential.Payer, lookUp)
	q.notSought = errors.Is(err, policy.ErrRefused)
	if q.notSought {
		return nil, credential.ErrUnknown
	}
	return cred, err
}

// askIssuer continues a look-up that ended with issuer.ErrMustAsk.
func (a *authenticator) askIssuer(c *Call, raw []byte, hash [32]byte) (*credential.Entry, error) {
	if c.ignoresForeign() {
		return nil, errForeignHere()
	}
	return a.credentials.AskIssuer(c.Settings, raw, hash, policy.Asker{Addr: c.Client.Addr}, c.Now)
}

// withPlaceForTokens says where an opaque token belongs, if p refuses an unknown key that could be such a token. Otherwise it returns p.
// The issuer is not asked, because it must never get a mistyped key.
func (c *Call) withPlaceForTokens(p *web.Problem) *web.Problem {
	about, store := p.Concern(), c.edge.cfg.Credentials
	unknownKey := c.sent.asKey && about != nil && (about.Why == replica.WhyUnknown || about.Why == replica.WhyMalformed)
	if !unknownKey || !store.Issuers().Introspects(c.sent.text) || store.MeantForSluice(c.sent.text) {
		return p
	}
	cure := `this route cannot take it, because its credentials have no header for "Bearer" and a token`
	switch places := c.to.places; {
	case places.Bearer():
		cure = `send it after "Bearer" in the header Authorization`
	case len(places.Headers()) > 0:
		cure = `send it after "Bearer" in the header ` + places.Headers()[0]
	}
	explained := *p
	explained.Detail += "; if it is an opaque access token, " + cure
	return &explained
}

// Asker returns whose allowance a question to an issuer concerns, if a service asks about its client's token. client is zero if the
// service does not name it.
func (c *Call) Asker(client netip.Addr) policy.Asker {
	return policy.Asker{Addr: c.edge.cfg.Acceptor.Untranslated(client)}
}

// ignoresForeign reports whether a token of another issuer does not count as a credential of this request. The session cookie holds
// only this cluster's tokens, and signing in and registering are limited by address.
func (c *Call) ignoresForeign() bool {
	return c.sent.byCookie() || c.to.needsNoCredential()
}

func errForeignHere() *web.Problem {
	return credential.Invalid("only a token of this server is valid here")
}

// Any genuine token of a session is enough to end it. After an idle hour, a browser has only its refresh cookie. A page cannot
// remove that cookie, so a 401 would leave the session to the next person at that browser.

// sentSession returns the session that the request's access or refresh token belongs to, even if the token has expired. It
// returns "" if this cluster did not make the token.
func (a *authenticator) sentSession(c *Call) string {
	if c.sent.keyOnly() {
		return ""
	}
	if claims, err := a.credentials.Tokens().Verify(c.sent.text, c.Now); err == nil || errors.Is(err, credential.ErrTokenExpired) {
		return claims.SessionID
	}
	if c.sent.byCookie() {
		return a.sessionOf(c.Browser().RefreshCookie())
	}
	return a.sessionOf(string(c.sent.text))
}

// signsOutByCookie reports whether the request ends a session, and has a genuine refresh cookie.
func (a *authenticator) signsOutByCookie(c *Call) bool {
	return c.to.route != nil && c.to.route.EndsSession && a.sessionOf(c.Browser().RefreshCookie()) != ""
}

// sessionOf returns the session of a refresh token, or "" if this cluster did not make the token.
func (a *authenticator) sessionOf(refreshToken string) string {
	keys, err := a.credentials.Secrets()
	if err != nil {
		return ""
	}
	token, ok := keys.Parse(refreshToken)
	if !ok {
		return ""
	}
	return token.SessionID()
}

// admitSignOut charges the request like a renewal, and makes the session's user its principal. If the session has already ended,
// the request stays anonymous.
func (a *authenticator) admitSignOut(c *Call, sessionID string) error {
	c.decide().GatherRenewal(sessionID)
	if err := c.take(); err != nil {
		return err
	}
	if c.sent.byCookie() {
		if err := c.Browser().CheckCSRF(sessionID); err != nil {
			return err
		}
	}
	session, err := replica.Found(a.cluster, func() (*state.Session, error) { return c.edge.cfg.State.Session(sessionID) })
	if err != nil || session == nil || session.EndedAt != 0 {
		return err
	}
	c.Principal = &credential.Principal{
		Method: credential.MethodJWT, UserID: session.UserID, SessionID: session.ID, OrganizationID: session.OrganizationID,
	}
	return nil
}
