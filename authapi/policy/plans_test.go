package policy_test

import (
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/operator"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

func TestMembership_NeverLowersAndNeverPays(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ own, joined, want string }{
		{"", "free", "user=99 quota=49"},
		{"", "drip", "user=99 quota=49"},
		{"", "pro", "user=999 quota=49"},
		{"pro", "free", "user=999 quota=49"},
		{"free", "", "user=2 quota=49 trial=4"},
		{"free", "pro", "user=999 quota=49 trial=4"},
	} {
		t.Run(tt.own+" joins "+tt.joined, func(t *testing.T) {
			byOrganization := []policy.Dimension{policy.ByOrganization}
			e := apitest.Start(t, func(c *authapi.Config) {
				c.Limit.Plans = map[string]limiter.Rule{"free": apitest.Rule(3), "drip": apitest.Window(2, 1), "pro": apitest.Rule(1000)}
				c.Limit.Policies = []policy.Policy{
					{Name: "quota", By: byOrganization, Rule: apitest.Rule(50)},
					{Name: "trial", By: byOrganization, Plans: []string{"free"}, Rule: apitest.Rule(5)},
				}
			})
			token := apitest.SignedIn(t, e.Server, e.Cluster)
			e.PutOrganization("org_ann", tt.own)
			e.PutOrganization("org_1", tt.joined)
			e.Join(apitest.Person{ID: "usr_1"}, "org_1", state.RoleViewer)
			e.Want(e.Verify("X-API-Key", e.PutKey(nil)), 200, "") // so that org_1's quota differs from the user's
			e.WantLeft(e.Verify("Authorization", "Bearer "+token), 200, tt.want)
		})
	}
}

func TestRulePlans(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		c.Limit.Plans = map[string]limiter.Rule{"free": apitest.Rule(1000), "pro": apitest.Rule(1000)}
		c.Routes = []route.Route{{PathPrefix: "/"}, {PathPrefix: "/orders", Upstream: apitest.CookieEcho(t), Rules: []route.RouteRule{
			{Methods: []string{"GET"}},
			{Methods: []string{"PUT"}, Plans: []string{policy.PlanNone}},
			{Methods: []string{"DELETE"}, Plans: []string{"pro"}},
			{Methods: []string{"*"}, Plans: []string{"pro", "free"}},
		}}}
	})
	p := e.Register()
	for _, secret := range []string{p.Token, e.CreateKey(p.Token, p.Org, "*")["key"].(string)} {
		for _, tt := range []struct {
			plan, method, override string
			status                 int
		}{
			{"", "GET", "", 200}, {"", "PUT", "", 200}, {"", "POST", "", 403}, {"", "GET", "POST", 403}, {"", "PUT", "POST", 403},
			{"free", "POST", "", 200}, {"free", "PUT", "", 403}, {"free", "POST", "DELETE", 403}, {"free", "POST", "PUT", 403},
			{"pro", "POST", "DELETE", 200}, {"removed", "POST", "", 403}, {"removed", "PUT", "", 200},
		} {
			e.PutOrganization(p.Org, tt.plan)
			got := e.EveryWay(tt.method, "/orders", "Authorization", "Bearer "+secret, "X-HTTP-Method-Override", tt.override)
			e.WantEveryWay(tt.plan+" "+tt.method+" "+tt.override, got, tt.status, map[int]string{403: "forbidden"}[tt.status])
		}
		e.Want(e.Described("POST", "/ORDERS", "Authorization", "Bearer "+secret), 403, "forbidden")
		e.Want(e.Verify("X-Forwarded-Uri", "/orders", "Authorization", "Bearer "+secret), 403, "no_route")
	}
}

func TestRulePlans_WebSocketEndsWithThePlan(t *testing.T) {
	t.Parallel()
	e, _ := apitest.StartSocketGateway(t, func(c *authapi.Config, r *route.Route) {
		c.Limit.Plans = map[string]limiter.Rule{"pro": apitest.Rule(1000)}
		r.Rules[0].Plans = []string{"pro"}
	})
	e.PutOrganization("org_1", "pro")
	conn := e.MustSocket(e.PutKey(nil, "*"))
	if _, err := e.Server.Operator.SetPlan(t.Context(), operator.Operator{}, "org_1", ""); err != nil {
		t.Fatal(err)
	}
	apitest.WantEnd(t, conn, "without the plan")
}
