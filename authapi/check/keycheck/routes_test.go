package keycheck_test

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
)

func TestKeyVerify_AppliesARoute(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		c.Routes = []route.Route{
			{Name: "one", PathPrefix: "/one", Rules: []route.RouteRule{{Methods: []string{"GET"}, Cost: 10}}},
			{Name: "two", PathPrefix: "/two", Rules: []route.RouteRule{
				{Methods: []string{"GET"}, Free: true}, {Methods: []string{"POST"}, Scopes: []string{"events:write"}},
			}},
		}
		month := apitest.PolicyBy("month", apitest.Monthly(40), policy.ByKey)
		month.Routes = []string{"one", "two"}
		c.Limit.Policies = []policy.Policy{month}
	})
	service, key := e.PutKey(nil, "*"), e.PutKey(nil, "events:read")
	for _, step := range []struct {
		check object
		want  string // the code, the violated policies and what is exceeded
	}{
		{object{"route": "two", "method": "POST"}, "insufficient_scope [] <nil>"},
		{object{"route": "one", "scope": "events:write"}, "insufficient_scope [] <nil>"},
		{object{"route": "one", "method": "POST"}, "no_route [] <nil>"},
		{object{"route": "one", "dry_run": true}, "valid [] <nil>"},
		{object{"route": "one"}, "valid [] <nil>"},
		{object{"route": "one", "method": "HEAD", "cost": 1}, "valid [] <nil>"},
		{object{"route": "one", "cost": 20, "tag": "large"}, "valid [] <nil>"},
		{object{"route": "two", "method": "GET", "cost": 1}, "rate_limit_exceeded [month] quota"},
		{object{"route": "two", "method": "GET"}, "valid [] <nil>"},
		{object{"cost": 1e9}, "rate_limit_exceeded [api_key] rate"},
	} {
		step.check["credential"] = key
		a := verifyKeys(e, service, step.check)[0].(object)
		if got := fmt.Sprintf("%v %v %v", a["code"], a["violated_policies"], a["exceeded"]); got != step.want {
			t.Errorf("%v: got %s, want %s", step.check, got, step.want)
		}
	}
	report := e.Send("GET", apitest.OrganizationsPath+"org_1/usage?by=route&tag=large", service, nil)
	e.Want(report, 200, "")
	apitest.WantFields(t, report.Object(t)["data"].([]any)[0], object{"route": "one", "units": 20.0})

	for field, checks := range map[string][]object{
		"route":  {{"route": "three"}},
		"method": {{"route": "two"}, {"method": "get"}},
		"tag":    {{"tag": strings.Repeat("a", 101)}, {"tag": "a\nb"}},
	} {
		for _, check := range checks {
			check["credential"] = key
			if a := e.Send("POST", "/api/v1/keys/verify", service, check); !e.Fields(a)[field] {
				t.Errorf("%v: got %s, want a mistake in %s", check, a.Body, field)
			}
		}
	}
}

func TestKeyVerify_AProxyDoesNotPassARoutesNetworks(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		rules := []route.RouteRule{{Methods: []string{"GET"}}}
		c.Routes = []route.Route{
			{Name: "office", PathPrefix: "/office", Rules: rules, AllowedNetworks: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}},
			{Name: "open", PathPrefix: "/open", Rules: rules},
		}
	})
	service, key := e.PutKey(nil, "*"), e.PutKey(nil, "events:read")
	for _, step := range []struct {
		route   string
		isProxy bool
		want    string
	}{{"office", false, "valid"}, {"office", true, "network_not_allowed"}, {"open", true, "valid"}} {
		check := object{"credential": key, "route": step.route, "ip": "10.0.0.5", "ip_is_proxy": step.isProxy}
		apitest.WantFields(t, e.VerifyKey(service, check), object{"code": step.want})
		apitest.WantFields(t, verifyKeys(e, service, check)[0], object{"code": step.want})
	}
}
