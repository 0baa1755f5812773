package edge_test

import (
	"errors"
	"strconv"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/replica"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

func TestVerify_JWT(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		apitest.AddRoutes(c)
		c.Limit.User = apitest.Rule(77)
	})
	token := apitest.SignedIn(t, e.Server, e.Cluster)
	verify := func(method string) apitest.Answer {
		return e.Do("GET", "/api/v1/auth/verify", "", "Authorization", "Bearer "+token, "X-Forwarded-Method", method, "X-Forwarded-Uri", "/api/v1/events",
			"X-Forwarded-Host", "api.example")
	}
	a := verify("GET")
	e.Want(a, 200, "")
	for name, want := range map[string]string{
		"X-Auth-Method": "jwt", "X-Auth-User": "usr_1", "X-Auth-Organization": "org_ann", "X-Auth-Key": "", "X-Auth-Scopes": "",
		"RateLimit-Policy": `"user";q=77;w=60`, "X-RateLimit-Remaining": "76",
	} {
		if got := a.Header.Get(name); got != want {
			t.Errorf("%s = %q, want %q", name, got, want)
		}
	}
	role := func(r string) {
		e.Cluster.PutMembership(state.Membership{OrganizationID: "org_ann", UserID: "usr_1", Role: r})
	}
	for r, want := range map[string][2]int{
		state.RoleOwner: {200, 200}, state.RoleAdmin: {200, 200}, state.RoleMember: {200, 200}, state.RoleViewer: {200, 403}, "none": {403, 403},
	} {
		role(r)
		if got := [2]int{verify("GET").Status, verify("POST").Status}; got != want {
			t.Errorf("%s: GET and POST give %v, want %v", r, got, want)
		}
	}
	role(state.RoleOwner)
	for name, change := range map[string]func(*state.Session, *state.User){
		"ended":    func(s *state.Session, _ *state.User) { s.EndedAt = 1 },
		"expired":  func(s *state.Session, _ *state.User) { s.ExpiresAt = apitest.Epoch.UnixMilli() },
		"other's":  func(s *state.Session, _ *state.User) { s.UserID = "usr_2" },
		"disabled": func(_ *state.Session, u *state.User) { u.DisabledAt = 1 },
		"deleted":  func(_ *state.Session, u *state.User) { u.DeletedAt = 1 },
	} {
		s, _ := e.Cluster.Session("ses_1")
		u, _ := e.Cluster.User("usr_1")
		s2, u2 := *s, *u
		change(&s2, &u2)
		e.Cluster.PutSession(s2)
		e.Cluster.PutUser(u2)
		if a := verify("GET"); a.Status != 401 {
			t.Errorf("%s: status %d, want 401", name, a.Status)
		}
		e.Cluster.PutSession(*s)
		e.Cluster.PutUser(*u)
		e.Want(verify("GET"), 200, "")
	}
	e.Clock.Advance(2 * time.Hour)
	e.Want(verify("GET"), 401, "invalid_credential")
}

func TestLimits_UserGetsTheMostGenerousPlan(t *testing.T) {
	t.Parallel()
	e := apitest.StartRealTime(t, func(c *authapi.Config) {
		c.Limit.Plans = map[string]limiter.Rule{"small": apitest.Rule(20), "big": apitest.Rule(500)}
	})
	token := apitest.SignedIn(t, e.Server, e.Cluster)
	limit := func() string {
		return e.Do("GET", "/api/v1/auth/verify", "", "Authorization", "Bearer "+token).Header.Get("X-RateLimit-Limit")
	}
	if got := limit(); got != "100" {
		t.Errorf("limit %s without a plan, want 100", got)
	}
	for i, plan := range []string{"small", "big", "small", "unheard-of"} {
		id := "org_" + strconv.Itoa(i)
		e.PutOrganization(id, plan)
		e.Cluster.PutMembership(state.Membership{OrganizationID: id, UserID: "usr_1", Role: state.RoleViewer})
		if got, want := limit(), []string{"100", "500", "500", "500"}[i]; got != want {
			t.Errorf("limit %s after joining one on plan %s, want %s", got, plan, want)
		}
	}
}

// unlisted cannot list memberships.
type unlisted struct{ replica.State }

func (unlisted) MembershipsOf(string) ([]state.Membership, error) {
	return nil, errors.New("memberships listed")
}

// TestVerify_JWTWithoutPlansListsNothing: what a token costs must not grow with the organizations that its user makes.
func TestVerify_JWTWithoutPlansListsNothing(t *testing.T) {
	t.Parallel()
	e := apitest.StartRealTime(t, func(c *authapi.Config) { c.State = unlisted{c.State} })
	token := apitest.SignedIn(t, e.Server, e.Cluster)
	e.Want(e.Do("GET", "/api/v1/auth/verify?scope=triggers:read", "", "Authorization", "Bearer "+token), 200, "")
}
