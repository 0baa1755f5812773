package applications

import (
	"cmp"
	"fmt"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestPlatform_Tasks_Long does the everyday tasks of other gateways' manuals with the toml blocks of Sluice's manual.
// TestMCPClient_TwoIssuers_Long has the sign-in for MCP.
func TestPlatform_Tasks_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	onPlatforms(t, harness.StartApp(t), func(t *testing.T, p *platform) {
		for _, task := range slices.Concat(p.tokenTasks(t), p.accessTasks(t), p.limitTasks(t), p.unsupportedTasks(t)) {
			t.Run(task.name, func(t *testing.T) {
				p.apply(t, task.settings)
				p.want(t, task.visits...)
				if task.then != nil {
					task.then(t)
				}
			})
		}
	})
}

type platformTask struct {
	name, settings string
	visits         []platformVisit
	then           func(*testing.T)
}

// platformVisit is a request that is sent three times, once to each entrance. So one visit uses up a limit of 3.
type platformVisit struct {
	call  string // the method and the target
	token string
	from  string // "": a new address
	sends string // a further header, as "Name: value"
	want  string // the status, and a refusal's code
	gets  string // a header at the application, as "Name: value"
}

const (
	visitPasses    = "200"
	visitKeyless   = "401 authentication_required"
	visitInvalid   = "401 invalid_credential"
	visitForbidden = "403 forbidden"
	visitLimited   = "429 rate_limit_exceeded"
)

func (p *platform) try(t *testing.T, v platformVisit) error {
	t.Helper()
	r := harness.Request{Token: v.token, Header: map[string]string{"Host": harness.PublicHost}}
	r.Method, r.Path, _ = strings.Cut(v.call, " ")
	if name, value, ok := strings.Cut(v.sends, ": "); ok {
		r.Header[name] = value
		if p.proxied && name == "X-Auth-Tenant" { // a proxy might pass it on, and only the gateway can remove it
			v.want, v.gets = "400 malformed_request", ""
		}
	}
	from := cmp.Or(v.from, strings.Replace(harness.NewAddress(), "198.", "127.", 1))
	for _, url := range p.entrances {
		res, arrived, reached := (&harness.Front{Protected: p.Protected, URL: url}).Get(t, from, r)
		got := fmt.Sprint(res.Status)
		if !reached {
			got += " " + res.Field(t, "code")
		}
		if got != v.want {
			return fmt.Errorf("%s at %s: got %v, want %s", v.call, url, res, v.want)
		}
		name, want, _ := strings.Cut(v.gets, ": ")
		if got := strings.Join(arrived.Header.Values(name), ", "); got != want {
			return fmt.Errorf("%s at %s: the application got %s %q, want %q", v.call, url, name, got, want)
		}
	}
	return nil
}

func (p *platform) want(t *testing.T, visits ...platformVisit) {
	t.Helper()
	for i, v := range visits {
		if err := p.try(t, v); err != nil {
			t.Errorf("visit %d: %v", i+1, err)
		}
	}
}

// userToken signs a new user with these claims in, and returns a JWT for the API with the scope parcels:read.
func (p *oidcProvider) userToken(claims string) string {
	p.t.Helper()
	user := harness.Unique("user")
	p.addUser(user, claims)
	return p.tokensOf(user, apiAudience, "parcels:read").Field(p.t, "access_token")
}

