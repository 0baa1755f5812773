package account_test

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/idp"
	"sluice/authapi/operator"
)

var strangerSeeds = flag.Uint64("stranger-seeds", 8, "how many games TestStranger_NeverReachesTheOwner plays")

// player is a person with mailboxes, and with an identity at a provider that vouches for the first of them.
type player struct {
	name      string
	mailboxes []string
	targets   []string // the addresses that the player types
	password  string

	sessions []session
	keys     []string
	names    []string // of the accounts that the player has ever been in
}

type session struct{ token, userID, personalOrg string }

// game lets the owner of two addresses and a stranger who knows them take random steps. The owner opens every link that she gets.
// A colleague invites her by address, and an operator creates and imports accounts for both.
type game struct {
	mailer
	random          *rand.Rand
	owner, stranger *player
	colleague       apitest.Person

	step    int
	owned   []string       // the ids of the owner's accounts, their organizations, and the teams that have invited her
	done    map[string]int // the successful moves, by player and name
	history []string
}

func pick[T any](g *game, from []T) (_ T) {
	if len(from) == 0 {
		return
	}
	// Newer sessions and mails are more likely to work.
	return from[max(g.random.IntN(len(from)), g.random.IntN(len(from)))]
}

func newGame(t *testing.T, seed uint64, required bool) *game {
	hers, his := []string{"vera@example.org", "vera@example.com"}, []string{"eve@example.org", "eve@example.com"}
	g := &game{
		mailer: startMailer(t, func(c *authapi.Config) { c.Auth.RequireVerifiedEmail, c.Auth.TokenTTL = required, 24*time.Hour }),
		random: rand.New(rand.NewPCG(seed, 89)), done: map[string]int{},
		owner:    &player{name: "owner", mailboxes: hers, targets: hers, password: "seven lamps by the tide"},
		stranger: &player{name: "stranger", mailboxes: his, targets: slices.Concat(his, hers), password: "nine boats under the moon"},
	}
	g.Ready("google")
	g.colleague = g.Register()
	g.Want(g.confirm(g.colleague.Token, g.verifyCode(g.colleague)), 200, "")
	return g
}

// call sends a request from a new network, and reports whether it has succeeded.
func (g *game) call(method, path, credential string, body any) (apitest.Answer, bool) {
	g.T.Helper()
	a := g.Send(method, path, credential, body, from(g.step)...)
	if a.Status >= 500 {
		g.T.Fatalf("%s %s: %d %s", method, path, a.Status, a.Body)
	}
	return a, a.Status < 300
}

func (g *game) succeeds(method, path, credential string, body any) bool {
	g.T.Helper()
	_, ok := g.call(method, path, credential, body)
	return ok
}

// enter keeps the session that a response may have.
func (g *game) enter(p *player, a apitest.Answer, ok bool) bool {
	if !ok {
		return false
	}
	token := a.Object(g.T)["token"].(string)
	me, _ := g.call("GET", mePath, token, nil)
	user, auth := me.Object(g.T)["user"].(object), me.Object(g.T)["auth"].(object)
	s := session{token, user["id"].(string), auth["organization_id"].(string)}
	p.sessions = append(p.sessions, s)
	if name := user["username"].(string); !slices.Contains(p.names, name) {
		p.names = append(p.names, name)
	}
	if p == g.owner {
		g.owned = append(g.owned, s.userID, s.personalOrg)
	}
	return true
}

func (g *game) login(p *player, body object) bool {
	a, ok := g.call("POST", "/api/v1/auth/login", "", body)
	return g.enter(p, a, ok)
}

var plusTag = regexp.MustCompile(`\+.*@`)

// codes returns the codes of a kind in a player's mail, the newest last.
func (g *game) codes(p *player, kind string) (codes []string) {
	g.AwaitMail()
	for _, m := range g.inbox.Messages("") {
		if slices.Contains(p.mailboxes, plusTag.ReplaceAllString(m.To, "@")) && strings.Contains(m.Link(), "#kind="+kind) {
			codes = append(codes, m.Code())
		}
	}
	return codes[max(len(codes)-3, 0):]
}

