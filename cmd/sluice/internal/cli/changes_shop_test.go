package cli_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"sluice/node/config"
	"sluice/node/nodetest"
	"sluice/raftfsm/state"
)

const shopSettings = `
plans = { free.limit = 90, pro.limit = 900, max.limit = 9000 }
limits.policies = [
  { name = "month", by = ["owner"], window = "month", limit = 1000 },
  { name = "day", by = ["owner"], window = "day", limit = 100 },
  { name = "credits", by = ["owner"], algorithm = "balance", routes = ["paid"] },
  { name = "included", by = ["owner"], algorithm = "balance", routes = ["paid"] },
  { name = "per_key", by = ["key"], algorithm = "balance", routes = ["paid"] },
  { name = "per_check", by = ["check"], algorithm = "balance" },
]
routes = [
  { name = "app", path = "/app", rules = [{ methods = ["*"], plans = ["free"] }] },
  { name = "paid", path = "/paid", rules = [{ methods = ["*"], plans = ["free"] }] },
]
`

// startShopNode starts a node with plans, quotas and balances.
func startShopNode(t *testing.T) *warnedNode {
	t.Helper()
	m := nodetest.Start(t, 1, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		cfg.Auth.Invitations = new(true)
	})).Members[0]
	n := &warnedNode{t: t, member: m, variables: []string{"SLUICE_ADMIN=http://" + m.Node.AdminAddr().String()}}
	n.run("settings apply --yes --prune " + n.file(shopSettings))
	return n
}

// shop is a seller in which every field of every record is set. Its records have names in capitals, which [shop.expand] replaces.
//
// ADA owns ORG. BOB is an admin, has invited CY, and has created BACKEND. BACKEND has created PARENT for the owner acme, and has
// invited DEE. PARENT has created CHILD. An operator has created PLAIN for acme too.
type shop struct {
	*warnedNode
	names   []string // pairs of a name and its text
	bob     nodetest.User
	backend string // the secret
}

func (s *shop) name(name, text string) { s.names = append(s.names, name, text) }

func (s *shop) expand(text string) string { return strings.NewReplacer(s.names...).Replace(text) }

// do runs a command with names, and returns its standard output.
func (s *shop) do(line string) string {
	s.t.Helper()
	stdout, _ := s.run(s.expand(line))
	return stdout
}

// create runs a command that creates something, and names its id.
func (s *shop) create(name, line string) {
	s.t.Helper()
	var created struct{ ID string }
	if err := json.Unmarshal([]byte(s.do(line+" --output json")), &created); err != nil {
		s.t.Fatal(err)
	}
	s.name(name, created.ID)
}

// post calls the public API, and returns the id and the secret of what it has created.
func (s *shop) post(credential, path, body string) (id, secret string) {
	s.t.Helper()
	status, _, text := nodetest.Send(s.t, http.MethodPost, nodetest.PublicURL(s.member)+"/api/v1/"+s.expand(path), credential, json.RawMessage(s.expand(body)))
	var created struct{ ID, Key string }
	if err := json.Unmarshal(text, &created); err != nil || status/100 != 2 {
		s.t.Fatalf("POST %s: got %d %s", path, status, text)
	}
	// The cases expect keys in the order of their creation, but ids of one millisecond sort at random.
	responded := time.Now().UnixMilli()
	nodetest.WaitFor(s.t, "the next millisecond", func() error {
		if time.Now().UnixMilli() == responded {
			return errors.New("it has not begun")
		}
		return nil
	})
	return created.ID, created.Key
}

func (s *shop) propose(cmd state.Command) {
	s.t.Helper()
	if result, err := s.member.Node.Cluster().Propose(nodetest.Context(s.t), nodetest.RequestID(), cmd); err != nil || result.Refused != "" {
		s.t.Fatalf("%T: got %v, %v", cmd, result.Refused, err)
	}
}

