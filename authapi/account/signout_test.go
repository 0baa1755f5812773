package account_test

import (
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
)

const logoutPath = "/api/v1/auth/logout"

func TestLogout_WithOnlyTheRefreshCookie(t *testing.T) {
	t.Parallel()
	e := apitest.StartForPages(t, nil)
	login := apitest.Encode(object{"username": e.Register().Name, "password": apitest.GoodPassword})
	for _, endedElsewhere := range []bool{false, true} {
		j := apitest.Jar{}
		csrf := e.Browse(j, "POST", "/api/v1/auth/login", login, "X-Session-Mode", "cookie").Object(t)["csrf_token"].(string)
		refresh := j["__Secure-sluice-refresh"].Value
		if endedElsewhere {
			e.Want(e.Revoke("", refresh), 200, "")
		} else {
			e.Clock.Advance(2 * time.Hour)
			delete(j, "__Host-sluice")
		}
		e.Want(e.Browse(j, "POST", logoutPath, ""), 403, "csrf_failed")
		e.Want(e.Browse(j, "POST", logoutPath, "", "X-CSRF-Token", csrf), 204, "")
		if len(j) != 0 {
			t.Errorf("cookies are left: %v", j)
		}
		e.Want(e.Refresh(refresh), 401, "session_ended")
	}
}

func TestLogout_WithAnyGenuineToken(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) { c.Limit.Anonymous = apitest.Rule(3) })
	p, q := e.Register(), e.Register()
	e.Clock.Advance(2 * time.Hour)
	e.Want(e.Send("POST", logoutPath+"-all", p.Token, nil), 401, "invalid_credential")
	for _, forged := range []string{p.Token[:len(p.Token)-8] + q.Token[len(q.Token)-8:], p.Refresh[:len(p.Refresh)-8] + "AAAAAAAA"} {
		e.Want(e.Send("POST", logoutPath, forged, nil), 401, "invalid_credential")
	}
	// The forged tokens may have used up the address's limit.
	for token, refresh := range map[string]string{p.Token: p.Refresh, q.Refresh: q.Refresh} {
		e.Want(e.Send("POST", logoutPath, token, nil), 204, "")
		e.Want(e.Refresh(refresh), 401, "session_ended")
	}
}

func TestSessions_TheLongestIdleMakesRoom(t *testing.T) {
	t.Parallel()
	for _, level := range []uint64{5, 6} {
		e := apitest.StartAccounts(t, func(c *authapi.Config) { c.Auth.MaxSessions = 2 })
		e.Cluster.SetLevel(level)
		p := e.Register()
		e.Clock.Advance(time.Minute)
		ends := e.Login(p)["refresh_token"].(string)
		e.Clock.Advance(time.Minute)
		stays := e.Refresh(p.Refresh).Object(t)["refresh_token"].(string)
		e.Login(p)
		if level == 5 { // nodes of the previous version end the oldest
			ends, stays = stays, ends
		}
		e.Want(e.Refresh(stays), 200, "")
		e.Want(e.Refresh(ends), 401, "session_ended")
	}
}

func TestRevoking_WorksWhileAnotherSessionUsesUpTheLimit(t *testing.T) {
	t.Parallel()
	const limit = 8
	e := apitest.StartOAuth(t, func(c *authapi.Config) { c.Limit.User = apitest.Rule(limit) })
	p, colleague := e.Register(), e.Register()
	team := e.Team(p)
	e.Join(colleague, team, "admin")
	key, stolen, third := e.CreateKey(p.Token, p.Org, "events:read"), e.Login(p)["token"].(string), e.Login(p)["token"].(string)
	for range limit {
		e.VerifyBearer(stolen)
		e.Want(e.Send("DELETE", "/api/v1/auth/sessions/ses_none", stolen, nil), 404, "not_found")
	}
	e.Want(e.Send("DELETE", "/api/v1/auth/sessions/"+p.Session, stolen, nil), 429, "")
	e.Want(e.Send("GET", "/api/v1/auth/me", p.Token, nil), 429, "")

	e.Want(e.Send("POST", logoutPath, third, nil), 204, "")
	e.Want(e.Send("DELETE", apitest.PathOf(key), p.Token, nil), 204, "")
	e.Want(e.Send("DELETE", apitest.OrganizationsPath+team+"/members/"+colleague.ID, p.Token, nil), 204, "")
	e.Want(e.Send("DELETE", "/api/v1/auth/identities/google", p.Token, nil), 404, "not_found")
	e.Want(e.Send("POST", "/api/v1/auth/password", p.Token, object{"current_password": "mistyped", "new_password": "nine lamps by the tide"}), 401, "invalid_credentials")
	e.Want(e.Send("POST", logoutPath+"-all", p.Token, nil), 204, "")
	e.Want(e.VerifyBearer(stolen), 401, "invalid_credential")
}

func TestSignedOutPage_LeavesTheLimitToRegistration(t *testing.T) {
	t.Parallel()
	e := apitest.StartForPages(t, func(c *authapi.Config) { c.Limit.Anonymous = apitest.Rule(2) })
	for range 5 {
		e.Want(e.Do("GET", "/api/v1/auth/me", "", "Origin", apitest.PageOrigin), 401, "authentication_required")
		e.Want(e.Do("GET", "/api/v1/auth/me", "", "Sec-Fetch-Site", "same-origin"), 401, "authentication_required")
		e.Want(e.Do("POST", "/api/v1/auth/refresh", "", "X-Session-Mode", "cookie"), 401, "invalid_refresh_token")
	}
	e.Register()
	e.Want(e.Send("GET", "/api/v1/auth/me", "a.guessed.token", nil), 401, "invalid_credential")
	e.Want(e.Send("GET", "/api/v1/auth/me", "a.guessed.token", nil, "Origin", apitest.PageOrigin), 429, "")
	e.Want(e.Do("GET", "/api/v1/auth/me", ""), 429, "") // only a page's request counts as a document
}
