package authapi_test

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/credential"
	"sluice/authapi/operator"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// disable returns the result and the warnings.
func (s *shop) disable(org string, dryRun bool) (operator.Suspension, string) {
	s.T.Helper()
	var warnings []string
	ctx := operator.WithWarnings(s.T.Context(), s.Server.Operator, func(w string) { warnings = append(warnings, w) })
	done, err := s.Server.Operator.DisableOrganization(ctx, apitest.Operator, org, dryRun, "unpaid")
	if err != nil {
		s.T.Fatal(err)
	}
	return done, strings.Join(warnings, "\n")
}

func (s *shop) enable(org string) {
	s.T.Helper()
	if _, err := s.Server.Operator.EnableOrganization(s.T.Context(), apitest.Operator, org, ""); err != nil {
		s.T.Fatal(err)
	}
}

// signIn returns the tokens of a new session in an organization.
func (s *shop) signIn(p apitest.Person, org string) (token, refresh string) {
	s.T.Helper()
	a := s.LoginFor(p, org)
	s.Want(a, 200, "")
	pair := a.Object(s.T)
	return pair["token"].(string), pair["refresh_token"].(string)
}

func TestSuspension_HoldsOnEveryWayIn(t *testing.T) {
	t.Parallel()
	for name, list := range map[string]*[]string{"without a list": nil, "with a list": {"notes:*"}} {
		for _, personal := range []bool{true, false} {
			t.Run(name+map[bool]string{true: ", personal"}[personal], func(t *testing.T) {
				t.Parallel()
				s := openShop(t, list, func(c *authapi.Config) { c.Auth.Introspectors = []string{state.DefaultOrgID} })
				p := s.Register()
				org, other := p.Org, s.Team(p)
				if !personal {
					org, other = other, org
				}
				key := s.CreateKey(p.Token, org, "notes:read")
				earlier, refresh := s.signIn(p, org)
				elsewhere, _ := s.signIn(p, other)
				credentials := map[string]string{"a key": apitest.SecretOf(key), "a key's token": s.KeyToken(key, "notes:read"), "a session": earlier}
				want := func(status int, code string) {
					t.Helper()
					for what, secret := range credentials {
						s.WantEveryWay(what, s.EveryWay("GET", "/app", "Authorization", "Bearer "+secret), status, code)
						s.Want(s.Send("GET", "/api/v1/auth/balances", secret, nil), status, code)
						if got := s.VerifyKey(s.backend, apitest.Object{"credential": secret}); got["valid"] != (code == "") || code != "" && got["code"] != code {
							t.Errorf("keys/verify says %v of %s, want the code %q", got, what, code)
						}
						if got := s.Introspect(s.backend, secret).Object(t); got["active"] != (code == "") {
							t.Errorf("introspection says %v of %s, want the code %q", got, what, code)
						}
					}
					if got := s.Introspect(s.backend, refresh).Object(t); got["active"] != (code == "") {
						t.Errorf("introspection says %v of a refresh token, want the code %q", got, code)
					}
					s.Want(s.Send("GET", "/api/v1/organizations/"+org, elsewhere, nil), status, code)
					s.Want(s.Send("GET", "/app", elsewhere, nil), 200, "")
				}
				want(200, "")
				s.disable(org, true)
				want(200, "")

				s.disable(org, false)
				var second string
				credentials["a new session"], second = s.signIn(p, org)
				credentials["a refreshed session"] = s.Refresh(second).Object(t)["token"].(string)
				want(403, "owner_disabled")
				for _, what := range []string{"a new session", "a refreshed session"} {
					var claims struct{ Org, Role, Aud any }
					payload, _ := base64.RawURLEncoding.DecodeString(strings.Split(credentials[what], ".")[1])
					if err := json.Unmarshal(payload, &claims); err != nil || claims.Org != nil || claims.Role != nil {
						t.Errorf("%s has the claims %s, want neither org nor role", what, payload)
					}
					wantText(t, apitest.Encode(claims.Aud), credential.DisabledAudience)
				}
				s.Want(s.Send("GET", "/api/v1/auth/me", credentials["a key"], nil), 403, "owner_disabled")
				for _, subject := range []string{org, key["id"].(string)} {
					if why, err := s.Server.Operator.Subject(subject); err != nil || !why.Rejected || !strings.Contains(why.Note, "sluice org enable "+org) {
						t.Errorf("got the note %q and %v for %s, want the suspension", why.Note, err, subject)
					}
				}

				s.enable(org)
				want(200, "")
				if got := s.Events(elsewhere, "?event=organization.disabled&organization_id="+org); len(got) != 1 {
					t.Errorf("the audit log has %v, want one suspension", got)
				}
			})
		}
	}
}

