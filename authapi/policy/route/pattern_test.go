package route_test

import (
	"net/http"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
	"sluice/authapi/web/header"
)

func TestPattern_NarrowestWins(t *testing.T) {
	routes := []route.Route{{PathPrefix: "/old/{id}"}}
	for _, name := range []string{"/", "=/", "/users", "=/users", "/users/{id}", "=/users/{id}", "/users/me", "/users/{id}/orders", "/{a}/{b}/log"} {
		path, exact := strings.CutPrefix(name, "=")
		routes = append(routes, route.Route{Name: name, PathPrefix: path, Exact: exact, Template: true})
	}
	m, err := route.NewMatcher(routes)
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		"/": "=/", "/a": "/", "/users": "=/users", "/usersx": "/", "/users/7": "=/users/{id}", "/users/7.json": "=/users/{id}",
		"/users/7/x": "/users/{id}", "/users/me": "/users/me", "/users/me/orders": "/users/me", "/users/7/orders/1": "/users/{id}/orders",
		"/users/7/log": "/users/{id}", "/x/y/log": "/{a}/{b}/log", "/x/log": "/", "/old/7": "/", "/old/{id}": "/old/{id}",
	} {
		q := &route.Request{Method: []byte("GET"), Path: []byte(path), Client: new(header.Request), Names: route.SentNames}
		if n := m.Match(q); n.Route == nil || n.Route.Name != want {
			t.Errorf("%s: got %+v, want %s", path, n.Route, want)
		}
	}
	if _, err := route.NewMatcher(append(routes, route.Route{PathPrefix: "/users/{name}", Template: true})); err == nil {
		t.Error("two paths that differ only in a name are accepted")
	}
}

func TestPattern_NoSpellingGetsAroundARule(t *testing.T) {
	t.Parallel()
	s := newShop(t, nil, route.Route{PathPrefix: "/", Rules: anybody},
		route.Route{PathPrefix: "/admin", Exact: true, Rules: guarded},
		route.Route{PathPrefix: "/users/{id}/secrets", Template: true, Exact: true, Rules: guarded},
		route.Route{PathPrefix: "/files", Rules: guarded}, route.Route{PathPrefix: "/files/keys", Rules: guarded},
		route.Route{PathPrefix: "/files/{name}", Template: true, Exact: true, Rules: anybody})
	for _, target := range []string{"/admin/help", "/users/7", "/users/secrets", "/files/a", "/files/Acme%20Inc.", "/files/a%40b.c"} {
		s.want(t, request{method: "GET", target: target}, "200")
	}
	key, long := s.PutKey(nil, "*"), strings.Repeat("a", 600)
	for _, target := range []string{"/admin", "/admin/", "/users/7/secrets", "/users/%C3%A9" + long + "/secrets"} {
		s.want(t, request{method: "GET", target: target, key: key}, "200")
	}
	for _, target := range []string{
		"/admin", "/admin/", "/admin//", "//admin", "/Admin/", "/admin.json", "/admin;a", "/admin%2F", "/admin/.", "/admin/x/..", "/%61dmin",
		"/users/7/secrets", "/users/7/secrets/", "/USERS/7/Secrets.json/", "/users/7%2Fsecrets", "/users/7%252Fsecrets", "/users/a%2Fb/secrets",
		"/users//7/secrets", "/users//secrets", "/users/7/./secrets", "/users/%61" + long + "/secrets", "/users/" + long + "//secrets/",
		"/users/a%5Cb%2Fsecrets", "/users/a%3Fb/secrets;x", "//users/%20/secrets;x", "/users/a%2Fb%252Fsecrets",
		"/files/", "/files/a/", "/files/a/b", "/files/a%2Fb", "/files/a%5Cb", "/files/a%252Fb", "/files/;a", "/files/%20", "/files/%2E",
		"/files/KEYS", "/files/keys.json", "/files/%6Beys",
	} {
		for way, got := range s.ways(t, request{method: "GET", target: target}) {
			if got == "200" {
				t.Errorf("%.40s passes without a key: %s", target, way)
			}
		}
	}
}

func TestPattern_StripPrefix(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Location", "http://"+r.Host+r.URL.Path+"/next")
	}, func(_ *authapi.Config, r *route.Route) {
		r.PathPrefix, r.Template, r.StripPrefix, r.Rules = "/shops/{shop}", true, true, anybody
	})
	if got := (&shop{API: e}).plain(t, "/shops/acme/cart", "a").Header.Get("Location"); got != "/shops/acme/cart/next" {
		t.Errorf("got the location %q", got)
	}
}
