package authapi_test

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"sluice/authapi"
	"sluice/authapi/account/organization"
	"sluice/authapi/apitest"
	"sluice/authapi/operator"
	"sluice/authapi/operator/explain"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// shop is a server whose organization default sells to the owner acme. Its application returns the identity headers that it gets.
type shop struct {
	*apitest.API
	live          authapi.LiveConfig
	seller        string
	staff         apitest.Person // an admin of the seller
	backend, acme string         // keys of the seller
}

func application(w http.ResponseWriter, r *http.Request) {
	for _, name := range []string{"X-Auth-Owner", "X-Auth-Scopes", "X-Auth-Metadata"} {
		w.Header().Set("Got-"+name, r.Header.Get(name))
	}
	if kind := r.URL.Query().Get("endless"); kind != "" {
		w.Header().Set("Content-Type", kind)
		for {
			if _, err := io.WriteString(w, strings.Repeat(": more\n\n", 1000)); err != nil {
				return
			}
		}
	}
	if r.Header.Get("Upgrade") == "" {
		return
	}
	if conn, err := websocket.Accept(w, r, nil); err == nil {
		defer conn.CloseNow()
		for kind, data, err := conn.Read(r.Context()); err == nil; kind, data, err = conn.Read(r.Context()) {
			conn.Write(r.Context(), kind, data)
		}
	}
}

func openShop(t *testing.T, list *[]string, change func(*authapi.Config)) *shop {
	t.Helper()
	up := httptest.NewServer(http.HandlerFunc(application))
	t.Cleanup(up.Close)
	s := &shop{seller: state.DefaultOrgID}
	s.API = apitest.StartAccounts(t, func(c *authapi.Config) {
		c.Clock = nil
		c.SelfServiceScopes, c.Auth.ForwardedMetadata = list, []string{"tier"}
		c.Limit.Plans = map[string]limiter.Rule{"pro": apitest.Rule(1e6)}
		for name, scopes := range map[string][]string{"admin": {"admin:write"}, "notes": {"notes:read"}, "own": {"tokens:read"}, "app": nil} {
			rule := route.RouteRule{Methods: []string{"*"}, Scopes: scopes}
			if name == "app" { // every account passes
				rule.Plans = []string{policy.PlanNone, "pro"}
			}
			c.Routes = append(c.Routes, route.Route{
				Name: name, PathPrefix: "/" + name, Upstream: up.URL, WebSocket: true, Timeout: apitest.ServerTimeout, Rules: []route.RouteRule{rule},
			})
		}
		if change != nil {
			change(c)
		}
		s.live = c.Live()
	})
	s.backend = s.mustOperatorKey("", `"scopes":["*"]`)
	s.acme = s.mustOperatorKey("", `"scopes":["admin:write"],"owner":"acme","metadata":{"tier":"staff"}`)
	s.staff = s.Register()
	s.Join(s.staff, s.seller, state.RoleAdmin)
	return s
}

func (s *shop) operatorKey(org, fields string) (operator.Key, error) {
	var req operator.KeyRequest
	decodeJSON(s.T, `{"name":"k","organization_id":"`+org+`",`+fields+`}`, &req)
	return s.Server.Operator.CreateKey(s.T.Context(), operator.Operator{}, req)
}

func (s *shop) mustOperatorKey(org, fields string) string {
	s.T.Helper()
	key, err := s.operatorKey(org, fields)
	if err != nil {
		s.T.Fatal(err)
	}
	return key.Key
}

func (s *shop) setList(list *[]string) {
	s.T.Helper()
	s.live.SelfServiceScopes = list
	if err := s.Server.SetLive(s.live); err != nil {
		s.T.Fatal(err)
	}
}

func (s *shop) setSeller(org string, seller bool) {
	s.T.Helper()
	if _, err := s.Server.Operator.SetSeller(s.T.Context(), operator.Operator{}, org, seller, ""); err != nil {
		s.T.Fatal(err)
	}
}

// wantIdentity checks the owner, the scopes and the metadata that the application gets.
func (s *shop) wantIdentity(credential string, want ...string) {
	s.T.Helper()
	h := s.Send("GET", "/app", credential, nil).Header
	if got := []string{h.Get("Got-X-Auth-Owner"), h.Get("Got-X-Auth-Scopes"), h.Get("Got-X-Auth-Metadata")}; !slices.Equal(got, want) {
		s.T.Errorf("the application gets %q, want %q", got, want)
	}
}

