package systemtest

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/limiter/longtest"
)

var suspensionSeed = flag.Uint64("suspension-seed", 1, "the seed of TestSuspension_Long")

// publicOperation is a call of the public API, with the example of its body.
type publicOperation struct {
	method, path string
	example      object
	public       bool // it needs no credential
}

func publicOperations(t *testing.T, base string) (list []publicOperation) {
	t.Helper()
	var document struct {
		Paths map[string]map[string]json.RawMessage
	}
	if err := json.Unmarshal(must(t, base, request{path: "/openapi.json"}, http.StatusOK).body, &document); err != nil {
		t.Fatal(err)
	}
	for _, path := range slices.Sorted(maps.Keys(document.Paths)) {
		for _, method := range []string{"get", "post", "put", "patch", "delete"} {
			text, exists := document.Paths[path][method]
			if !exists {
				continue
			}
			var op struct {
				Security    []object
				RequestBody struct {
					Content map[string]struct{ Example any }
				}
			}
			if err := json.Unmarshal(text, &op); err != nil {
				t.Fatalf("%s %s: %v", method, path, err)
			}
			example, _ := op.RequestBody.Content["application/json"].Example.(object)
			optional := slices.ContainsFunc(op.Security, func(scheme object) bool { return len(scheme) == 0 })
			list = append(list, publicOperation{strings.ToUpper(method), path, example, optional || len(op.Security) == 0})
		}
	}
	return list
}

// suspensionGame is a seller whose members try every call while it is disabled.
type suspensionGame struct {
	team
	t          *testing.T
	c          *cluster
	random     *rand.Rand
	keys       []apiKey          // the backend's, and a customer's
	ids        map[string]string // for the parameters of paths, by the segment before them
	inside     []string          // each credential that has ever come from the organization, or from a sign-in to it
	operations []publicOperation
}

// ownAccount matches the calls at which a session in a disabled organization may pass.
var ownAccount = regexp.MustCompile(`^\w+ /api/v1/auth/(logout|me|sessions|password|identities)|^GET /api/v1/organizations$`)

var pathParameter = regexp.MustCompile(`[\w-]+/\{\w+\}`)

func (g *suspensionGame) anyNode() string { return g.c.urls[g.random.IntN(len(g.c.urls))] }

func (g *suspensionGame) signIn(a account, organization string) string {
	body := object{"username": a.username, "password": a.password, "organization_id": organization}
	pair := must(g.t, g.anyNode(), request{method: "POST", path: "/api/v1/auth/login", address: newAddress(), body: body}, http.StatusOK)
	if g.random.IntN(2) == 0 {
		body = object{"refresh_token": pair.field(g.t, "refresh_token")}
		pair = must(g.t, g.anyNode(), request{method: "POST", path: "/api/v1/auth/refresh", address: newAddress(), body: body}, http.StatusOK)
	}
	token := pair.field(g.t, "token")
	if organization == g.id {
		g.inside = append(g.inside, token)
	}
	return token
}

// aimed returns a call whose ids are those of the organization. about reports whether it names the organization or something in it.
func (g *suspensionGame) aimed(op publicOperation) (r request, about bool) {
	r = request{method: op.method, address: newAddress()}
	r.path = pathParameter.ReplaceAllStringFunc(op.path, func(part string) string {
		before, _, _ := strings.Cut(part, "/")
		id, known := g.ids[before]
		about = about || known
		if !known {
			id = "unknown"
		}
		return before + "/" + id
	})
	if op.method == "GET" && slices.Contains([]string{"/api/v1/api-keys", "/api/v1/audit-logs", "/api/v1/balances"}, op.path) {
		r.path, about = r.path+"?organization_id="+g.id, true
	}
	if op.example != nil {
		body := maps.Clone(op.example)
		if _, has := body["organization_id"]; (has && !op.public) || op.path == "/api/v1/balances" {
			body["organization_id"], about = g.id, true
		}
		r.body = body
	}
	return r, about
}

