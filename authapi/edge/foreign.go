package edge

import (
	"net/netip"

	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/authapi/web"
)

// askIssuer continues a look-up that ended with issuer.ErrMustAsk.
func (a *authenticator) askIssuer(c *Call, raw []byte, hash [32]byte) (*credential.Entry, error) {
	if c.ignoresForeign() {
		return nil, errForeignHere()
	}
	return a.credentials.AskIssuer(c.Settings, raw, hash, policy.Asker{Addr: c.Client.Addr}, c.Now)
}

// Asker returns whose allowance a question to an issuer concerns, if a service asks about its client's token. client is zero if the
// service does not name it.
func (c *Call) Asker(client netip.Addr) policy.Asker {
	return policy.Asker{Addr: c.edge.acceptor.Untranslated(client)}
}

// ignoresForeign reports whether a token of another issuer does not count as a credential of this request. The session cookie holds
// only this cluster's tokens, and signing in and registering are limited by address.
func (c *Call) ignoresForeign() bool {
	return c.sent.byCookie() || c.to.needsNoCredential()
}

func errForeignHere() *web.Problem {
	return credential.Invalid("only a token of this server is valid here")
}