func decodeJSON(t *testing.T, text string, into any) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), into); err != nil {
		t.Fatal(err)
	}
}

func wantText(t *testing.T, got any, parts ...string) {
	t.Helper()
	rest := fmt.Sprint(got)
	for _, part := range parts {
		var found bool
		if _, rest, found = strings.Cut(rest, part); !found {
			t.Errorf("got %v, want in this order: %q", got, parts)
			return
		}
	}
}

// Cached keys, sessions and tokens follow the list and the seller. The seller's own stay as they are.
func TestSelfService_IsJudgedAtEachCheck(t *testing.T) {
	t.Parallel()
	s := openShop(t, nil, nil)
	p := s.Register()
	key := s.KeyWith(p.Token, p.Org, apitest.Object{"owner": "acme", "metadata": apitest.Object{"tier": "staff"}})
	staff, _ := s.SpeaksFor(s.LoginFor(s.staff, s.seller), s.seller)
	credentials := []string{p.Token, apitest.SecretOf(key), s.KeyToken(key, "")}
	check := func(when string, admin, notes int) {
		t.Helper()
		for _, credential := range credentials {
			s.WantEveryWay(when, s.EveryWay("DELETE", "/admin", "Authorization", "Bearer "+credential), admin, "")
			s.WantEveryWay(when, s.EveryWay("GET", "/notes", "Authorization", "Bearer "+credential), notes, "")
			s.WantEveryWay(when, s.EveryWay("GET", "/app", "Authorization", "Bearer "+credential), 200, "")
			s.Want(s.Send("GET", apitest.KeyListPath, credential, nil), 200, "")
		}
		s.Want(s.Send("DELETE", "/admin", staff, nil), 200, "")
		s.wantIdentity(s.acme, "acme", "admin:write", "tier=staff")
		s.wantIdentity(staff, "", "", "")
	}
	check("no list", 200, 200)
	s.setList(&[]string{})
	check("an empty list", 403, 403)
	s.setList(&[]string{"notes:*"})
	check("notes listed", 403, 200)
	s.wantIdentity(credentials[1], p.Org, "notes:*", "")
	s.wantIdentity(p.Token, p.Org, "", "")
	s.setSeller(p.Org, true)
	check("a seller", 200, 200)
	s.wantIdentity(credentials[1], "acme", "*", "tier=staff")
	s.setSeller(p.Org, false)
	check("a former seller", 403, 200)
	s.setList(nil)
	check("the list removed", 200, 200)
}

func TestSelfService_OpenStreamsEnd(t *testing.T) {
	t.Parallel()
	for _, cause := range []string{"list", "seller"} {
		t.Run(cause, func(t *testing.T) {
			t.Parallel()
			s := openShop(t, &[]string{"notes:*"}, nil)
			p, path := s.Register(), "/notes"
			if cause == "seller" {
				s.setSeller(p.Org, true)
				path = "/admin"
			}
			ctx, cancel := context.WithTimeout(t.Context(), 2*apitest.Timeout)
			defer cancel()
			header := func(credential string) http.Header { return http.Header{"Authorization": {"Bearer " + credential}} }
			dial := func(credential string) *websocket.Conn {
				conn, _, err := websocket.Dial(ctx, "ws://"+s.Addr+path, &websocket.DialOptions{HTTPHeader: header(credential)})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { conn.CloseNow() })
				return conn
			}
			sellers := dial(s.backend)
			var sockets []*websocket.Conn
			var bodies []io.Reader
			for _, credential := range []string{p.Token, apitest.SecretOf(s.KeyWith(p.Token, p.Org, nil))} {
				sockets = append(sockets, dial(credential))
				for _, kind := range []string{"text/event-stream", "text/plain"} {
					req, _ := http.NewRequestWithContext(ctx, "GET", "http://"+s.Addr+path+"?endless="+kind, nil)
					req.Header = header(credential)
					resp, err := http.DefaultClient.Do(req)
					if err != nil || resp.StatusCode != 200 {
						t.Fatal(resp, err)
					}
					defer resp.Body.Close()
					bodies = append(bodies, resp.Body)
				}
			}
			if cause == "seller" {
				s.setSeller(p.Org, false)
			} else {
				s.setList(&[]string{})
			}
			for _, conn := range sockets {
				apitest.WantEnd(t, conn, "the scope is gone")
			}
			for i, body := range bodies {
				if io.Copy(io.Discard, body); ctx.Err() != nil {
					t.Fatalf("response %d does not end", i)
				}
			}
			if err := apitest.Echo(t, sellers, "still open"); err != nil {
				t.Errorf("the seller's connection: %v", err)
			}
		})
	}
}