// tokenTasks are about which tokens are valid, and what the application learns from them.
func (p *platform) tokenTasks(t *testing.T) []platformTask {
	first := recipe(t, issuersGuide, "parcels:read")
	customer, colleague := p.customers.userToken(`"tenant_id": "acme"`), p.staff.userToken("")
	writer := p.customers.tokensOf("alice", apiAudience, "parcels:write").Field(t, "access_token")
	opaque, key := p.customers.tokens("urn:orders-api:opaque"), p.Cluster.CreateKey(t, "job")
	pasted := regexp.MustCompile(`(?s)\{.*\}`).ReplaceAllLiteralString(recipe(t, issuersGuide, "jwks = ", "billing-jobs", guidesStaff),
		string(harness.Must(t, p.staff.issuer, harness.Request{Path: "/jwks"}, http.StatusOK).Body))
	publish := func(t *testing.T, generations string) {
		harness.Must(t, p.staff.issuer, harness.Request{Method: "POST", Path: "/test/keys?publish=" + generations}, http.StatusOK)
	}
	publish(t, "second")
	rotated := p.staff.userToken("")
	publish(t, "first")

	return []platformTask{
		{"several issuers and key rotation", first + recipe(t, issuersGuide, "Site Admins", "audience =", "refresh_interval = '1s'\naudience ="), []platformVisit{
			{call: "GET /parcels", token: customer, want: visitPasses, gets: "X-Auth-Issuer: " + p.customers.issuer},
			{call: "GET /ops", token: colleague, want: visitPasses, gets: "X-Auth-Issuer: " + p.staff.issuer},
			{call: "GET /ops", token: rotated, want: visitInvalid},
		}, func(t *testing.T) {
			await := func(token, want string) {
				harness.Eventually(t, 2*harness.ReadyWithin, "the nodes have the issuer's keys", func() error {
					return p.try(t, platformVisit{call: "GET /ops", token: token, want: want})
				})
			}
			publish(t, "second")
			await(colleague, visitInvalid)
			await(rotated, visitPasses)
			publish(t, "first,second") // the later tasks' tokens have the first key
			await(colleague, visitPasses)
		}},
		{"keys from a file", pasted, []platformVisit{
			{call: "GET /", token: colleague, want: visitPasses},
			{call: "GET /", token: rotated, want: visitInvalid}, // its key is published, but not pasted
		}, nil},
		{"scopes by method", first, []platformVisit{
			{call: "GET /parcels", token: customer, want: visitPasses},
			{call: "POST /parcels", token: writer, want: visitPasses},
			{call: "POST /parcels", token: customer, want: "403 insufficient_scope"},
		}, nil},
		{"optional token", first + recipe(t, routesGuide, "products:write"), []platformVisit{
			{call: "GET /products", want: visitPasses, gets: "X-Auth-Method: anonymous"},
			{call: "GET /products", token: writer, want: visitPasses, gets: "X-Auth-User: alice"},
			{call: "GET /products", token: colleague, want: visitInvalid},
		}, nil},
		{"claims as headers", recipe(t, limitsGuide, "token-tenant"), []platformVisit{
			{call: "GET /", token: customer, want: visitPasses, gets: "X-Auth-Client: web"},
			{call: "GET /", token: customer, sends: "X-Auth-Tenant: forged", want: visitPasses, gets: "X-Auth-Tenant: acme"},
			{call: "GET /", token: writer, sends: "X-Auth-Tenant: forged", want: visitPasses, gets: "X-Auth-Tenant: "},
			{call: "GET /", sends: "X-Auth-Tenant: acme", want: visitKeyless},
		}, nil},
		{"token in another header or the query", first + recipe(t, routesGuide, "query:apikey"), []platformVisit{
			{call: "GET /maps", sends: "Apikey: " + customer, want: visitPasses},
			{call: "GET /maps?apikey=" + customer, want: visitPasses},
			{call: "GET /maps?apikey=" + colleague, want: visitInvalid},
			{call: "GET /parcels?apikey=" + customer, want: visitKeyless},
		}, nil},
		{"opaque tokens", recipe(t, issuersGuide, "introspection.url"), []platformVisit{
			{call: "GET /", token: opaque.Field(t, "access_token"), want: visitPasses, gets: "X-Auth-User: ada"},
			{call: "GET /", token: opaque.Field(t, "refresh_token"), want: visitInvalid},
			{call: "GET /", token: p.staff.accessToken("urn:orders-api:opaque"), want: visitInvalid},
		}, nil},
		{"pass the token on", first + recipe(t, issuersGuide, "forward_token"), []platformVisit{
			{call: "GET /shipments", token: customer, want: visitPasses, gets: "Authorization: Bearer " + customer},
			{call: "GET /shipments", token: key, want: visitPasses, gets: "Authorization: "},
			{call: "GET /parcels", token: customer, want: visitPasses, gets: "Authorization: "},
			{call: "GET /shipments", token: colleague, want: visitInvalid},
		}, nil},
		{"revoke a user", first, []platformVisit{{call: "GET /", token: writer, want: visitPasses}}, func(t *testing.T) {
			p.Cluster.Operate(t, 1, "token", "revoke", "--issuer", p.customers.issuer, "--subject", "alice")
			p.catchUp(t)
			p.want(t, platformVisit{call: "GET /", token: writer, want: visitInvalid}, platformVisit{call: "GET /", token: customer, want: visitPasses})
		}},
	}
}

