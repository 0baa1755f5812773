package account_test

import (
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/operator"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

func TestChoice_RolePlanAndAudit(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) {
		cfg.Limit.Plans = map[string]limiter.Rule{"small": apitest.Rule(20), "big": apitest.Rule(2e6)}
	})
	owner, p := e.Register(), e.Register()
	team := e.Team(owner)
	for _, org := range []string{team, "org_none", "no id"} {
		e.Want(e.LoginFor(p, org), 404, "not_found")
	}
	e.Want(e.Send("POST", "/api/v1/auth/login", "", object{"username": p.Name, "password": "wrong", "organization_id": team}), 401, "invalid_credentials")
	e.Join(p, team, state.RoleViewer)
	for org, plan := range map[string]string{team: "small", p.Org: "big"} {
		if _, err := e.Server.Operator.SetPlan(t.Context(), operator.Operator{}, org, plan); err != nil {
			t.Fatal(err)
		}
	}
	const write = "/api/v1/auth/verify?scope=triggers:write"
	token, _ := e.SpeaksFor(e.LoginFor(p, team), team)
	e.Want(e.Send("GET", write, token, nil), 403, "insufficient_scope")
	e.Want(e.Send("PATCH", apitest.OrganizationsPath+team+"/members/"+p.ID, owner.Token, object{"role": "member"}), 200, "")
	if a := e.Send("GET", write, token, nil); a.Status != 200 || a.Header.Get("X-RateLimit-Limit") != "20" {
		t.Errorf("as a member: %d %v", a.Status, a.Header)
	}
	e.Want(e.Send("POST", "/api/v1/auth/logout", token, nil), 204, "")
	for org, reader := range map[string]string{team: owner.Token, p.Org: p.Token} {
		got := apitest.EventNames(e.Events(reader, "?event=session.*&result=success&limit=2&organization_id="+org))
		if !slices.Equal(got, []string{"session.ended", "session.created"}) {
			t.Errorf("events of %s = %q", org, got)
		}
	}
}

func TestChoice_Refresh(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	owner, p := e.Register(), e.Register()
	team := e.Team(owner)
	e.Join(p, team, state.RoleViewer)
	renew := func(refresh, org string) apitest.Answer {
		e.Clock.Advance(time.Minute) // past the grace period
		return e.Send("POST", "/api/v1/auth/refresh", "", object{"refresh_token": refresh, "organization_id": org})
	}
	e.Want(renew(p.Refresh, owner.Org), 404, "not_found")
	_, refresh := e.SpeaksFor(renew(p.Refresh, team), team)
	token, refresh := e.SpeaksFor(renew(refresh, ""), team)
	if events := e.OperatorEvents("session.switched"); len(events) != 1 || events[0].OrganizationID != team {
		t.Errorf("events = %+v", events)
	}
	e.Want(e.Send("DELETE", apitest.OrganizationsPath+team+"/members/"+p.ID, owner.Token, nil), 204, "")
	e.Want(e.Send("GET", "/api/v1/auth/verify", token, nil), 401, "invalid_credential")
	gone := renew(refresh, "")
	e.Want(gone, 401, "membership_ended")
	apitest.WantFields(t, gone.Object(t), object{"personal_organization_id": p.Org})
	e.Want(renew(refresh, team), 404, "not_found")
	deleted := e.Team(p)
	_, refresh = e.SpeaksFor(renew(refresh, deleted), deleted)
	e.Want(e.Send("DELETE", apitest.OrganizationsPath+deleted, p.Token, nil), 204, "")
	e.Want(renew(refresh, ""), 401, "membership_ended")
	_, refresh = e.SpeaksFor(renew(refresh, p.Org), p.Org)
	e.SpeaksFor(renew(refresh, ""), p.Org)
	e.Want(e.Send("GET", "/api/v1/auth/verify", token, nil), 401, "invalid_credential")
	e.Want(renew(p.Refresh, team), 401, "refresh_token_reused")
}

