package routes_test

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/config/routes"
	"sluice/node/secret"
	"sluice/raftfsm/state"
)

const family = `
[[routes]]
name = "deep"
path = "/admin/export/deep"
parent = "export"
upstream = "http://c"
credentials = []

[[routes]]
name = "admin"
path = "/admin"
host = "a.example"
upstreams = ["http://a", "http://b"]
strip_prefix = true
retries = 0
websocket = true
credentials = ["x-api-key"]
cors = { origins = ["https://a.example"], credentials = true }
anonymous_limit = { limit = 5 }
bypasses = ["deep"]
rules = [{ methods = ["GET"], cost = 0 }, { methods = ["*"], scopes = ["admin:write"] }]

[[routes]]
name = "export"
path = "/admin/export"
parent = "admin"
timeout = "5m"
websocket = false
cors.origins = ["https://b.example"]
`

func TestParent_TakesWhatIsOmitted(t *testing.T) {
	t.Parallel()
	live := applied(t, plainNode(t), family)
	list := routes.API(live.Config.Routes)
	export := list[1]
	export.Name, export.PathPrefix, export.Parent, export.Bypasses = "export", "/admin/export", "admin", nil
	export.Inherited = route.Inherited{Rules: true, AnonymousLimit: true, StripPrefix: true}
	export.Timeout, export.IdleTimeout, export.WebSocket = 5*time.Minute, 5*time.Minute, false
	export.CORS = &route.RouteCORS{CORSConfig: export.CORS.CORSConfig, Headers: []string{}, Expose: []string{}}
	export.CORS.Origins = []string{"https://b.example"}
	deep := export
	deep.Name, deep.PathPrefix, deep.Parent = "deep", "/admin/export/deep", "export"
	deep.Upstream, deep.Upstreams, deep.Credentials = "http://c", []string{}, []string{}
	if diff := cmp.Diff([]route.Route{deep, list[1], export}, list); diff != "" {
		t.Errorf("the routes differ (-want +got):\n%s", diff)
	}
	if live.Level() != state.Floor {
		t.Errorf("got level %d, want the floor", live.Level())
	}
}

func TestParent_InheritedCountsAsWritten(t *testing.T) {
	t.Parallel()
	var cfg struct {
		Routes []routes.Entry `toml:"routes"`
	}
	document, text, _ := tomlfile.Parse("file", []byte(family))
	origins := tomlfile.NewOrigins("file")
	origins.Add("file", tomlfile.Locate(text))
	tomlfile.NewSetter(&cfg, origins, false).SetDocument(document)
	routes.Inherit(cfg.Routes, origins)
	for key, want := range map[string]bool{"retries": true, "rules[0].cost": true, "timeout": true, "rules[1].cost": false, "include_usage": false, "bypasses": false} {
		if key = "routes[0]." + key; origins.Named(key) != want || origins.Omitted(key) == want {
			t.Errorf("%s counts as written: %v, want %v", key, !want, want)
		}
	}
}

func TestParent_ShownSettingsMeanTheSame(t *testing.T) {
	t.Parallel()
	path := write(t, minimal+family)
	variables := []string{"SLUICE_SECRETS__CLUSTER_FILE=" + write(t, secret.New()), "SLUICE_SECRETS__KEY_FILE=" + write(t, secret.New())}
	cfg, err := config.Load(path, variables)
	if err != nil {
		t.Fatal(err)
	}
	document := applied(t, cfg, "").Document("")
	for _, line := range []string{"rules =", "strip_prefix =", "host =", "retries =", "upstreams =", "anonymous_limit =", "timeout ="} {
		if n := strings.Count(document, "\n"+line); n != 1 {
			t.Errorf("settings show has %q %d times, want once:\n%s", line, n, document)
		}
	}
	again := applied(t, cfg, document)
	if changes := cfg.LiveChanges(&again.Config); len(changes) > 0 {
		t.Errorf("applying the shown settings changes %v:\n%s", changes, document)
	}

	var shown bytes.Buffer
	if err := cfg.Show(&shown); err != nil {
		t.Fatal(err)
	}
	read, err := config.Load(write(t, shown.String()), nil)
	cfg.Routes = routes.WithPlaces(cfg.Routes)
	if err != nil || !read.Equal(cfg) {
		t.Errorf("config show gives %v, and changes %v:\n%s", err, cfg.Differences(read), &shown)
	}

	written := applied(t, cfg, family+"strip_prefix = true\n")
	if changes := cfg.LiveChanges(&written.Config); len(changes) != 1 || !strings.Contains(changes[0].Key, "export.strip_prefix") {
		t.Errorf("writing the inherited strip_prefix gives the changes %v, want that one", changes)
	}
}

