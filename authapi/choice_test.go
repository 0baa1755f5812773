package authapi_test

import (
	"net/url"
	"slices"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// speaksFor checks the organization of the token in a sign-in's answer, and returns the pair.
func (e *edge) speaksFor(a answer, org string) (token, refresh string) {
	e.t.Helper()
	e.want(a, 200, "")
	pair := a.object(e.t)
	if got := e.send("GET", "/api/v1/auth/verify", pair["token"].(string), nil).header.Get("X-Auth-Organization"); got != org {
		e.t.Errorf("the token speaks for %q, want %s", got, org)
	}
	return pair["token"].(string), pair["refresh_token"].(string)
}

func (e *edge) loginFor(p person, org string) answer {
	e.t.Helper()
	return e.send("POST", "/api/v1/auth/login", "", object{"username": p.name, "password": goodPassword, "organization_id": org})
}

func TestChoice_RolePlanAndAudit(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, func(cfg *authapi.Config) {
		cfg.Limit.Plans = map[string]limiter.Rule{"small": rule(20), "big": rule(2e6)}
	})
	owner, p := e.register(), e.register()
	team := e.team(owner)
	for _, org := range []string{team, "org_none", "no id"} {
		e.want(e.loginFor(p, org), 404, "not_found")
	}
	e.want(e.send("POST", "/api/v1/auth/login", "", object{"username": p.name, "password": "wrong", "organization_id": team}), 401, "invalid_credentials")
	e.join(p, team, state.RoleViewer)
	for org, plan := range map[string]string{team: "small", p.org: "big"} {
		if _, err := e.srv.SetPlan(t.Context(), authapi.Operator{}, org, plan); err != nil {
			t.Fatal(err)
		}
	}
	const write = "/api/v1/auth/verify?scope=triggers:write"
	token, _ := e.speaksFor(e.loginFor(p, team), team)
	e.want(e.send("GET", write, token, nil), 403, "insufficient_scope")
	e.want(e.send("PATCH", organizationsPath+team+"/members/"+p.id, owner.token, object{"role": "member"}), 200, "")
	if a := e.send("GET", write, token, nil); a.status != 200 || a.header.Get("X-RateLimit-Limit") != "20" {
		t.Errorf("as a member: %d %v", a.status, a.header)
	}
	e.want(e.send("POST", "/api/v1/auth/logout", token, nil), 204, "")
	for org, reader := range map[string]string{team: owner.token, p.org: p.token} {
		got := names(e.events(reader, "?event=session.*&result=success&limit=2&organization_id="+org))
		if !slices.Equal(got, []string{"session.ended", "session.created"}) {
			t.Errorf("events of %s = %q", org, got)
		}
	}
	e.cluster.SetLevel(2)
	e.want(e.loginFor(p, team), 422, "invalid_input")
}

func TestChoice_Refresh(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, nil)
	owner, p := e.register(), e.register()
	team := e.team(owner)
	e.join(p, team, state.RoleViewer)
	renew := func(refresh, org string) answer {
		e.clock.Advance(time.Minute) // past the grace period
		return e.send("POST", "/api/v1/auth/refresh", "", object{"refresh_token": refresh, "organization_id": org})
	}
	e.want(renew(p.refresh, owner.org), 404, "not_found")
	_, refresh := e.speaksFor(renew(p.refresh, team), team)
	token, refresh := e.speaksFor(renew(refresh, ""), team)
	if events := e.operatorEvents("session.switched"); len(events) != 1 || events[0].OrganizationID != team {
		t.Errorf("events = %+v", events)
	}
	e.want(e.send("DELETE", organizationsPath+team+"/members/"+p.id, owner.token, nil), 204, "")
	e.want(e.send("GET", "/api/v1/auth/verify", token, nil), 401, "invalid_credential")
	e.want(renew(refresh, ""), 404, "not_found")
	_, refresh = e.speaksFor(renew(refresh, p.org), p.org)
	e.speaksFor(renew(refresh, ""), p.org)
	e.want(e.send("GET", "/api/v1/auth/verify", token, nil), 401, "invalid_credential")
	e.want(renew(p.refresh, team), 401, "refresh_token_reused")
}

func TestChoice_ProvidersAndCookies(t *testing.T) {
	t.Parallel()
	x := newOAuth(t, func(cfg *authapi.Config) { cfg.Auth.CookieSessions = true }).ready("google")
	foreign := x.register().org
	x.want(x.signIn(x.browser(), "google", "?organization_id="+foreign), 404, "not_found")
	p := person{token: x.signIn(x.browser(), "google", "").object(t)["token"].(string)}
	team, other := x.team(p), x.team(p)
	x.want(x.signIn(x.browser(), "google", "?organization_id="+foreign), 404, "not_found")
	x.speaksFor(x.signIn(x.browser(), "google", "?organization_id="+team), team)

	b := x.browser()
	back, err := url.Parse(x.signIn(b, "google", query(returnTo, "code")+"&organization_id="+team).header.Get("Location"))
	if err != nil {
		t.Fatal(err)
	}
	cookieFor := func(a answer, org string) {
		t.Helper()
		x.want(a, 200, "")
		if got := b.get("/api/v1/auth/me").object(t)["auth"].(object)["organization_id"]; got != org {
			t.Errorf("the cookie speaks for %v, want %s", got, org)
		}
	}
	code := back.Query().Get("code")
	x.want(b.post("/api/v1/auth/exchange", "", object{"code": code, "organization_id": foreign}), 404, "not_found")
	a := b.post("/api/v1/auth/exchange", "", object{"code": code}, "X-Session-Mode", "cookie")
	cookieFor(a, team)
	cookieFor(b.post("/api/v1/auth/refresh", "", object{"organization_id": other}, "X-Session-Mode", "cookie", "X-CSRF-Token", a.object(t)["csrf_token"].(string)), other)
}