func TestSuspension_MembersKeepTheirAccounts(t *testing.T) {
	t.Parallel()
	s := openShop(t, nil, func(c *authapi.Config) { c.Auth.Invitations = new(true) })
	p, guest, host := s.Register(), s.Register(), s.Register()
	invite := func(by, who apitest.Person) {
		s.Want(s.Send("POST", "/api/v1/organizations/"+by.Org+"/members", by.Token, apitest.Object{"username": who.Name, "role": "admin"}), 201, "")
	}
	invite(p, guest)
	invite(host, p)
	s.disable(p.Org, false)

	s.Want(s.Send("POST", "/api/v1/auth/me/invitations/"+p.Org+"/accept", guest.Token, nil), 403, "owner_disabled")
	s.Want(s.Send("POST", "/api/v1/organizations", p.Token, apitest.Object{"name": "again"}), 403, "owner_disabled")
	s.Want(s.Send("DELETE", "/api/v1/auth/me", p.Token, apitest.Object{"password": apitest.GoodPassword}), 409, "conflict")
	wantText(t, s.Send("GET", "/api/v1/organizations", p.Token, nil).Body, `"disabled_at":"2`)
	s.Want(s.Send("GET", "/api/v1/auth/sessions", p.Token, nil), 200, "")
	s.Want(s.Send("POST", "/api/v1/auth/me/invitations/"+host.Org+"/accept", p.Token, nil), 200, "")
	token, _ := s.SpeaksFor(s.Send("POST", "/api/v1/auth/refresh", "", apitest.Object{"refresh_token": p.Refresh, "organization_id": host.Org}), host.Org)
	s.CreateKey(token, host.Org, "events:read")
	s.Want(s.Send("GET", "/app", p.Token, nil), 403, "owner_disabled")
	s.Want(s.Send("POST", "/api/v1/auth/logout", p.Token, nil), 204, "")

	s.enable(p.Org)
	s.Want(s.Send("POST", "/api/v1/auth/me/invitations/"+p.Org+"/accept", guest.Token, nil), 200, "")
}

func TestSuspension_EndsStreamsAndThePlan(t *testing.T) {
	t.Parallel()
	s := openShop(t, nil, func(c *authapi.Config) {
		c.Limit.Plans["large"] = apitest.Rule(5e6)
		for i := range c.Routes {
			c.Routes[i].Rules[0].Plans = nil
		}
	})
	p := s.Register()
	team := s.Team(p)
	if _, err := s.Server.Operator.SetPlan(t.Context(), apitest.Operator, team, "large"); err != nil {
		t.Fatal(err)
	}
	wantLimit := func(want limiter.Rule) {
		t.Helper()
		if got := s.Send("GET", "/app", p.Token, nil).Header.Get("X-RateLimit-Limit"); got != apitest.Encode(want.Limit) {
			t.Errorf("the personal session has the limit %s, want %d", got, want.Limit)
		}
	}
	wantLimit(apitest.Rule(5e6))
	session, _ := s.signIn(p, team)
	var streams []io.Reader
	for _, secret := range []string{session, apitest.SecretOf(s.CreateKey(p.Token, team, "events:read"))} {
		req, _ := http.NewRequestWithContext(t.Context(), "GET", "http://"+s.Addr+"/app?endless=text/event-stream", nil)
		req.Header.Set("Authorization", "Bearer "+secret)
		resp, err := s.Client.Do(req)
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("got %v and %v, want a stream", resp, err)
		}
		defer resp.Body.Close()
		streams = append(streams, resp.Body)
	}
	s.disable(team, false)
	for _, stream := range streams {
		if _, err := io.Copy(io.Discard, stream); err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("the stream has ended with %v, want the gateway to end it", err)
		}
	}
	wantLimit(apitest.Rule(1e6))
}

