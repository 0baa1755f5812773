package cli_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
)

// TestAccountCommands_CallTheAdminAPI runs each command against a listener that notes what it was asked.
func TestAccountCommands_CallTheAdminAPI(t *testing.T) {
	t.Parallel()
	const user = `{"id":"usr_1","username":"ada","email":"ada@example.com","created_at":"2026-01-02T03:04:05Z","has_password":true,
		"disabled_at":"2026-02-02T03:04:05Z","organizations":[{"id":"org_1","name":"Team","personal":false,"plan":"gold","role":"admin"}]}`
	// An account of an earlier version may have such an address.
	const hostile = `{"id":"usr_1","email":"x\u009b1a\u202e@example.com"}`
	const event = `{"id":"evt_1","event":"user.disabled","organization_id":"org_1","actor":{"type":"operator","id":null},
		"subject":{"type":"user","id":"usr_1"},"result":"success","ip":"10.0.0.9","at":"2026-01-02T03:04:05Z","detail":{}}`
	clitest.CheckExchanges(t, []clitest.Exchange{
		{Args: []string{"user", "show", "ada@example.com"}, Call: "GET /v1/users/ada@example.com ",
			Answer: user, Stdout: "usr_1 ada <ada@example.com>, made 2026-01-02T03:04:05Z, with a password, disabled since 2026-02-02T03:04:05Z\n"},
		{Args: []string{"user", "show", "ada"}, Call: "GET /v1/users/ada ",
			Answer: user, Stdout: "org_1         admin  no        gold  Team\n"},
		{Args: []string{"user", "disable", "a/b?c", "--note", "left"}, Call: `POST /v1/users/a%2Fb%3Fc/disable {"note":"left"}`,
			Answer: user, Stdout: "usr_1 ada: disabled\n"},
		{Args: []string{"user", "enable", "ada"}, Call: `POST /v1/users/ada/enable {}`,
			Answer: user, Stdout: "usr_1 ada: enabled\n"},
		{Args: []string{"user", "set-password", "ada"}, Call: `POST /v1/users/ada/password {}`,
			Answer: `{"username":"ada","password":"aaaaa-bbbbb","expires_at":"soon"}`, Stdout: "aaaaa-bbbbb\nada signs in with it once, until soon"},
		{Args: []string{"user", "set-password", "ada", "--output", "json"}, Call: `POST /v1/users/ada/password {}`,
			Answer: `{"password":"aaaaa-bbbbb"}`, Stdout: `"password": "aaaaa-bbbbb"`},
		{Args: []string{"user", "create", "ada", "ada@example.com"}, Call: `POST /v1/users {"username":"ada","email":"ada@example.com"}`,
			Answer: `{"user_id":"usr_1","username":"ada","organization_id":"org_1","password":"abc"}`, Stdout: "abc\nada (usr_1, organization org_1) signs in"},
		{Args: []string{"user", "create", "ada", "ada@example.com", "--verified"},
			Call:   `POST /v1/users {"username":"ada","email":"ada@example.com","email_verified":true}`,
			Answer: `{"username":"ada","password":"abc"}`, Stdout: "abc\n"},
		{Args: []string{"user", "set-email", "ada", "ada@example.com", "--verified"},
			Call:   `POST /v1/users/ada/email {"email":"ada@example.com","email_verified":true}`,
			Answer: `{"username":"ada","email_verified":true}`, Stdout: "with a verified address"},
		{Args: []string{"user", "set-password", "ada", "--unlink-identities", "--revoke-keys"}, Call: `POST /v1/users/ada/password {"unlink_identities":true,"revoke_api_keys":true}`,
			Answer: `{"username":"ada"}`, Stdout: "all sessions have ended\n"},
		{Args: []string{"user", "set-password", "ada"}, Call: `POST /v1/users/ada/password {}`,
			Answer: `{"username":"ada","stays":{"identities":[{"provider":"google","subject":"7","email":null,"created_at":"then"}],
			"api_keys":[{"id":"key_1","name":"ci","prefix":"sk_live_ab","organization_id":"org_1","created_at":"then"}],"more":true}}`,
			Stdout: "unlinks them:\n  google 7 <>, linked then\nthese API keys still work; --revoke-keys revokes those that the user created, and you must rotate the others:\n  key_1 sk_live_ab in org_1, made then: ci\nthere may be more keys\n"},
		{Args: []string{"user", "set-password", "ada", "--revoke-keys"}, Call: `POST /v1/users/ada/password {"revoke_api_keys":true}`,
			Answer: `{"password":"aaaaa-bbbbb","unfinished":["keys work"]}`, Code: cli.ExitFailed, Stdout: "aaaaa-bbbbb\n", Stderr: "but keys work: repeat"},
		{Args: []string{"user", "show", "x"}, Call: "GET /v1/users/x ",
			Answer: hostile, Stdout: `<x\u009b1a\u202e@example.com>`},
		{Args: []string{"user", "show", "x", "--output", "json"}, Call: "GET /v1/users/x ",
			Answer: hostile, Stdout: `"email": "x\u009b1a\u202e@example.com"`},
		{Args: []string{"user", "show", "x"}, Call: "GET /v1/users/x ",
			Answer: `{"status":409,"code":"conflict","detail":"x\u009b1a"}`, Code: cli.ExitFailed, Stderr: `conflict: x\u009b1a`},
		{Args: []string{"org", "set-seller", "org_1", "--off"}, Call: `POST /v1/organizations/org_1/seller {"seller":false}`,
			Answer: `{"id":"org_1"}`, Stdout: "org_1: seller no\n"},
		{Args: []string{"org", "set-overrides", "org_1", "--none"}, Call: `POST /v1/organizations/org_1/overrides {"overrides":[]}`,
			Answer: `{"id":"org_1"}`, Stdout: "org_1: overrides -\n"},
		{Args: []string{"owner", "set", "org_1", "a/b", "--disable", "--clear", "plan"}, Call: `POST /v1/organizations/org_1/owners/a%2Fb {"plan":null,"enabled":false}`,
			Answer: `{"owner":"a/b"}`, Stdout: "a/b: plan -, disabled\n"},
		{Args: []string{"owner", "delete", "cus_1"}, Call: `POST /v1/organizations/org_00000000000000000000000000/owners/cus_1/delete {}`, Answer: `{}`},
		{Args: []string{"owner", "delete", "org_1"}, Code: cli.ExitUsage, Stderr: "the owner is missing"},
		{Args: []string{"owner", "delete", "", "cus_1"}, Code: cli.ExitUsage, Stderr: "is not an organization"},
		{Args: []string{"owner", "delete", "org_1", ".."}, Call: `POST /v1/organizations/org_1/owners/%2E%2E/delete {}`, Answer: `{}`, Stdout: "..: deleted"},
		{Args: []string{"owner", "set", "org_1", "a", "--override", "month"}, Code: cli.ExitUsage, Stderr: "want POLICY=LIMIT"},
		{Args: []string{"user", "show", ".."}, Code: cli.ExitUsage, Stderr: "is not a user"},
		{Args: []string{"user", "show", ""}, Code: cli.ExitUsage, Stderr: "<user> is empty"},
		{Args: []string{"user", "list"}, Call: "GET /v1/users?limit=100 ",
			Answer: `{"data":[` + user + `],"next_cursor":null}`, Stdout: "usr_1 ada <ada@example.com>, made"},
		{Args: []string{"org", "list", "--limit", "300"}, Call: "GET /v1/organizations?limit=200 ",
			Answer: `{"data":[{"id":"org_1","name":"Team","personal":true,"created_at":"then"}]}`, Stdout: "org_1 made then, plan -, personal: Team\n"},
		{Args: []string{"session", "list", "ada"}, Call: "GET /v1/users/ada/sessions ",
			Answer: `{"data":[{"id":"ses_1","created_at":"then","refreshed_at":"later","ip":"10.0.0.9"}]}`, Stdout: "ses_1 began then, refreshed later, from 10.0.0.9, -\n"},
		{Args: []string{"session", "end", "ses_1"}, Call: `POST /v1/sessions/ses_1/end {}`,
			Answer: `{}`, Stdout: "ses_1 has ended\n"},
		{Args: []string{"org", "set-plan", "org_1", "gold"}, Call: `POST /v1/organizations/org_1/plan {"plan":"gold"}`,
			Answer: `{"organization_id":"org_1","plan":"gold"}`, Stdout: "org_1: plan gold\n"},
		{Args: []string{"org", "set-plan", "org_1", "--none"}, Call: `POST /v1/organizations/org_1/plan {"plan":""}`,
			Answer: `{"organization_id":"org_1","plan":null}`, Stdout: "org_1: plan -\n"},
		{Args: []string{"org", "set-plan", "org_1"}, Code: cli.ExitUsage, Stderr: "give a plan, or --none"},
		{Args: []string{"org", "set-plan", "org_1", "gold", "--none"}, Code: cli.ExitUsage, Stderr: "give a plan, or --none"},
		{Args: []string{"audit", "--event", "user.*", "--limit", "5"}, Call: "GET /v1/audit?event=user.%2A&limit=5 ",
			Answer: `{"data":[` + event + `],"next_cursor":null}`, Stdout: "2026-01-02T03:04:05Z success user.disabled operator:- -> user:usr_1 org_1 10.0.0.9\n"},
		{Args: []string{"audit", "--request", "abc"}, Call: "GET /v1/audit?limit=100&request_id=abc ",
			Answer: `{"data":[]}`},
		{Args: []string{"audit", "--output", "json"}, Call: "GET /v1/audit?limit=100 ",
			Answer: `{"data":[` + event + `,` + event + `],"next_cursor":null}`, Stdout: `"event":"user.disabled"`},
		{Args: []string{"audit", "--limit", "0"}, Code: cli.ExitUsage, Stderr: "--limit: want 1 to 100000"},
		{Args: []string{"user", "disable", "ada"}, Call: `POST /v1/users/ada/disable {}`,
			Answer: `{"status":404,"code":"not_found","detail":"there is no such user"}`, Code: cli.ExitFailed, Stderr: "not_found: there is no such user"},
		{Args: []string{"org", "set-plan", "org_1", "x"}, Call: `POST /v1/organizations/org_1/plan {"plan":"x"}`,
			Answer: `{"status":422,"code":"invalid_input","detail":"plan is no plan"}`, Code: cli.ExitUsage, Stderr: "plan is no plan"},
	})
}

func TestAudit_FollowsThePages(t *testing.T) {
	t.Parallel()
	var calls []string
	address := clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) {
		calls = append(calls, r.URL.Query().Get("limit")+" "+r.URL.Query().Get("cursor"))
		event := `{"event":"a.b","actor":{"type":"user"},"subject":{"type":"user"}}`
		switch len(calls) {
		case 1:
			fmt.Fprintf(w, `{"data":[%s],"next_cursor":"one"}`, event+strings.Repeat(","+event, 199))
		case 2: // a page may be empty and not the last
			fmt.Fprint(w, `{"data":[],"next_cursor":"two"}`)
		default:
			fmt.Fprintf(w, `{"data":[%s],"next_cursor":"three"}`, event+strings.Repeat(","+event, 49))
		}
	})
	stdout, stderr, code := clitest.Run(t, nil, "audit", "--limit", "250", "--admin", address)
	if lines := strings.Count(stdout, "\n"); code != cli.ExitDone || lines != 250 || strings.Join(calls, ",") != "200 ,50 one,50 two" {
		t.Errorf("code %d, %d lines, calls %q, %s", code, lines, calls, stderr)
	}
}
