package route_test

import (
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
)

// shop is an application behind the gateway and behind the check in all its dialects.
type shop struct {
	*apitest.API
	reached atomic.Int64
	last    atomic.Pointer[http.Request]
}

// newShop has the routes for its upstream, whose URL is filled in.
func newShop(t *testing.T, change func(*authapi.Config), routes ...route.Route) *shop {
	t.Helper()
	s := &shop{}
	up := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		s.reached.Add(1)
		s.last.Store(r.Clone(t.Context()))
	}))
	t.Cleanup(up.Close)
	s.API = apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		c.Limit.Anonymous, c.Limit.APIKey, c.Limit.Documents = apitest.Rule(1e9), apitest.Rule(1e9), apitest.Rule(1e9)
		for _, r := range routes {
			r.Upstream = up.URL
			c.Routes = append(c.Routes, r)
		}
		if change != nil {
			change(c)
		}
	})
	return s
}

// plain sends a GET as it is written, which the API's description may not have.
func (s *shop) plain(t *testing.T, target, host string, headers ...string) apitest.Answer {
	t.Helper()
	a, err := s.Raw("GET " + target + " HTTP/1.1\r\n" + strings.Join(append(headers, "Host: "+host), "\r\n") + "\r\n\r\n")
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// request is one to the shop. Headers are lines with their ends.
type request struct{ method, host, target, headers, key, site string }

// ways sends a request through the gateway and describes it to each dialect. It returns status and code.
func (s *shop) ways(t *testing.T, r request) map[string]string {
	t.Helper()
	if r.host == "" {
		r.host = "shop.example"
	}
	credential := ""
	if r.key != "" {
		credential = "X-API-Key: " + r.key + "\r\n"
	}
	if r.site != "" {
		r.headers += "X-Forwarded-Site: " + r.site + "\r\n"
	}
	send := func(line, host, more string) string {
		a, err := s.Raw(line + " HTTP/1.1\r\nHost: " + host + "\r\nConnection: close\r\n" + credential + r.headers + more + "\r\n")
		if err != nil {
			t.Fatalf("%+v: %v", r, err)
		}
		if a.Status == 200 {
			return "200"
		}
		if !strings.Contains(a.Body, `"title":"`+http.StatusText(a.Status)) {
			t.Errorf("%+v: the title is not that of status %d: %s", r, a.Status, a.Body)
		}
		return strconv.Itoa(a.Status) + " " + a.Problem(t).Code
	}
	got := map[string]string{
		"gateway":   send(r.method+" "+r.target, r.host, ""),
		"forwarded": send("GET /api/v1/auth/verify", "check", "X-Forwarded-Method: "+r.method+"\r\nX-Forwarded-Uri: "+r.target+"\r\nX-Forwarded-Host: "+r.host+"\r\n"),
		"nginx":     send("GET /api/v1/auth/verify/nginx", "check", "X-Original-Method: "+r.method+"\r\nX-Original-Url: https://"+r.host+r.target+"\r\n"),
		"envoy":     send(r.method+" /api/v1/auth/verify/envoy"+r.target, r.host, ""),
	}
	d := &edge.Description{Method: r.method, Host: r.host, Path: r.target, Site: r.site}
	for line := range strings.SplitSeq(strings.TrimSuffix(credential+r.headers, "\r\n"), "\r\n") {
		if name, value, ok := strings.Cut(line, ": "); ok && edge.DescribedHeader(strings.ToLower(name)) {
			d.Headers = append(d.Headers, web.HeaderPair{Name: name, Value: value})
		}
	}
	switch a := s.Server.Edge.CheckDescribed(d); a.Status {
	case 200:
		got["grpc"] = "200"
	default:
		refusal := apitest.Answer{Status: a.Status, Header: http.Header{"Content-Type": {"application/problem+json"}}, Body: string(a.Body)}
		got["grpc"] = strconv.Itoa(a.Status) + " " + refusal.Problem(t).Code
	}
	return got
}

// want sends a request in all ways. The gateway's answer is the first, the checks' the second, which may be left out if they are the same.
func (s *shop) want(t *testing.T, r request, want ...string) {
	t.Helper()
	before := s.reached.Load()
	for way, got := range s.ways(t, r) {
		expect := want[len(want)-1]
		if way == "gateway" {
			expect = want[0]
		}
		if got != expect {
			t.Errorf("%s %s%s %q, %s: %s, want %s", r.method, r.host, r.target, r.headers, way, got, expect)
		}
	}
	if passed := s.reached.Load() > before; passed != (want[0] == "200") {
		t.Errorf("%s %s%s %q reached the application: %v", r.method, r.host, r.target, r.headers, passed)
	}
}

var (
	anybody = []route.RouteRule{{Methods: []string{"*"}, Anonymous: true}}
	guarded = []route.RouteRule{{Methods: []string{"*"}, Scopes: []string{"triggers:write"}}}
)

// readOrWrite is the usual pair of rules.
var readOrWrite = []route.RouteRule{
	{Methods: []string{"POST", "PUT", "PATCH", "DELETE"}, Scopes: []string{"triggers:write"}},
	{Methods: []string{"*"}, Scopes: []string{"triggers:read"}},
}

func TestNeed_Methods(t *testing.T) {
	t.Parallel()
	s := newShop(t, nil, route.Route{PathPrefix: "/orders", Rules: readOrWrite})
	reader, writer := s.PutKey(nil, "triggers:read"), s.PutKey(nil, "triggers:*")
	s.want(t, request{method: "GET", target: "/orders", key: reader}, "200")
	s.want(t, request{method: "POST", target: "/orders", key: reader}, "403 insufficient_scope")
	s.want(t, request{method: "PROPFIND", target: "/orders", key: reader}, "200")
	for _, method := range []string{"post", "Post", "pOST", "POSt", "delete", "get", "POST.", "P'OST"} {
		for _, key := range []string{reader, writer} {
			s.want(t, request{method: method, target: "/orders", key: key}, "400 malformed_request", "403 malformed_request")
		}
	}
	for _, name := range []string{"X-HTTP-Method-Override", "x-http-method", "X-Method-Override", "X_HTTP_Method_Override", "X.HTTP-Method"} {
		for _, value := range []string{"DELETE", "delete", " Delete ", "GET, DELETE"} {
			line := name + ": " + value + "\r\n"
			s.want(t, request{method: "GET", target: "/orders", headers: line, key: reader}, "403 insufficient_scope")
			s.want(t, request{method: "POST", target: "/orders", headers: line, key: writer}, "200")
		}
		s.want(t, request{method: "GET", target: "/orders", headers: name + ": \r\n", key: reader}, "200")
		s.want(t, request{method: "GET", target: "/orders", headers: name + ": DEL ETE\r\n", key: writer}, "400 malformed_request", "403 malformed_request")
	}
	// The other way round: the method that was sent needs the scope, and the one that is named does not.
	s.want(t, request{method: "POST", target: "/orders", headers: "X-HTTP-Method-Override: GET\r\n", key: reader}, "403 insufficient_scope")

	// Symfony reads it out of a POST's query, too.
	public := newShop(t, nil, route.Route{PathPrefix: "/forms", Rules: []route.RouteRule{
		{Methods: []string{"GET", "POST"}, Anonymous: true}, {Methods: []string{"DELETE"}, Scopes: []string{"triggers:write"}},
	}})
	for _, query := range []string{"a=1&%5Fmethod=delete", "_m%65thod=DELETE", "_METHOD=D%45LETE", "a=1;_method=DELETE", ".method=DELETE", "+_method=DELETE"} {
		public.want(t, request{method: "POST", target: "/forms?" + query}, "401 authentication_required")
	}
	public.want(t, request{method: "POST", target: "/forms?payment_method=delete&_method=card"}, "200")
	public.want(t, request{method: "GET", target: "/forms?_method=delete"}, "200")
}

func TestNeed_HeadMeetsBothRules(t *testing.T) {
	t.Parallel()
	get := route.RouteRule{Methods: []string{"GET"}, Scopes: []string{"triggers:read"}}
	head := route.RouteRule{Methods: []string{"HEAD"}, Scopes: []string{"events:read"}}
	s := newShop(t, nil, route.Route{Name: "after", PathPrefix: "/after", Rules: []route.RouteRule{get, head}},
		route.Route{Name: "before", PathPrefix: "/before", Rules: []route.RouteRule{head, get}})
	for scopes, want := range map[string]map[string]int{
		"triggers:read":             {"after": 403, "before": 403},
		"events:read":               {"after": 403, "before": 200},
		"events:read triggers:read": {"after": 200, "before": 200},
	} {
		key := s.PutKey(nil, strings.Fields(scopes)...)
		report, err := s.Server.Edge.CheckCredential(key)
		if err != nil || len(report.Rules) != 4 {
			t.Fatalf("got the report %+v and %v, want four rules", report, err)
		}
		for _, rule := range report.Rules {
			if rule.Methods[0] != "HEAD" {
				continue
			}
			got := s.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", key, "X-Forwarded-Method", "HEAD", "X-Forwarded-Uri", "/"+rule.Route).Status
			if got != want[rule.Route] || rule.Allowed != (got == 200) {
				t.Errorf("%s at %s: got %d and the report %v, want %d", scopes, rule.Route, got, rule.Allowed, want[rule.Route])
			}
		}
	}
}

// TestNeed_NoMethod describes a request without its method.
func TestNeed_NoMethod(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		rules []route.RouteRule
		want  int
	}{
		"rules differ": {readOrWrite, 403},
		"one rule":     {guarded, 200},
		"alike": {[]route.RouteRule{
			{Methods: []string{"GET"}, Scopes: []string{"triggers:read"}}, {Methods: []string{"*"}, Scopes: []string{"triggers:read"}},
		}, 200},
		"not all": {[]route.RouteRule{{Methods: []string{"GET"}, Anonymous: true}}, 403},
	} {
		s := newShop(t, nil, route.Route{PathPrefix: "/orders", Rules: test.rules})
		key := s.PutKey(nil, "*")
		for way, a := range map[string]apitest.Answer{
			"forwarded": s.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", key, "X-Forwarded-Uri", "/orders"),
			"nginx":     s.Do("GET", "/api/v1/auth/verify/nginx", "", "X-API-Key", key, "X-Original-Url", "/orders"),
		} {
			if a.Status != test.want {
				t.Errorf("%s, %s: %d, want %d; %s", name, way, a.Status, test.want, a.Body)
			}
		}
		a := s.Server.Edge.CheckDescribed(&edge.Description{Path: "/orders", Headers: []web.HeaderPair{{Name: "x-api-key", Value: key}}})
		if a.Status != test.want {
			t.Errorf("%s, grpc: %d, want %d; %s", name, a.Status, test.want, a.Body)
		}
	}
}

