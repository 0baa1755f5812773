package edge

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/credential"
	"sluice/authapi/edge/conn"
	"sluice/authapi/issuer"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// This file judges an admitted request again while its connection or transfer goes on. Start with [Edge.StillAdmits].

// Pass remembers why a request was admitted, for a connection that outlives the request. It is not safe for concurrent use.
type Pass struct {
	// What the request said, to be judged again when the result may have changed.
	handshake *fasthttp.RequestHeader
	from      conn.Client
	owner     string // as the upstream was told
	// How long the result holds.
	live    uint64 // policy.Settings.Seq
	known   bool   // the client showed a credential; epoch and validTo belong to it
	epoch   uint64
	validTo int64         // Unix milliseconds
	foreign *issuer.Token // nil unless the credential is of another issuer

	token   *credential.Bearer // nil unless the pass outlasts the expiry of its token
	routing *routing           // nil unless the pass keeps the settings that have admitted it
	// listBound means that a change of scopes.self_service may take rights from the credential, as a revocation does.
	listBound bool
}

// NewPass returns the pass of an admitted WebSocket.
func (c *Call) NewPass() *Pass {
	p := c.newPass()
	p.Detach()
	return p
}

func (c *Call) newPass() *Pass {
	p := &Pass{handshake: &c.HTTP.Request.Header, from: c.Client.Detached(), owner: c.Principal.CountedOwner(), live: c.Settings.Seq()}
	if c.Credential != nil {
		p.known, p.epoch, p.validTo = true, c.Credential.Epoch, c.Credential.ValidTo
		p.foreign = c.Principal.Foreign
		p.listBound = p.foreign == nil && !c.Credential.Payer.OfSeller()
	}
	return p
}

// NewTransferPass returns the pass of an upload or a response. Its token may expire, because a client cannot renew the token of a
// running request. It keeps the present settings, because the request cannot simply be sent again. Only a change of
// scopes.self_service that may concern the caller makes the new settings apply.
//
// Most transfers end before their pass is used. So the pass refers to the request's header, until Detach is called.
func (c *Call) NewTransferPass() *Pass {
	p := c.newPass()
	if c.Credential != nil && !c.Credential.IsKey() {
		p.token = credential.BearerOf(c.Credential)
	}
	p.routing = c.routing
	return p
}

// Detach gives p its own copy of the request's header.
func (p *Pass) Detach() {
	own := new(fasthttp.RequestHeader)
	p.handshake.CopyTo(own)
	p.handshake = own
}

// FollowSettings makes new settings apply to p.
func (p *Pass) FollowSettings() { p.routing = nil }

// StillAdmits reports whether the request of p would still be admitted. It spends nothing, and looks only at what may have
// changed. If this node cannot tell, the result is true. leads reports whether the route that now covers the path leads to the
// same place, and whether that is final.
func (e *Edge) StillAdmits(p *Pass, now time.Time, epoch uint64, leads func(next *route.CompiledRoute, path []byte) (same, final bool)) bool {
	if e.blocked(p.from.Addr, now) {
		return false
	}
	if p.routing != nil && p.listBound && !p.routing.live.SameSelfService(e.Live().Catalog) {
		p.FollowSettings()
	}
	if p.routing == nil && e.cfg.SettingsOutdated != nil && e.cfg.SettingsOutdated() { // the newest settings may refuse it
		return false
	}
	routes := cmp.Or(p.routing, e.routing.Load())
	set := routes.live
	if set.Seq() == p.live && p.credentialHolds(now, epoch) {
		return true
	}
	var ctx fasthttp.RequestCtx
	p.handshake.CopyTo(&ctx.Request.Header)
	c := &Call{edge: e, routing: routes, Settings: set, HTTP: &ctx, Now: now, Client: p.from, attempt: attempt{Principal: credential.Anonymous}}
	c.Header = new(header.Request)
	c.Header.Read(&ctx.Request.Header)
	c.to = e.match(c.arrival(), c.forwardedHost())
	matched, rule := c.to.gatewayRoute(), c.to.need.Rule
	if matched == nil || rule == nil {
		return false
	}
	if allowed := c.to.need.Access.Networks; allowed != nil && e.checkSender(allowed, c.arrival(), false) != nil {
		return false
	}
	same, final := leads(matched, ctx.Request.URI().PathOriginal())
	if !same {
		return false
	}
	c.to.enterGateway(routes)
	var refused *web.Problem
	c.sent, refused = e.auth.readCredential(c)
	if refused != nil {
		return false
	}
	secret := c.sent.text
	if c.sent.byCookie() && !p.known { // the handshake passed as anonymous, and stays so
		secret = nil
	}
	var validTo int64
	if secret != nil {
		cred, err := e.currentCredential(c, p, secret)
		var bad *web.Problem
		switch {
		case errors.As(err, &bad), errors.Is(err, credential.ErrUnknown):
			return false
		case err != nil:
			return true
		}
		if c.checkUse(cred) != nil || cred.Principal.CountedOwner() != p.owner {
			return false
		}
		c.Principal, c.Credential = cred.Principal, cred
		validTo = cred.ValidTo
	}
	if c.caller().checkAudience(matched, rule) != nil {
		return false
	}
	var foreign *web.Problem
	if c.caller().permitRule(rule) != nil || errors.As(c.guardRoute(ctx.Request.Header.Host()), &foreign) {
		return false
	}
	p.known, p.epoch, p.validTo = secret != nil, epoch, validTo
	p.foreign = c.Principal.Foreign
	if p.token != nil && p.foreign != nil { // after its expiry, the token must still have the claims that newer rules use
		p.token = credential.BearerOf(c.Credential)
	}
	if final {
		p.live = set.Seq()
	}
	return true
}

// credentialHolds reports whether nothing has happened that may have ended the credential of p.
func (p *Pass) credentialHolds(now time.Time, epoch uint64) bool {
	if !p.known {
		return true
	}
	// An issuer replaces its keys as a routine, so that says nothing about a token that has expired anyway.
	withdrawn := p.foreign != nil && p.foreign.Withdrawn() && !p.token.Expired(now)
	return epoch == p.epoch && now.UnixMilli() < p.validTo && !withdrawn
}

// currentCredential returns what the credential of p is now. It never waits. The errors are those of [credential.Store.Lookup].
func (e *Edge) currentCredential(c *Call, p *Pass, secret []byte) (*credential.Entry, error) {
	hash := sha256.Sum256(secret)
	if p.token.Expired(c.Now) {
		return e.cfg.Credentials.LookupBearer(c.Settings, p.token, c.Now)
	}
	if cred := e.cfg.Credentials.Remembered(&c.buf.key, &hash, c.Settings, c.Now); cred != nil {
		return cred, nil
	}
	cred, err := e.cfg.Credentials.Lookup(c.Settings, secret, hash, c.sent.keyOnly(), c.Now)
	if errors.Is(err, issuer.ErrMustAsk) {
		return e.cfg.Credentials.Renew(c.Settings, p.foreign, secret, hash, c.Now)
	}
	return cred, err
}