// accessTasks are about who may use a route.
func (p *platform) accessTasks(t *testing.T) []platformTask {
	first, ops, deploy := recipe(t, issuersGuide, "parcels:read"), recipe(t, issuersGuide, "Site Admins"), recipe(t, issuersGuide, guidesCI)
	customer, sre := p.customers.userToken(`"groups": ["sre"]`), p.staff.userToken(`"groups": ["sales", "sre"]`)
	workflow := func(owner, repository, branch string) string {
		ids := map[string]string{"acme": "65001", "globex": "65002", "acme/shop": "74001", "acme/deploy": "74002", "acme/blog": "74003", "globex/shop": "74004"}
		ownerID, id := ids[owner], ids[owner+"/"+repository]
		subject := fmt.Sprintf("repo:%s@%s/%s@%s:ref:refs/heads/%s", owner, ownerID, repository, id, branch)
		p.staff.addUser(subject, fmt.Sprintf(`"repository_owner_id": %q, "repository_id": %q, "ref": "refs/heads/%s"`, ownerID, id, branch))
		return p.staff.tokensOf(subject, apiAudience, "parcels:read").Field(t, "access_token")
	}
	agent := func(audience string) string {
		return p.customers.tokensOf("ada", audience, "mcp:use").Field(t, "access_token")
	}

	return []platformTask{
		{"one issuer for a route", first + ops, []platformVisit{
			{call: "GET /ops", token: sre, want: visitPasses},
			{call: "GET /ops", token: customer, want: visitInvalid},
			{call: "GET /parcels", token: sre, want: visitInvalid},
		}, nil},
		{"one audience for a route", recipe(t, issuersGuide, "mcp:use"), []platformVisit{
			{call: "POST /mcp", token: agent(apiAudience + "/mcp"), want: visitPasses},
			{call: "POST /mcp", token: agent(apiAudience), want: visitInvalid},
			{call: "DELETE /account", token: agent(apiAudience), want: visitPasses},
			{call: "DELETE /account", token: agent(apiAudience + "/mcp"), want: visitInvalid},
		}, nil},
		{"one role for a route", edited(t, ops, `groups = ["sre", "Site Admins"]`, `"realm_access.roles" = "Admin"`), []platformVisit{
			{call: "POST /ops", token: p.staff.userToken(`"realm_access": {"roles": ["Admin"]}`), want: visitPasses},
			{call: "POST /ops", token: p.staff.userToken(`"realm_access": {"roles": "Billing Admin"}`), want: visitForbidden},
		}, nil},
		{"any of several groups for a route", first + ops, []platformVisit{
			{call: "POST /ops", token: sre, want: visitPasses},
			{call: "POST /ops", token: p.staff.userToken(`"groups": "Site Admins"`), want: visitPasses},
			{call: "POST /ops", token: p.staff.userToken(`"groups": ["sales"]`), want: visitForbidden},
			{call: "POST /ops", token: customer, want: visitInvalid},
		}, nil},
		{"only our repositories", first + deploy, []platformVisit{
			{call: "POST /deploy", token: workflow("acme", "deploy", "main"), want: visitPasses},
			{call: "POST /deploy", token: workflow("acme", "blog", "main"), want: visitInvalid},
			{call: "POST /deploy", token: workflow("globex", "shop", "main"), want: visitInvalid},
		}, nil},
		{"one branch for a route", first + deploy, []platformVisit{
			{call: "POST /deploy", token: workflow("acme", "shop", "main"), want: visitPasses},
			{call: "POST /deploy", token: workflow("acme", "shop", "main2"), want: visitForbidden},
		}, nil},
		{"networks for a route", first + recipe(t, routesGuide, "allowed_networks", "198.51.100.", "127.51.100."), []platformVisit{
			{call: "GET /backoffice", token: customer, from: "127.51.100.7", want: visitPasses},
			{call: "GET /backoffice", token: customer, want: "403 network_not_allowed"},
			{call: "GET /backoffice", token: customer, sends: "X-Forwarded-For: 127.51.100.7", want: "403 network_not_allowed"},
		}, nil},
		{"block a network", first, nil, func(t *testing.T) {
			p.Cluster.Operate(t, 1, "block", "add", "127.0.113.0/24", "--for", "1h", "--note", "scraper")
			p.catchUp(t)
			p.want(t, platformVisit{call: "GET /", token: customer, from: "127.0.113.7", want: "403 address_blocked"},
				platformVisit{call: "GET /", token: customer, want: visitPasses})
		}},
	}
}

