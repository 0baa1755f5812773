package account_test

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apiconfig"
	"sluice/authapi/apitest"
	"sluice/raftfsm/state"
)

func TestRefresh_Rotates(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	a := e.Refresh(p.Refresh)
	e.Want(a, 200, "")
	first := a.Object(t)
	if first["refresh_token"] == p.Refresh || first["token"] == p.Token || first["token_type"] != "Bearer" {
		t.Errorf("refreshed %s", a.Body)
	}
	e.Want(e.Send("GET", "/api/v1/auth/me", first["token"].(string), nil), 200, "")

	// An honest replay within the grace gets the same successor.
	e.Clock.Advance(9 * time.Second)
	a = e.Refresh(p.Refresh)
	e.Want(a, 200, "")
	if a.Object(t)["refresh_token"] != first["refresh_token"] || a.Object(t)["refresh_expires_at"] != first["refresh_expires_at"] {
		t.Errorf("a replay got %s, the first %s", a.Body, apitest.Encode(first))
	}
	// Later it is theft: the whole session ends, and every token of it says why.
	e.Clock.Advance(2 * time.Second)
	e.Want(e.Refresh(p.Refresh), 401, "refresh_token_reused")
	e.Want(e.Send("GET", "/api/v1/auth/me", first["token"].(string), nil), 401, "invalid_credential")
	e.Want(e.Refresh(first["refresh_token"].(string)), 401, "refresh_token_reused")
	e.Want(e.Refresh(p.Refresh), 401, "refresh_token_reused")

	again := e.Login(p)
	events := apitest.EventNames(e.Events(again["token"].(string), "?event=token.*"))
	if !slices.Equal(events, []string{"token.reused"}) {
		t.Errorf("events = %q, want one token.reused", events)
	}
}

// TestRefresh_ManyTabs: tabs that share one stored token spend it one after the other. Each gets the session's newest pair.
func TestRefresh_ManyTabs(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) { cfg.Auth.CookieSessions = true })
	p, caller := e.Register(), e.Register()
	e.Join(p, caller.Org, "member")
	key := e.CreateKey(caller.Token, caller.Org, "tokens:introspect")["key"].(string)
	chain := []string{p.Refresh}
	for range 30 {
		a := e.Refresh(chain[len(chain)-1])
		e.Want(a, 200, "")
		chain = append(chain, a.Object(t)["refresh_token"].(string))
	}
	newest := chain[len(chain)-1]
	for i, token := range chain[:len(chain)-1] {
		catchUps := e.Cluster.CatchUps()
		if got := e.Introspect(key, token).Body; got != `{"active":false}` || e.Cluster.CatchUps() != catchUps {
			t.Errorf("introspection of token %d after %d catch-ups: %s", i, e.Cluster.CatchUps()-catchUps, got)
		}
		a := e.Refresh(token)
		e.Want(a, 200, "")
		if got := a.Object(t); got["refresh_token"] != newest {
			t.Fatalf("token %d gets another pair than the newest", i)
		}
		e.Want(e.Send("GET", "/api/v1/auth/me", a.Object(t)["token"].(string), nil), 200, "")
	}
	a := e.Send("POST", "/api/v1/auth/refresh", "", object{"refresh_token": chain[3]}, "X-Session-Mode", "cookie")
	e.Want(a, 200, "")
	if !strings.Contains(strings.Join(a.Header.Values("Set-Cookie"), "\n"), newest) {
		t.Errorf("cookies of a replay: %s", a.Header.Values("Set-Cookie"))
	}
	e.Want(e.Refresh(newest), 200, "")
	e.Clock.Advance(11 * time.Second)
	e.Want(e.Refresh(chain[3]), 401, "refresh_token_reused")
}

func TestRefresh_GraceOff(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) { cfg.Auth.RefreshReuseGrace = 0 })
	p := e.Register()
	e.Want(e.Refresh(p.Refresh), 200, "")
	e.Want(e.Refresh(p.Refresh), 401, "refresh_token_reused")
}

func TestRefresh_ManyAtOnceGetOneSuccessor(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	var mu sync.Mutex
	var wg sync.WaitGroup
	got := map[string]int{}
	for range 8 {
		wg.Go(func() {
			a := e.Refresh(p.Refresh)
			if a.Status != 200 {
				t.Errorf("status %d: %s", a.Status, a.Body)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			got[a.Object(t)["refresh_token"].(string)]++
		})
	}
	wg.Wait()
	if len(got) != 1 {
		t.Errorf("%d successors of one token", len(got))
	}
}

func TestRefresh_ForgedChangesNothing(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	// What was refused is audited together, a while later: the only thing that may be written.
	var written atomic.Pointer[string]
	e.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
		if _, ok := cmd.(state.AppendAudit); !ok {
			written.Store(new(fmt.Sprintf("%T", cmd)))
		}
		return false, nil
	})
	raw, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(p.Refresh, "rt_"))
	if err != nil {
		t.Fatal(err)
	}
	for i := range raw {
		forged := slices.Clone(raw)
		forged[i] ^= 1
		e.Want(e.Refresh("rt_"+base64.RawURLEncoding.EncodeToString(forged)), 401, "invalid_refresh_token")
	}
	for _, bad := range []string{"x", "rt_", p.Refresh + "A", p.Refresh[:len(p.Refresh)-1], strings.ToLower(p.Refresh), p.Refresh[:40] + "\n" + p.Refresh[40:],
		p.Token, " " + p.Refresh, strings.Replace(p.Refresh, "rt_", "xx_", 1)} {
		e.Want(e.Refresh(bad), 401, "invalid_refresh_token")
	}
	if kind := written.Load(); kind != nil {
		t.Errorf("a forged token made a log entry: %s", *kind)
	}
	e.Cluster.SetOnPropose(nil)
	e.Want(e.Refresh(""), 422, "invalid_input")
	e.Want(e.Refresh(p.Refresh), 200, "")
}