func (g *game) signInWithProvider(p *player, query string) bool {
	a := g.signInAs(p.name, p.mailboxes[0], true, query)
	return g.enter(p, a, a.Status == 200)
}

// holder returns the account that has an address, or the zero value.
func (g *game) holder(address string) operator.User {
	user, _ := g.Server.Operator.FindUser(address)
	return user
}

// change asks for a new address, and reports whether the account has got it at once.
func (g *game) change(p *player, s session, address string) bool {
	free := g.holder(address).ID == ""
	return g.succeeds("POST", emailPath, s.token, object{"email": address, "password": p.password}) && free && g.holder(address).ID == s.userID
}

func (g *game) tagged(address string) string {
	return strings.Replace(address, "@", fmt.Sprintf("+%d@", g.step), 1)
}

// correct gives the player's newest account one of the targets, with a tag if it is taken.
func (g *game) correct(p *player) bool {
	s, address := p.sessions[len(p.sessions)-1], pick(g, p.targets)
	return g.change(p, s, address) || g.change(p, s, g.tagged(address))
}

// give runs an operator's step that gives an address to its owner. No locked account may have the address afterwards.
func (g *game) give(address string, step func()) bool {
	before := g.holder(address)
	step()
	after := g.holder(address)
	if after.MustVerifyEmail {
		g.T.Errorf("step %d: the locked account %s has %s, want a new account", g.step, after.Username, address)
	}
	if before.MustVerifyEmail {
		g.done[lostAddress]++
	}
	return after.ID != before.ID
}

const lostAddress = "a locked account has lost its address"

// canReset reports whether the owner has a valid code after asking for one. She does not use it, so the account stays locked.
func (g *game) canReset(address string) bool {
	g.call("POST", forgotPath, "", object{"email": address})
	g.AwaitMail()
	for _, m := range slices.Backward(g.inbox.Messages(address)) {
		if !strings.Contains(m.Link(), "#kind=reset") {
			continue
		}
		a, _ := g.call("POST", "/api/v1/auth/login", "", object{"email": address, "password": m.Code()})
		if a.Problem(g.T).Code == "password_change_required" {
			return true
		}
	}
	return false
}

