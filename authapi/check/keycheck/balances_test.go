package keycheck_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

func TestKeyVerify_BalancesAndHolds(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		apitest.UseLog(t, c)
		c.Limit.Policies = []policy.Policy{
			apitest.Balance("credits", policy.ByOwner), apitest.Slots("parallel", 1, policy.ByOwner),
			apitest.PolicyBy("month", apitest.Monthly(5000), policy.ByOwner),
		}
	})
	service, key := e.PutKey(nil, "*"), e.PutKey(func(k *state.APIKey) { k.Owner = "acme" }, "events:read")
	name := quota.BalanceName{Organization: "org_1", Policy: "credits", By: quota.ByOwner, Subject: "acme"}
	// want has the code, what is exceeded, whether there is a hold, and the balance's spent and held units.
	verify := func(check object, want string) object {
		t.Helper()
		check["credential"] = key
		a := verifyKeys(e, service, check)[0].(object)
		s := e.Statement(name)
		if got := fmt.Sprintf("%v %v %v %d %d", a["code"], a["exceeded"], a["hold_id"] != nil, s.Spent, s.Held); got != want {
			t.Fatalf("%v: got %s, want %s", check, got, want)
		}
		return a
	}
	e.Grant(name, 1000)
	a := verify(object{"cost": 10}, "valid <nil> false 10 0")
	apitest.WantFields(t, a["balances"].([]any)[0], object{"id": quota.FormatBalanceID(name.ID()), "policy": "credits", "remaining": 990.0})
	verify(object{"hold": 5001}, "insufficient_balance balance false 10 0") // the quota counts requests
	verify(object{"hold": 991, "scope": "events:write"}, "insufficient_scope <nil> false 10 0")
	verify(object{"hold": 991}, "insufficient_balance balance false 10 0")
	verify(object{"hold": 991, "dry_run": true}, "insufficient_balance balance false 10 0")
	verify(object{"hold": 990, "dry_run": true}, "valid <nil> false 10 0")
	id := verify(object{"hold": 980, "tag": "large"}, "valid <nil> true 10 980")["hold_id"].(string)
	verify(object{"hold": 1}, "too_many_in_flight slots false 10 980")
	apitest.WantFields(t, verify(object{"cost": 11}, "balance_held balance false 10 980")["rate_limit"], object{"retry_after": 1.0})
	verify(object{"cost": 10}, "valid <nil> false 20 980")

	e.Want(e.Send("POST", "/api/v1/holds/"+id+"/settle", service, object{"cost": 70}), 200, "")
	for query, want := range map[string]object{"": {"admitted": 1.0, "units": 1.0}, "&policy=credits": {"units": 70.0}, "&policy=month": {"units": 1.0}} {
		report := e.Send("GET", apitest.OrganizationsPath+"org_1/usage?by=owner&tag=large"+query, service, nil)
		apitest.WantFields(t, report.Object(t)["data"].([]any)[0], want)
	}

	for field, checks := range map[string][]object{
		"hold":        {{"hold": 0}, {"hold": -1}, {"hold": 1.5}, {"hold": 1e12 + 1}, {"hold": json.Number("1e30")}, {"hold": 1, "cost": 1}},
		"ttl_seconds": {{"ttl_seconds": 1}, {"hold": 1, "ttl_seconds": 86401}, {"hold": 1, "ttl_seconds": 0.5}},
		"cost":        {{"cost": -1}, {"cost": 1.5}, {"cost": 1e12 + 1}, {"cost": 1e30}},
	} {
		for _, check := range checks {
			check["credential"] = key
			if a := e.Send("POST", "/api/v1/keys/verify", service, check); a.Status != 422 || !e.Fields(a)[field] {
				t.Errorf("%v: got %s, want a mistake in %s", check, a.Body, field)
			}
			batch := object{"checks": []object{{"credential": key}, check}}
			if a := e.Send("POST", "/api/v1/keys/verify-many", service, batch); a.Status != 422 || !e.Fields(a)["checks[1]."+field] {
				t.Errorf("%v in a batch: got %s, want a mistake in %s", check, a.Body, field)
			}
		}
	}
}

func TestKeyVerify_HoldThatCannotBeKept(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) { apitest.UseLog(t, c) })
	service, customer := e.PutKey(nil, "*"), e.PutKey(func(k *state.APIKey) { k.Owner = "acme" }, "*")
	check := object{"credential": customer, "hold": 1}
	if a := e.Send("POST", "/api/v1/keys/verify", customer, check); !e.Fields(a)["hold"] {
		t.Errorf("a customer's own hold got %s, want a mistake in hold", a.Body)
	}
	e.Cluster.SetUnavailable(&state.Refusal{Code: string(quota.NoRoom)})
	defer e.Cluster.SetUnavailable(nil)
	apitest.WantFields(t, e.Send("POST", "/api/v1/keys/verify", service, check).Object(t), object{"code": "rate_limit_exceeded", "hold_id": nil})
}

func TestKeyVerify_QuotasTakeTheHoldIfNothingHasAPrice(t *testing.T) {
	t.Parallel()
	month, minute := apitest.Monthly(5000), apitest.Rule(100)
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		c.Routes = []route.Route{{Name: "r", PathPrefix: "/r", Rules: []route.RouteRule{{Methods: []string{"GET"}}}}}
		c.Limit.Policies = []policy.Policy{
			{Name: "month", Rule: month, By: []policy.Dimension{policy.ByOrganization}, Routes: []string{"r"}},
			{Name: "minute", Rule: minute, By: []policy.Dimension{policy.ByOrganization}, Routes: []string{"r"}},
		}
	})
	service := e.PutKey(nil, "*")
	check := object{"credential": e.PutKey(nil, "events:read"), "route": "r", "method": "GET", "hold": 5001}
	apitest.WantFields(t, e.VerifyKey(service, check), object{"exceeded": "quota"})
	check["hold"] = 900
	id := e.VerifyKey(service, check)["hold_id"].(string)
	e.Want(e.Send("POST", "/api/v1/holds/"+id+"/settle", service, object{"cost": 70}), 200, "")
	if got := [2]int64{e.Spent("month", month, "org_1"), e.Spent("minute", minute, "org_1")}; got != [2]int64{70, 1} {
		t.Errorf("the quota and the rate have %v, want 70 and 1", got)
	}
	for query, want := range map[string]float64{"": 70, "&policy=month": 70, "&policy=minute": 1} {
		report := e.Send("GET", apitest.OrganizationsPath+"org_1/usage?by=route&route=r"+query, service, nil)
		apitest.WantFields(t, report.Object(t)["data"].([]any)[0], object{"units": want})
	}
}
