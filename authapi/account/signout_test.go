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