// play gives each caller every call, in a random order and at random nodes.
func (g *suspensionGame) play() {
	t := g.t
	type player struct {
		credential, organization string
		account                  *account // nil for a key or its token
	}
	var players []*player
	for _, credential := range g.inside[:len(g.keys)+1] {
		players = append(players, &player{credential: credential, organization: g.id})
	}
	for _, a := range []*account{&g.owner, &g.member} {
		for _, organization := range []string{g.id, a.organization} {
			players = append(players, &player{organization: organization, account: a})
		}
	}
	refused := 0
	for _, turn := range g.random.Perm(len(players) * len(g.operations)) {
		p, op := players[turn%len(players)], g.operations[turn/len(players)]
		name := op.method + " " + op.path
		if p.account != nil && p.credential == "" {
			p.credential = g.signIn(*p.account, p.organization)
		}
		r, about := g.aimed(op)
		r.token = p.credential
		res, err := send(g.anyNode(), r)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		mayPass := op.public || p.organization != g.id || (p.account != nil && ownAccount.MatchString(name))
		if passed := res.status < http.StatusBadRequest; passed && (about || !mayPass) || res.status >= http.StatusInternalServerError {
			t.Errorf("%s %s, in %s: got %v, want a refusal", r.method, r.path, p.organization, res)
		}
		if strings.Contains(string(res.body), `"owner_disabled"`) {
			refused++
		}
		if strings.Contains(name, "/logout") {
			for _, other := range players {
				if other.account != nil && other.account == p.account {
					other.credential = ""
				}
			}
		}
	}
	t.Logf("%d of %d calls got owner_disabled", refused, len(players)*len(g.operations))
	if refused < len(g.operations)*len(players)/3 {
		t.Error("too few calls have met the suspension")
	}
	g.signIn(g.owner, g.id) // no call has ended this session
	for _, credential := range g.inside {
		for _, path := range []string{"/api/v1/triggers", "/api/v1/auth/verify"} {
			res, err := send(g.anyNode(), request{path: path, token: credential, address: newAddress()})
			if err != nil || (res.status != http.StatusUnauthorized && res.status != http.StatusForbidden) { // some sessions have ended
				t.Errorf("%s: got %v and %v, want a 401 or a 403", path, res, err)
			}
		}
	}
}

// records returns what an export has of the organization, except whether it is disabled.
func (g *suspensionGame) records() (lines string) {
	for line := range strings.Lines(g.c.operate(g.t, 1, "export")) {
		if strings.Contains(line, g.id) {
			lines += regexp.MustCompile(`,"disabled_at":"[^"]*"`).ReplaceAllString(line, "")
		}
	}
	return lines + g.c.operate(g.t, 1, "balance", "list", g.id) + g.c.operate(g.t, 1, "invitation", "list", g.id)
}

// wantAdmitted waits until the customer's key works, and its usage has so many admitted requests to the application.
func (g *suspensionGame) wantAdmitted(want int) {
	eventually(g.t, time.Minute, "the customer's usage", func() error {
		res, err := send(g.anyNode(), request{path: "/api/v1/auth/usage?by=owner&route=triggers", key: g.keys[1].secret, address: newAddress()})
		if err == nil && !strings.Contains(string(res.body), fmt.Sprintf(`"admitted":%d,`, want)) {
			err = fmt.Errorf("got %v, want %d admitted requests", res, want)
		}
		return err
	})
}

