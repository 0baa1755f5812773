package keycheck_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/usage/meter"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

func TestKeyVerify_BalancesAndHolds(t *testing.T) {
	t.Parallel()
	var counts *meter.Meter
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		apitest.UseLog(t, c)
		counts, c.Limit.Policies = c.Usage.Meter, []authapi.Policy{
			apitest.Balance("credits", authapi.ByOwner), apitest.Slots("parallel", 1, authapi.ByOwner),
			apitest.PolicyBy("month", apitest.Monthly(5000), authapi.ByOwner),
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
	verify(object{"hold": 5001}, "rate_limit_exceeded quota false 10 0")
	verify(object{"hold": 991, "scope": "events:write"}, "insufficient_scope <nil> false 10 0")
	verify(object{"hold": 991}, "insufficient_balance balance false 10 0")
	verify(object{"hold": 991, "dry_run": true}, "insufficient_balance balance false 10 0")
	verify(object{"hold": 990, "dry_run": true}, "valid <nil> false 10 0")
	id, _ := quota.ParseHoldID(verify(object{"hold": 980, "tag": "large"}, "valid <nil> true 10 980")["hold_id"].(string))
	verify(object{"hold": 1}, "too_many_in_flight slots false 10 980")
	apitest.WantFields(t, verify(object{"cost": 11}, "balance_held balance false 10 980")["rate_limit"], object{"retry_after": 1.0})
	verify(object{"cost": 10}, "valid <nil> false 20 980")

	held, err := quota.Read[quota.Hold](e.Cluster, quota.HoldKey(id))
	if err != nil {
		t.Fatal(err)
	}
	counts.RecordSettled(held.Note, 70, e.Clock.Now())
	for query, want := range map[string]object{"": {"admitted": 1.0, "units": 70.0}, "&policy=credits": {"units": 70.0}, "&policy=month": {"units": 70.0}} {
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
