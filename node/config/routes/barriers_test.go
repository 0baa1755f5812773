package routes_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/golang-jwt/jwt/v5"

	"sluice/authapi/apitest"
	"sluice/node/config"
	"sluice/raftfsm/state"
)

func TestBarriers_RefuseOnlyWhatTheFindingLetsIn(t *testing.T) {
	t.Parallel()
	w := newWays(t)
	keys := map[string]string{}
	for _, scope := range []string{"", "admin:write"} {
		keys[scope] = w.PutKey(func(k *state.APIKey) { k.OrganizationID = "org_seller" }, strings.Fields(scope)...)
	}
	// A request is a host and a path, after a method unless that is GET.
	for name, tt := range map[string]struct {
		routes        []string
		more          string
		closed, open  []string // to a key without scopes
		cure          string
		closedToStaff bool
	}{
		"a route below, and those that it stands for": {
			routes: []string{app + plain, admin + staff, export + plain, `name = "deep", path = "/admin/export/deep"` + toApp + plain, `path = "/admin/export/child", parent = "export"`},
			closed: []string{"a/admin/export", "a/admin/export/deep/x", "a/admin/export/child"}, open: []string{"a/other"},
			cure: `bypasses = [\"admin\"]`,
		},
		"another host has only some of the paths, in any spelling": {
			routes: []string{app + onA + plain, admin + onB + staff, `name = "help", path = "/admin/help"` + onB + toApp + public},
			closed: []string{"a.example/admin", "a.example/ADMIN/x", "a.example/%61dmin", "a.example//admin", "a.example/admin.json", "a.example/index.php/admin"},
			open:   []string{"a.example/", "a.example/administrator", "a.example/admin/help/x"},
			cure:   `bypasses = [\"admin\"]`,
		},
		"a stripped prefix": {
			routes: []string{admin + staff, `name = "v1", path = "/v1", strip_prefix = true` + toApp + plain},
			closed: []string{"a/v1/admin", "a/v1/index.php/admin"}, open: []string{"a/v1/orders"}, cure: `bypasses = [\"admin\"]`,
		},
		"only the guarded method, also as an override": {
			routes: []string{admin + `, rules = [{ methods = ["DELETE"], scopes = ["admin:write"] }, { methods = ["*"] }]`, export + plain},
			closed: []string{"DELETE a/admin/export", "POST a/admin/export?_method=DELETE"}, open: []string{"a/admin/export", "PURGE a/admin/export"},
			cure: `bypasses = [\"admin\"]`,
		},
		"a misspelled method": {
			routes: []string{admin + `, rules = [{ methods = ["DELTE", "GTE"], scopes = ["admin:write"] }, { methods = ["*"] }]`},
			closed: []string{"DELETE a/admin", "a/admin"}, open: []string{"POST a/admin"}, cure: "correct that spelling",
		},
		"networks": {
			routes: []string{admin + office + plain, export + plain}, closed: []string{"a/admin/export"}, cure: `bypasses = [\"admin\"]`, closedToStaff: true,
		},
		"a payment": {
			routes: []string{admin + plain, export + plain}, more: monthly("sold", "methods = ['POST']\nroutes = ['admin']"),
			closed: []string{"POST a/admin/export"}, open: []string{"a/admin/export"}, cure: "make sold charge export too", closedToStaff: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			w.T = t
			live := w.store(strings.ReplaceAll(routeList(tt.routes...), "http://app", w.upstreams[0]) + tt.more)
			if live.Config.Refuse(config.Check(config.Inputs{Live: live})) == nil {
				t.Error("an apply would accept these settings")
			}
			send := func(request, scope string) apitest.Answer {
				method, target, found := strings.Cut(request, " ")
				if !found {
					method, target = "GET", request
				}
				host, path, _ := strings.Cut(target, "/")
				return w.Do(method, "/"+path, "", "Host", host, "X-API-Key", keys[scope], "X-Forwarded-For", "198.51.100.1")
			}
			for _, request := range tt.closed {
				if a := send(request, ""); a.Status != 403 || !strings.Contains(a.Body, tt.cure) {
					t.Errorf("%s: got %d %s, want 403 with %s", request, a.Status, a.Body, tt.cure)
				}
				if a := send(request, "admin:write"); (a.Status == 403) != tt.closedToStaff {
					t.Errorf("%s with the scope: got %d %s", request, a.Status, a.Body)
				}
			}
			for _, request := range tt.open {
				if a := send(request, ""); a.Status != 200 {
					t.Errorf("%s: got %d %s, want 200", request, a.Status, a.Body)
				}
			}
		})
	}
}