func TestRefresh_EndsWithSessionAndUser(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	e.Want(e.Send("POST", "/api/v1/auth/logout", p.Token, nil), 204, "")
	e.Want(e.Refresh(p.Refresh), 401, "session_ended")

	q := e.Register()
	u, _ := e.Cluster.User(q.ID)
	u.DisabledAt = 1
	e.Cluster.PutUser(*u)
	e.Want(e.Refresh(q.Refresh), 401, "session_ended")

	late := e.Register()
	e.Clock.Advance(apiconfig.DefaultRefreshTTL + time.Second)
	e.Want(e.Refresh(late.Refresh), 401, "session_ended")
}

// A node that does not know the session yet catches up before it answers.
func TestRefresh_UnknownSessionCatchesUp(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	var arrives atomic.Pointer[state.Session]
	e.Cluster.OnCatchUp = func() {
		if s := arrives.Load(); s != nil {
			e.Cluster.PutSession(*s)
		}
	}
	p := e.Register()
	s, _ := e.Cluster.Session(p.Session)
	arrives.Store(s)
	e.Cluster.RemoveSession(p.Session)
	e.Want(e.Refresh(p.Refresh), 200, "")
	arrives.Store(nil)
	e.Cluster.RemoveSession(p.Session)
	e.Want(e.Refresh(p.Refresh), 401, "invalid_refresh_token")
}

func TestRefresh_SessionHasAnEndHoweverOftenRefreshed(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	token := p.Refresh
	for range 13 {
		e.Clock.Advance(29 * 24 * time.Hour)
		a := e.Refresh(token)
		if a.Status == 401 {
			t.Fatalf("session ended after %s", e.Clock.Now().Sub(apitest.Epoch))
		}
		token = a.Object(t)["refresh_token"].(string)
		if until, _ := time.Parse(time.RFC3339, a.Object(t)["refresh_expires_at"].(string)); until.After(apitest.Epoch.Add(365 * 24 * time.Hour)) {
			if e.Clock.Now().Sub(apitest.Epoch) < 365*24*time.Hour {
				t.Fatalf("refresh_expires_at = %s", until)
			}
		}
		if e.Clock.Now().Add(29 * 24 * time.Hour).After(apitest.Epoch.Add(365 * 24 * time.Hour)) {
			break
		}
	}
	e.Clock.Advance(29 * 24 * time.Hour)
	e.Want(e.Refresh(token), 401, "session_ended")
}

func TestSessions(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p, q := e.Register(), e.Register()
	second, third := e.Login(p), e.Login(p)
	list := func(token, query string) []any {
		a := e.Send("GET", "/api/v1/auth/sessions"+query, token, nil)
		e.Want(a, 200, "")
		return a.Object(t)["data"].([]any)
	}
	all := list(p.Token, "")
	if len(all) != 3 || all[0].(object)["current"] != true || all[1].(object)["current"] != false || all[0].(object)["id"] != p.Session {
		t.Fatalf("sessions: %v", all)
	}
	// Pages.
	a := e.Send("GET", "/api/v1/auth/sessions?limit=2", p.Token, nil)
	cursor, _ := a.Object(t)["next_cursor"].(string)
	if rest := list(p.Token, "?limit=2&cursor="+cursor); cursor == "" || len(rest) != 1 || rest[0].(object)["id"] != all[2].(object)["id"] {
		t.Errorf("second page after %q: %v", cursor, rest)
	}
	e.Want(e.Send("GET", "/api/v1/auth/sessions?limit=0", p.Token, nil), 422, "invalid_input")
	e.Want(e.Send("GET", "/api/v1/auth/sessions?limit=201", p.Token, nil), 422, "invalid_input")
	// Nobody else's, and nothing that is none.
	id := all[1].(object)["id"].(string)
	e.Want(e.Send("DELETE", "/api/v1/auth/sessions/"+id, q.Token, nil), 404, "not_found")
	e.Want(e.Send("DELETE", "/api/v1/auth/sessions/ses_nothing", p.Token, nil), 404, "not_found")
	e.Want(e.Send("DELETE", "/api/v1/auth/sessions/"+id, p.Token, nil), 204, "")
	e.Want(e.Send("DELETE", "/api/v1/auth/sessions/"+id, p.Token, nil), 204, "")
	e.Want(e.Send("GET", "/api/v1/auth/me", second["token"].(string), nil), 401, "invalid_credential")
	e.Want(e.Send("GET", "/api/v1/auth/me", third["token"].(string), nil), 200, "")
	if n := len(list(p.Token, "")); n != 2 {
		t.Errorf("%d sessions after one ended", n)
	}
	e.Want(e.Send("POST", "/api/v1/auth/logout-all", p.Token, nil), 204, "")
	for _, token := range []string{p.Token, third["token"].(string)} {
		e.Want(e.Send("GET", "/api/v1/auth/me", token, nil), 401, "invalid_credential")
	}
	e.Want(e.Send("GET", "/api/v1/auth/me", q.Token, nil), 200, "")
}

