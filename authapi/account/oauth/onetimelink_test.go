package oauth_test

import (
	"strings"
	"testing"

	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/idp"
	"sluice/authapi/operator"
	"sluice/authapi/password"
)

// linkQuery returns the query of the link for the provider "google".
func linkQuery(t *testing.T, made operator.OneTimePassword) string {
	t.Helper()
	for _, link := range made.Links {
		if query, ok := strings.CutPrefix(link, apitest.PublicURL+"/api/v1/auth/google"); ok {
			return query
		}
	}
	t.Fatalf("the links are %q, want one for google", made.Links)
	return ""
}

func TestOneTimeLink_GivesTheAccountBack(t *testing.T) {
	t.Parallel()
	x := startCompany(t, false)
	createCyra(x)
	tokenFrom(x, "trusted")
	query := linkQuery(t, resetCyra(x))
	x.Want(x.SignIn(x.Browser(), "trusted", ""), 403, "registration_closed")
	x.Want(x.Browser().Get("/api/v1/auth/google"+query[:len(query)-4]), 401, "invalid_code")

	x.IDP.Set(idp.User{Subject: "2", Email: "other@example.com"})
	x.Browser().Begin("google", query) // a mail scanner
	x.Want(x.SignIn(x.Browser(), "google", query), 200, "")
	x.WantUser(tokenFrom(x, "google"), "cyra")
}

func TestOneTimeLink_EndsWithItsPassword(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*apitest.OAuth, operator.OneTimePassword){
		"expired":       func(x *apitest.OAuth, _ operator.OneTimePassword) { x.Clock.Advance(password.OneTimeLife) },
		"replaced":      func(x *apitest.OAuth, _ operator.OneTimePassword) { resetCyra(x) },
		"password used": func(x *apitest.OAuth, made operator.OneTimePassword) { x.Want(useOneTime(x, made.Password), 200, "") },
		"link used": func(x *apitest.OAuth, made operator.OneTimePassword) {
			x.Want(x.SignIn(x.Browser(), "trusted", linkQuery(x.T, made)), 200, "")
			x.Want(useOneTime(x, made.Password), 401, "invalid_credentials")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			x := startCompany(t, true)
			createCyra(x)
			made := resetCyra(x)
			end(x, made)
			x.Want(x.SignIn(x.Browser(), "google", linkQuery(t, made)), 401, "invalid_code")
		})
	}
}

func TestOneTimeLink_OutlastsTheWrongIdentity(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	tokenFrom(x, "google")
	createCyra(x)
	query := linkQuery(t, resetCyra(x))
	x.Want(x.SignIn(x.Browser(), "google", query), 409, "identity_taken")
	x.IDP.Set(idp.User{Subject: "2"})
	x.Want(x.SignIn(x.Browser(), "google", query), 200, "")
}
