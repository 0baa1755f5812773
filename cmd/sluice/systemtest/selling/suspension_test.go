package selling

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

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

var suspensionSeed = flag.Uint64("suspension-seed", 1, "the seed of TestSuspension_Long")

// publicOperation is a call of the public API, with the example of its body.
type publicOperation struct {
	method, path string
	example      harness.Object
	public       bool // it needs no credential
}

func publicOperations(t *testing.T, base string) (list []publicOperation) {
	t.Helper()
	var document struct {
		Paths map[string]map[string]json.RawMessage
	}
	if err := json.Unmarshal(harness.Must(t, base, harness.Request{Path: "/openapi.json"}, http.StatusOK).Body, &document); err != nil {
		t.Fatal(err)
	}
	for _, path := range slices.Sorted(maps.Keys(document.Paths)) {
		for _, method := range []string{"get", "post", "put", "patch", "delete"} {
			text, exists := document.Paths[path][method]
			if !exists {
				continue
			}
			var op struct {
				Security    []harness.Object
				RequestBody struct {
					Content map[string]struct{ Example any }
				}
			}
			if err := json.Unmarshal(text, &op); err != nil {
				t.Fatalf("%s %s: %v", method, path, err)
			}
			example, _ := op.RequestBody.Content["application/json"].Example.(harness.Object)
			optional := slices.ContainsFunc(op.Security, func(scheme harness.Object) bool { return len(scheme) == 0 })
			list = append(list, publicOperation{strings.ToUpper(method), path, example, optional || len(op.Security) == 0})
		}
	}
	return list
}

// suspensionGame is a seller whose members try every call while it is disabled.
type suspensionGame struct {
	harness.Team
	t          *testing.T
	c          *harness.Cluster
	random     *rand.Rand
	keys       []harness.APIKey  // the backend's, and a customer's
	ids        map[string]string // for the parameters of paths, by the segment before them
	inside     []string          // each credential that has ever come from the organization, or from a sign-in to it
	operations []publicOperation
}

// ownAccount matches the calls at which a session in a disabled organization may pass.
var ownAccount = regexp.MustCompile(`^\w+ /api/v1/auth/(logout|me|sessions|password|identities)|^GET /api/v1/organizations$`)

var pathParameter = regexp.MustCompile(`[\w-]+/\{\w+\}`)

func (g *suspensionGame) anyNode() string { return g.c.URLs[g.random.IntN(len(g.c.URLs))] }

func (g *suspensionGame) signIn(a harness.Account, organization string) string {
	body := harness.Object{"username": a.Username, "password": a.Password, "organization_id": organization}
	pair := harness.Must(g.t, g.anyNode(), harness.Request{Method: "POST", Path: "/api/v1/auth/login", Address: harness.NewAddress(), Body: body}, http.StatusOK)
	if g.random.IntN(2) == 0 {
		body = harness.Object{"refresh_token": pair.Field(g.t, "refresh_token")}
		pair = harness.Must(g.t, g.anyNode(), harness.Request{Method: "POST", Path: "/api/v1/auth/refresh", Address: harness.NewAddress(), Body: body}, http.StatusOK)
	}
	token := pair.Field(g.t, "token")
	if organization == g.ID {
		g.inside = append(g.inside, token)
	}
	return token
}

// aimed returns a call whose ids are those of the organization. about reports whether it names the organization or something in it.
func (g *suspensionGame) aimed(op publicOperation) (r harness.Request, about bool) {
	r = harness.Request{Method: op.method, Address: harness.NewAddress()}
	r.Path = pathParameter.ReplaceAllStringFunc(op.path, func(part string) string {
		before, _, _ := strings.Cut(part, "/")
		id, known := g.ids[before]
		about = about || known
		if !known {
			id = "unknown"
		}
		return before + "/" + id
	})
	if op.method == "GET" && slices.Contains([]string{"/api/v1/api-keys", "/api/v1/audit-logs", "/api/v1/balances"}, op.path) {
		r.Path, about = r.Path+"?organization_id="+g.ID, true
	}
	if op.example != nil {
		body := maps.Clone(op.example)
		if _, has := body["organization_id"]; (has && !op.public) || op.path == "/api/v1/balances" {
			body["organization_id"], about = g.ID, true
		}
		r.Body = body
	}
	return r, about
}