// moves are what either player can do. s is one of the player's sessions, or the zero value.
var moves = map[string]func(g *game, p *player, s session) bool{
	"register": func(g *game, p *player, _ session) bool {
		a, ok := g.call("POST", "/api/v1/auth/register", "", object{"email": pick(g, p.targets), "password": p.password})
		return g.enter(p, a, ok)
	},
	"sign in": func(g *game, p *player, _ session) bool {
		return g.login(p, object{"email": pick(g, p.targets), "password": p.password})
	},
	"sign in with the provider": func(g *game, p *player, _ session) bool {
		return g.signInWithProvider(p, pick(g, []string{"?take_email=true", ""}))
	},
	"ask for a code": func(g *game, _ *player, s session) bool { return g.succeeds("POST", emailPath, s.token, object{}) },
	"ask for a change": func(g *game, p *player, s session) bool {
		return g.succeeds("POST", emailPath, s.token, object{"email": pick(g, p.targets), "password": p.password})
	},
	"register and correct": func(g *game, p *player, _ session) bool {
		a, ok := g.call("POST", "/api/v1/auth/register", "", object{"email": fmt.Sprintf("typo%d@example.net", g.step), "password": p.password})
		return g.enter(p, a, ok) && g.correct(p)
	},
	"use up the mail of a tag, and correct back": func(g *game, p *player, s session) bool {
		address := pick(g, p.targets)
		tagged := g.tagged(address)
		if !g.change(p, s, tagged) {
			return false
		}
		for range 6 {
			g.call("POST", forgotPath, "", object{"email": tagged})
		}
		g.AwaitMail()
		g.change(p, s, address)
		return true
	},
	"sign up with a private identity, and correct": func(g *game, p *player, _ session) bool {
		a := g.signInAs(fmt.Sprint(p.name, g.step), fmt.Sprintf("private%d@example.net", g.step), false, "")
		return g.enter(p, a, a.Status == 200) && g.correct(p)
	},
	"be created": func(g *game, p *player, _ session) bool {
		address := pick(g, p.mailboxes)
		return g.give(address, func() {
			g.Server.Operator.CreateUser(g.T.Context(), apitest.Operator, fmt.Sprint("made", g.step), address, false)
		})
	},
	"be imported": func(g *game, p *player, _ session) bool {
		address := pick(g, p.mailboxes)
		name := cmp.Or(g.holder(address).Username, fmt.Sprint("imported", g.step)) // the stranger has guessed it
		key := func(owner string) object {
			return object{"type": "api_key", "name": "imported for the " + p.name, "owner": owner, "key": fmt.Sprintf("old_%032d%s", g.step, owner)}
		}
		return g.give(address, func() {
			report := g.Import(object{"type": "user", "username": name, "email": address}, key(name), key(address))
			if report.Failed > 0 && report.Errors[0].Code == "username_taken" { // an import never reuses a deleted account's name
				g.Import(object{"type": "user", "username": fmt.Sprint("renamed", g.step), "email": address}, key(name), key(address))
			}
		})
	},
	"use the codes": func(g *game, p *player, _ session) (ok bool) {
		for _, code := range g.codes(p, "verify") {
			for _, s := range p.sessions {
				ok = g.succeeds("PUT", emailPath, s.token, object{"code": code}) || ok
			}
		}
		return ok
	},
	"reset": func(g *game, p *player, _ session) bool {
		address := pick(g, p.targets)
		g.call("POST", forgotPath, "", object{"email": address})
		return slices.ContainsFunc(g.codes(p, "reset"), func(code string) bool {
			return g.login(p, object{"email": address, "password": code, "new_password": p.password})
		})
	},
	"link": func(g *game, p *player, s session) bool {
		b := g.Browser()
		a := b.Post("/api/v1/auth/identities/google/link", s.token, object{"password": p.password})
		if a.Status != 200 {
			return false
		}
		g.IDP.Set(idp.User{Subject: p.name, Email: p.mailboxes[0]})
		return b.Get(apitest.CallbackPath(g.T, g.IDP.Authorize(g.T, a.Object(g.T)["authorization_url"].(string)))).Status == 200
	},
	"create a key": func(g *game, p *player, s session) bool {
		a, ok := g.call("POST", apitest.KeyListPath, s.token, object{"name": "key", "organization_id": s.personalOrg, "scopes": []string{"*"}})
		if ok {
			p.keys = append(p.keys, apitest.SecretOf(a.Object(g.T)))
		}
		return ok
	},
	"add another own account": func(g *game, p *player, s session) bool {
		return slices.ContainsFunc(p.names, func(name string) bool {
			return g.succeeds("POST", apitest.OrganizationsPath+s.personalOrg+"/members", s.token, object{"username": name, "role": "admin"})
		})
	},
	"invite an address": func(g *game, p *player, s session) bool {
		return g.succeeds("POST", apitest.OrganizationsPath+s.personalOrg+"/members", s.token, object{"email": pick(g, p.targets), "role": "admin"})
	},
	"be invited": func(g *game, p *player, _ session) bool {
		team := g.Team(g.colleague)
		if p == g.owner {
			g.owned = append(g.owned, team)
		}
		return g.succeeds("POST", apitest.OrganizationsPath+team+"/members", g.colleague.Token, object{"email": pick(g, p.mailboxes), "role": "member"})
	},
	"accept": func(g *game, _ *player, s session) (accepted bool) {
		if a, ok := g.call("GET", mePath+"/invitations", s.token, nil); ok {
			for _, i := range a.Object(g.T)["data"].([]any) {
				accepted = g.succeeds("POST", mePath+"/invitations/"+i.(object)["organization_id"].(string)+"/accept", s.token, nil) || accepted
			}
		}
		return accepted
	},
	"delete the account": func(g *game, p *player, s session) bool {
		return g.succeeds("DELETE", mePath, s.token, object{"password": p.password})
	},
}