func TestParent_Problems(t *testing.T) {
	t.Parallel()
	node := plainNode(t)
	const top, tenant = `path = "/admin", exact = true`, `name = "admin", path = "/t/{id}"` + plain
	for text, want := range map[string]string{
		routeList(export + ofAdmin):                                                        `routes[0].parent: "admin" is not the name of a route`,
		routeList(admin + ofAdmin):                                                         "cannot be its own parent",
		routeList(admin+plain, top+plain, export+ofAdmin):                                  `routes[2].parent: 2 routes are named "admin"`,
		routeList(admin+plain, top+ofAdmin):                                                "",
		routeList(admin+plain, `name = "b", path = "/admin"`+onA+ofAdmin):                  "/admin is not narrower than the path of admin",
		routeList(admin+plain, `path = "/administrator"`+ofAdmin):                          "is not narrower",
		routeList(admin+plain+", exact = true", export+ofAdmin):                            "is not narrower",
		routeList(admin+plain+`, parent = "export"`, export+plain+ofAdmin):                 "routes[0].parent: /admin is not narrower",
		routeList(tenant, `path = "/t/acme"`+ofAdmin):                                      "",
		routeList(tenant, `path = "/{x}/a/b"`+ofAdmin):                                     "is not narrower",
		routeList(tenant, `path = "/t/{tenant}/users/{id}"`+ofAdmin):                       "{id} is another segment in the parent's path",
		routeList(admin+plain, `path = "/admin/a"`+ofAdmin, `path = "/admin/a"`+onA+plain): `another route is named "admin/a" too`,
		routeList(app + plain + `, bypasses = ["admni"]`):                                  "routes[0].bypasses[0]: want one of app",
	} {
		_, err := node.WithSettings("settings.toml", text)
		if got := fmt.Sprint(err); (err == nil) != (want == "") || !strings.Contains(got, want) || strings.Contains(got, "\n") {
			t.Errorf("%s: got %v, want only %q", text, err, want)
		}
	}
}

func TestParent_IssuersRoutes(t *testing.T) {
	t.Parallel()
	const issuer = "auth.issuers = [{ issuer = 'https://staff.example', audience = 'api', routes = ['admin'] }]\n"
	set, err := applied(t, plainNode(t), issuer+routeList(app+plain, admin+plain, export+ofAdmin, `path = "/admin/export/a", parent = "export"`,
		`name = "own", path = "/admin/own"`+ofAdmin+plain, `path = "/admin/own/a", parent = "own"`)).Config.Compile()
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, r := range set.Routes() {
		if set.Audiences()[0].ValidAt(r) {
			got = append(got, r.Path)
		}
	}
	if diff := cmp.Diff([]string{"/admin/export/a", "/admin/export", "/admin"}, got); diff != "" {
		t.Errorf("the issuer's tokens are valid at other routes (-want +got):\n%s", diff)
	}
}

// shop is a gateway with a customer's key, in front of an application that repeats the path.
type shop struct {
	*apitest.Metered
	key string
}

func startShop(t *testing.T, text string) *shop {
	application := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Location", "http://"+r.Host+"/next")
		w.Header().Set("X-Path", r.RequestURI)
	}))
	t.Cleanup(application.Close)
	live, err := applied(t, plainNode(t), strings.ReplaceAll(text, "http://app", application.URL)).Config.APILive()
	if err != nil {
		t.Fatal(err)
	}
	s := &shop{Metered: apitest.StartMetered(t, func(c *authapi.Config) {
		c.Limit, c.Routes, c.ScopeResources = live.Limit, live.Routes, live.ScopeResources
	})}
	s.key = s.PutKey(func(k *state.APIKey) { k.OrganizationID = s.Ada.Org })
	return s
}

// outcome returns all that a request shows: its status, what is left of each limit, and the paths in both directions.
func (s *shop) outcome(method, path string, headers ...string) string {
	a := s.Do(method, path, "", headers...)
	left := ""
	if a.Header.Get("RateLimit") != "" {
		left = apitest.Left(s.T, a)
	}
	return strings.Join(strings.Fields(fmt.Sprint(a.Status, " ", left, " ", a.Header.Get("X-Path"), " ", a.Header.Get("Location"))), " ")
}

const tenants = `name = "tenants", path = "/t/{tenant}", strip_prefix = true, anonymous_limit = { limit = 700 }, forward_preflights = true` + toApp +
	`, rules = [{ methods = ["GET"], anonymous = true }, { methods = ["POST"], cost = 2 }, { methods = ["PUT"], scopes = ["t:write"] }]`

const tenantPolicies = `
limits.api_key.limit = 500
[[limits.policies]]
name = "tenant"
by = ["path:tenant"]
routes = ["tenants"]
limit = 400
window = "1m"
[[limits.policies]]
name = "each"
by = ["key", "route"]
limit = 900
window = "1m"
[[limits.policies]]
name = "paid"
by = ["key", "route"]
routes = ["tenants"]
limit = 61
window = "month"
`