func TestSessions_OldestEndsBeyondTheMost(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) { cfg.Auth.MaxSessions = 2 })
	p := e.Register()
	e.Login(p)
	e.Want(e.Send("GET", "/api/v1/auth/me", p.Token, nil), 200, "")
	last := e.Login(p)["token"].(string)
	e.Want(e.Send("GET", "/api/v1/auth/me", p.Token, nil), 401, "invalid_credential")
	ended := e.Events(last, "?event=session.ended")
	if len(ended) != 1 || ended[0]["actor"].(object)["type"] != "system" || ended[0]["subject"].(object)["id"] != p.ID {
		t.Fatalf("events %v", ended)
	}
	if d := ended[0]["detail"].(object); d["reason"] != "too_many_sessions" || d["sessions"] != "1" {
		t.Errorf("detail %v", d)
	}
}

func TestSessions_KeysHaveNone(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	key := e.CreateKey(p.Token, p.Org, "*")["key"].(string)
	for _, r := range [][2]string{{"POST", "/api/v1/auth/logout"}, {"POST", "/api/v1/auth/logout-all"}, {"GET", "/api/v1/auth/sessions"},
		{"POST", "/api/v1/auth/password"}, {"DELETE", "/api/v1/auth/sessions/ses_x"}} {
		e.Want(e.Send(r[0], r[1], key, nil), 403, "forbidden")
		e.Want(e.Send(r[0], r[1], "", nil), 401, "authentication_required")
	}
}

func TestPasswordChange(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	other := e.Login(p)["token"].(string)
	const newPassword = "another-good-one-456"
	change := func(current, next string) apitest.Answer {
		return e.Send("POST", "/api/v1/auth/password", p.Token, object{"current_password": current, "new_password": next})
	}
	e.Want(change("wrong-password-1", newPassword), 401, "invalid_credentials")
	for _, c := range []struct{ current, next, field string }{
		{apitest.GoodPassword, "short", "new_password"}, {apitest.GoodPassword, apitest.GoodPassword, "new_password"}, {"", newPassword, "current_password"},
	} {
		if f := e.Fields(change(c.current, c.next)); !f[c.field] || len(f) != 1 {
			t.Errorf("%q -> %q: errors in %v", c.current, c.next, f)
		}
	}
	e.Want(change(apitest.GoodPassword, newPassword), 204, "")
	e.Want(e.Send("GET", "/api/v1/auth/me", other, nil), 401, "invalid_credential")
	e.Want(e.Send("GET", "/api/v1/auth/me", p.Token, nil), 200, "")
	login := func(password string) apitest.Answer {
		return e.Send("POST", "/api/v1/auth/login", "", object{"username": p.Name, "password": password})
	}
	e.Want(login(apitest.GoodPassword), 401, "invalid_credentials")
	e.Want(login(newPassword), 200, "")
	// The guard holds here too, for whoever has stolen a token.
	for range 10 {
		e.Want(change("wrong-password-1", newPassword), 401, "invalid_credentials")
	}
	e.Want(change(newPassword, apitest.GoodPassword), 429, "rate_limit_exceeded")
}

func TestPasswordChange_LosesToAnotherChange(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	e.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
		if cmd.CommandType() == state.TypeSetPassword {
			e.Cluster.ChangePasswordLocked(p.ID, "changed")
		}
		return false, nil
	})
	change := object{"current_password": apitest.GoodPassword, "new_password": "another-good-one-456"}
	e.Want(e.Send("POST", "/api/v1/auth/password", p.Token, change), 409, "conflict")
}

// The password is changed while a sign-in with the old one is being checked.
func TestLogin_PasswordChangedMeanwhile(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	e.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
		if c, ok := cmd.(state.StartSession); ok {
			e.Cluster.ChangePasswordLocked(c.ByPassword.Session.UserID, "changed")
		}
		return false, nil
	})
	e.Want(e.Send("POST", "/api/v1/auth/login", "", object{"username": p.Name, "password": apitest.GoodPassword}), 401, "invalid_credentials")
}
