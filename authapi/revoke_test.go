package authapi_test

import (
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/authtest/issuertest"
)

func TestRevoke_NeverConfirmsAValidTokenOfAnotherIssuer(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	e := newAccounts(t, func(c *authapi.Config) { trustIssuer(c, i) })
	opaque := i.Opaque(nil)
	e.want(e.revoke("", opaque), 400, "unsupported_token_type") // this node has not seen it
	e.want(e.verifyBearer(opaque), 200, "")
	e.want(e.revoke("", opaque), 400, "unsupported_token_type")
	e.clock.Advance(2 * time.Second) // the issuer's answer has run out
	e.want(e.revoke("", opaque), 400, "unsupported_token_type")
	e.want(e.revoke("", i.Token(nil)), 400, "unsupported_token_type")
	e.want(e.revoke("", "a-token-that-nobody-issued"), 200, "")
	i.Down.Store(true)
	e.want(e.revoke("", i.Opaque(nil)), 400, "unsupported_token_type")
}

func TestRevoke_BackendEndsTheSessionOfItsUser(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, nil)
	p, stranger := e.register(), e.register()
	backend := secretOf(e.createKey(p.token, p.org, "tokens:introspect"))
	customer := secretOf(e.keyWith(p.token, p.org, object{"owner": "a", "scopes": []string{"tokens:introspect"}}))
	e.want(e.revoke(backend, stranger.refresh), 403, "forbidden")
	e.want(e.revoke(customer, p.refresh), 403, "forbidden")
	e.want(e.revoke(backend, p.refresh), 200, "")
	e.want(e.verifyBearer(p.token), 401, "invalid_credential")
	e.want(e.verifyBearer(stranger.token), 200, "")
}