// TestNeed_OtherReadings has spellings of a guarded path that applications take for it, behind a route for everybody.
func TestNeed_OtherReadings(t *testing.T) {
	t.Parallel()
	s := newShop(t, nil, route.Route{Name: "all", PathPrefix: "/", Rules: anybody},
		route.Route{Name: "admin", PathPrefix: "/admin/caf%C3%A9", Rules: guarded}, route.Route{Name: "keys", PathPrefix: "/keys", Rules: guarded})
	reader, writer := s.PutKey(nil, "triggers:read"), s.PutKey(nil, "triggers:write")
	for _, target := range []string{"/", "/logo.png", "/keysx", "/keyring/x.json", "/a%20b/%E2%82%AC", "/x/keys", "/oidc%2Dgithub", "/group%2Fproject", "/x//y",
		"/a;jsessionid=1", "/100%25", "/caf%E9", "/x/caf%E9.html", "/%7Eann", "/v1.2/x", "/a...b", "/.well-known/x", "/admin/cafe"} {
		s.want(t, request{method: "GET", target: target}, "200")
		if got := s.last.Load().RequestURI; got != target {
			t.Errorf("%s reached the application as %s", target, got)
		}
	}
	for _, target := range []string{"/keys", "/keys/7", "/%6beys", "/%6B%65%79%73/x", "/admin/caf%C3%A9", "/admin/caf%c3%a9/x", "/%61dmin/caf%C3%A9"} {
		s.want(t, request{method: "GET", target: target}, "401 authentication_required")
	}
	for _, target := range []string{"/Keys", "/KEYS/7", "/keYs", "/keys.json", "/Keys.xml", "/keys.json/", "/keys.", "/keys./x", "/keys%20", "/%20keys/x", "//keys", "//keys/x", "/keys%2Fx",
		"/%2Fkeys", "/keys;v=1", "/keys;v=1/x", "/keys%3Bv", "/;x/keys", "/%256Beys", "/%25256beys", "/keys%252F7", "/keys%5Cx", "/%5Ckeys", "/keys%3Fx", "/keys%23",
		"/keys." + strings.Repeat("x", 600), "/keys." + strings.Repeat("x", 600) + "/", "/;" + strings.Repeat("x", 600) + "/keys",
		"/%E2%84%AAeys", "/adm%C4%B1n/caf%C3%A9", "/admin/CAF%C3%89", "/admin//caf%C3%A9", "/admin%2Fcaf%25C3%25A9", "/%c3/keys"} {
		s.want(t, request{method: "GET", target: target}, "401 authentication_required")
		s.want(t, request{method: "GET", target: target, key: reader}, "403 insufficient_scope")
		s.want(t, request{method: "GET", target: target, key: writer}, "200")
	}
	for _, target := range []string{"/x/../keys", "/x/%2e%2e/keys", "/x/.%2E/keys", "/x/..%2fkeys", "/x/..;/keys", "/x/%252e%252e/keys", "/x/..%5ckeys", "/x/..%20/keys", "/./x", "/x/.",
		"/x%00", "/x%0a", "/%zz", "/%u006beys", "/x/%c0%ae%c0%ae/keys", "/x/%e0%80%ae/keys", "/x%25252525252e",
		"/x/" + strings.Repeat("x%2F;/", 200) + "..;/keys"} {
		s.want(t, request{method: "GET", target: target, key: writer}, "400 invalid_path", "403 invalid_path")
	}
}

