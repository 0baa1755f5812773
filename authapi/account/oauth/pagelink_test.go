package oauth_test

import (
	"net/url"
	"testing"
	"time"

	"sluice/authapi/apitest"
)

const (
	googleLink   = "/api/v1/auth/identities/google/link"
	linkVerifier = "a secret of the page"
)

func pageLinkRequest() object {
	return object{
		"password": apitest.GoodPassword, "redirect_uri": apitest.ReturnTo, "response_mode": "code", "state": "mine",
		"code_challenge": challengeOf(linkVerifier),
	}
}

// ticketOf begins a link as a page on another site does, and returns the path that the browser must open.
func ticketOf(x *apitest.OAuth, token string) string {
	x.T.Helper()
	a := x.Send("POST", googleLink, token, pageLinkRequest())
	if x.Want(a, 200, ""); a.Header.Get("Set-Cookie") != "" {
		x.T.Errorf("the response to a fetch sets a cookie: %v", a.Header)
	}
	return apitest.CallbackPath(x.T, a.Object(x.T)["authorization_url"].(string))
}

// followTicket takes a new browser to the provider and back, and returns the callback's response.
func followTicket(x *apitest.OAuth, ticket string) apitest.Answer {
	x.T.Helper()
	b := x.Browser()
	a := b.Get(ticket)
	x.Want(a, 302, "")
	return b.Get(apitest.CallbackPath(x.T, x.IDP.Authorize(x.T, a.Header.Get("Location"))))
}

func linkCode(x *apitest.OAuth, ticket string) string {
	x.T.Helper()
	back, err := url.Parse(followTicket(x, ticket).Header.Get("Location"))
	if err != nil || back.Query().Get("code") == "" || back.Query().Get("state") != "mine" {
		x.T.Fatalf("the callback leads to %v (%v)", back, err)
	}
	return back.Query().Get("code")
}

func redeem(x *apitest.OAuth, token, code, verifier string) apitest.Answer {
	x.T.Helper()
	return x.Send("POST", googleLink, token, object{"code": code, "code_verifier": verifier})
}

func TestPageLink_OnlyTheSessionThatBeganRedeemsTheCode(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	p, other := x.Register(), x.Register()
	ticket := ticketOf(x, p.Token)
	proven := linkCode(x, ticket)
	x.Want(followTicket(x, ticket), 400, "invalid_state")

	x.Want(redeem(x, other.Token, proven, linkVerifier), 400, "invalid_state")
	x.Want(redeem(x, x.Login(p)["token"].(string), proven, linkVerifier), 400, "invalid_state")
	x.Want(redeem(x, p.Token, proven, "another secret"), 400, "invalid_state")
	x.Want(redeem(x, p.Token, proven, ""), 422, "invalid_input")
	x.Want(x.Send("POST", "/api/v1/auth/identities/github/link", p.Token, object{"code": proven, "code_verifier": linkVerifier}), 400, "invalid_state")
	x.Want(x.Send("POST", "/api/v1/auth/exchange", "", object{"code": proven, "code_verifier": linkVerifier}), 401, "invalid_code")
	if events := x.OperatorEvents("identity.linked"); len(events) != 0 {
		t.Fatalf("linked before the code was redeemed: %+v", events)
	}

	x.Want(redeem(x, p.Token, proven, linkVerifier), 204, "")
	x.WantUser(x.SignIn(x.Browser(), "google", "").Object(t)["token"].(string), p.Name)
	x.Want(redeem(x, other.Token, linkCode(x, ticketOf(x, other.Token)), linkVerifier), 409, "identity_taken")
	x.Want(redeem(x, other.Token, code(x, apitest.ReturnTo, "&code_challenge="+challengeOf(linkVerifier)), linkVerifier), 400, "invalid_state")
	x.Want(x.Send("DELETE", "/api/v1/auth/identities/google", p.Token, object{"password": apitest.GoodPassword}), 204, "")
	x.Want(redeem(x, p.Token, proven, linkVerifier), 400, "invalid_state")
}

func TestPageLink_Refusals(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	p := x.Register()
	for field, value := range map[string]string{"password": "", "redirect_uri": "", "response_mode": "fragment", "code_challenge": "short", "code": "x"} {
		body := pageLinkRequest()
		body[field] = value
		x.Want(x.Send("POST", googleLink, p.Token, body), 422, "invalid_input")
	}
	ticket, late := ticketOf(x, p.Token), linkCode(x, ticketOf(x, p.Token))
	x.Want(x.Browser().Get(ticket[:len(ticket)-4]), 400, "invalid_state")
	x.Clock.Advance(time.Minute)
	x.Want(redeem(x, p.Token, late, linkVerifier), 400, "invalid_state")
	x.Clock.Advance(9 * time.Minute)
	x.Want(x.Browser().Get(ticket), 400, "invalid_state")
}
