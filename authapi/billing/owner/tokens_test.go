package owner_test

import (
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/check/keycheck"
	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// openTokenShop is openShop with an issuer whose claim org names the owner, by default acme.
func openTokenShop(t *testing.T, policies ...policy.Policy) (*shop, *issuertest.Issuer) {
	i := issuertest.Start(t, issuertest.Okta)
	s := &shop{ada: apitest.Person{Org: "org_1"}, API: apitest.StartAccounts(t, func(c *authapi.Config) {
		sell(c)
		c.Limit.Policies[0].NotifyAt = []int64{100}
		c.Limit.Policies = append(c.Limit.Policies, policies...)
		apitest.UseLog(t, c)
		apitest.TrustIssuer(c, i)
		c.Issuers[0].Seller, c.Issuers[0].Claims = "org_1", issuer.Claims{Owner: "org"}
	})}
	s.backend = s.PutKey(nil, "*")
	s.setSeller("org_1", true)
	return s, i
}

func TestIssuersToken_CountsLikeAKeyOfItsOwner(t *testing.T) {
	t.Parallel()
	s, i := openTokenShop(t)
	token := i.Token(nil)
	s.Want(s.VerifyBearer(token), 401, "invalid_credential")
	key := s.PutKey(func(k *state.APIKey) { k.Owner = "acme" })
	for _, claim := range []any{nil, "", []string{"acme", "other"}} {
		s.Want(s.VerifyBearer(i.Token(issuertest.M{"org": claim})), 401, "invalid_credential")
	}
	s.Want(s.VerifyBearer(key), 200, "")
	s.wantPasses(token, 2)
	apitest.Eventually(t, "the seller's notice", func() bool { return len(s.Events(s.backend, "?event=quota.reached&subject=acme")) > 0 })

	s.patch("acme", object{"plan": "pro"})
	a := s.VerifyBearer(token)
	for name, want := range map[string]string{"Organization": "org_1", "Owner": "acme", "Plan": "pro", "User": "alice", "Issuer": i.Name, "Key": ""} {
		if got := a.Header.Get("X-Auth-" + name); got != want {
			t.Errorf("X-Auth-%s is %q, want %q", name, got, want)
		}
	}
	s.wantPasses(token, 6)
	report := s.Send("GET", "/api/v1/auth/usage?by=owner&environment=live&policy=month", token, nil).Object(t)
	apitest.WantFields(t, report["data"].([]any)[0], object{"owner": "acme", "units": 10.0})
	apitest.WantFields(t, report["quotas"].([]any)[0], object{"policy": "month", "limit": 10.0, "remaining": 0.0})
	if a := s.Send("GET", "/api/v1/auth/usage?by=user&format=csv", token, nil); !strings.Contains(a.Body, "alice") {
		t.Errorf("the export lacks the token's user: %s", a.Body)
	}
	s.Want(s.Send("GET", "/api/v1/auth/usage?owner=other", token, nil), 404, "")
	s.Want(s.Send("GET", apitest.KeyListPath, i.Token(issuertest.M{"scp": "*"}), nil), 403, "forbidden")

	s.patch("acme", object{"enabled": false})
	s.Want(s.VerifyBearer(token), 403, "owner_disabled")
	apitest.WantFields(t, s.Introspect(s.backend, token).Object(t), object{"active": false})
	s.Want(s.call("DELETE", "acme", nil), 204, "")
	s.Want(s.VerifyBearer(token), 401, "invalid_credential")
}

func TestIssuersToken_SpendsItsOwnersCredits(t *testing.T) {
	t.Parallel()
	s, i := openTokenShop(t, apitest.Balance("credits", policy.ByOwner))
	s.patch("acme", object{"plan": "pro"})
	s.Grant(quota.BalanceName{Organization: "org_1", Policy: "credits", By: quota.ByOwner, Subject: "acme"}, 100)
	token, stranger := i.Opaque(nil), s.Register()
	verdict := s.VerifyKey(s.backend, object{"credential": token, "hold": 80})
	apitest.WantFields(t, verdict, object{"code": "valid", "organization_id": "org_1", "owner": "acme", "plan": "pro", "key_id": nil})
	s.Want(s.Send("POST", "/api/v1/holds/"+verdict["hold_id"].(string)+"/settle", s.backend, object{"cost": 70}), 200, "")
	apitest.WantFields(t, s.VerifyKey(s.backend, object{"credential": token, "cost": 31}), object{"code": "insufficient_balance"})
	apitest.WantFields(t, s.Send("GET", "/api/v1/auth/balances", token, nil).Object(t)["data"].([]any)[0], object{"spent": 70.0})
	apitest.WantFields(t, s.Introspect(s.backend, token).Object(t), object{"active": true, "owner": "acme"})
	if a, err := s.Server.VerifyKey(keycheck.Request{Credential: &token, DryRun: true, Hold: new(int64(31))}); a.Code != "insufficient_balance" {
		t.Errorf("an operator's dry run of a hold: got %+v, %v", a, err)
	}

	other := apitest.SecretOf(s.CreateKey(stranger.Token, stranger.Org, "*"))
	apitest.WantFields(t, s.VerifyKey(other, object{"credential": token}), object{"code": "invalid_credential", "owner": nil})
	apitest.WantFields(t, s.Introspect(other, token).Object(t), object{"active": false})
}

func TestIssuersToken_EndsWithItsSeller(t *testing.T) {
	t.Parallel()
	s, i := openTokenShop(t)
	s.PutKey(func(k *state.APIKey) { k.Owner = "acme" })
	token, sellers := i.Token(nil), s.Server.Operator
	s.Want(s.VerifyBearer(token), 200, "")
	if _, err := sellers.DisableOrganization(t.Context(), apitest.Operator, "org_1", false, ""); err != nil {
		t.Fatal(err)
	}
	s.Want(s.VerifyBearer(token), 403, "owner_disabled")
	s.Want(s.Send("GET", "/api/v1/auth/usage", token, nil), 403, "owner_disabled")
	if _, err := sellers.EnableOrganization(t.Context(), apitest.Operator, "org_1", ""); err != nil {
		t.Fatal(err)
	}
	s.Want(s.VerifyBearer(token), 200, "")
}