func TestNeed_FrontController(t *testing.T) {
	t.Parallel()
	s := newShop(t, func(c *authapi.Config) {
		c.Limit.Policies = []policy.Policy{{Name: "shop", By: []policy.Dimension{"path:shop"}, Routes: []string{"shops"}, Rule: apitest.Rule(1)}}
	},
		route.Route{PathPrefix: "/", Rules: anybody}, route.Route{PathPrefix: "/admin/users", Rules: guarded},
		route.Route{PathPrefix: "/blog", Rules: guarded}, route.Route{PathPrefix: "/index.php/blog", Rules: anybody},
		route.Route{Name: "shops", PathPrefix: "/shops/{shop}", Template: true, Rules: anybody})
	customer, staff := s.PutKey(nil), s.PutKey(nil, "triggers:write")
	for _, target := range []string{"/index.php/admin/users", "/INDEX.php/Admin/users.json", "//index.php//admin/users/1", "/index%2Ephp/admin/users",
		"/index.php;a/admin/users", "/index.php%2Fadmin/users", "/index.php;" + strings.Repeat("x", 600) + "/admin/users"} {
		s.want(t, request{method: "GET", target: target, key: customer}, "403 insufficient_scope")
		s.want(t, request{method: "GET", target: target, key: staff}, "200")
	}
	for _, target := range []string{"/index.php", "/index.php/", "/index.php/admin", "/index.phpx/admin/users", "/x/index.php/admin/users", "/index.php/blog"} {
		s.want(t, request{method: "GET", target: target}, "200")
	}
	s.API.Want(s.plain(t, "/shops/a", "a"), 200, "")
	s.API.Want(s.plain(t, "/index.php/shops/b", "a"), 200, "")
	for _, target := range []string{"/index.php/shops/a", "/index.php/shops/%61", "/shops/b"} {
		s.API.Want(s.plain(t, target, "a"), 429, "rate_limit_exceeded")
	}
}

