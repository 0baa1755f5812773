package edge_test

import (
	"testing"

	"github.com/go-jose/go-jose/v4"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/issuertest"
)

func TestJWKS_AChangeWithdrawsCachedTokens(t *testing.T) {
	t.Parallel()
	i, next := issuertest.Start(t, issuertest.Okta), issuertest.Start(t, issuertest.Okta).Key
	first, second := jose.JSONWebKey{Key: i.Key.Public(), KeyID: "first"}, jose.JSONWebKey{Key: next.Public(), KeyID: "second"}
	var live authapi.LiveConfig
	e := apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustIssuer(c, i)
		c.Issuers[0].JWKS = i.JSON(first)
		live = c.Live()
	})
	tokens := [2]string{i.Token(nil), i.Sign("RS256", next, issuertest.M{"kid": "second"}, i.JSON(i.Claims(nil)))}
	wantPart(t, "an unknown key", e.VerifyBearer(tokens[1]).Body, "the setting jwks")
	use := func(keys string, want [2]int) {
		t.Helper()
		live.Issuers[0].JWKS = keys
		if err := e.Server.SetLive(live); err != nil {
			t.Fatal(err)
		}
		if got := [2]int{e.VerifyBearer(tokens[0]).Status, e.VerifyBearer(tokens[1]).Status}; got != want {
			t.Errorf("the two keys' tokens got %v, want %v", got, want)
		}
		e.Want(e.VerifyBearer(i.Opaque(nil)), 200, "")
	}
	use(i.JSON(first), [2]int{200, 401})
	use(i.JSON([]any{first, second}), [2]int{200, 200})
	use(i.JSON(second), [2]int{401, 200})
	if got := i.Fetches.Load(); got != 0 {
		t.Errorf("the keys were fetched %d times, want 0", got)
	}
	use("", [2]int{200, 401})
	use(i.JSON(second), [2]int{401, 200})

	live.Issuers[0].JWKS = i.JSON([]any{first, jose.JSONWebKey{Key: next}})
	if e.Server.SetLive(live) == nil {
		t.Error("a private key got no error, want one")
	}
}
