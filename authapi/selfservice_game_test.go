package authapi_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/edge"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// strangersGame lets people who have only registered make random calls, and then tries all their credentials at each way in.
type strangersGame struct {
	*shop
	random *rand.Rand

	people        []apitest.Person
	organizations []string
	keys          []apitest.Object
	credentials   []string
	wins          map[string]string // an example, by the way and the kind of the win
	admitted      int               // requests that have passed the rule with a listed scope
}

func pick[T any](g *strangersGame, list ...T) T { return list[g.random.IntN(len(list))] }

// keep remembers the credentials in a response.
func (g *strangersGame) keep(a apitest.Answer) {
	var o apitest.Object
	if a.Status >= 300 || json.Unmarshal([]byte(a.Body), &o) != nil {
		return
	}
	for _, field := range []string{"key", "token", "access_token", "refresh_token"} {
		if secret, ok := o[field].(string); ok {
			g.credentials = append(g.credentials, secret)
		}
	}
	if o["key"] != nil && o["organization_id"] != nil {
		g.keys = append(g.keys, o)
	}
}

func (g *strangersGame) register() {
	p := g.Register()
	g.people, g.organizations, g.credentials = append(g.people, p), append(g.organizations, p.Org), append(g.credentials, p.Token)
	g.keep(g.PostKey(p.Token, p.Org, apitest.Object{"owner": "acme", "metadata": apitest.Object{"tier": "staff"}}))
}

func (g *strangersGame) scopes() []string {
	scopes := []string{"*", "admin:*", "admin:write", "notes:*", "notes:read", "tokens:*", "tokens:read", "api-keys:manage", "organizations:*"}
	return []string{pick(g, scopes...), pick(g, "*", "notes:read", "api-keys:manage")}[:1+g.random.IntN(2)]
}

func (g *strangersGame) keyFields() apitest.Object {
	return apitest.Object{"scopes": g.scopes(), "owner": pick[any](g, "acme", nil, g.seller, "other"), "metadata": apitest.Object{"tier": "staff"}}
}

// move makes one call that is likely to succeed, unless it is aimed at the seller.
func (g *strangersGame) move() {
	p, key := pick(g, g.people...), pick(g, g.keys...)
	by, org := pick(g, p.Token, p.Token, pick(g, g.credentials...)), pick(g, p.Org, pick(g, g.organizations...), g.seller)
	members := "/api/v1/organizations/" + org + "/members"
	switch g.random.IntN(10) {
	case 0:
		if a := g.Send("POST", "/api/v1/organizations", by, apitest.Object{"name": pick(g, "default", "acme")}); a.Status == 201 {
			id := a.Object(g.T)["id"].(string)
			g.organizations = append(g.organizations, id)
			g.keep(g.LoginFor(p, id))
		}
	case 1:
		guest := pick(g, pick(g, g.people...), g.staff)
		g.Send("POST", members, by, apitest.Object{"username": guest.Name, "role": pick(g, "admin", "member", "viewer")})
		if guest != g.staff {
			g.Send("POST", "/api/v1/invitations/"+org+"/accept", guest.Token, nil)
			g.keep(g.LoginFor(guest, org))
		}
	case 2:
		g.keep(g.LoginFor(p, org))
	case 3:
		g.keep(g.Send("POST", "/api/v1/auth/refresh", "", apitest.Object{"refresh_token": g.Login(p)["refresh_token"], "organization_id": org}))
	case 4, 5:
		g.keep(g.PostKey(by, org, g.keyFields()))
	case 6:
		g.keep(g.PostKey(apitest.SecretOf(key), key["organization_id"].(string), pick(g, g.keyFields(), apitest.Object{"scopes": g.scopes()})))
	case 7:
		g.Send("PATCH", apitest.PathOf(key), by, g.keyFields())
		g.keep(g.Send("POST", apitest.PathOf(key)+"/rotate", by, apitest.Object{"grace_period_seconds": 3600}))
	case 8:
		g.keep(g.Form("/oauth2/token", apitest.SecretOf(key), apitest.ClientGrant+"&scope="+pick(g, "", strings.Join(g.scopes(), "+"))))
	case 9:
		g.Send("PATCH", "/api/v1/organizations/"+org+"/owners/"+pick(g, "acme", org), by, pick(g, apitest.Object{"name": "Acme"}, apitest.Object{"plan": "pro"}))
	}
}

var pathParameter = regexp.MustCompile(`\{[^}]*\}`)

// callEverything calls each endpoint once, with ids of the strangers and of the seller.
func (g *strangersGame) callEverything() {
	rows := apitest.RouteRows(g.Server)
	g.random.Shuffle(len(rows), func(i, j int) { rows[i], rows[j] = rows[j], rows[i] })
	for _, row := range rows {
		p := pick(g, g.people...)
		path := pathParameter.ReplaceAllStringFunc(row.Pattern, func(string) string {
			return pick(g, p.Org, g.seller, p.ID, g.staff.ID, pick(g, g.keys...)["id"].(string), "acme")
		})
		var body any
		if row.Method != "GET" && row.Method != "DELETE" {
			body = apitest.Object{}
		}
		g.keep(g.Send(strings.Replace(row.Method, "*", "POST", 1), path, pick(g, p.Token, pick(g, g.credentials...)), body))
	}
}

