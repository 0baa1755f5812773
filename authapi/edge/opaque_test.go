package edge_test

import (
	"fmt"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/policy/route"
	"sluice/raftfsm/state"
)

func TestOpaque_InactiveTokensSpendOnlyTheirOwnLimit(t *testing.T) {
	t.Parallel()
	const bound = 30
	i := issuertest.Start(t, issuertest.Okta)
	e := apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		apitest.TrustIssuer(c, i)
		c.Auth.Introspectors = []string{"org_1"}
		c.Issuers[0].Seller, c.Issuers[0].Claims.Owner = "org_seller", "org"
		c.Issuers[0].Claims.Organization, c.Issuers[0].Claims.Plan = "", ""
	})
	e.Cluster.PutOrganization(state.Organization{ID: "org_seller", Seller: true})
	seller := e.PutKey(func(k *state.APIKey) { k.OrganizationID = "org_seller" }, "tokens:introspect")
	for client, service := range map[string]string{"192.0.2.1": "", "192.0.2.2": e.PutKey(nil, "tokens:introspect"), "192.0.2.3": seller} {
		code := func(n int) any {
			token := fmt.Sprintf("inactive-%s-%d", client, n)
			if service == "" {
				return e.Verify("Authorization", "Bearer "+token, "X-Forwarded-For", client).Problem(t).Code
			}
			return e.VerifyKey(service, apitest.Object{"credential": token, "ip": client})["code"]
		}
		for n := range 2 * bound { // the second refusal of each token is a remembered one
			if got := code(n / 2); got != "invalid_credential" {
				t.Fatalf("request %d of %s: got %v, want invalid_credential", n+1, client, got)
			}
		}
		wantPart(t, "what the address has left", e.Visit("X-Forwarded-For", client).Header.Get("X-RateLimit-Remaining"), "9")
		e.Want(e.Verify("Authorization", "Bearer one-more", "X-Forwarded-For", client), 429, "rate_limit_exceeded")
	}
}

func TestOpaque_RefusalSaysWhereATokenBelongs(t *testing.T) {
	t.Parallel()
	const notValid = "the API key is not valid"
	i := issuertest.Start(t, issuertest.Okta)
	e := apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		apitest.TrustIssuer(c, i)
		c.Routes = []route.Route{
			{PathPrefix: "/usual"}, {PathPrefix: "/query", Credentials: []string{"query:t"}},
			{PathPrefix: "/both", Credentials: []string{"query:t", "scheme:Bearer"}}, {PathPrefix: "/named", Credentials: []string{"header:x-token"}},
		}
	})
	token := i.Opaque(nil)
	for _, test := range []struct{ target, header, want string }{
		{"/usual", "X-API-Key", `after "Bearer" in the header Authorization`},
		{"/both?t=" + token, "X-Unread", `after "Bearer" in the header Authorization`},
		{"/named", "X-Token", `after "Bearer" in the header x-token`},
		{"/query?t=" + token, "X-Unread", "this route cannot take it"},
	} {
		wantPart(t, test.target, e.Described("GET", test.target, test.header, token).Problem(t).Detail, test.want)
	}
	if got := i.Introspections.Load(); got != 0 {
		t.Errorf("the issuer was asked %d times, want 0", got)
	}
	key, _ := apitest.NewKey()
	for what, a := range map[string]apitest.Answer{
		"an unknown key": e.Verify("X-API-Key", key), "without introspection": apitest.Start(t, nil).Verify("X-API-Key", token),
	} {
		if got := a.Problem(t).Detail; got != notValid {
			t.Errorf("%s: got %q, want %q", what, got, notValid)
		}
	}
}
