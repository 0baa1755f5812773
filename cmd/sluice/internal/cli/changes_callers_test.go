package cli_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"sluice/authapi/web"
	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/nodetest"
)

// warnings makes a call of the public API that must succeed, and returns its warnings.
func (s *shop) warnings(credential, method, path, body string, headers ...string) string {
	s.t.Helper()
	req, err := http.NewRequestWithContext(nodetest.Context(s.t), method, nodetest.PublicURL(s.member)+"/api/v1/"+s.expand(path), strings.NewReader(s.expand(body)))
	if err != nil {
		s.t.Fatal(err)
	}
	req.Close = true
	req.Header.Set("Authorization", "Bearer "+credential)
	req.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		s.t.Fatalf("%s %s: got the status %d", method, path, resp.StatusCode)
	}
	return strings.Join(resp.Header.Values(web.HeaderWarning), "\n")
}

func TestChanges_OnlySellersAreWarned(t *testing.T) {
	t.Parallel()
	s := openShop(t, startShopNode(t), 0)
	s.run("settings apply --yes --prune " + s.file(strings.Replace(shopSettings, `, plans = ["free"]`, "", 1))) // opens app to everybody
	stranger := nodetest.SignUp(t, s.member, "stranger")
	s.name("STRANGE", stranger.Org)
	_, strangersKey := s.post(stranger.Token, "api-keys", `{"name": "k", "organization_id": "STRANGE", "scopes": ["*"]}`)
	const manager = "key create k --organization ORG --scope api-keys:manage --scope events:read "
	const inherits = "gets a copy of its expiry"
	for name, c := range map[string]struct {
		credential, org string
		facts, routes   bool
	}{
		"an admin":                         {s.bob.Token, "ORG", true, true},
		"an admin's personal organization": {s.bob.Token, "PERSONAL", true, false}, // it is one owner, so its keys skip no quota,
		"the backend":                      {s.backend, "ORG", true, false},
		"a customer":                       {s.do(manager + "--owner acme"), "ORG", false, false},
		"a test key":                       {s.do(manager + "--environment test"), "ORG", false, false},
		"a stranger":                       {stranger.Token, "STRANGE", false, false},
		"a stranger's key":                 {strangersKey, "STRANGE", false, false},
	} {
		create := func(scope string) string {
			return s.warnings(c.credential, "POST", "api-keys", fmt.Sprintf(`{"name": "k", "organization_id": %q, "expires_at": "SOON", "scopes": [%q]}`, c.org, scope))
		}
		got := create("api-keys:manage") + create("events:read")
		s.says(name, got, inherits, c.facts)
		s.says(name, got, "the route app", c.routes)
		if !c.facts && got != "" {
			t.Errorf("%s: got %q, want no warning", name, got)
		}
	}

	for _, c := range [][4]string{
		{"PATCH", "api-keys/BACKEND", `{"expires_at": "LATER"}`, "keep the expiry"},
		{"PATCH", "api-keys/PLAIN", `{"rate_limit": {"limit": 30, "window": "month"}}`, "lost its anchor day"},
		{"PATCH", "organizations/ORG/owners/amce", `{"enabled": false}`, "this owner is new"},
		{"PATCH", "balances/CREDITS", `{"refill": {"amount": 100, "window": "month", "anchor_day": MOVED}}`, "lost its time zone"},
		{"DELETE", "organizations/ORG/members/BOB", "", "still work"},
	} {
		s.says(c[1], s.warnings(s.bob.Token, c[0], c[1], c[2]), c[3], true)
	}

	backend := *s.warnedNode
	backend.variables = []string{"SLUICE_URL=" + nodetest.PublicURL(s.member), "SLUICE_API_KEY=" + s.backend}
	backend.warns("key create k --scope api-keys:manage", inherits)
}