func TestSelfService_UnlistedScopesAreNotGiven(t *testing.T) {
	t.Parallel()
	s := openShop(t, nil, nil)
	p := s.Register()
	old := s.CreateKey(p.Token, p.Org, "admin:write", "tokens:*")
	s.setList(&[]string{"notes:read"})
	for scope, want := range map[string]int{"*": 201, "notes:read": 201, "api-keys:manage": 201, "balances:read": 201, "notes:*": 422, "admin:write": 422} {
		s.Want(s.PostKey(p.Token, p.Org, apitest.Object{"scopes": []string{scope}}), want, "")
		if _, err := s.operatorKey(p.Org, `"scopes":["`+scope+`"]`); (err == nil) != (want == 201) {
			t.Errorf("an operator gives %s: %v", scope, err)
		}
	}
	_, err := s.operatorKey(p.Org, `"scopes":["admin:write"]`)
	wantText(t, problemOf(err).Errors, "admin:write", "organization default", "member of default", "scopes.self_service", "every account")

	// A key keeps what it has, so that its other fields can still be edited.
	kept := s.PatchKey(p.Token, old, apitest.Object{"scopes": []string{"admin:write", "notes:read"}})
	apitest.WantFields(t, kept, apitest.Object{"effective_scopes": []any{"notes:read"}, "effective_owner": p.Org})
	wantText(t, s.Send("PATCH", apitest.PathOf(old), p.Token, apitest.Object{"scopes": []string{"admin:*"}}).Body, "invalid_input", `can grant only notes:read"`)
	update := organization.UpdateKeyRequest{Scopes: []byte(`["admin:*"]`)}
	if _, err := s.Server.Operator.UpdateKeyIf(t.Context(), operator.Operator{}, old["id"].(string), "", update, ""); err == nil {
		t.Error("an operator could add an unlisted scope")
	}
	s.Want(s.Form("/oauth2/token", apitest.SecretOf(old), apitest.ClientGrant+"&scope=admin:write"), 400, "")
}

func TestSelfService_KeysTokenKeepsSluicesOwnAPI(t *testing.T) {
	t.Parallel()
	s := openShop(t, &[]string{"notes:read"}, nil)
	p := s.Register()
	key := s.KeyWith(p.Token, p.Org, nil)
	for asked, want := range map[string]struct {
		scope   string
		manages int
	}{"": {"notes:read", 200}, "notes:read": {"notes:read", 403}, "api-keys:manage": {"api-keys:manage", 200}} {
		got := s.Form("/oauth2/token", apitest.SecretOf(key), apitest.ClientGrant+"&scope="+asked).Object(t)
		apitest.WantFields(t, got, apitest.Object{"scope": want.scope})
		s.Want(s.Send("GET", apitest.KeyListPath, got["access_token"].(string), nil), want.manages, "")
	}
}

func TestSelfService_IntrospectionJudgesTheTokensOrganization(t *testing.T) {
	t.Parallel()
	s := openShop(t, nil, nil)
	chosen, refresh := s.SpeaksFor(s.LoginFor(s.staff, s.seller), s.seller)
	ask := func(token string) apitest.Object { return s.Introspect(s.backend, token).Object(t) }
	apitest.WantFields(t, ask(s.staff.Token), apitest.Object{"active": true, "organization_id": s.seller, "scope": "*"})
	s.setList(&[]string{"notes:*"})
	apitest.WantFields(t, ask(s.staff.Token), apitest.Object{"active": false})
	apitest.WantFields(t, ask(s.staff.Refresh), apitest.Object{"active": false})
	apitest.WantFields(t, ask(chosen), apitest.Object{"active": true, "organization_id": s.seller, "scope": "*"})
	apitest.WantFields(t, ask(refresh), apitest.Object{"active": true})

	// The stored owner still bounds what a key may ask about.
	p := s.Register()
	key := func(owner string) string {
		return apitest.SecretOf(s.KeyWith(p.Token, p.Org, apitest.Object{"owner": owner}))
	}
	apitest.WantFields(t, s.Introspect(key("a"), key("a")).Object(t), apitest.Object{"active": true, "owner": p.Org, "scope": "notes:*"})
	apitest.WantFields(t, s.Introspect(key(p.Org), key("a")).Object(t), apitest.Object{"active": false})
}