func TestNeed_FrontControllerBehindStrippedPrefix(t *testing.T) {
	t.Parallel()
	s := newShop(t, func(c *authapi.Config) {
		c.Limit.Policies = []policy.Policy{{Name: "stall", By: []policy.Dimension{"path:stall"}, Routes: []string{"stalls"}, Rule: apitest.Rule(1)}}
	},
		route.Route{PathPrefix: "/shop", StripPrefix: true, Rules: anybody}, route.Route{PathPrefix: "/shop/admin", Rules: guarded},
		route.Route{Name: "stalls", PathPrefix: "/shop/stalls/{stall}", Template: true, Rules: anybody},
		route.Route{PathPrefix: "/t/{tenant}", Template: true, StripPrefix: true, Rules: anybody},
		route.Route{PathPrefix: "/t/{tenant}/admin", Template: true, Rules: guarded},
		route.Route{PathPrefix: "/whole", Rules: anybody}, route.Route{PathPrefix: "/whole/admin", Rules: guarded})
	customer, staff := s.PutKey(nil), s.PutKey(nil, "triggers:write")
	for _, prefix := range []string{"/shop", "/%73hop", "/t/acme", "/t/a%2Fb", "/t/index.php"} {
		for _, script := range []string{"/index.php/", "/INDEX.php/", "//index.php//", "/index%2Ephp/", "/index.php%2F", "/index.php;a/"} {
			for _, rest := range []string{"admin", "Admin/users", "admin.json"} {
				target := prefix + script + rest
				if got := s.ways(t, request{method: "GET", target: target, key: customer})["gateway"]; !strings.HasPrefix(got, "40") {
					t.Errorf("%s gets %s without the scope, want a refusal", target, got)
				}
			}
		}
	}
	s.want(t, request{method: "GET", target: "/shop/index.php/admin", key: customer}, "403 insufficient_scope")
	s.want(t, request{method: "GET", target: "/shop/index.php/admin", key: staff}, "200")
	for _, target := range []string{"/shop/index.php", "/shop/index.php/cart", "/shop/x/index.php/admin", "/whole/index.php/admin"} {
		s.want(t, request{method: "GET", target: target}, "200")
	}
	s.API.Want(s.plain(t, "/shop/stalls/a", "a"), 200, "")
	s.API.Want(s.plain(t, "/shop/index.php/stalls/b", "a"), 200, "")
	for _, target := range []string{"/shop/index.php/stalls/a", "/shop/index.php/stalls/%61", "/shop/stalls/b"} {
		s.API.Want(s.plain(t, target, "a"), 429, "rate_limit_exceeded")
	}
}