func TestParent_BareChildChangesNothing(t *testing.T) {
	t.Parallel()
	run := func(t *testing.T, children ...string) (outcomes []string, byRoute string) {
		entries := slices.Concat([]string{`name = "app", path = "/"` + toOther + plain, tenants}, children)
		text := strings.ReplaceAll(routeList(entries...), "http://other", "http://app/next")
		s := startShop(t, text+tenantPolicies+"prices = [{ routes = ['tenants'], cost = 3 }]")
		for _, path := range []string{
			"/", "/docs", "/docs.json", "/Docs/a", "/index.php/docs", "/t/acme", "/t/acme/", "/t/acme/export", "/t/beta/export/a", "/t/acme/export.json",
			"/t/Acme/Export", "/t/acme/export;a", "/t/beta", "/t/acme/a", "/t/%61cme/export", "/t/acme/export/a",
		} {
			for _, method := range []string{"GET", "POST", "PUT", "DELETE"} {
				outcomes = append(outcomes, fmt.Sprint(method, path, ": ", s.outcome(method, path, "X-API-Key", s.key), ", ", s.outcome(method, path)))
			}
			outcomes = append(outcomes, "preflight "+path+": "+s.outcome("OPTIONS", path, "Origin", "https://a.example", "Access-Control-Request-Method", "GET"))
		}
		return append(outcomes, fmt.Sprint(invoice(s))), s.Get("?by=route").Body
	}
	want, _ := run(t)
	if all := strings.Join(want, "\n"); !strings.Contains(all, "429") || !strings.Contains(all, "paid=1 ") {
		t.Fatalf("the requests do not use the quota up:\n%s", all)
	}
	for name, children := range map[string][]string{
		"below the root":    {`name = "child", path = "/docs", parent = "app"`},
		"below a pattern":   {`name = "child", path = "/t/{tenant}/export", parent = "tenants"`},
		"another name":      {`name = "child", path = "/t/{id}/export", parent = "tenants"`},
		"a literal segment": {`name = "child", path = "/t/acme", parent = "tenants"`},
		"exact":             {`name = "child", path = "/t/{tenant}", exact = true, parent = "tenants"`},
		"two generations":   {`name = "acme", path = "/t/acme", parent = "tenants"`, `name = "child", path = "/t/acme/export", parent = "acme"`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got, byRoute := run(t, children...)
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("the child changes the outcomes (-without +with):\n%s", diff)
			}
			if !strings.Contains(byRoute, `"route":"child"`) {
				t.Errorf("no row of usage names the child: %s", byRoute)
			}
		})
	}
}

// invoice returns the customer's totals: of all requests, and of the quota.
func invoice(s *shop) (totals [][4]uint64) {
	for _, query := range []string{"?by=key", "?by=key&policy=paid"} {
		for _, row := range s.Report(query).Data {
			if row.Key != "" {
				totals = append(totals, [4]uint64{row.Admitted, row.Refused, row.Failed, row.Units})
			}
		}
	}
	return totals
}

func TestParent_WhatNamesTheChildComesFirst(t *testing.T) {
	t.Parallel()
	policies := strings.Replace(tenantPolicies, "limit = 900", "limit = 900\nroutes = ['tenants', 'export']", 1)
	s := startShop(t, routeList(tenants, `name = "export", path = "/t/{tenant}/export", parent = "tenants"`,
		`name = "deep", path = "/t/{tenant}/export/deep", parent = "export"`,
		`name = "own", path = "/t/{tenant}/own", parent = "tenants", strip_prefix = true, anonymous_limit = { limit = 700 }`)+
		policies+"prices = [{ routes = ['tenants'], cost = 3 }, { routes = ['export'], cost = 10 }]")
	for _, step := range []struct{ path, key, want string }{
		{"/t/a/x", s.key, "200 api_key=499 tenant=399 each=899 paid=58 /x /t/a/next"},
		{"/t/a/export", s.key, "200 api_key=498 tenant=398 each=899 paid=48 /export /t/a/next"},
		{"/t/a/export/deep", s.key, "200 api_key=497 tenant=397 each=898 paid=38 /export/deep /t/a/next"},
		{"/t/a/own/x", s.key, "200 api_key=496 tenant=396 each=898 paid=35 /x /t/a/own/next"},
		{"/t/a/export.json", s.key, "400"}, // it could have either price
		{"/t/b/x", "", "200 anonymous=699 tenant=399 /x /t/b/next"},
		{"/t/b/export", "", "200 anonymous=698 tenant=398 /export /t/b/next"},
		{"/t/b/own", "", "200 anonymous=699 tenant=397 / /t/b/own/next"},
	} {
		var headers []string
		if step.key != "" {
			headers = []string{"X-API-Key", step.key}
		}
		if got := s.outcome("GET", step.path, headers...); !strings.HasPrefix(got, step.want) {
			t.Errorf("%s: got %s, want %s", step.path, got, step.want)
		}
	}
}
