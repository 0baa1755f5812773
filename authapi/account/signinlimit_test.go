package account_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/account/oauth"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/idp"
	"sluice/authapi/policy"
)

// TestSignInLimit: with the default limits everybody in an office gets in, whatever its scripts do.
func TestSignInLimit(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, func(c *authapi.Config) {
		c.Limit = policy.DefaultLimits()
		c.OAuth.Providers[0] = oauth.Provider{Name: "google", ClientID: idp.ClientID, ClientSecret: idp.ClientSecret}
	})
	var people []apitest.Person
	for range 14 {
		x.Clock.Advance(61 * time.Second) // registrations are anonymous requests
		people = append(people, x.Register())
	}
	backend := x.CreateKey(people[0].Token, people[0].Org, "*")["key"].(string)
	x.Clock.Advance(61 * time.Second)

	counted := func(a apitest.Answer, policy string) {
		t.Helper()
		if got := a.Header.Get("RateLimit-Policy"); !strings.HasPrefix(got, `"`+policy+`"`) {
			t.Errorf("counted by %s, want %s; %d %s", got, policy, a.Status, a.Body)
		}
	}
	for range 12 { // a script with a dead key, one with an old password, one with a made-up refresh token, one with old codes
		x.Do("GET", "/api/v1/auth/me", "", "X-API-Key", strings.Replace(backend, "sk_live_", "sk_live_0", 1))
	}
	wrong := 0
	for range 150 {
		if a := x.Send("POST", "/api/v1/auth/login", "", object{"username": people[0].Name, "password": "old" + apitest.GoodPassword}); a.Status == 401 {
			wrong++
		}
		x.Send("POST", "/api/v1/auth/exchange", "", object{"code": "old"})
	}
	if wrong != 10 {
		t.Errorf("the guard let %d wrong passwords through, want 10", wrong)
	}
	counted(x.Send("POST", "/api/v1/auth/refresh", "", object{"refresh_token": "rt_x"}), "anonymous")
	for _, p := range people[1:] {
		a := x.Send("POST", "/api/v1/auth/login", "", object{"username": p.Name, "password": apitest.GoodPassword})
		x.Want(a, 200, "")
		counted(a, "sign_in")
		token := a.Object(t)["refresh_token"]
		for range 4 {
			a := x.Send("POST", "/api/v1/auth/refresh", "", object{"refresh_token": token})
			x.Want(a, 200, "")
			counted(a, "sign_in")
			token = a.Object(t)["refresh_token"]
		}
		if left := x.Send("POST", "/api/v1/auth/refresh", "", object{"refresh_token": token}).Header.Get("X-RateLimit-Remaining"); left != "95" {
			t.Errorf("a session has %s renewals left, want 95", left)
		}
		counted(x.Do("GET", "/api/v1/auth/google", ""), "sign_in")
		counted(x.Do("GET", "/api/v1/auth/google/callback?state=x", ""), "sign_in")
	}
	// It is a limit all the same, and a seller's key has its own.
	var status int
	for range 100 {
		if status = x.Do("GET", "/api/v1/auth/google", "").Status; status == 429 {
			break
		}
	}
	login := object{"username": people[1].Name, "password": apitest.GoodPassword}
	x.Want(x.Send("POST", "/api/v1/auth/login", "", login), 429, "rate_limit_exceeded")
	x.MakeSeller(people[0].Org)
	a := x.Send("POST", "/api/v1/auth/login", "", login, "X-API-Key", backend)
	x.Want(a, 200, "")
	counted(a, "api_key")
}

func TestSignInLimit_FollowsAHigherAnonymousLimit(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(c *authapi.Config) { c.Limit.Anonymous = apitest.Rule(5000) })
	if got := e.Do("GET", "/api/v1/auth/google", "").Header.Get("X-RateLimit-Limit"); got != "5000" {
		t.Errorf("a sign-in has the limit %s", got)
	}
}

func TestSignInLimit_AHundredKeysGainNothing(t *testing.T) {
	t.Parallel()
	const registrations, signIns = 10, 20
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		c.Limit.Anonymous, c.Limit.SignIn = apitest.Rule(registrations), apitest.Rule(signIns)
	})
	stranger, seller := e.Register(), e.Register()
	e.MakeSeller(seller.Org)
	customer := e.KeyWith(seller.Token, seller.Org, object{"owner": "cus_1"})
	credentials := []string{stranger.Token, seller.Token, apitest.SecretOf(customer), e.KeyToken(customer, "")}
	for range 100 {
		credentials = append(credentials, apitest.SecretOf(e.CreateKey(stranger.Token, stranger.Org, "events:read")))
	}
	for from, sent := range map[string][]string{"192.0.2.1": make([]string, len(credentials)), "192.0.2.2": credentials} {
		answers := map[int]int{}
		for _, credential := range sent {
			name := fmt.Sprint("new-", from[len(from)-1:], "-", answers[201])
			account := object{"username": name, "email": name + "@example.com", "password": apitest.GoodPassword}
			answers[e.Send("POST", "/api/v1/auth/register", credential, account, "X-Forwarded-For", from).Status]++
			login := object{"username": stranger.Name, "password": apitest.GoodPassword}
			answers[e.Send("POST", "/api/v1/auth/login", credential, login, "X-Forwarded-For", from).Status]++
		}
		if answers[201] != registrations || answers[200] != signIns {
			t.Errorf("%s got %d registrations and %d sign-ins, want %d and %d", from, answers[201], answers[200], registrations, signIns)
		}
	}
}