// play gives each caller every call, in a random order and at random nodes.
func (g *suspensionGame) play() {
	t := g.t
	type player struct {
		credential, organization string
		account                  *harness.Account // nil for a key or its token
	}
	var players []*player
	for _, credential := range g.inside[:len(g.keys)+1] {
		players = append(players, &player{credential: credential, organization: g.ID})
	}
	for _, a := range []*harness.Account{&g.Owner, &g.Member} {
		for _, organization := range []string{g.ID, a.Organization} {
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
		r.Token = p.credential
		res, err := harness.Send(g.anyNode(), r)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		mayPass := op.public || p.organization != g.ID || (p.account != nil && ownAccount.MatchString(name))
		if passed := res.Status < http.StatusBadRequest; passed && (about || !mayPass) || res.Status >= http.StatusInternalServerError {
			t.Errorf("%s %s, in %s: got %v, want a refusal", r.Method, r.Path, p.organization, res)
		}
		if strings.Contains(string(res.Body), `"owner_disabled"`) {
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
	g.signIn(g.Owner, g.ID) // no call has ended this session
	for _, credential := range g.inside {
		for _, path := range []string{"/api/v1/triggers", "/api/v1/auth/verify?anonymous=deny"} {
			res, err := harness.Send(g.anyNode(), harness.Request{Path: path, Token: credential, Address: harness.NewAddress()})
			if err != nil || (res.Status != http.StatusUnauthorized && res.Status != http.StatusForbidden) { // some sessions have ended
				t.Errorf("%s: got %v and %v, want a 401 or a 403", path, res, err)
			}
		}
	}
}

// records returns what an export has of the organization, except whether it is disabled.
func (g *suspensionGame) records() (lines string) {
	for line := range strings.Lines(g.c.Operate(g.t, 1, "export")) {
		if strings.Contains(line, g.ID) {
			lines += regexp.MustCompile(`,"disabled_at":"[^"]*"`).ReplaceAllString(line, "")
		}
	}
	return lines + g.c.Operate(g.t, 1, "balance", "list", g.ID) + g.c.Operate(g.t, 1, "invitation", "list", g.ID)
}

// wantAdmitted waits until the customer's key works, and its usage has so many admitted requests to the application.
func (g *suspensionGame) wantAdmitted(want int) {
	harness.Eventually(g.t, time.Minute, "the customer's usage", func() error {
		res, err := harness.Send(g.anyNode(), harness.Request{Path: "/api/v1/auth/usage?by=owner&route=triggers", Key: g.keys[1].Secret, Address: harness.NewAddress()})
		if err == nil && !strings.Contains(string(res.Body), fmt.Sprintf(`"admitted":%d,`, want)) {
			err = fmt.Errorf("got %v, want %d admitted requests", res, want)
		}
		return err
	})
}

func startSuspensionGame(t *testing.T) *suspensionGame {
	c := harness.StartCluster(t, harness.Options{Nodes: 3, Variables: []string{
		"SLUICE_LIMITS__USER__LIMIT=100000", "SLUICE_LIMITS__API_KEY__LIMIT=100000",
		`SLUICE_LIMITS__POLICIES=[{ name = "credits", by = ["owner"], algorithm = "balance", routes = ["triggers"] }]`,
	}})
	base := c.URLs[0]
	g := &suspensionGame{Team: harness.NewTeam(t, base, "admin"), t: t, c: c, random: rand.New(rand.NewPCG(*suspensionSeed, 0)), operations: publicOperations(t, base)}
	c.Operate(t, 1, "org", "set-seller", g.ID)
	for _, fields := range []harness.Object{{"scopes": []string{"*"}}, {"scopes": []string{"triggers:read"}, "owner": "acme"}} {
		fields["name"], fields["organization_id"] = "key", g.ID
		res := g.Owner.Act(t, base, "POST", "/api/v1/api-keys", fields, http.StatusCreated)
		g.keys = append(g.keys, harness.APIKey{ID: res.Field(t, "id"), Secret: res.Field(t, "key")})
		g.inside = append(g.inside, res.Field(t, "key"))
	}
	g.inside = append(g.inside, harness.Must(t, base, harness.Request{
		Method: "POST", Path: "/oauth2/token", Key: g.keys[0].Secret, Raw: "grant_type=client_credentials",
		Header: map[string]string{"Content-Type": "application/x-www-form-urlencoded"},
	}, http.StatusOK).Field(t, "access_token"))
	balance := g.Owner.Act(t, base, "POST", "/api/v1/balances", harness.Object{"organization_id": g.ID, "policy": "credits", "owner": "acme"}, http.StatusCreated).Field(t, "id")
	grant := g.Owner.Act(t, base, "POST", "/api/v1/balances/"+balance+"/grants", harness.Object{"amount": 1000, "reference": "first"}, http.StatusCreated).Field(t, "id")
	hold := g.Owner.Act(t, base, "POST", "/api/v1/balances/"+balance+"/holds", harness.Object{"amount": 10, "ttl_seconds": 3600}, http.StatusCreated).Field(t, "id")
	g.ids = map[string]string{
		"organizations": g.ID, "invitations": g.ID, "members": g.Member.UserID, "api-keys": g.keys[1].ID, "owners": "acme",
		"balances": balance, "grants": grant, "holds": hold,
	}
	g.signIn(g.Owner, g.ID)
	g.signIn(g.Member, g.ID)
	return g
}

func TestSuspension_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	g := startSuspensionGame(t)
	c, use := g.c, harness.Request{Path: "/api/v1/triggers", Key: g.keys[1].Secret}
	backup := filepath.Join(t.TempDir(), "disabled.backup")
	waitFor := func(status int) {
		for _, url := range c.URLs {
			harness.Eventually(t, time.Minute, fmt.Sprint("the key gets ", status), func() error {
				res, err := harness.Send(url, harness.Request{Path: "/api/v1/auth/me", Key: use.Key, Address: harness.NewAddress()})
				if err == nil && res.Status != status {
					err = fmt.Errorf("got %v", res)
				}
				return err
			})
		}
	}
	harness.Everywhere(t, c, use, http.StatusOK)
	g.wantAdmitted(len(c.URLs))
	var before string
	harness.Eventually(t, time.Minute, "the nodes report what they have spent", func() error {
		if before = g.records(); !strings.Contains(before, "987 remaining, 10 held") {
			return fmt.Errorf("got %s", before)
		}
		return nil
	})

	for _, round := range []struct {
		name  string
		event func()
	}{
		{"at once", func() { harness.Everywhere(t, c, use, http.StatusForbidden) }},
		{"after a restart", func() {
			for node := 1; node <= len(c.URLs); node++ {
				c.End(t, node)
				c.StartNode(t, node)
				c.WaitReadyz(t, node, harness.ReadyWithin)
			}
		}},
		{"after a restore", func() {
			c.Operate(t, 1, "backup", "make", backup)
			c.Operate(t, 1, "org", "enable", g.ID)
			waitFor(http.StatusOK)
			c.Operate(t, 1, "restore", backup, "--force", "--yes-replace", c.Status(t, 1).ClusterID)
		}},
	} {
		t.Log(round.name)
		if said := c.Operate(t, 1+g.random.IntN(len(c.URLs)), "org", "disable", g.ID); !strings.Contains(said, "all its customers (1)") {
			t.Errorf("the command says %q, want the number of customers", said)
		}
		round.event()
		waitFor(http.StatusForbidden)
		g.play()
		c.Operate(t, 1+g.random.IntN(len(c.URLs)), "org", "enable", g.ID)
		waitFor(http.StatusOK)
		if after := g.records(); after != before {
			t.Errorf("%s, the organization has\n%s\nwant\n%s", round.name, after, before)
		}
		g.wantAdmitted(len(c.URLs))
	}
	harness.Everywhere(t, c, use, http.StatusOK)
}
