package authapi_test

import (
	"fmt"
	"testing"

	"sluice/authapi"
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
func (e *edge) visitors(p person, org, role string) (list []visitor) {
	e.t.Helper()
	add := func(name string, reads, writes bool, headers ...string) {
		list = append(list, visitor{role + "'s " + name, headers, reads, writes})
	}
	login := e.send("POST", "/api/v1/auth/login", "", object{"username": p.name, "password": goodPassword, "organization_id": org})
	if role == "" {
		e.want(login, 404, "not_found")
		e.want(e.send("POST", "/api/v1/api-keys", p.token, object{"name": "k", "organization_id": org, "scopes": []string{"*"}}), 404, "not_found")
		return nil
	}
	e.want(login, 200, "")
	token, writes := login.object(e.t)["token"].(string), role != state.RoleViewer
	cookie, csrf := e.cookieSession(p, org)
	add("token", true, writes, "Authorization", "Bearer "+token)
	add("subprotocol", true, writes, "Sec-WebSocket-Protocol", "sluice.token."+token)
	add("cookie", true, writes, "Cookie", cookie, "X-CSRF-Token", csrf)
	if role != state.RoleOwner && role != state.RoleAdmin {
		e.want(e.send("POST", "/api/v1/api-keys", token, object{"name": "k", "organization_id": org, "scopes": []string{"*"}}), 403, "forbidden")
		return list
	}
	for _, scope := range []string{"*", "events:read", "triggers:*"} {
		reads, writes := scope != "triggers:*", scope == "*"
		key := e.createKey(token, org, scope, "api-keys:manage")
		secret := key["key"].(string)
		add("key with "+scope, reads, writes, "X-API-Key", secret)
		add("key's key with "+scope, reads, writes, "Authorization", "Bearer "+e.createKey(secret, org, scope)["key"].(string))
		short := e.form("/oauth2/token", "", "grant_type=client_credentials&client_id="+key["id"].(string)+"&client_secret="+secret)
		e.want(short, 200, "")
		add("key's token with "+scope, reads, writes, "Authorization", "Bearer "+short.object(e.t)["access_token"].(string))
	}
	return list
}

// TestDoor_Matrix tries each registration, plan, role, scope and kind of credential at the gateway and in every check. Only credentials
// of the customer's organization pass. Nothing that its members or strangers make in their own organizations does.
func TestDoor_Matrix(t *testing.T) {
	t.Parallel()
	paid := []string{"pro"}
	configure := func(c *authapi.Config) {
		c.Limit.Plans = map[string]limiter.Rule{"pro": rule(2e6), "trial": rule(3e6)}
		c.Routes = []authapi.Route{{PathPrefix: "/events", Upstream: cookieEcho(t), Cookies: true, Rules: []authapi.RouteRule{
			{Methods: []string{"GET"}, Scopes: []string{"events:read"}, Plans: paid},
			{Methods: []string{"*"}, Scopes: []string{"events:write"}, Plans: paid},
		}}}
	}
	var first authapi.Config
	open := newBrowser(t, func(c *authapi.Config) { configure(c); first = *c })
	closed := newBrowser(t, func(c *authapi.Config) { *c = first; c.Auth.RegistrationClosed = true }) // with the same accounts
	closed.want(closed.send("POST", "/api/v1/auth/register", "", object{"username": "late", "email": "late@example.com", "password": goodPassword}),
		403, "registration_closed")

	team := open.team(open.register())
	var all []visitor
	for _, role := range []string{state.RoleOwner, state.RoleAdmin, state.RoleMember, state.RoleViewer, ""} {
		p := open.register()
		if role != "" {
			open.join(p, team, role)
		}
		all = append(all, open.visitors(p, team, role)...)
		if role == "" || role == state.RoleViewer {
			for _, v := range open.visitors(p, p.org, state.RoleOwner) {
				all = append(all, visitor{name: fmt.Sprintf("role %q at home, %s", role, v.name), headers: v.headers})
			}
		}
	}
	for _, plan := range []string{"trial", "pro", ""} {
		if _, err := open.srv.SetPlan(t.Context(), authapi.Operator{}, team, plan); err != nil {
			t.Fatal(err)
		}
		for registration, e := range map[string]*edge{"open": open, "closed": closed} {
			e.wantEveryWay("anonymous", e.everyWay("GET", "/events"), 401, "")
			for _, v := range all {
				for method, may := range map[string]bool{"GET": v.reads, "POST": v.writes} {
					status := 403
					if may && plan == "pro" {
						status = 200
					}
					e.wantEveryWay(fmt.Sprintf("%s, plan %q, %s, %s", registration, plan, v.name, method), e.everyWay(method, "/events", v.headers...), status, "")
				}
			}
		}
	}
}
