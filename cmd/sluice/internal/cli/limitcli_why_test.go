package cli_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/authapi/edge/refusal"
	"sluice/authapi/operator/explain"
	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/nodetest"
)

func TestWhy_BeginsWithTheBalanceThatRefused(t *testing.T) {
	t.Parallel()
	now := time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)
	answer := explain.Answer{
		At: now, Subject: explain.Subject{Kind: "api_key", ID: "key_1"},
		Limits: []explain.Limit{
			{Policy: "month", Limit: 50, Used: 49, Remaining: 1, Cost: 7, NextPass: new(now.AddDate(0, 1, 0))},
			{Policy: "api_key", Limit: 100, Remaining: 100, Cost: 1, NextPass: &now},
			{Policy: "tokens", Limit: 200_000_000, Used: 1_959_555.5, Remaining: 198_040_444, Cost: 1, NextPass: &now},
		},
		Balances: []explain.Balance{
			{Policy: "credits", ID: "bal_1", Remaining: 59000, Cost: 60000, Refusing: "insufficient_balance"},
			{Policy: "pictures", Cost: 1, Refusing: "insufficient_balance"},
		},
		Refusals: []refusal.Refusal{{Policy: "credits", Status: 402}, {Policy: "month", Status: 429}},
	}
	address := clitest.Listener(t, func(w http.ResponseWriter, _ *http.Request) { json.NewEncoder(w).Encode(answer) })
	want := `api_key key_1
policy credits: a balance with 59000 left; it does not cover a cost of 60000
policy month: 49 of 50 used, 1 left; it has room for a cost of 7 at 2030-02-02 03:04:05
policy api_key: 0 of 100 used, 100 left; it has room
policy tokens: 1959555.5 of 200000000 used, 198040444 left; it has room
policy pictures: no balance exists; requests that spend it are refused
`
	stdout, stderr, code := clitest.Run(t, nil, "why", "key_1", "--admin", address)
	if code != cli.ExitDone || !strings.HasPrefix(stdout, want) {
		t.Errorf("code %d, %s\n got:\n%s\nwant:\n%s", code, stderr, stdout, want)
	}
}

func TestWhy_NamesADebtAndTheCommandThatEndsIt(t *testing.T) {
	t.Parallel()
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X-Cost", "250000") }))
	t.Cleanup(upstream.Close)
	m := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Generous)).Members[0]
	run := func(line string) string {
		t.Helper()
		stdout, stderr, code := clitest.Run(t, []string{"SLUICE_ADMIN=http://" + m.Node.AdminAddr().String()}, strings.Fields(line)...)
		if code != cli.ExitDone {
			t.Fatalf("%s: code %d, %s", line, code, stderr)
		}
		return strings.TrimSpace(stdout)
	}
	run("org set-seller default")
	for i, rule := range []string{
		`by = ["owner"], window = "1d", algorithm = "token_bucket"`, `by = ["key", "route"], window = "1h"`, `by = ["owner"], window = "month"`,
	} {
		file, owner := filepath.Join(t.TempDir(), "settings.toml"), fmt.Sprint("cus_", i)
		nodetest.WriteFiles(t, map[string][]byte{file: fmt.Appendf(nil, `
limits.policies = [{ name = "tokens", routes = ["chat"], limit = 200000, cost_header = "X-Cost", cost_default = 1, %s }]
routes = [{ name = "chat", path = "/chat", upstream = %q, rules = [{ methods = ["GET"] }] }]`, rule, upstream.URL)})
		run("settings apply --yes --prune " + file)
		key := run("key create k --owner " + owner)
		nodetest.Exchange(t, "GET", nodetest.PublicURL(m)+"/chat", key, nil, nil, 200)
		run("owner set " + owner + " --override tokens=2000")
		nodetest.Exchange(t, "GET", nodetest.PublicURL(m)+"/chat", key, nil, nil, 429)

		said := run("why " + owner)
		_, command, _ := strings.Cut(said, "`sluice ")
		command, _, found := strings.Cut(command, "`")
		if !found || !strings.Contains(said, "a debt of") || !strings.Contains(said, "is refused by tokens") {
			t.Fatalf("%s: want the debt and a command in:\n%s", rule, said)
		}
		for _, name := range []string{` "default"`, ` "k"`} {
			if !strings.Contains(said, name) {
				t.Errorf("got:\n%s\nwant the name%s beside its id", said, name)
			}
		}
		run(command)
		if said := run("why " + owner); !strings.Contains(said, "passes now") || strings.Contains(said, "a debt of") {
			t.Errorf("%s: after %q:\n%s", rule, command, said)
		}
		nodetest.Exchange(t, "GET", nodetest.PublicURL(m)+"/chat", key, nil, nil, 200)
	}

	// A subject names its organization like every other argument.
	run("org create initech")
	run("key create k --organization initech --owner cus_2")
	for _, command := range []string{"limits explain", "limits reset"} {
		for _, organization := range []string{"default", "initech"} {
			if said := run(command + " owner:" + organization + ":cus_2"); !strings.HasPrefix(said, "owner cus_2 of org_") {
				t.Errorf("%s in %s: got %s, want the owner", command, organization, said)
			}
		}
	}
}