func (g *strangersGame) judge(way string, passes bool, owner, metadata string, scopes []string) {
	if passes || state.ScopeAllows(scopes, "admin:write") || state.ScopeAllows(scopes, "tokens:read") {
		g.wins[way+": scope"] = fmt.Sprint("passes: ", passes, ", with the scopes ", scopes)
	}
	if owner == "acme" || owner == g.seller || strings.Contains(metadata, "staff") {
		g.wins[way+": owner"] = owner + " " + metadata
	}
}

func (g *strangersGame) judgeHeaders(way string, passes bool, h http.Header) {
	get := func(name string) string { return h.Get(name) + h.Get("Got-"+name) } // from a check, or from the application
	g.judge(way, passes, get("X-Auth-Owner"), get("X-Auth-Metadata"), strings.Fields(get("X-Auth-Scopes")))
}

// try sends a credential to the guarded rules, and to a rule that admits it.
func (g *strangersGame) try(credential string) {
	bearer := []string{"Authorization", "Bearer " + credential}
	for _, path := range []string{"/admin", "/own", "/app"} {
		for way, a := range g.EveryWay("GET", path, bearer...) {
			g.judgeHeaders(way, a.Status == 200 && path != "/app", a.Header)
		}
	}
	if g.Do("GET", "/notes", "", bearer...).Status == 200 {
		g.admitted++
	}
	described := edge.Description{Method: "GET", Host: "a.example", Path: "/app", Headers: []web.HeaderPair{{Name: "authorization", Value: bearer[1]}}}
	h := http.Header{}
	for _, pair := range g.Server.Edge.CheckDescribed(&described).Headers {
		h.Add(pair.Name, pair.Value)
	}
	described.Scopes = []string{"admin:write"}
	g.judgeHeaders("gRPC", g.Server.Edge.CheckDescribed(&described).Status == 200, h)
	a := g.Send("GET", "/api/v1/auth/verify?scope=admin:write", credential, nil)
	g.judgeHeaders("scope parameter", a.Status == 200, a.Header)

	text := func(value any) string { s, _ := value.(string); return s }
	for _, question := range []apitest.Object{{"route": "admin"}, {"scope": "admin:write"}, {}} {
		guarded := len(question) > 0
		question["credential"] = credential
		v := g.VerifyKey(g.backend, question)
		scopes := strings.Fields(strings.Trim(fmt.Sprint(v["scopes"]), "[]"))
		g.judge("keys/verify", guarded && v["valid"] == true, text(v["owner"]), fmt.Sprint(v["metadata"]), scopes)
	}
	in := g.Form("/oauth2/introspect", g.backend, "token="+url.QueryEscape(credential)).Object(g.T)
	g.judge("introspection", false, text(in["owner"]), fmt.Sprint(in["metadata"]), strings.Fields(text(in["scope"])))
	if parts := strings.Split(credential, "."); len(parts) == 3 {
		var claims struct{ Scope string }
		payload, _ := base64.RawURLEncoding.DecodeString(parts[1])
		if json.Unmarshal(payload, &claims) == nil {
			g.judge("a key's token", false, "", "", strings.Fields(claims.Scope))
		}
	}
}

func playStrangers(t *testing.T, seed uint64, list *[]string) *strangersGame {
	g := &strangersGame{random: rand.New(rand.NewPCG(seed, 0)), wins: map[string]string{}}
	g.shop = openShop(t, list, func(c *authapi.Config) {
		c.Auth.Invitations, c.Auth.Introspectors = new(seed%2 == 0), []string{state.DefaultOrgID}
	})
	g.register()
	g.register()
	g.keep(g.Form("/oauth2/token", apitest.SecretOf(g.keys[0]), apitest.ClientGrant))
	// Later calls may change or end a credential, so each is also tried while it is new.
	tried := 0
	tryNew := func() {
		for ; tried < len(g.credentials); tried++ {
			g.try(g.credentials[tried])
		}
	}
	for range 60 {
		tryNew()
		g.move()
	}
	g.callEverything()
	tried = 0
	tryNew()
	return g
}

func TestSelfService_StrangersGame(t *testing.T) {
	t.Parallel()
	for seed := range uint64(4) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			g := playStrangers(t, seed, &[]string{"notes:*"})
			if len(g.wins) > 0 {
				t.Errorf("the strangers win: %q", g.wins)
			}
			if len(g.keys) < 5 || g.admitted < 10 {
				t.Errorf("got %d keys and %d requests with a listed scope: too few to show anything", len(g.keys), g.admitted)
			}
		})
	}
	t.Run("without the list, they win at every way", func(t *testing.T) {
		t.Parallel()
		want := []string{"a key's token: scope"}
		for _, way := range []string{"envoy", "forwarded", "gRPC", "gateway", "introspection", "keys/verify", "nginx", "scope parameter"} {
			want = append(want, way+": owner", way+": scope")
		}
		if diff := cmp.Diff(want, slices.Sorted(maps.Keys(playStrangers(t, 0, nil).wins))); diff != "" {
			t.Errorf("wins (-want +got):\n%s", diff)
		}
	})
}
