package authapi_test

import (
	"fmt"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/operator"
	"sluice/authapi/policy/route"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// visitor is a credential, with what it may do if its organization has the plan that the route names.
type visitor struct {
	name          string
	headers       []string
	reads, writes bool
}

// visitors returns each kind of credential that a user can get for an organization. role is "" for a user who is not a member.
func visitors(e *apitest.API, p apitest.Person, org, role string) (list []visitor) {
	e.T.Helper()
	add := func(name string, reads, writes bool, headers ...string) {
		list = append(list, visitor{role + "'s " + name, headers, reads, writes})
	}
	login := e.Send("POST", "/api/v1/auth/login", "", object{"username": p.Name, "password": apitest.GoodPassword, "organization_id": org})
	if role == "" {
		e.Want(login, 404, "not_found")
		e.Want(e.Send("POST", "/api/v1/api-keys", p.Token, object{"name": "k", "organization_id": org, "scopes": []string{"*"}}), 404, "not_found")
		return nil
	}
	e.Want(login, 200, "")
	token, writes := login.Object(e.T)["token"].(string), role != state.RoleViewer
	cookie, csrf := e.CookieSession(p, org)
	add("token", true, writes, "Authorization", "Bearer "+token)
	add("subprotocol", true, writes, "Sec-WebSocket-Protocol", "sluice.token."+token)
	add("cookie", true, writes, "Cookie", cookie, "X-CSRF-Token", csrf)
	if role != state.RoleOwner && role != state.RoleAdmin {
		e.Want(e.Send("POST", "/api/v1/api-keys", token, object{"name": "k", "organization_id": org, "scopes": []string{"*"}}), 403, "forbidden")
		return list
	}
	for _, scope := range []string{"*", "events:read", "triggers:*"} {
		reads, writes := scope != "triggers:*", scope == "*"
		key := e.CreateKey(token, org, scope, "api-keys:manage")
		secret := key["key"].(string)
		add("key with "+scope, reads, writes, "X-API-Key", secret)
		add("key's key with "+scope, reads, writes, "Authorization", "Bearer "+e.CreateKey(secret, org, scope)["key"].(string))
		short := e.Form("/oauth2/token", "", "grant_type=client_credentials&client_id="+key["id"].(string)+"&client_secret="+secret)
		e.Want(short, 200, "")
		add("key's token with "+scope, reads, writes, "Authorization", "Bearer "+short.Object(e.T)["access_token"].(string))
	}
	return list
}

// TestDoor_Matrix tries each registration, plan, role, scope and kind of credential at the gateway and in every check. Only credentials
// of the customer's organization pass. Nothing that its members or strangers make in their own organizations does.
func TestDoor_Matrix(t *testing.T) {
	t.Parallel()
	paid := []string{"pro"}
	configure := func(c *authapi.Config) {
		c.Limit.Plans = map[string]limiter.Rule{"pro": apitest.Rule(2e6), "trial": apitest.Rule(3e6)}
		c.Routes = []route.Route{{PathPrefix: "/events", Upstream: apitest.CookieEcho(t), Cookies: true, Rules: []route.RouteRule{
			{Methods: []string{"GET"}, Scopes: []string{"events:read"}, Plans: paid},
			{Methods: []string{"*"}, Scopes: []string{"events:write"}, Plans: paid},
		}}}
	}
	var first authapi.Config
	open := apitest.StartForPages(t, func(c *authapi.Config) { configure(c); first = *c })
	closed := apitest.StartForPages(t, func(c *authapi.Config) { *c = first; c.Auth.RegistrationClosed = true }) // with the same accounts
	closed.Want(closed.Send("POST", "/api/v1/auth/register", "", object{"username": "late", "email": "late@example.com", "password": apitest.GoodPassword}),
		403, "registration_closed")

	team := open.Team(open.Register())
	var all []visitor
	for _, role := range []string{state.RoleOwner, state.RoleAdmin, state.RoleMember, state.RoleViewer, ""} {
		p := open.Register()
		if role != "" {
			open.Join(p, team, role)
		}
		all = append(all, visitors(open, p, team, role)...)
		if role == "" || role == state.RoleViewer {
			for _, v := range visitors(open, p, p.Org, state.RoleOwner) {
				all = append(all, visitor{name: fmt.Sprintf("role %q at home, %s", role, v.name), headers: v.headers})
			}
		}
	}
	for _, plan := range []string{"trial", "pro", ""} {
		if _, err := open.Server.Operator.SetPlan(t.Context(), operator.Operator{}, team, plan); err != nil {
			t.Fatal(err)
		}
		for registration, e := range map[string]*apitest.API{"open": open, "closed": closed} {
			e.WantEveryWay("anonymous", e.EveryWay("GET", "/events"), 401, "")
			for _, v := range all {
				for method, may := range map[string]bool{"GET": v.reads, "POST": v.writes} {
					status := 403
					if may && plan == "pro" {
						status = 200
					}
					e.WantEveryWay(fmt.Sprintf("%s, plan %q, %s, %s", registration, plan, v.name, method), e.EveryWay(method, "/events", v.headers...), status, "")
				}
			}
		}
	}
}