func TestNeed_FrontControllerIsNoValueOfAName(t *testing.T) {
	t.Parallel()
	s := newShop(t, nil, route.Route{PathPrefix: "/", Rules: guarded}, route.Route{PathPrefix: "/{tenant}/docs", Template: true, Rules: anybody})
	s.want(t, request{method: "GET", target: "/acme/docs/x"}, "200")
	s.want(t, request{method: "GET", target: "/index.php/acme/docs/x", key: s.PutKey(nil, "triggers:write")}, "200")
	for _, target := range []string{"/index.php/docs/x", "/Index.php/docs", "/index.php/docs/%78"} {
		s.want(t, request{method: "GET", target: target, key: s.PutKey(nil)}, "403 insufficient_scope")
	}
}

// TestNeed_OwnSpelling has routes for paths that are other readings of each other.
func TestNeed_OwnSpelling(t *testing.T) {
	t.Parallel()
	s := newShop(t, nil,
		route.Route{PathPrefix: "/app", Rules: guarded}, route.Route{PathPrefix: "/app.js", Rules: anybody},
		route.Route{PathPrefix: "/v1", Rules: guarded}, route.Route{PathPrefix: "/v1.1", Rules: anybody},
		route.Route{PathPrefix: "/Shop", Rules: anybody, CaseSensitive: true}, route.Route{PathPrefix: "/shop", Rules: guarded},
		route.Route{PathPrefix: "/Cart", Rules: anybody}, route.Route{PathPrefix: "/cart", Rules: guarded},
	)
	for target, want := range map[string][]string{
		"/app.js": {"200"}, "/v1.1/x": {"200"}, "/Shop/7": {"200"}, "/shop/7": {"401 authentication_required"}, "/app": {"401 authentication_required"},
		"/Cart": {"401 authentication_required"}, "/cart": {"401 authentication_required"},
		"/other": {"404 not_found", "403 no_route"}, "/APP": {"404 not_found", "403 no_route"}, "/other//x": {"400 invalid_path", "403 no_route"},
	} {
		s.want(t, request{method: "GET", target: target}, want...)
	}
}

