package explain_test

import (
	"cmp"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/account/oauth"
	"sluice/authapi/apitest"
	"sluice/authapi/operator/explain"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/limiter"
)

// scene is a server with the gateway route "app", and a key of one of its users.
type scene struct {
	*apitest.API
	user    apitest.Person
	key     string
	arrived chan struct{} // gets a value for each request that the upstream holds
}

func newScene(t *testing.T, change func(*authapi.Config, *route.Route)) *scene {
	t.Helper()
	s := &scene{arrived: make(chan struct{}, 1)}
	upstream := apitest.StartUpstream(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/app/hold" {
			s.arrived <- struct{}{}
			select {
			case <-r.Context().Done():
			case <-t.Context().Done():
			}
		}
		io.WriteString(w, "ten bytes.")
	})
	s.API = apitest.StartAccounts(t, func(c *authapi.Config) {
		r := route.Route{Name: "app", PathPrefix: "/app", Upstream: upstream, Timeout: apitest.ServerTimeout}
		change(c, &r)
		c.Routes = []route.Route{r}
	})
	return s
}

// withKey sends a request with a key of a new user.
func (s *scene) withKey(method, path, body string, headers ...string) apitest.Answer {
	return s.Do(method, path, body, append(headers, "X-API-Key", s.newKey())...)
}

func (s *scene) newKey() string {
	if s.key == "" {
		s.user = s.Register()
		s.key = apitest.SecretOf(s.CreateKey(s.user.Token, s.user.Org, "events:read"))
	}
	return s.key
}

// head returns the first lines of a request with a key.
func (s *scene) head(methodAndPath string) string {
	return methodAndPath + " HTTP/1.1\r\nHost: a\r\nX-API-Key: " + s.newKey() + "\r\n"
}

func (s *scene) raw(request string) apitest.Answer {
	a, err := s.Raw(request)
	if err != nil {
		s.T.Fatal(err)
	}
	return a
}

// hold sends a request that stays at the upstream until the test ends.
func (s *scene) hold(headers string) {
	conn, err := s.Open()
	if err != nil {
		s.T.Fatal(err)
	}
	s.T.Cleanup(func() { conn.Close() })
	io.WriteString(conn, s.head("GET /app/hold")+headers+"\r\n")
	select {
	case <-s.arrived:
	case <-time.After(apitest.Timeout):
		s.T.Fatal("the request has not reached the upstream")
	}
}

const (
	handshake = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n"
	otherPage = "https://other.example"
	hidden    = " (does not list the request's Origin, so its page sees only a CORS error)"
)

type (
	config = authapi.Config
	entry  = route.Route
)

func ruleOf(rule route.RouteRule) func(*config, *entry) {
	return func(_ *config, r *entry) { r.Rules = []route.RouteRule{rule} }
}

func asItIs(*config, *entry) {}

func get(s *scene) apitest.Answer { return s.withKey("GET", "/app", "") }

func openSocket(s *scene) apitest.Answer {
	return s.raw(s.head("GET /app") + handshake + "\r\n")
}

func signIn(s *scene, headers ...string) apitest.Answer {
	return s.Send("POST", "/api/v1/auth/login", "", object{"username": "ada", "password": apitest.GoodPassword}, headers...)
}

