package edge_test

import (
	"fmt"
	"net/http"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
)

func TestLimitByClaim_CountsTheTokensValueInEveryWay(t *testing.T) {
	t.Parallel()
	const ways = 6 // with keys/verify
	a, b := issuertest.Start(t, issuertest.Okta), issuertest.Start(t, issuertest.Okta)
	var live authapi.LiveConfig
	e := apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) {}, func(c *authapi.Config, r *route.Route) {
		apitest.TrustLoopback(c)
		for n, i := range []*issuertest.Issuer{a, b} {
			apitest.TrustIssuer(c, i)
			c.Issuers[n].Headers = map[string]string{"X-Auth-Tenant": "tenant"}
		}
		c.Auth.Introspectors = []string{"org_1"}
		c.Limit.Policies = []policy.Policy{apitest.PolicyBy("tenant", apitest.Rule(ways), "header:x_auth_tenant")}
		live = c.Live()
		live.Routes = []route.Route{*r}
	})
	service := e.PutKey(nil, "tokens:introspect")
	for _, tenant := range []any{"acme", "globex", 7, nil} {
		token := a.Token(issuertest.M{"tenant": tenant})
		e.WantEveryWay(fmt.Sprint(tenant), e.EveryWay("GET", "/api/v1/events", "Authorization", "Bearer "+token), 200, "")
		apitest.WantFields(t, e.VerifyKey(service, apitest.Object{"credential": token, "route": "events", "method": "GET"}), apitest.Object{"code": "valid"})
		other := b.Token(issuertest.M{"tenant": tenant, "sub": "bob"})
		e.WantEveryWay(fmt.Sprint(tenant), e.EveryWay("GET", "/api/v1/events", "Authorization", "Bearer "+other), 429, "")
		e.Want(e.Do("GET", "/api/v1/events", "", "Authorization", "Bearer "+other, "X-Auth-Tenant", "new"), 429, "")
	}
	live.Issuers = nil
	wantPart(t, "without the issuers", fmt.Sprint(e.Server.SetLive(live)), "in an issuer's headers")
}