func TestSelfService_ExplainsItself(t *testing.T) {
	t.Parallel()
	s := openShop(t, &[]string{"notes:*"}, nil)
	p := s.Register()
	key := s.KeyWith(p.Token, p.Org, apitest.Object{"owner": "acme"})
	wantText(t, s.Send("GET", "/admin", s.staff.Token, nil).Body, "members and keys of a seller", "sign in to that organization", "scopes.self_service")
	s.Want(s.Send("GET", "/admin", apitest.SecretOf(key), nil), 403, "insufficient_scope")
	team := s.Team(p)
	inTeam, _ := s.signIn(p, team)
	if got := s.Send("GET", "/admin", inTeam, nil).Body; !strings.Contains(got, "scopes.self_service") || strings.Contains(got, "sign in to") {
		t.Errorf("a session that has chosen its organization: got %s, want the cause without the advice to sign in", got)
	}

	for _, credential := range []string{p.Token, apitest.SecretOf(key)} {
		report, err := s.Server.Edge.CheckCredential(credential)
		if err != nil || !report.SelfService || report.Owner != p.Org || !slices.Equal(report.Scopes, []string{"notes:*"}) {
			t.Errorf("token check: got %+v, %v", report, err)
		}
		wantText(t, report.Rules, "admin [*] false", "scopes.self_service")
	}
	for _, q := range []explain.Question{{Subject: key["id"].(string)}, {Subject: p.Org, Kind: "owner"}} {
		why, err := s.Server.Explain.ForOperator(t.Context(), q, p.Org)
		if err != nil {
			t.Fatal(err)
		}
		wantText(t, apitest.Encode(why), "owner that counts is "+p.Org, "notes:*", `scopes.self_service = [\"notes:*\"]`)
	}
}

// All keys and sessions spend one quota and one balance, even with more policies than may count a request of one layer.
func TestSelfService_OneCustomer(t *testing.T) {
	t.Parallel()
	s := openShop(t, &[]string{}, func(c *authapi.Config) {
		apitest.UseLog(t, c)
		monthly, credits := apitest.PolicyBy("monthly", apitest.Monthly(2), policy.ByOwner), apitest.Balance("credits", policy.ByOwner)
		monthly.Routes, monthly.PlanLimits, credits.Routes = []string{"app"}, map[string]int64{"pro": 8}, []string{"app"}
		c.Limit.Policies = []policy.Policy{monthly, credits}
		for i := range 5 {
			for _, by := range []policy.Dimension{policy.ByUser, policy.ByOwner} {
				c.Limit.Policies = append(c.Limit.Policies, apitest.PolicyBy(fmt.Sprint(by, i), apitest.Rule(1000), by))
			}
		}
	})
	p := s.Register()
	if _, err := s.Server.Operator.SetPlan(t.Context(), operator.Operator{}, p.Org, "pro"); err != nil {
		t.Fatal(err)
	}
	balance := quota.BalanceName{Organization: p.Org, Policy: "credits", By: quota.ByOwner, Subject: p.Org}
	s.Grant(balance, 100)
	credentials := []string{p.Token}
	for _, owner := range []any{nil, "a", "b"} {
		credentials = append(credentials, apitest.SecretOf(s.KeyWith(p.Token, p.Org, apitest.Object{"owner": owner})))
	}
	for _, want := range []int{200, 200, 429} {
		for _, credential := range credentials {
			s.Want(s.Send("GET", "/app", credential, nil), want, "")
		}
	}
	for _, key := range credentials[1:] {
		wantText(t, s.Send("GET", "/api/v1/auth/balances", key, nil).Body, `"owner":"`+p.Org)
		wantText(t, s.Send("GET", "/api/v1/auth/usage?by=owner&route=app", key, nil).Body, `"owner":"`+p.Org, `"admitted":2`, `"policy":"monthly"`, `"limit":8,"remaining":0`)
	}
}