func TestChanges_CustomerLearnsOfAColleaguesKeys(t *testing.T) {
	t.Parallel()
	s := openShop(t, startShopNode(t), 0)
	s.run("settings apply --yes --prune " + s.file(strings.Replace(shopSettings, `, plans = ["free"]`, "", 1))) // a viewer can write to app
	boss, colleague := nodetest.SignUp(t, s.member, "boss"), nodetest.SignUp(t, s.member, "colleague")
	team, _ := s.post(boss.Token, "organizations", `{"name": "team"}`)
	member := "organizations/" + team + "/members/" + colleague.ID
	s.do("member add " + team + " colleague --role admin")
	key, _ := s.post(colleague.Token, "api-keys", fmt.Sprintf(`{"name": "k", "organization_id": %q, "scopes": ["events:read"]}`, team))

	got := s.warnings(boss.Token, "PATCH", member, `{"role": "viewer"}`)
	s.says("a new role", got, "still work: "+key, true)
	s.says("a new role", got, "route", false)
	s.says("a removal", s.warnings(boss.Token, "DELETE", member, ""), "still work: "+key, true)

	s.do("member add " + team + " colleague --role viewer")
	s.says("a viewer who leaves", s.warnings(colleague.Token, "DELETE", member, ""), key, false)
}

// After a plain sign-in, commands act in the personal organization.
func TestChanges_OwnerInTheWrongOrganization(t *testing.T) {
	t.Parallel()
	s := openShop(t, startShopNode(t), 0)
	admin := nodetest.SignUp(t, s.member, "colleague")
	s.do("member add ORG colleague --role admin")
	for _, user := range []nodetest.User{admin, nodetest.SignUp(t, s.member, "stranger")} {
		n := *s.warnedNode
		n.variables = []string{"HOME=" + t.TempDir()}
		var out bytes.Buffer
		env := shell.Env{Variables: n.variables, Stdin: strings.NewReader("a fine long password\n"), Stdout: &out, Stderr: &out}
		if code := cli.Run(t.Context(), []string{"login", nodetest.PublicURL(s.member), "--username", user.Name}, env); code != cli.ExitDone {
			t.Fatalf("login: got the exit code %d: %s", code, &out)
		}
		n.warns("owner set acme --disable", "organization "+user.Org)
	}
}

func TestTokenRevoke_EndsTheSessionOfARefreshToken(t *testing.T) {
	t.Parallel()
	n := startWarnedNode(t)
	nodetest.SignUp(t, n.member, "ada")
	url := nodetest.PublicURL(n.member) + "/api/v1/auth/"
	var pair struct {
		Token   string
		Refresh string `json:"refresh_token"`
	}
	nodetest.Exchange(t, "POST", url+"login", "", map[string]string{"username": "ada", "password": "a fine long password"}, &pair, http.StatusOK)
	n.says("token revoke", n.warns("token revoke "+pair.Refresh), "has ended", true)
	nodetest.Exchange(t, "GET", url+"me", pair.Token, nil, nil, http.StatusUnauthorized)
	nodetest.Exchange(t, "POST", url+"refresh", "", map[string]string{"refresh_token": pair.Refresh}, nil, http.StatusUnauthorized)
}

func TestBlockAPI_NamesTheLongerBlockThatItReplaces(t *testing.T) {
	t.Parallel()
	n := startWarnedNode(t)
	n.warns("block add 192.0.2.7 --note abuse")
	body, _ := json.Marshal(map[string]any{"network": "192.0.2.7", "seconds": time.Hour.Seconds()})
	req, _ := http.NewRequestWithContext(nodetest.Context(t), http.MethodPost, nodetest.AdminURL(n.member)+"/blocks", bytes.NewReader(body))
	req.Close = true
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Sluice-Operator", "1")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	wantText(t, "the warnings", strings.Join(resp.Header.Values(web.HeaderWarning), "\n"), "192.0.2.7/32 was permanent", "the note of the previous block is gone")
}

func TestChanges_OwnerCommandsSayWhatHappened(t *testing.T) {
	t.Parallel()
	s := openShop(t, startShopNode(t), 0)
	customer := nodetest.SignUp(t, s.member, "customer")
	pointer := "sluice org disable " + customer.Org
	for _, org := range []string{customer.Org, s.expand("ORG")} {
		_, stderr := s.run("owner set " + org + " " + customer.Org + " --disable")
		wantText(t, "owner set", stderr, "no key is affected", pointer)
		stdout, stderr := s.run("owner delete " + org + " " + customer.Org)
		wantText(t, "owner delete", stderr, "no key is affected", pointer)
		s.says("owner delete", stdout+stderr, "revoked", false)
	}

	s.do("key create only --organization ORG --owner lapsed")
	s.do("key revoke only")
	_, stderr := s.run(s.expand("owner set ORG lapsed --disable"))
	wantText(t, "an owner whose key is revoked", stderr, "were already revoked")
	s.says("an owner whose key is revoked", stderr, "is new", false)
}