// openShop creates the shop with this number at n.
func openShop(t *testing.T, n *warnedNode, number int) *shop {
	t.Helper()
	own := *n
	own.t = t
	s := &shop{warnedNode: &own}
	now := time.Now().UTC()
	s.name("NUMBER", fmt.Sprint(number))
	for name, days := range map[string]int{"SOON": 10, "EXPIRY": 90, "LATER": 365} {
		s.name(name, now.AddDate(0, 0, days).Format(time.RFC3339))
	}
	for name, ahead := range map[string]int{"BILLING": 7, "MOVED": 14} { // no period ends while the test runs
		s.name(name, fmt.Sprint((now.Day()+ahead)%28+1))
	}
	s.name("ADDRESS", fmt.Sprintf("198.18.%d.7/32", number))
	s.name("NETWORK", fmt.Sprintf("198.18.%d.0/24", number))
	s.name("UNBLOCKED", fmt.Sprintf("198.19.%d.7/32", number))

	s.bob = nodetest.SignUp(t, s.member, fmt.Sprint("bob", number))
	s.name("BOB", s.bob.ID)
	s.name("PERSONAL", s.bob.Org)
	for _, name := range []string{"ADA", "CY", "DEE"} {
		register := nodetest.Register(fmt.Sprint(strings.ToLower(name), number))
		s.propose(register)
		s.name(name, register.User.ID)
	}
	s.create("ORG", "org create shopNUMBER")
	for _, line := range []string{
		"org set-seller ORG", "org set-plan ORG pro", "org set-overrides ORG month=700 day=70 --until LATER",
		"member add ORG ADA --role owner", "member add ORG BOB --role admin",
		"owner set ORG acme --name Acme --plan pro --anchor-day BILLING --time-zone Asia/Tokyo --metadata a=1 --metadata b=2 " +
			"--override month=500 --override api_key=2000 --until LATER",
		"block add NETWORK --note wide", "block add ADDRESS --for 24h --note narrow",
	} {
		s.do(line)
	}
	const terms = `"metadata": {"a": "1", "b": "2"}, "rate_limit": {"limit": 500, "window": "month", "anchor_day": BILLING, "time_zone": "Asia/Tokyo"}`
	id, secret := s.post(s.bob.Token, "api-keys", `{"name": "backend", "organization_id": "ORG", "expires_at": "EXPIRY", "allowed_networks": ["127.0.0.0/8"],
		"scopes": ["api-keys:manage", "organizations:manage", "events:read"], `+terms+"}")
	s.name("BACKEND", id)
	s.backend = secret
	id, secret = s.post(secret, "api-keys", `{"name": "parent", "owner": "acme", "scopes": ["api-keys:manage", "events:read"], `+terms+"}")
	s.name("PARENT", id)
	id, _ = s.post(secret, "api-keys", `{"name": "child", "scopes": ["events:read"]}`)
	s.name("CHILD", id)
	s.create("PLAIN", "key create plain --organization ORG --owner acme --scope events:read --metadata a=1 --metadata b=2 --network 127.0.0.0/8 "+
		"--expires EXPIRY --limit 500 --window month --anchor-day BILLING --time-zone Asia/Tokyo")
	s.post(s.bob.Token, "organizations/ORG/members", `{"user_id": "CY", "role": "member"}`)
	s.post(s.backend, "organizations/ORG/members", `{"user_id": "DEE", "role": "member"}`)

	s.create("CREDITS", "balance create ORG credits --owner acme --low-at 5 --refill 100 --window month --anchor-day BILLING --time-zone Europe/Berlin")
	s.create("INCLUDED", "balance create ORG included --owner acme --low-at 5 --refill 300 --window month")
	s.create("GRANT", "balance grant CREDITS 50 --reference paid --expires LATER")

	sessions, err := s.member.Node.State().SessionsOf(s.bob.ID)
	if err != nil || len(sessions) != 1 {
		t.Fatalf("got the sessions %v, %v, want one", sessions, err)
	}
	identity := state.Identity{Provider: "google", Subject: s.bob.Name, UserID: s.bob.ID, Issuer: "https://accounts.google.com"}
	s.propose(state.LinkIdentity{Identity: identity, SessionID: sessions[0].ID, At: now.UnixMilli()})
	s.propose(state.SetSecondFactor{UserID: s.bob.ID, SessionID: sessions[0].ID, SealedSeed: []byte("seed"), At: now.UnixMilli()})
	return s
}