func TestSelfService_OwnUsageFollowsTheStoredOwner(t *testing.T) {
	t.Parallel()
	s := openShop(t, nil, func(c *authapi.Config) { apitest.UseLog(t, c) })
	p := s.Register()
	owners := []any{"anna", "anna", "bert", p.Org, nil, nil}
	var keys []apitest.Object
	for _, owner := range owners {
		keys = append(keys, s.KeyWith(p.Token, p.Org, apitest.Object{"owner": owner}))
	}
	for _, list := range []*[]string{nil, {}} { // each key gets rows under its stored owner, and under the organization
		s.setList(list)
		for _, key := range keys {
			s.Want(s.Send("GET", "/app", apitest.SecretOf(key), nil), 200, "")
		}
		s.Want(s.Send("GET", "/app", p.Token, nil), 200, "")
	}
	const path = "/api/v1/auth/usage?by=key,user&route=app"
	for i, key := range keys[:3] {
		secret := apitest.SecretOf(key)
		for _, more := range []string{"", "&format=csv", "&owner=" + p.Org, fmt.Sprint("&owner=", owners[i])} {
			body := s.Send("GET", path+more, secret, nil).Body
			for j, other := range keys {
				if got, want := strings.Contains(body, other["id"].(string)), owners[i] == owners[j]; got != want {
					t.Errorf("with %q, the key %d sees the key %d: %t, want %t", more, i, j, got, want)
				}
			}
			if strings.Contains(body, p.ID) {
				t.Errorf("with %q, the key %d sees the user's rows: %s", more, i, body)
			}
		}
		wantText(t, s.Send("GET", fmt.Sprint(path, "&key=", key["id"]), secret, nil).Body, `"admitted":2`)
		s.Want(s.Send("GET", fmt.Sprint(path, "&key=", keys[4]["id"]), secret, nil), 404, "not_found")
		s.Want(s.Send("GET", path+"&owner=carl", secret, nil), 404, "not_found")
	}
	for i := 3; i < len(keys); i++ { // an owner that is named like the organization gets no more than any other
		body := s.Send("GET", path, apitest.SecretOf(keys[i]), nil).Body
		if strings.Count(body, "key_") != strings.Count(body, keys[i]["id"].(string))+strings.Count(body, `"key_id"`) {
			t.Errorf("the key %d sees other keys: %s", i, body)
		}
		wantText(t, body, `"admitted":2`)
	}
}

func TestSelfService_MeShowsEffectiveScopes(t *testing.T) {
	t.Parallel()
	s := openShop(t, &[]string{"notes:read"}, nil)
	p := s.Register()
	key := apitest.SecretOf(s.KeyWith(p.Token, p.Org, apitest.Object{"scopes": []string{"*"}}))
	for credential, want := range map[string][]string{
		key:       {`"scopes":["*"]`, `"effective_scopes":["notes:read"]`},
		p.Token:   {`"scopes":[]`, `"effective_scopes":["notes:read"]`},
		s.backend: {`"scopes":["*"]`, `"effective_scopes":null`},
	} {
		wantText(t, s.Send("GET", "/api/v1/auth/me", credential, nil).Body, want...)
	}
}

func TestSelfService_Warnings(t *testing.T) {
	t.Parallel()
	s := openShop(t, nil, func(c *authapi.Config) {
		monthly := apitest.PolicyBy("monthly", apitest.Monthly(30), policy.ByOwner)
		monthly.Routes, monthly.Plans = []string{"app"}, []string{"pro"}
		c.Limit.Policies = []policy.Policy{monthly}
	})
	var warnings []string
	ctx, by := operator.WithWarnings(t.Context(), s.Server.Operator, func(w string) { warnings = append(warnings, w) }), operator.Operator{}
	warned := func(_ any, err error) string {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		defer func() { warnings = nil }()
		return strings.Join(warnings, "\n")
	}
	imported := func(line string) string {
		return warned(s.Server.Operator.Importer(operator.Operator{}).Import(ctx, strings.NewReader(line), 1, false))
	}
	p := s.Register()
	s.setList(&[]string{})
	if got := warned(s.Server.Operator.CreateUser(ctx, by, "cust", "cust@example.com", false)) + warned(s.Server.Operator.SetPlan(ctx, by, p.Org, "pro")); got != "" {
		t.Errorf("got %q, want no warning", got)
	}
	wantText(t, warned(s.Server.Operator.AddMember(ctx, by, s.seller, "cust", state.RoleViewer, "")), "the viewer has the scopes of rules at the routes notes, own")
	secret, _ := apitest.NewKey()
	line := apitest.Object{"type": "api_key", "name": "k", "organization_id": p.Org, "sha256": fmt.Sprintf("%x", sha256.Sum256([]byte(secret))), "scopes": []string{"admin:write"}}
	wantText(t, imported(apitest.Encode(line)), "line 1: the key passes no rule with admin:write")
	s.Want(s.Send("GET", "/app", secret, nil), 200, "")
}

func problemOf(err error) *web.Problem {
	p, _ := web.ProblemOf(err)
	return p
}
