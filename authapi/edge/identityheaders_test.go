package edge_test

import (
	"net/http"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/edge"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/authapi/web/identity"
	"sluice/raftfsm/state"
)

// Applications that know other names get those, from the check and through the gateway, and a client's own copies of these and of ours stay out.
func TestIdentityHeaders_Named(t *testing.T) {
	t.Parallel()
	remote, ok := identity.Preset("remote")
	if !ok {
		t.Fatal("no such preset")
	}
	custom := identity.Headers{Method: "x-how", User: "X-Who", Organization: "x-tenant-id", Key: "X-With", Scopes: "Remote-Rights"}
	for _, names := range []identity.Headers{remote, custom} {
		seen := make(chan http.Header, 1)
		e := apitest.StartGateway(t, func(_ http.ResponseWriter, r *http.Request) { seen <- r.Header.Clone() }, func(c *authapi.Config, _ *route.Route) { c.Identity = names })
		key := e.PutKey(nil, "events:*")
		var spoofed []string
		for _, name := range []string{names.Method, names.User, names.Organization, names.Key, names.Scopes, "X-Auth-User", "X-Auth-Request-User", "Remote-User"} {
			spoofed = append(spoofed, strings.ToUpper(name), "spoofed", strings.ReplaceAll(name, "-", "_"), "spoofed")
		}
		want := map[string]string{names.Method: "api_key", names.User: "", names.Organization: "org_1", names.Scopes: "events:*"}
		check := func(where string, got http.Header) {
			t.Helper()
			for name, value := range want {
				if lines := got.Values(name); len(lines) != 1 || lines[0] != value {
					t.Errorf("%s: %s is %q, want %q", where, name, lines, value)
				}
			}
			if !strings.HasPrefix(got.Get(names.Key), "key_") {
				t.Errorf("%s: %s is %q", where, names.Key, got.Get(names.Key))
			}
			for name, lines := range got {
				if strings.Contains(strings.Join(lines, " "), "spoofed") || strings.HasPrefix(name, "X-Auth-") {
					t.Errorf("%s: %s: %q", where, name, lines)
				}
			}
		}
		a := e.Verify("X-API-Key", key, "X-Auth-User", "spoofed")
		e.Want(a, 200, "")
		check("the check", a.Header)
		e.Want(e.Do("GET", "/api/v1/events", "", append(spoofed, "X-API-Key", key)...), 200, "")
		check("the gateway", <-seen)
		e.Want(e.Do("GET", "/api/v1/events", "", spoofed...), 200, "")
		if got := <-seen; got.Get(names.Method) != "anonymous" || got.Get(names.Key) != "" {
			t.Errorf("anonymous: %v", got)
		}
	}
}

// A proxy may pass on a client's copy of any name that the shipped files do not know.
func TestIdentityHeaders_CheckRefusesForgedOnes(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) {}, func(c *authapi.Config, _ *route.Route) {
		apitest.TrustLoopback(c)
		apitest.TrustIssuer(c, issuertest.Start(t, issuertest.Okta))
		c.Issuers[0].Headers = map[string]string{"X-Auth-Tenant": "tenant", "X-Auth-Client": "azp"}
		c.Identity.Username, c.Identity.Role = "Remote-User", "X-Auth-Role"
	})
	key := e.PutKey(nil, "events:*")
	for name, status := range map[string]int{
		"X-Auth-Tenant": 400, "x_auth_tenant": 400, "Remote-User": 400, "X-Auth-Client": 200, "X-Auth-Role": 200, "X-Auth-User": 200, "X-Tenant": 200,
	} {
		for _, credential := range [][]string{{"X-API-Key", key}, nil, {"Origin", "https://a.example", "Access-Control-Request-Method", "GET"}} {
			method := map[bool]string{true: "OPTIONS", false: "GET"}[len(credential) > 2]
			for way, a := range e.EveryWay(method, "/api/v1/events", append(credential, name, "globex")...) {
				want := status
				if way == "gateway" || way == "gRPC" { // there, Sluice itself replaces the header
					want = 200
				}
				if a.Status != want {
					t.Errorf("%s with %s and %q, %s: got %d %s, want %d", method, name, credential, way, a.Status, a.Body, want)
				}
			}
		}
	}
}