// TestNeed_DefaultAllow has one guarded route; what no route covers may pass.
func TestNeed_DefaultAllow(t *testing.T) {
	t.Parallel()
	s := newShop(t, func(c *authapi.Config) { c.RoutesDefaultAllow = true }, route.Route{PathPrefix: "/keys", Rules: guarded})
	key := s.PutKey(nil, "events:read")
	for _, target := range []string{"/oidc%2Dgithub", "/group%2Fproject", "/x//y", "/a;jsessionid=1", "/100%25", "/caf%E9"} {
		if got := s.ways(t, request{method: "GET", target: target, key: key}); got["forwarded"] != "200" || got["nginx"] != "200" || got["envoy"] != "200" || got["grpc"] != "200" {
			t.Errorf("%s: %v", target, got)
		}
	}
	const lacks = "403 insufficient_scope"
	for target, want := range map[string]string{
		"/Keys": lacks, "//keys": lacks, "/keys.json": lacks, "/keys%2f1": lacks, "/keys;a": lacks, "/x/../keys": "403 invalid_path",
	} {
		if got := s.ways(t, request{method: "GET", target: target, key: key}); got["forwarded"] != want || got["envoy"] != want || got["grpc"] != want {
			t.Errorf("%s: %v, want %s", target, got, want)
		}
	}
}

// TestNeed_OtherReadingLacksTheMethod sends a method that only the broader of two routes allows.
func TestNeed_OtherReadingLacksTheMethod(t *testing.T) {
	t.Parallel()
	s := newShop(t, nil, route.Route{PathPrefix: "/", Rules: anybody},
		route.Route{PathPrefix: "/keys", Rules: []route.RouteRule{{Methods: []string{"GET"}}}})
	for _, key := range []string{"", s.PutKey(nil, "*")} {
		s.want(t, request{method: "DELETE", target: "/keys.json", key: key}, "403 no_route")
	}
}

func TestNeed_Hosts(t *testing.T) {
	t.Parallel()
	s := newShop(t, nil, route.Route{Host: "shop.example", PathPrefix: "/", Rules: guarded}, route.Route{PathPrefix: "/", Rules: anybody},
		route.Route{Name: "www", Host: "www.example", PathPrefix: "/", Rules: anybody})
	for _, host := range []string{"shop.example", "SHOP.example", "shop.example.", "shop.example:8443", "Shop.Example.:80"} {
		s.want(t, request{method: "GET", host: host, target: "/cart", site: "shop.example"}, "401 authentication_required")
	}
	for _, host := range []string{"other.example", "a_b.example:80", "[::1]:80", "127.0.0.1"} {
		s.want(t, request{method: "GET", host: host, target: "/cart", site: "www.example"}, "200")
	}
	key := s.PutKey(nil, "*")
	open := newShop(t, nil, route.Route{PathPrefix: "/", Rules: anybody})
	for _, host := range []string{"", "shop.example, lb.internal", "lb.internal,shop.example", "shop.example lb", "shop.example:80:80", "shop..example", ".", "shop.example..",
		"shop%2eexample", "user@shop.example", "shop.example/", "http://shop.example", "shop.example:http", "[::1", "sh\xc3\xb6p.example", "*"} {
		for e, want := range map[*apitest.API]int{s.API: 403, open.API: 200} {
			headers := []string{"X-Forwarded-Method", "GET", "X-Forwarded-Uri", "/cart", "X-Forwarded-Host", host}
			if e == s.API {
				headers = append(headers, "X-API-Key", key)
			}
			a := e.Do("GET", "/api/v1/auth/verify", "", headers...)
			if a.Status != want {
				t.Errorf("X-Forwarded-Host %q: %d, want %d; %s", host, a.Status, want, a.Body)
			}
			if want == 403 && !strings.Contains(a.Problem(t).Detail, "X-Forwarded-Host") {
				t.Errorf("X-Forwarded-Host %q: %s", host, a.Body)
			}
		}
	}
	missing := map[string]apitest.Answer{
		"forwarded": s.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", key, "X-Forwarded-Method", "GET", "X-Forwarded-Uri", "/cart"),
		"nginx":     s.Do("GET", "/api/v1/auth/verify/nginx", "", "X-API-Key", key, "X-Original-Method", "GET", "X-Original-Url", "/cart"),
	}
	for way, line := range map[string]string{"envoy": "GET /api/v1/auth/verify/envoy/cart", "gateway": "GET /cart"} {
		a, err := s.Raw(line + " HTTP/1.0\r\nX-API-Key: " + key + "\r\n\r\n")
		if err != nil {
			t.Fatal(err)
		}
		missing[way] = a
	}
	for way, a := range missing {
		if want := map[bool]int{true: 400, false: 403}[way == "gateway"]; a.Status != want {
			t.Errorf("%s without a host: %d, want %d; %s", way, a.Status, want, a.Body)
		}
	}
	if a := s.Server.Edge.CheckDescribed(&edge.Description{Method: "GET", Path: "/cart"}); a.Status != 403 {
		t.Errorf("grpc without a host: %d; %s", a.Status, a.Body)
	}
}

