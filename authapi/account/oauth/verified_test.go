package oauth_test

import (
	"testing"

	"github.com/golang-jwt/jwt/v5"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/idp"
)

func wantVerified(x *apitest.OAuth, name string, verified, locked bool) {
	x.T.Helper()
	if user, err := x.Server.Operator.FindUser(name); err != nil || user.EmailVerified != verified || user.MustVerifyEmail != locked {
		x.T.Errorf("%s is %+v (%v), want verified = %t and locked = %t", name, user, err, verified, locked)
	}
}

func TestVerified_OnlyByAProviderThatVouchesNow(t *testing.T) {
	t.Parallel()
	// Each way ends with an identity on the account that has cyrasAddress. Only a new account can be locked.
	registerUnverified := func(x *apitest.OAuth) { // as every account of 0.9.0 is
		tokenFrom(x, "google")
		user, _ := x.Cluster.UserByEmail(cyrasAddress)
		user.EmailVerified, user.MustVerify = false, false
		x.Cluster.PutUser(*user)
	}
	ways := map[string]func(x *apitest.OAuth){
		"registration": func(x *apitest.OAuth) { tokenFrom(x, "google") },
		"sign-in": func(x *apitest.OAuth) {
			registerUnverified(x)
			wantVerified(x, cyrasAddress, false, false)
			tokenFrom(x, "google")
		},
		"exchange": func(x *apitest.OAuth) {
			registerUnverified(x)
			x.Want(x.Send("POST", "/api/v1/auth/exchange", "", object{"code": code(x, apitest.ReturnTo, "")}), 200, "")
		},
		"link": func(x *apitest.OAuth) {
			login := object{"username": "cyra", "password": createCyra(x), "new_password": apitest.GoodPassword}
			token := x.Send("POST", "/api/v1/auth/login", "", login).Object(x.T)["token"].(string)
			proven := linkCode(x, ticketOf(x, token))
			wantVerified(x, cyrasAddress, false, false)
			x.Want(redeem(x, token, proven, linkVerifier), 204, "")
		},
	}
	for assurance, tt := range map[string]struct {
		claims   jwt.MapClaims
		trust    bool
		verified bool
	}{
		"vouched":       {jwt.MapClaims{"email_verified": true, "hd": "example.com"}, false, true},
		"trusted":       {jwt.MapClaims{}, true, true},
		"verified once": {jwt.MapClaims{"email_verified": true}, false, false},
	} {
		for way, arrive := range ways {
			t.Run(assurance+"/"+way, func(t *testing.T) {
				t.Parallel()
				x := apitest.StartOAuth(t, func(c *authapi.Config) {
					c.Auth.RequireVerifiedEmail, c.OAuth.Providers[0].TrustEmail = true, tt.trust
				}).Ready("google")
				x.IDP.Set(idp.User{Subject: "1", Name: "cyra", Email: cyrasAddress})
				sendClaims(x, tt.claims)
				arrive(x)
				wantVerified(x, cyrasAddress, tt.verified, way == "registration" && !tt.verified)
			})
		}
	}
}

func TestVerified_AnotherAddressAtTheProviderProvesNothing(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	p := x.Register()
	x.IDP.Set(idp.User{Subject: "1", Email: "stranger@example.com"})
	x.Want(redeem(x, p.Token, linkCode(x, ticketOf(x, p.Token)), linkVerifier), 204, "")
	tokenFrom(x, "google")
	wantVerified(x, p.Name, false, false)
}

func TestVerified_DecidesWhoCanLoseTheAddress(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, func(c *authapi.Config) { c.Auth.RequireVerifiedEmail = true }).Ready("google")
	take := func(subject, address string) apitest.Answer {
		x.IDP.Set(idp.User{Subject: subject, Email: address})
		sendClaims(x, jwt.MapClaims{"email_verified": true, "hd": "example.com"})
		return x.SignIn(x.Browser(), "google", "?take_email=true")
	}
	if _, err := x.Server.Operator.CreateUser(t.Context(), apitest.Operator, "bob", "bob@example.com", true); err != nil {
		t.Fatal(err)
	}
	if _, err := x.Server.Operator.SetVerifiedEmail(t.Context(), apitest.Operator, x.Register().ID, "ada@example.com"); err != nil {
		t.Fatal(err)
	}
	wantVerified(x, "bob", true, false)
	x.Want(take("2", "ada@example.com"), 409, "email_in_use")

	// The address once belonged to this person, whose account is therefore locked.
	x.IDP.Set(idp.User{Subject: "1", Name: "predecessor", Email: cyrasAddress})
	sendClaims(x, jwt.MapClaims{"email_verified": true})
	tokenFrom(x, "google")
	x.Want(take("3", cyrasAddress), 200, "")
	wantVerified(x, cyrasAddress, true, false)
	wantVerified(x, "predecessor", false, true)
}
