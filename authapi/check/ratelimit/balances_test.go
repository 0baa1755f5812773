package ratelimit_test

import (
	"fmt"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/limiter/quota"
)

func TestCheck_Balance(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(c *authapi.Config) {
		apitest.UseLog(t, c)
		c.Limit.Policies = []policy.Policy{apitest.Balance("credits", policy.ByCheck), apitest.Balance("requests", policy.ByOrganization)}
	})
	key := e.PutKey(nil, "*")
	name := quota.BalanceName{Organization: "org_1", Policy: "credits", By: quota.ByCheck, Subject: "a"}
	e.Grant(name, 100)
	const a, missing = `{"policy":"credits","key":"a",`, `{"policy":"credits","key":"b",`
	for _, step := range [][2]string{ // the body; then allowed, remaining, retry_after, and the balance's spent and owed units
		{a + `"cost":60}`, "true 40 0 60 0"},
		{a + `"cost":41}`, "false 40 0 60 0"},
		{a + `"cost":0}`, "true 40 0 60 0"},
		{missing + `"cost":1}`, "false 0 0 60 0"},
		{missing + `"cost":1,"charge":"after"}`, "false 0 0 60 0"},
		{`{"atomic":true,"checks":[` + a + `"cost":5},` + missing + `"cost":1}]}`, "false <nil> <nil> 60 0"},
		{`{"checks":[` + a + `"cost":5},` + missing + `"cost":1}]}`, "false <nil> <nil> 65 0"},
		{`{"atomic":true,"checks":[` + a + `"cost":2},` + a + `"cost":3}]}`, "true <nil> <nil> 70 0"},
		{a + `"cost":30,"charge":"after"}`, "true 0 0 100 0"},
		{a + `"cost":20,"charge":"after"}`, "false 0 0 120 20"},
	} {
		path := "/api/v1/limits/check"
		if step[0][len(step[0])-2] == ']' {
			path += "-many"
		}
		answer := e.Do("POST", path, step[0], "X-API-Key", key, "Content-Type", "application/json").Object(t)
		s := e.Statement(name)
		if got := fmt.Sprint(answer["allowed"], answer["remaining"], answer["retry_after"], s.Spent, s.Owed); got != step[1] || s.Held != 0 {
			t.Errorf("%s: got %s and %d held, want %s", step[0], got, s.Held, step[1])
		}
	}
}

func TestCheck_StatesItsJudgement(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(c *authapi.Config) {
		apitest.UseLog(t, c)
		c.Limit.Policies = []policy.Policy{apitest.Balance("credits", policy.ByCheck)}
	})
	key := e.PutKey(nil, "*")
	e.Grant(quota.BalanceName{Organization: "org_1", Policy: "credits", By: quota.ByCheck, Subject: "a"}, 100)
	const credits, rate = `{"policy":"credits","key":"a",`, `{"limit":100,"window_seconds":60,"key":"a",`
	for _, step := range [][2]string{ // the body; then remaining_requests, code and balance
		{rate + `"cost":30}`, "2 <nil> false"},
		{rate + `"cost":0}`, "70 <nil> false"},
		{rate + `"cost":71}`, "0 rate_limit_exceeded false"},
		{credits + `"cost":30}`, "2 <nil> true"},
		{credits + `"cost":71}`, "0 insufficient_balance true"},
		{`{"policy":"credits","key":"missing"}`, "0 insufficient_balance true"},
	} {
		answer := e.Do("POST", "/api/v1/limits/check", step[0], "X-API-Key", key, "Content-Type", "application/json").Object(t)
		if got := fmt.Sprint(answer["remaining_requests"], " ", answer["code"], " ", answer["balance"]); got != step[1] {
			t.Errorf("%s: got %s, want %s", step[0], got, step[1])
		}
	}
}