func TestChoice_ProvidersAndCookies(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, func(cfg *authapi.Config) { cfg.Auth.CookieSessions = true }).Ready("google")
	foreign := x.Register().Org
	x.Want(x.SignIn(x.Browser(), "google", "?organization_id="+foreign), 404, "not_found")
	p := apitest.Person{Token: x.SignIn(x.Browser(), "google", "").Object(t)["token"].(string)}
	team, other := x.Team(p), x.Team(p)
	x.Want(x.SignIn(x.Browser(), "google", "?organization_id="+foreign), 404, "not_found")
	x.SpeaksFor(x.SignIn(x.Browser(), "google", "?organization_id="+team), team)

	b := x.Browser()
	back, err := url.Parse(x.SignIn(b, "google", apitest.SignInQuery(apitest.ReturnTo, "code")+"&organization_id="+team).Header.Get("Location"))
	if err != nil {
		t.Fatal(err)
	}
	cookieFor := func(a apitest.Answer, org string) {
		t.Helper()
		x.Want(a, 200, "")
		if got := b.Get("/api/v1/auth/me").Object(t)["auth"].(object)["organization_id"]; got != org {
			t.Errorf("the cookie speaks for %v, want %s", got, org)
		}
	}
	code := back.Query().Get("code")
	x.Want(b.Post("/api/v1/auth/exchange", "", object{"code": code, "organization_id": foreign}), 404, "not_found")
	a := b.Post("/api/v1/auth/exchange", "", object{"code": code}, "X-Session-Mode", "cookie")
	cookieFor(a, team)
	cookieFor(b.Post("/api/v1/auth/refresh", "", object{"organization_id": other}, "X-Session-Mode", "cookie", "X-CSRF-Token", a.Object(t)["csrf_token"].(string)), other)
}

func TestChoice_TheRoleGoesWithTheOrganization(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) { c.Identity.Role = "X-Auth-Role" })
	owner, p := e.Register(), e.Register()
	team := e.Team(owner)
	e.Join(p, team, state.RoleViewer)
	service := apitest.SecretOf(e.CreateKey(owner.Token, team, "tokens:introspect"))
	want := func(token, claim, present string) {
		t.Helper()
		claims := jwt.MapClaims{}
		if _, _, err := jwt.NewParser().ParseUnverified(token, claims); err != nil || claims["role"] != claim {
			t.Errorf("the token's role is %v, want %s (%v)", claims["role"], claim, err)
		}
		if got := e.VerifyBearer(token).Header.Get("X-Auth-Role"); got != present {
			t.Errorf("X-Auth-Role = %q, want %s", got, present)
		}
		apitest.WantFields(t, e.Send("GET", "/api/v1/auth/me", token, nil).Object(t)["auth"], object{"role": present})
		if claims["org"] == team {
			apitest.WantFields(t, e.VerifyKey(service, object{"credential": token}), object{"role": present})
		}
	}
	want(p.Token, "owner", "owner")
	want(e.Login(p)["token"].(string), "owner", "owner")
	token, refresh := e.SpeaksFor(e.LoginFor(p, team), team)
	want(token, "viewer", "viewer")
	for _, role := range []string{"admin", "member", "viewer"} {
		e.Want(e.Send("PATCH", apitest.OrganizationsPath+team+"/members/"+p.ID, owner.Token, object{"role": role}), 200, "")
		want(token, "viewer", role) // Sluice does not go by the token's copy
		var renewed string
		renewed, refresh = e.SpeaksFor(e.Refresh(refresh), team)
		want(renewed, role, role)
	}

	apitest.WantFields(t, e.VerifyKey(service, object{"credential": service}), object{"role": nil})
	if got := e.VerifyBearer(service).Header.Values("X-Auth-Role"); !slices.Equal(got, []string{""}) {
		t.Errorf("X-Auth-Role without a user = %q, want it empty", got)
	}
	off := apitest.StartAccounts(t, nil)
	if got := off.VerifyBearer(off.Register().Token).Header.Values("X-Auth-Role"); got != nil {
		t.Errorf("X-Auth-Role is sent by default: %q", got)
	}
}