// TestNeed_HostsThatUpstreamsAreTold has a proxy in front that passes a client's X-Forwarded-Host on. Many applications go by it.
func TestNeed_HostsThatUpstreamsAreTold(t *testing.T) {
	t.Parallel()
	s := newShop(t, nil, route.Route{Host: "shop.example", PathPrefix: "/", Rules: guarded}, route.Route{PathPrefix: "/", Rules: anybody})
	for told, want := range map[string]int{"other.example": 200, "shop.example": 401, "SHOP.example:80": 401, "shop.example, lb.internal": 401, "cdn.example, lb.internal": 200,
		"shop.example:1:2": 400, "a@shop.example": 400, "shop.example/": 400} {
		if a := s.plain(t, "/cart", "other.example", "X-Forwarded-Host: "+told); a.Status != want {
			t.Errorf("X-Forwarded-Host %q: %d, want %d; %s", told, a.Status, want, a.Body)
		}
	}
}

func TestNeed_Preflight(t *testing.T) {
	t.Parallel()
	const asks = "Origin: https://app.example.com\r\nAccess-Control-Request-Method: POST\r\n"
	s := newShop(t, func(c *authapi.Config) { c.Limit.Anonymous = apitest.Rule(0); c.Limit.Documents = apitest.Rule(1000) },
		route.Route{PathPrefix: "/cart", Rules: guarded},
		route.Route{PathPrefix: "/posts", Rules: []route.RouteRule{{Methods: []string{"POST"}}}},
		route.Route{PathPrefix: "/strict", Rules: []route.RouteRule{{Methods: []string{"OPTIONS"}}, {Methods: []string{"*"}, Anonymous: true}}},
	)
	for _, target := range []string{"/cart", "/cart/7", "/posts", "/Cart/../x"} {
		if strings.Contains(target, "..") {
			s.want(t, request{method: "OPTIONS", target: target, headers: asks}, "400 invalid_path", "429 rate_limit_exceeded")
			continue
		}
		s.want(t, request{method: "OPTIONS", target: target, headers: asks}, "200")
	}
	a := s.Do("GET", "/api/v1/auth/verify", "", "Origin", "https://app.example.com", "Access-Control-Request-Method", "POST", "X-Forwarded-Method", "OPTIONS", "X-Forwarded-Uri", "/cart")
	s.API.Want(a, 200, "")
	if a.Header.Get("X-Auth-Method") != "anonymous" || !strings.Contains(a.Header.Get("RateLimit-Policy"), `"documents.preflights"`) {
		t.Errorf("headers %v", a.Header)
	}
	for _, r := range []request{
		{method: "OPTIONS", target: "/cart"}, {method: "OPTIONS", target: "/cart", headers: "Origin: https://a\r\n"},
		{method: "OPTIONS", target: "/cart", headers: "Access-Control-Request-Method: GET\r\n"}, {method: "GET", target: "/cart", headers: asks},
		{method: "OPTIONS", target: "/cart", headers: asks + "X-HTTP-Method-Override: DELETE\r\n"}, {method: "OPTIONS", target: "/strict", headers: asks},
	} {
		s.want(t, r, "401 authentication_required") // as a request without a credential
	}
	for _, body := range []string{"Content-Length: 2\r\n\r\n{}", "Transfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n"} {
		for _, target := range []string{"/cart", "/api/v1/auth/verify/envoy/cart"} {
			if a, err := s.Raw("OPTIONS " + target + " HTTP/1.1\r\nHost: a\r\n" + asks + body); err != nil || a.Status != 401 {
				t.Errorf("%s with %q: %d, %v; want 401", target, body, a.Status, err)
			}
		}
	}
}