// TestIdentityHeaders_NamesOfUsers: applications may get the user's name and address, as they are at that moment; the address only if a provider
// has verified it.
func TestIdentityHeaders_NamesOfUsers(t *testing.T) {
	t.Parallel()
	seen := make(chan http.Header, 1)
	e := apitest.StartGateway(t, func(_ http.ResponseWriter, r *http.Request) { seen <- r.Header.Clone() }, func(c *authapi.Config, _ *route.Route) {
		c.Identity, _ = identity.Preset("remote")
		c.Identity.User, c.Identity.Username, c.Identity.Email = "Remote-Id", "Remote-User", "X-Mail"
	})
	token, key := apitest.SignedIn(t, e.Server, e.Cluster), e.PutKey(nil, "events:*")
	want := func(id, name, mail string, credential ...string) {
		t.Helper()
		sent := append(credential, "Remote-User", "root", "remote_user", "root", "X.Mail", "root", "x-mail", "root")
		check := e.Verify(credential...)
		e.Want(check, 200, "")
		e.Want(e.Do("GET", "/api/v1/events", "", sent...), 200, "")
		described := e.Server.Edge.CheckDescribed(&edge.Description{Method: "GET", Host: "a", Path: "/api/v1/events", Headers: []web.HeaderPair{{Name: credential[0], Value: credential[1]}}})
		overGRPC := http.Header{}
		for _, h := range described.Headers {
			overGRPC.Add(h.Name, h.Value)
		}
		for where, got := range map[string]http.Header{"check": check.Header, "gateway": <-seen, "gRPC": overGRPC} {
			for header, value := range map[string]string{"Remote-Id": id, "Remote-User": name, "X-Mail": mail} {
				if lines := got.Values(header); len(lines) != 1 || lines[0] != value {
					t.Errorf("%s: %s is %q, want %q", where, header, lines, value)
				}
			}
			for name, lines := range got {
				if strings.Contains(strings.Join(lines, " "), "root") {
					t.Errorf("%s: a client's own %s", where, name)
				}
			}
		}
	}
	if names := e.Server.Edge.IdentityHeaderNames(); len(names) != 12 {
		t.Errorf("the names are %q", names)
	}
	want("usr_1", "ann", "", "Authorization", "Bearer "+token)
	want("", "", "", "X-API-Key", key)
	user, err := e.Cluster.User("usr_1")
	if err != nil {
		t.Fatal(err)
	}
	user.Username, user.Email = "anna", "ann@example.com"
	e.Cluster.PutUser(*user)
	want("usr_1", "anna", "", "Authorization", "Bearer "+token)
	link := func(provider, subject, email string) {
		t.Helper()
		result, err := e.Cluster.Propose(t.Context(), [16]byte{provider[1]}, state.LinkIdentity{SessionID: "ses_1", At: apitest.Epoch.UnixMilli(), Identity: state.Identity{Provider: provider, Subject: subject, UserID: "usr_1", Email: email}})
		if err != nil || result.Refused != "" {
			t.Fatalf("%+v, %v", result, err)
		}
	}
	link("github", "1", "other@example.com")
	want("usr_1", "anna", "", "Authorization", "Bearer "+token)
	link("google", "1", "Ann@Example.com")
	want("usr_1", "anna", "ann@example.com", "Authorization", "Bearer "+token)
	user.Username = "an\r\nna"
	e.Cluster.PutUser(*user)
	want("usr_1", "", "ann@example.com", "Authorization", "Bearer "+token)
}

func TestIdentityHeaderProblem(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"X-Auth-User", "x-consumer-id", "Remote-User", "X-A"} {
		if problem := identity.NameProblem(name); problem != "" {
			t.Errorf("%s: %s", name, problem)
		}
	}
	for _, name := range []string{"", "X-", "Remote-", "Authorization", "Host", "User", "X_User", "X-User:", "X-Us er", "X-Usér", "X-Forwarded-For", "x-request-ID", "X-API-Key",
		"X-RateLimit-Limit", "X-Original-URL", "X-Real-IP", "Remote-Addr", "X-" + strings.Repeat("a", 63)} {
		if identity.NameProblem(name) == "" {
			t.Errorf("%q may be a name", name)
		}
	}
}
