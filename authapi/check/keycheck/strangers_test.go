package keycheck_test

import (
	"fmt"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// sharedRoute is a route that needs events:read, under one policy. org_1 is not a seller.
type sharedRoute struct {
	*apitest.API
	stranger, seller string // keys with all scopes
}

func startSharedRoute(t *testing.T, p policy.Policy) sharedRoute {
	p.Routes = []string{"r"}
	s := sharedRoute{API: apitest.StartAccounts(t, func(c *authapi.Config) {
		apitest.UseLog(t, c)
		apitest.TrustLoopback(c)
		c.Routes = []route.Route{{Name: "r", PathPrefix: "/r", Rules: []route.RouteRule{{Methods: []string{"GET"}, Scopes: []string{"events:read"}}}}}
		c.Limit.Policies = []policy.Policy{p}
	})}
	s.Cluster.PutOrganization(state.Organization{ID: "org_seller", Seller: true})
	s.stranger, s.seller = s.PutKey(nil, "*"), s.customer("", "*")
	return s
}

func (s sharedRoute) customer(owner, scope string) string {
	return s.PutKey(func(k *state.APIKey) { k.OrganizationID, k.Owner = "org_seller", owner }, scope)
}

// verify makes a key verify itself at the route.
func (s sharedRoute) verify(key string, check object, code string) object {
	s.T.Helper()
	check["credential"], check["route"] = key, "r"
	answer := s.VerifyKey(key, check)
	apitest.WantFields(s.T, answer, object{"code": code})
	return answer
}

// wantPasses checks how many requests of another customer pass before the first 429.
func (s sharedRoute) wantPasses(n int) {
	s.T.Helper()
	key := s.customer("paying", "*")
	for range n {
		s.Want(s.Described("GET", "/r", "X-API-Key", key), 200, "")
	}
	s.Want(s.Described("GET", "/r", "X-API-Key", key), 429, "")
}

func TestSharedLimits_IgnoreForbiddenRequests(t *testing.T) {
	t.Parallel()
	for _, by := range []policy.Dimension{policy.ByRoute, policy.ByOrganization} {
		s := startSharedRoute(t, apitest.PolicyBy("shared", apitest.Rule(5), by))
		key := s.customer("idle", "tokens:introspect")
		for range 6 {
			s.Want(s.Described("GET", "/r", "X-API-Key", key), 403, "")
			s.verify(key, object{"cost": 2}, "insufficient_scope")
		}
		s.wantPasses(5)
	}
}

func TestSharedLimits_TakeOnlyASellersCost(t *testing.T) {
	t.Parallel()
	s := startSharedRoute(t, apitest.PolicyBy("shared", apitest.Monthly(10), policy.ByRoute))
	s.verify(s.stranger, object{"cost": 9}, "valid")
	hold := s.verify(s.stranger, object{"hold": 1}, "valid")["hold_id"]
	s.Want(s.Send("POST", fmt.Sprintf("/api/v1/holds/%s/settle", hold), s.PutKey(nil, "*"), object{"cost": 1e12}), 200, "")
	s.verify(s.seller, object{"cost": 5}, "valid")
	s.wantPasses(3)

	s = startSharedRoute(t, apitest.PolicyBy("shared", apitest.Monthly(4), policy.ByOrganization))
	s.verify(s.customer("greedy", "*"), object{"cost": 4}, "valid")
	s.wantPasses(3)
}

func TestSharedLimits_GiveSlotsOnlyToASellersHold(t *testing.T) {
	t.Parallel()
	s := startSharedRoute(t, apitest.Slots("shared", 1, policy.ByRoute))
	s.verify(s.stranger, object{"hold": 1, "ttl_seconds": 86400}, "valid")
	s.verify(s.seller, object{"hold": 1}, "valid")
	s.verify(s.seller, object{"hold": 1}, "too_many_in_flight")
}

func TestSharedLimits_CountAClaimedAddressSeparately(t *testing.T) {
	t.Parallel()
	s := startSharedRoute(t, apitest.PolicyBy("shared", apitest.Rule(5), policy.ByAddress, policy.ByRoute))
	s.verify(s.stranger, object{"ip": "127.0.0.1", "cost": 5}, "valid")
	s.verify(s.stranger, object{"ip": "127.0.0.1"}, "rate_limit_exceeded")
	s.wantPasses(5)
}

func TestSharedLimits_TakeOnlyASellersTag(t *testing.T) {
	t.Parallel()
	p := apitest.PolicyBy("shared", apitest.Monthly(10), policy.ByRoute)
	p.Prices = []price.Row{{Tags: []string{"big"}, Cost: new(int64(5))}, {Tags: []string{"free"}, Cost: new(int64(0))}}
	s := startSharedRoute(t, p)
	s.verify(s.stranger, object{"tag": "big"}, "valid")
	s.verify(s.stranger, object{"tag": "big", "cost": 2}, "valid")
	s.verify(s.stranger, object{"tag": "free"}, "valid")
	s.verify(s.seller, object{"tag": "big"}, "valid")
	s.wantPasses(2)
}

func TestKeyVerify_ATagWithAPriceStatesACost(t *testing.T) {
	t.Parallel()
	p := apitest.Balance("credits", policy.ByOrganization)
	p.Prices = []price.Row{{Tags: []string{"big"}, Routes: []string{"r"}, Cost: new(int64(40_000))}}
	s := startSharedRoute(t, p)
	user := s.Register()
	s.Grant(quota.BalanceName{Organization: user.Org, Policy: "credits", By: quota.ByOrganization}, 50_000)
	for _, fields := range []object{{"environment": "test"}, {"owner": "acme"}} {
		key := apitest.SecretOf(s.KeyWith(user.Token, user.Org, fields))
		s.Want(s.Send("POST", "/api/v1/keys/verify", key, object{"credential": key, "route": "r", "tag": "big"}), 403, "forbidden")
		s.verify(key, object{"tag": "other"}, "valid")
	}
	service := apitest.SecretOf(s.KeyWith(user.Token, user.Org, nil))
	s.verify(service, object{"tag": "big"}, "valid")
	s.verify(service, object{"tag": "big"}, "insufficient_balance")
}