func TestBarriers_RefuseOnlyDoubtfulTokens(t *testing.T) {
	t.Parallel()
	const realm = "https://id.example/realms/shop"
	w := newWays(t)
	requiring := func(tables string) string { return `, rules = [{ methods = ["*"], require = [` + tables + `] }]` }
	for name, tt := range map[string]struct {
		issuer, entry, rules string
		doubtful, sure       jwt.MapClaims // sure is nil if no token can pass
		cure                 string
		withoutRoute         bool // the doubtful token passes a check without a route
	}{
		"Keycloak's account": {
			issuer: realm, entry: "audience = ['account', 'api']\nroutes = ['*']", rules: plain, cure: "its own audience",
			doubtful: jwt.MapClaims{"aud": "account"}, sure: jwt.MapClaims{"aud": []string{"account", "api"}},
		},
		"an MCP audience at the API": {
			issuer: realm, entry: "audience = ['api', 'mcp']\nroutes = { api = ['*'] }", rules: plain, cure: "the issuer's routes",
			doubtful: jwt.MapClaims{"aud": "mcp"}, sure: jwt.MapClaims{}, withoutRoute: true,
		},
		"an editable claim in the entry": {
			issuer: realm, entry: "audience = 'api'\nclaims.plan = 'user_metadata.plan'", rules: plain, cure: "app_metadata", doubtful: jwt.MapClaims{},
		},
		"an editable claim in a rule": {
			issuer: realm, entry: "audience = 'api'", cure: "app_metadata", withoutRoute: true,
			rules:    requiring(fmt.Sprintf("{ iss = %q, 'user_metadata.role' = 'admin' }, { iss = %[1]q, role = 'admin' }", realm)),
			doubtful: jwt.MapClaims{"user_metadata": apitest.Object{"role": "admin"}}, sure: jwt.MapClaims{"role": "admin"},
		},
		"a table that names no account": {
			issuer: gitHubIssuer, entry: "audience = 'api'", cure: "the issuer's require",
			rules:    requiring(fmt.Sprintf("{ iss = %q, ref = 'main' }, { iss = %[1]q, repository_id = '74' }", gitHubIssuer)),
			doubtful: jwt.MapClaims{"ref": "main"}, sure: jwt.MapClaims{"repository_id": "74"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			w.T = t
			live := w.store(routeList(`name = "app", path = "/"`+tt.rules) + fmt.Sprintf("[[auth.issuers]]\nissuer = %q\n%s\n%s", tt.issuer, tt.entry, w.jwks()))
			if live.Config.Refuse(config.Check(config.Inputs{Live: live})) == nil {
				t.Error("an apply would accept these settings")
			}
			doubtful := w.token(tt.issuer, tt.doubtful)
			if a := w.Described("GET", "/x", "Authorization", "Bearer "+doubtful); a.Status != 403 || !strings.Contains(a.Body, tt.cure) {
				t.Errorf("got %d %s, want 403 with %q", a.Status, a.Body, tt.cure)
			}
			if tt.sure != nil {
				w.Want(w.Described("GET", "/x", "Authorization", "Bearer "+w.token(tt.issuer, tt.sure)), 200, "")
			}
			if got := w.VerifyKey(w.service, apitest.Object{"credential": doubtful})["valid"]; got != tt.withoutRoute {
				t.Errorf("valid without a route: got %v, want %v", got, tt.withoutRoute)
			}
			if got := w.Introspect(w.service, doubtful).Object(t)["active"]; got != tt.withoutRoute {
				t.Errorf("active: got %v, want %v", got, tt.withoutRoute)
			}
		})
	}
}

// A check without a site stands for every host, so a client must not get past a barrier by naming a host that has none.
func TestBarriers_MakeHostsUnequal(t *testing.T) {
	t.Parallel()
	w := newWays(t)
	w.store(routeList(
		`name = "a", path = "/admin"`+onA+staff, `name = "a-export", path = "/admin/export"`+onA+plain,
		`name = "b", path = "/admin"`+onB+staff, `name = "b-export", path = "/admin/export", bypasses = ["b"]`+onB+plain,
	))
	key := w.PutKey(func(k *state.APIKey) { k.OrganizationID = "org_seller" })
	for site, want := range map[string]int{"*": 403, "a.example": 403, "b.example": 200} {
		got := w.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", key, "X-Forwarded-For", "198.51.100.1",
			"X-Forwarded-Method", "GET", "X-Forwarded-Uri", "/admin/export", "X-Forwarded-Host", "b.example", "X-Forwarded-Site", site)
		if got.Status != want {
			t.Errorf("the site %s: got %d %s, want %d", site, got.Status, got.Body, want)
		}
	}
}