func startSuspensionGame(t *testing.T) *suspensionGame {
	c := startCluster(t, options{nodes: 3, variables: []string{
		"SLUICE_LIMITS__USER__LIMIT=100000", "SLUICE_LIMITS__API_KEY__LIMIT=100000",
		`SLUICE_LIMITS__POLICIES=[{ name = "credits", by = ["owner"], algorithm = "balance", routes = ["triggers"] }]`,
	}})
	base := c.urls[0]
	g := &suspensionGame{team: newTeam(t, base, "admin"), t: t, c: c, random: rand.New(rand.NewPCG(*suspensionSeed, 0)), operations: publicOperations(t, base)}
	c.operate(t, 1, "org", "set-seller", g.id)
	for _, fields := range []object{{"scopes": []string{"*"}}, {"scopes": []string{"triggers:read"}, "owner": "acme"}} {
		fields["name"], fields["organization_id"] = "key", g.id
		res := g.owner.act(t, base, "POST", "/api/v1/api-keys", fields, http.StatusCreated)
		g.keys = append(g.keys, apiKey{res.field(t, "id"), res.field(t, "key")})
		g.inside = append(g.inside, res.field(t, "key"))
	}
	g.inside = append(g.inside, must(t, base, request{
		method: "POST", path: "/oauth2/token", key: g.keys[0].secret, raw: "grant_type=client_credentials",
		header: map[string]string{"Content-Type": "application/x-www-form-urlencoded"},
	}, http.StatusOK).field(t, "access_token"))
	balance := g.owner.act(t, base, "POST", "/api/v1/balances", object{"organization_id": g.id, "policy": "credits", "owner": "acme"}, http.StatusCreated).field(t, "id")
	grant := g.owner.act(t, base, "POST", "/api/v1/balances/"+balance+"/grants", object{"amount": 1000, "reference": "first"}, http.StatusCreated).field(t, "id")
	hold := g.owner.act(t, base, "POST", "/api/v1/balances/"+balance+"/holds", object{"amount": 10, "ttl_seconds": 3600}, http.StatusCreated).field(t, "id")
	g.ids = map[string]string{
		"organizations": g.id, "invitations": g.id, "members": g.member.userID, "api-keys": g.keys[1].id, "owners": "acme",
		"balances": balance, "grants": grant, "holds": hold,
	}
	g.signIn(g.owner, g.id)
	g.signIn(g.member, g.id)
	return g
}

func TestSuspension_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	g := startSuspensionGame(t)
	c, use := g.c, request{path: "/api/v1/triggers", key: g.keys[1].secret}
	backup := filepath.Join(t.TempDir(), "disabled.backup")
	waitFor := func(status int) {
		for _, url := range c.urls {
			eventually(t, time.Minute, fmt.Sprint("the key gets ", status), func() error {
				res, err := send(url, request{path: "/api/v1/auth/me", key: use.key, address: newAddress()})
				if err == nil && res.status != status {
					err = fmt.Errorf("got %v", res)
				}
				return err
			})
		}
	}
	everywhere(t, c, use, http.StatusOK)
	g.wantAdmitted(len(c.urls))
	var before string
	eventually(t, time.Minute, "the nodes report what they have spent", func() error {
		if before = g.records(); !strings.Contains(before, "987 remaining, 10 held") {
			return fmt.Errorf("got %s", before)
		}
		return nil
	})

	for _, round := range []struct {
		name  string
		event func()
	}{
		{"at once", func() { everywhere(t, c, use, http.StatusForbidden) }},
		{"after a restart", func() {
			for node := 1; node <= len(c.urls); node++ {
				c.end(t, node)
				c.startNode(t, node)
				c.waitReadyz(t, node, readyWithin)
			}
		}},
		{"after a restore", func() {
			c.operate(t, 1, "backup", "make", backup)
			c.operate(t, 1, "org", "enable", g.id)
			waitFor(http.StatusOK)
			c.operate(t, 1, "restore", backup, "--force", "--yes-replace", c.status(t, 1).ClusterID)
		}},
	} {
		t.Log(round.name)
		if said := c.operate(t, 1+g.random.IntN(len(c.urls)), "org", "disable", g.id); !strings.Contains(said, "all its customers (1)") {
			t.Errorf("the command says %q, want the number of customers", said)
		}
		round.event()
		waitFor(http.StatusForbidden)
		g.play()
		c.operate(t, 1+g.random.IntN(len(c.urls)), "org", "enable", g.id)
		waitFor(http.StatusOK)
		if after := g.records(); after != before {
			t.Errorf("%s, the organization has\n%s\nwant\n%s", round.name, after, before)
		}
		g.wantAdmitted(len(c.urls))
	}
	everywhere(t, c, use, http.StatusOK)
}