func TestSuspension_SaysWhatStops(t *testing.T) {
	t.Parallel()
	s := openShop(t, nil, func(c *authapi.Config) {
		apitest.UseLog(t, c)
		c.Limit.Policies = []policy.Policy{apitest.Slots("slots", 5, policy.ByOwner)}
	})
	_, err := s.Server.Operator.DisableOrganization(t.Context(), apitest.Operator, state.DefaultOrgID, false, "")
	if p, _ := web.ProblemOf(err); p.Status != http.StatusConflict {
		t.Errorf("got %v for the default organization, want a 409", err)
	}
	p := s.Register()
	s.setSeller(p.Org, true)
	backend := apitest.SecretOf(s.CreateKey(p.Token, p.Org, "*"))
	var hold any
	for _, owner := range []string{"a", "a", "b"} {
		key := apitest.SecretOf(s.KeyWith(p.Token, p.Org, apitest.Object{"owner": owner}))
		hold = s.VerifyKey(backend, apitest.Object{"credential": key, "hold": 1})["hold_id"]
	}
	s.Want(s.Send("POST", "/api/v1/holds/"+hold.(string)+"/settle", backend, apitest.Object{"cost": 1}), 200, "")
	for _, dryRun := range []bool{true, false} {
		done, _ := s.disable(p.Org, dryRun)
		done.Stops.Detail = ""
		if want := (operator.Stops{Keys: 4, Members: 1, Customers: 2, OpenHolds: 2, Complete: true}); done.Stops != want || (done.DisabledAt == nil) != dryRun {
			t.Errorf("with a dry run %t: got %+v, want %+v", dryRun, done, want)
		}
	}
}

func TestSuspension_WarnsOfTheWayBack(t *testing.T) {
	t.Parallel()
	const closeIt, disableThem = `auth.registration = "closed"`, "sluice user disable"
	s := openShop(t, &[]string{"notes:read"}, nil)
	alone, busy := s.Register(), s.Register()
	s.Team(busy)
	want := func(p apitest.Person, cures ...string) {
		t.Helper()
		_, got := s.disable(p.Org, true)
		for _, cure := range []string{closeIt, disableThem} {
			if strings.Contains(got, cure) != slices.Contains(cures, cure) || strings.Contains(got, "routes app, notes:") != (cures != nil) {
				t.Errorf("got the warning %q, want the routes app and notes, and the cures %q", got, cures)
			}
		}
	}
	want(alone, closeIt)
	want(busy, closeIt, disableThem)
	s.live.RegistrationClosed = new(true)
	s.setList(s.live.SelfServiceScopes)
	want(alone)
	want(busy, disableThem)
	s.live.Routes = slices.DeleteFunc(slices.Clone(s.live.Routes), func(r route.Route) bool { return r.Name == "app" })
	s.setList(&[]string{})
	want(busy)
}

func TestSuspension_NamesOtherOrganizationsThatPass(t *testing.T) {
	t.Parallel()
	s := openShop(t, &[]string{"notes:read"}, nil)
	p, colleague := s.Register(), s.Register()
	first, second, suspended := s.Team(p), s.Team(p), s.Team(p)
	s.Join(colleague, first, state.RoleMember)
	s.Join(colleague, second, state.RoleMember)
	s.disable(suspended, false)
	want := func(named ...string) {
		t.Helper()
		_, got := s.disable(first, true)
		_, list, _ := strings.Cut(got, "other organizations")
		list, _, _ = strings.Cut(list, "\n")
		for _, org := range []string{first, second, suspended, p.Org, colleague.Org, state.DefaultOrgID} {
			if n := strings.Count(list, org); n > 1 || (n == 1) != slices.Contains(named, org) {
				t.Errorf("got the warning %q, want it to name %q, each once", got, named)
				return
			}
		}
	}
	want(p.Org, second, colleague.Org)

	// A new organization has no plan, so only an existing one can pass.
	s.live.Routes = []route.Route{{Name: "app", PathPrefix: "/app", Rules: []route.RouteRule{{Methods: []string{"*"}, Plans: []string{"pro"}, Cost: 1}}}}
	s.setList(s.live.SelfServiceScopes)
	want()
	s.Cluster.PutOrganization(state.Organization{ID: second, Name: "second", CreatedAt: 1, Plan: "pro"})
	want(second)

	for range 10 {
		s.Cluster.PutOrganization(state.Organization{ID: s.Team(p), Name: "further", CreatedAt: 1, Plan: "pro"})
	}
	if _, got := s.disable(first, true); strings.Count(got, "org_") != 1+5 || !strings.Contains(got, "and more") {
		t.Errorf("got the warning %q, want five organizations, and a hint at more", got)
	}
}
