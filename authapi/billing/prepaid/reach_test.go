package prepaid_test

import (
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/limiter/quota"
)

func (s *shop) wantOwnBalances(key string, want int) {
	s.T.Helper()
	if got := s.as(key, "GET", "/auth/balances", nil, 200)["data"].([]any); len(got) != want {
		s.T.Errorf("the key sees %v, want %d balances", got, want)
	}
}

func TestReach_OfATestKey(t *testing.T) {
	t.Parallel()
	s := openShop(t, policy.ByOwner)
	balance, _ := s.funded("owner", "acme")
	ci := s.key(object{"environment": "test"})
	acmes := s.KeyWith(s.ada.Token, s.ada.Org, object{"environment": "test", "owner": "acme"})
	secret := apitest.SecretOf(acmes)

	s.Want(s.PostKey(ci, s.ada.Org, object{"owner": "acme"}), 403, "forbidden")
	madeUp := s.KeyWith(ci, s.ada.Org, object{"owner": "made-up"})
	s.as(ci, "PATCH", "/api-keys/"+idOf(madeUp), object{"owner": "acme"}, 403)
	s.as(ci, "POST", "/api-keys/"+idOf(acmes)+"/rotate", nil, 403)
	s.KeyWith(secret, s.ada.Org, nil)

	s.wantOwnBalances(secret, 0)
	s.as(ci, "POST", "/keys/verify", object{"credential": secret, "cost": 50}, 403)
	s.as(ci, "POST", "/keys/verify", object{"credential": secret, "hold": 1}, 403)
	s.as(ci, "POST", s.holdByVerify(s.backend, secret)+"/settle", object{"cost": 1_000_000}, 403)
	s.as(ci, "POST", "/limits/check", object{"policy": "jobs", "key": "acme"}, 403)
	apitest.WantFields(t, s.VerifyKey(ci, object{"credential": secret}), object{"valid": true})
	s.wantFigures(balance, object{"spent": 1.0})
}

func TestReach_ATestBalanceIsOpenToTestKeys(t *testing.T) {
	t.Parallel()
	s := &shop{API: apitest.StartAccounts(t, func(c *authapi.Config) {
		apitest.UseLog(t, c)
		c.Limit.Policies = []policy.Policy{apitest.Balance("play", policy.ByOwner)}
		c.Limit.Policies[0].Environments = []string{"test"}
	})}
	s.ada = s.Register()
	s.Grant(quota.BalanceName{Organization: s.ada.Org, Policy: "play", By: quota.ByOwner, Subject: "acme"}, 100)
	ci := s.key(object{"environment": "test"})
	secret := apitest.SecretOf(s.KeyWith(ci, s.ada.Org, object{"owner": "acme"}))
	s.wantOwnBalances(secret, 1)
	s.as(ci, "POST", s.holdByVerify(ci, secret)+"/settle", object{"cost": 5}, 200)
}

func TestReach_OfACustomersKey(t *testing.T) {
	t.Parallel()
	s := openShop(t, policy.ByOrganization)
	s.Grant(quota.BalanceName{Organization: s.ada.Org, Policy: "credits", By: quota.ByOrganization}, 100)
	customer := s.key(object{"owner": "acme"})
	s.wantOwnBalances(s.backend, 1)
	s.wantOwnBalances(customer, 0)
	s.as(customer, "POST", "/keys/verify", object{"credential": customer, "cost": 50}, 403)
	s.as(customer, "POST", "/limits/check", object{"policy": "jobs", "key": "globex"}, 403)
	s.as(customer, "POST", "/limits/check", object{"policy": "jobs", "key": "acme"}, 200)
	s.Want(s.PostKey(customer, s.ada.Org, object{"environment": "test"}), 403, "forbidden")
}