// limitTasks lower the manual's limits to what one visit spends.
func (p *platform) limitTasks(t *testing.T) []platformTask {
	first, user := recipe(t, issuersGuide, "parcels:read"), p.customers.userToken
	policy := func(name, lines string) string {
		return first + recipe(t, limitsGuide, "path:tenant", `"tenant"`, `"`+name+`"`, `by = ["path:tenant"]`, lines, "limit = 50", "limit = 3")
	}
	tiers := recipe(t, "docs/reference/providers.md", "org_id", "https://example.eu.auth0.com/", guidesCustomers) +
		recipe(t, limitsGuide, "plan_limits", `"owner"`, `"organization"`, `"day"`, `"1h"`, "10000", "3", "500000", "6")
	const small, large = `"org_id": "initech"`, `"org_id": "globex", "https://example.com/plan": "team"`
	ann, bob := user(""), user("")

	return []platformTask{
		{"limit by user and method", policy("writes", "by = ['user']\nmethods = ['POST']"), []platformVisit{
			{call: "POST /t/a", token: ann, want: visitPasses},
			{call: "POST /t/a", token: ann, want: visitLimited},
			{call: "GET /t/a", token: ann, want: visitPasses},
			{call: "POST /t/a", token: bob, want: visitPasses},
		}, nil},
		{"limit by address", policy("office", "by = ['address']"), []platformVisit{
			{call: "GET /t/a", token: ann, from: "127.0.2.7", want: visitPasses},
			{call: "GET /t/a", token: bob, from: "127.0.2.7", want: visitLimited},
			{call: "GET /t/a", token: ann, want: visitPasses},
		}, nil},
		{"limit by service", policy("service", "by = ['route']"), []platformVisit{
			{call: "GET /t/a", token: ann, want: visitPasses},
			{call: "GET /t/b", token: bob, want: visitLimited},
			{call: "GET /parcels", token: bob, want: visitPasses},
		}, nil},
		{"limit by tenant with tiers", tiers, []platformVisit{
			{call: "GET /reports", token: user(small), want: visitPasses},
			{call: "GET /reports", token: user(small), want: visitLimited},
			{call: "GET /reports", token: user(large), want: visitPasses},
			{call: "GET /reports", token: user(large), want: visitPasses},
			{call: "GET /reports", token: user(large), want: visitLimited},
		}, nil},
		{"limit by any claim", recipe(t, limitsGuide, "token-tenant", "600", "3", "3000", "6"), []platformVisit{
			{call: "GET /search", token: user(`"tenant_id": "a"`), want: visitPasses},
			{call: "GET /search", token: user(`"tenant_id": "a"`), sends: "X-Auth-Tenant: b", want: visitLimited},
			{call: "GET /search", token: user(`"tenant_id": "b"`), want: visitPasses},
			{call: "GET /search", token: user(`"tenant_id": "c"`), want: visitLimited}, // all have the same client
		}, nil},
		{"shadow limit", policy("trial", "by = ['user']\nshadow = true"),
			slices.Repeat([]platformVisit{{call: "GET /t/a", token: bob, want: visitPasses}}, 2), func(t *testing.T) {
				// A shadow policy counts after the response if it needs another node.
				harness.Eventually(t, 10*time.Second, "the counts of the shadow policy", func() error {
					metrics := slices.Concat(harness.Scrape(t, p.Cluster, 1), harness.Scrape(t, p.Cluster, 2), harness.Scrape(t, p.Cluster, 3))
					if got := harness.SumOfMetric(metrics, `sluice_limit_shadow_decisions_total\{policy="trial",outcome="refused"\}`); got != 3 {
						return fmt.Errorf("the policy would have refused %d requests, want 3", got)
					}
					return nil
				})
			}},
	}
}

// unsupportedTasks are those that Sluice leaves to a proxy, or lacks on purpose. An attempt must fail, and admit nobody.
func (p *platform) unsupportedTasks(t *testing.T) []platformTask {
	customer := p.customers.userToken("")
	symmetric, err := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{
		"iss": p.customers.issuer, "aud": apiAudience, "sub": "ada", "exp": time.Now().Add(time.Hour).Unix(),
	}).SignedString([]byte(oidcSecret))
	if err != nil {
		t.Fatal(err)
	}
	return []platformTask{{"unsupported", recipe(t, issuersGuide, "parcels:read"), []platformVisit{
		{call: "GET /", token: customer, want: visitPasses},
		{call: "GET /", sends: "Cookie: access_token=" + customer, want: visitKeyless},
		{call: "GET /", sends: "Accept: text/html", want: visitKeyless}, // no redirect
		{call: "GET /", token: p.customers.userToken(`"cnf": {"jkt": "of-a-DPoP-key"}`), want: visitInvalid},
		{call: "GET /", token: p.customers.userToken(`"cnf": {"x5t#S256": "of-a-certificate"}`), want: visitInvalid},
		{call: "GET /", token: symmetric, want: visitInvalid},
	}, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "settings.toml")
		for field, edit := range map[string][]string{
			"require":     {`["sre", "Site Admins"]`, `{ not = "sales" }`},
			"shadow":      {`["*"],`, `["*"], shadow = true,`},
			"algorithms":  {"audience =", "algorithms = ['HS256']\naudience ="},
			"credentials": {"rules =", "credentials = ['cookie:access_token']\nrules ="},
		} {
			harness.WriteExample(t, file, harness.FirstSettings(t, "http://"+p.App.Address)+"\n"+p.localize(t, recipe(t, issuersGuide, "Site Admins", edit...)))
			p.Cluster.WantFailure(t, 1, field, "settings", "apply", file, "--yes")
		}
	}}}
}