// TestNeed_Policies counts a request for the route that it may be meant for.
func TestNeed_Policies(t *testing.T) {
	t.Parallel()
	s := newShop(t, func(c *authapi.Config) {
		c.Limit.Policies = []policy.Policy{{Name: "search", By: []policy.Dimension{policy.ByAddress}, Routes: []string{"search"}, Rule: apitest.Rule(0)}}
	}, route.Route{Name: "all", PathPrefix: "/", Rules: anybody}, route.Route{Name: "search", PathPrefix: "/search", Rules: anybody})
	s.want(t, request{method: "GET", target: "/searches"}, "200")
	for _, target := range []string{"/search", "/Search", "//search", "/search.json", "/search;a", "/%73earch"} {
		s.want(t, request{method: "GET", target: target}, "429 rate_limit_exceeded")
	}
}

// TestNeed_StripPrefix takes off what the client wrote for the prefix.
func TestNeed_StripPrefix(t *testing.T) {
	t.Parallel()
	s := newShop(t, nil, route.Route{PathPrefix: "/caf%C3%A9/a", StripPrefix: true, Rules: anybody})
	for target, want := range map[string]string{"/caf%C3%A9/a/b": "/b", "/%63af%c3%a9/%61/b%20c?x=%2f": "/b%20c?x=%2f", "/caf%C3%A9/a": "/", "/caf%C3%A9/a//b": "//b"} {
		s.want(t, request{method: "GET", target: target}, "200")
		if got := s.last.Load().RequestURI; got != want {
			t.Errorf("%s reached the application as %s, want %s", target, got, want)
		}
	}
}

func TestAPIHosts(t *testing.T) {
	t.Parallel()
	s := newShop(t, func(c *authapi.Config) { c.APIHosts = []string{"auth.example"} }, route.Route{PathPrefix: "/", Rules: anybody})
	for _, path := range []string{"/api/v1/organizations", "/api/v1/auth/me", "/api/v1/health", "/openapi.json", "/oauth2/introspect", "/.well-known/jwks.json", "/v1/GetRateLimits"} {
		before := s.reached.Load()
		if a := s.plain(t, path, "shop.example:80"); a.Status != 200 || s.reached.Load() != before+1 {
			t.Errorf("%s on another host: %d, and the upstream did not answer", path, a.Status)
		}
		s.plain(t, path, "Auth.example:80")
		if s.reached.Load() != before+1 {
			t.Errorf("%s on the API's host was the upstream's", path)
		}
	}
	before := s.reached.Load()
	for _, path := range []string{"/livez", "/readyz", apitest.CredentialCheck} {
		s.API.Want(s.Do("GET", path, "", "Host", "shop.example", "X-API-Key", s.PutKey(nil)), 200, "")
	}
	if s.reached.Load() != before {
		t.Error("a check was the upstream's")
	}
	alone := apitest.Start(t, func(c *authapi.Config) { c.APIHosts = []string{"auth.example"} })
	alone.Want((&shop{API: alone}).plain(t, "/api/v1/auth/me", "127.0.0.1"), 404, "not_found")
	alone.Want(alone.Do("GET", "/api/v1/health", "", "Host", "127.0.0.1"), 200, "")
}

// TestOwnPaths_Escapes has another spelling of the API's own paths: one that means the same by RFC 3986 is served, others are refused even if a
// route would take them.
func TestOwnPaths_Escapes(t *testing.T) {
	t.Parallel()
	s := newShop(t, nil, route.Route{PathPrefix: "/", Rules: anybody})
	key := s.PutKey(nil, "*")
	for _, target := range []string{"/api/v1/auth/%6De", "/%61%70%69/v1/%61uth/m%65"} {
		s.API.Want(s.plain(t, target, "a", "X-API-Key: "+key), 200, "")
	}
	for _, target := range []string{"/api/v1//auth/me", "/api%2Fv1/auth/me", "/api/v1/auth/me;a", "/api/v1/auth/%256De", "/api/v1/organizations/a%2Fb", "//readyz"} {
		s.API.Want(s.plain(t, target, "a", "X-API-Key: "+key), 400, "invalid_path")
	}
	if s.reached.Load() != 0 {
		t.Error("the application was reached")
	}
}