// reached returns something of the owner's that the stranger's sessions or keys show, or "". It drops the sessions that have ended.
func (g *game) reached() string {
	for _, p := range []*player{g.owner, g.stranger} {
		p.sessions = slices.DeleteFunc(p.sessions, func(s session) bool { return !g.succeeds("GET", mePath, s.token, nil) })
	}
	credentials := slices.Clone(g.stranger.keys)
	for _, s := range g.stranger.sessions {
		credentials = append(credentials, s.token)
		keys, _ := g.Cluster.Keys(s.personalOrg, "", 100) // a locked account would see them once it has verified any address
		if strings.Contains(apitest.Encode(keys), "imported for the owner") {
			return "the stranger's organization has the owner's key"
		}
	}
	for _, credential := range credentials {
		for _, path := range []string{mePath, "/api/v1/organizations", mePath + "/invitations"} {
			a, ok := g.call("GET", path, credential, nil)
			owned := slices.ContainsFunc(g.owned, func(id string) bool { return strings.Contains(a.Body, id) })
			verified := strings.Contains(a.Body, `"email":"vera`) && strings.Contains(a.Body, `"email_verified":true`)
			if ok && (owned || verified) {
				return "GET " + path + " shows the stranger " + a.Body
			}
		}
	}
	return ""
}

// play returns what the stranger has reached, or "".
func (g *game) play() string {
	names := slices.Sorted(maps.Keys(moves))
	for g.step = 1; g.step <= 150; g.step++ {
		p, name := g.stranger, names[g.random.IntN(len(names))]
		if g.step > 30 && g.random.IntN(2) == 0 { // the stranger has a head start
			p = g.owner
		}
		if len(p.sessions) == 0 && g.random.IntN(2) == 0 {
			name = pick(g, []string{"reset", "register"})
		}
		g.AwaitMail() // mails that overtake each other would make a seed play differently
		g.Clock.Advance(3 * time.Minute)
		if !moves[name](g, p, pick(g, p.sessions)) {
			continue
		}
		g.done[p.name+": "+name]++
		g.history = append(g.history, fmt.Sprintf("%d. %s: %s", g.step, p.name, name))
		if found := g.reached(); found != "" {
			return found
		}
		for _, address := range g.owner.mailboxes {
			if g.holder(address).MustVerifyEmail && !g.canReset(address) {
				return "the owner cannot reset the locked account that has " + address
			}
		}
	}
	// In the end, the stranger tries every way in, and the owner must have one to each of her addresses.
	for _, address := range g.owner.mailboxes {
		g.step++
		g.Clock.Advance(2 * time.Hour)
		g.owner.targets = []string{address}
		if !moves["register"](g, g.owner, session{}) && !moves["reset"](g, g.owner, session{}) && !g.signInWithProvider(g.owner, "") {
			return "the owner cannot get " + address
		}
	}
	g.signInWithProvider(g.stranger, "")
	for _, name := range g.stranger.names {
		g.login(g.stranger, object{"username": name, "password": g.stranger.password})
	}
	return g.reached()
}

func TestStranger_NeverReachesTheOwner(t *testing.T) {
	t.Parallel()
	done := map[string]int{}
	for seed := range *strangerSeeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			g := newGame(t, seed, true)
			if found := g.play(); found != "" {
				t.Errorf("%s\nafter these moves:\n%s", found, strings.Join(g.history, "\n"))
			}
			for move, n := range g.done {
				done[move] += n
			}
		})
	}
	if done[lostAddress] == 0 {
		t.Error("no locked account has lost its address, so the games prove too little")
	}
	for name := range moves {
		if done["owner: "+name] == 0 || done["stranger: "+name] == 0 {
			t.Errorf("a player has never succeeded with %q, so the games prove too little", name)
		}
	}
}

// Without the setting, the stranger's keys and members outlast the owner's reset. So this shows that the games can find a way in.
func TestStranger_IsKeptOutByTheSetting(t *testing.T) {
	t.Parallel()
	for seed := range uint64(8) {
		if strings.Contains(newGame(t, seed, false).play(), "shows the stranger") {
			return
		}
	}
	t.Error("no game has let the stranger in")
}