// causes has a request for each setting that can refuse one, and some that no setting refuses.
var causes = []struct {
	name, want string // name is want if it is empty
	status     int
	change     func(*config, *entry)
	send       func(*scene) apitest.Answer
}{
	{want: `routes.app.max_body_bytes = 1048576`, status: 413, change: asItIs, send: func(s *scene) apitest.Answer {
		return s.raw(s.head("PUT /app") + "Content-Length: 3000000\r\nExpect: 100-continue\r\n\r\n")
	}},
	{want: `routes.app.max_body_bytes = 3`, status: 413, change: func(_ *config, r *entry) { r.MaxBodyBytes = 3 },
		send: func(s *scene) apitest.Answer {
			return s.raw(s.head("PUT /app/hold") + "Transfer-Encoding: chunked\r\n\r\n4\r\nfour\r\n0\r\n\r\n")
		}},
	{want: `routes.app.max_answer_bytes = 9`, status: 502, change: func(_ *config, r *entry) { r.MaxAnswerBytes = 9 }, send: get},
	{want: `routes.app.timeout = "200ms"`, status: 504, change: func(_ *config, r *entry) { r.Timeout = 200 * time.Millisecond },
		send: func(s *scene) apitest.Answer { return s.withKey("GET", "/app/hold", "") }},
	{want: `routes.app.connect_timeout = "1ns"`, status: 504, change: func(_ *config, r *entry) { r.ConnectTimeout = 1 }, send: get},
	{want: `routes.app.max_requests = 1`, status: 503, change: func(_ *config, r *entry) { r.MaxRequests = 1 },
		send: func(s *scene) apitest.Answer { s.hold(""); return get(s) }},
	{want: `routes.app.max_websockets = 1`, status: 503, change: func(_ *config, r *entry) { r.WebSocket, r.MaxWebSockets = true, 1 },
		send: func(s *scene) apitest.Answer { s.hold(handshake); return openSocket(s) }},
	{want: `routes.app.websocket = false`, status: 200, change: asItIs, send: openSocket},

	{want: `routes.app.credentials = ["x-api-key", "authorization"]`, status: 401, change: asItIs,
		send: func(s *scene) apitest.Answer { return s.Do("GET", "/app", "", "Authorization", "Basic OmtleQ==") }},
	{want: `routes.app.credentials = ["x-api-key", "scheme:Bearer"]`, status: 401,
		change: func(_ *config, r *entry) { r.Credentials = []string{"x-api-key", "scheme:Bearer"} },
		send:   func(s *scene) apitest.Answer { return s.Do("GET", "/app", "", "Authorization", "Basic OmtleQ==") }},
	{want: `routes.app.credentials = ["query:key"]`, status: 401,
		change: func(_ *config, r *entry) { r.Credentials = []string{"query:key"} },
		send:   func(s *scene) apitest.Answer { return s.Described("GET", "/app", "X-API-Key", s.newKey()) }},
	{want: `routes.app.credentials = ["x-api-key", "authorization"]; routes.app.cookies = false`, status: 401,
		change: func(c *config, _ *entry) { c.Auth.CookieSessions = true },
		send:   func(s *scene) apitest.Answer { return s.Do("GET", "/app", "", "Cookie", "sluice=a-token") }},
	{name: "a wrong key", status: 401, change: asItIs,
		send: func(s *scene) apitest.Answer { return s.Do("GET", "/app", "", "X-API-Key", "wrong") }},

	{want: `routes.app.rules = [{ methods = ["PUT"] }]`, status: 405, send: get,
		change: ruleOf(route.RouteRule{Methods: []string{"PUT"}})},
	{want: `routes.app.rules = [{ methods = ["POST"] }]`, status: 403, change: ruleOf(route.RouteRule{Methods: []string{"POST"}}),
		send: func(s *scene) apitest.Answer { return s.Described("GET", "/app") }},
	{want: `routes.app.rules[0] = { methods = ["*"], scopes = ["events:write"] }`, status: 403, send: get,
		change: ruleOf(route.RouteRule{Methods: []string{"*"}, Scopes: []string{"events:write"}})},
	{want: `routes.app.rules[0] = { methods = ["*"], environments = ["test"] }`, status: 403, send: get,
		change: ruleOf(route.RouteRule{Methods: []string{"*"}, Environments: []string{"test"}})},
	{want: `routes.app.rules[0] = { methods = ["*"], plans = ["pro"] }`, status: 403, send: get, change: func(c *config, r *entry) {
		c.Limit.Plans = map[string]limiter.Rule{"pro": apitest.Rule(9)}
		r.Rules = []route.RouteRule{{Methods: []string{"*"}, Plans: []string{"pro"}}}
	}},
	{want: `routes_default = "deny"`, status: 403, change: asItIs,
		send: func(s *scene) apitest.Answer { return s.Described("GET", "/other") }},
	{want: `trusted_proxies = ["10.0.0.0/8"]`, status: 403,
		change: func(c *config, _ *entry) { c.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")} },
		send:   func(s *scene) apitest.Answer { return s.Described("GET", "/app") }},
	{want: `api_hosts = ["auth.example"]; routes.app.credentials = ["x-api-key", "authorization"]`, status: 401,
		change: func(c *config, r *entry) { c.APIHosts, r.PathPrefix = []string{"auth.example"}, "/" },
		send:   func(s *scene) apitest.Answer { return signIn(s) }},

	{want: `cors.origins = []` + hidden, status: 401, change: asItIs,
		send: func(s *scene) apitest.Answer {
			return s.Do("GET", "/app", "", "X-API-Key", "wrong", "Origin", otherPage)
		}},
	{want: `cors.origins = ["https://app.example"]` + hidden, status: 429,
		change: func(c *config, _ *entry) {
			c.CORS.Origins, c.Limit.APIKey = []string{"https://app.example"}, apitest.Rule(0)
		},
		send: func(s *scene) apitest.Answer { return s.withKey("GET", "/app", "", "Origin", otherPage) }},
	{want: `routes.app.cors.origins = ["https://app.example"]` + hidden, status: 204,
		change: func(_ *config, r *entry) {
			r.CORS = &route.RouteCORS{CORSConfig: web.CORSConfig{Origins: []string{"https://app.example"}}}
		},
		send: func(s *scene) apitest.Answer {
			return s.Do("OPTIONS", "/app", "", "Origin", otherPage, "Access-Control-Request-Method", "PUT")
		}},
	{name: "a listed origin", status: 401, change: func(c *config, _ *entry) { c.CORS.Origins = []string{otherPage} },
		send: func(s *scene) apitest.Answer {
			return s.Do("GET", "/app", "", "X-API-Key", "wrong", "Origin", otherPage)
		}},
	{name: "the request's own origin", status: 401, change: asItIs,
		send: func(s *scene) apitest.Answer {
			return s.Described("GET", "/app", "X-API-Key", "wrong", "Origin", "https://a.example")
		}},

	{want: `http.max_header_bytes = 4096`, status: 431, change: func(c *config, _ *entry) { c.MaxHeader = 4096 },
		send: func(s *scene) apitest.Answer {
			return s.raw("GET /" + strings.Repeat("a", 5000) + " HTTP/1.1\r\nHost: a\r\n\r\n")
		}},
	{want: `http.read_timeout = "1s"`, status: 408, change: func(c *config, _ *entry) { c.ReadTimeout = time.Second },
		send: func(s *scene) apitest.Answer { return s.raw("GET /app HTTP/1.1\r\nHost: a\r\n") }},
	{name: "a slow body", want: `http.read_timeout = "1s"`, status: 408, change: func(c *config, _ *entry) { c.ReadTimeout = time.Second },
		send: func(s *scene) apitest.Answer {
			return s.raw("POST /api/v1/auth/login HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\n" +
				"Transfer-Encoding: chunked\r\n\r\n1\r\n{\r\n")
		}},

	{want: `auth.on_stale = "refuse"`, status: 503, change: asItIs,
		send: func(s *scene) apitest.Answer {
			s.newKey()
			s.Cluster.Stale.Store(true)
			defer s.Cluster.Stale.Store(false)
			return get(s)
		}},
	{want: `auth.cookie_sessions = false`, status: 400, change: asItIs,
		send: func(s *scene) apitest.Answer { return signIn(s, "X-Session-Mode", "cookie") }},
	{want: `auth.passwords = false`, status: 403, change: func(c *config, _ *entry) { c.Auth.NoPasswords = true },
		send: func(s *scene) apitest.Answer { return signIn(s) }},
	{want: `auth.registration = "closed"`, status: 403, change: func(c *config, _ *entry) { c.Auth.RegistrationClosed = true },
		send: func(s *scene) apitest.Answer {
			user := object{"username": "ada", "email": "a@example.com", "password": apitest.GoodPassword}
			return s.Send("POST", "/api/v1/auth/register", "", user)
		}},
	{want: `auth.require_second_factor = true`, status: 403, change: func(c *config, _ *entry) { c.Auth.RequireSecondFactor = true },
		send: func(s *scene) apitest.Answer { return s.Send("GET", "/app", s.Register().Token, nil) }},
	{want: `oauth.redirect_uris = ["https://app.example/back"]`, status: 400,
		change: func(c *config, _ *entry) {
			c.OAuth.RedirectURIs = []string{"https://app.example/back"}
			c.OAuth.Providers = []oauth.Provider{{Name: "github", ClientID: "id", ClientSecret: "secret"}}
		},
		send: func(s *scene) apitest.Answer {
			return s.Do("GET", "/api/v1/auth/github?redirect_uri="+otherPage, "")
		}},
}

func TestWhy_NamesTheSettingOfEachRefusal(t *testing.T) {
	for _, c := range causes {
		t.Run(cmp.Or(c.name, c.want), apitest.BubbledIf(c.status == 408, func(t *testing.T) {
			s := newScene(t, c.change)
			response := c.send(s)
			s.Want(response, c.status, "")
			id := response.Header.Get("X-Request-Id")
			var a explain.Answer
			apitest.WaitFor(t, func() (err error) {
				a, err = s.Server.Explain.ForOperator(t.Context(), explain.Question{Subject: id}, "")
				return err
			})
			if len(a.Requests) != 1 || a.Requests[0].Setting != c.want {
				t.Errorf("the records are %+v, want one with the setting %q", a.Requests, c.want)
			}
			if c.status >= 400 && (len(a.Refusals) == 0 || !strings.HasSuffix(a.Refusals[0].Detail, c.want)) {
				t.Errorf("the refusals are %+v, want one with the setting %q", a.Refusals, c.want)
			}

			told := response.Body
			if s.key != "" {
				told += s.Send("POST", apitest.OrganizationsPath+s.user.Org+"/why", s.user.Token, object{"subject": id}).Body
			}
			if strings.Contains(told, " = ") {
				t.Errorf("the caller learns a setting: %s", told)
			}
		}))
	}
}

func TestWhy_NamesTheBoundOfAnAddressesConnections(t *testing.T) {
	t.Parallel()
	s := newScene(t, func(c *config, _ *entry) { c.TrustedProxies, c.MaxConnsPerIP = nil, 1 })
	first, err := s.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	if second, err := s.Open(); err == nil {
		second.Close()
		t.Fatal("a second connection was served")
	}
	a, err := s.Server.Explain.ForOperator(t.Context(), explain.Question{Subject: "127.0.0.1"}, "")
	if err != nil || len(a.Refusals) != 1 || !strings.HasSuffix(a.Refusals[0].Detail, "; http.max_connections_per_address = 1") {
		t.Errorf("got %+v, %v", a.Refusals, err)
	}
}
