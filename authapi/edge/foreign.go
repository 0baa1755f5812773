package edge

import (
	"net/netip"

	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/web"
)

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
