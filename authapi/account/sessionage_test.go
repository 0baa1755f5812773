package account_test

import (
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
)

func TestSessionAge_BoundsRefreshes(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, func(c *authapi.Config) { c.Auth.MaxSessionAge = 50 * time.Minute }).Ready("google")
	a := x.SignIn(x.Browser(), "google", "")
	deadline := x.Clock.Now().Add(50 * time.Minute).UTC().Format(time.RFC3339)
	for range 3 {
		x.Want(a, 200, "")
		pair := a.Object(t)
		if pair["expires_at"] != deadline || pair["refresh_expires_at"] != deadline {
			t.Errorf("the tokens expire at %v and %v, want %s", pair["expires_at"], pair["refresh_expires_at"], deadline)
		}
		x.Clock.Advance(17 * time.Minute)
		a = x.Send("POST", "/api/v1/auth/refresh", "", object{"refresh_token": pair["refresh_token"]})
	}
	x.Want(a, 401, "session_ended")
}

func TestSessionAge_EndsSessionsFromBeforeTheSetting(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, func(c *authapi.Config) { c.Auth.MaxSessionAge = time.Hour }).Ready("google")
	pair := x.SignIn(x.Browser(), "google", "").Object(t)
	user, _ := x.Cluster.UserByName("ada")
	sessions, _ := x.Cluster.SessionsOf(user.ID)
	sessions[0].CreatedAt -= time.Hour.Milliseconds()
	x.Cluster.PutSession(sessions[0])
	x.Want(x.Send("GET", "/api/v1/auth/me", pair["token"].(string), nil), 401, "invalid_credential")
	x.Want(x.Send("POST", "/api/v1/auth/refresh", "", object{"refresh_token": pair["refresh_token"]}), 401, "session_ended")
}
