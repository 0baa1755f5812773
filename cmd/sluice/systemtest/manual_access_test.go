package systemtest

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi/apitest/authtest/idp"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/limiter/longtest"
)

// commandsWithMocks returns a page's commands, with each key of mocks replaced by its value. It fails if the commands lack a key,
// so that an edit of the page cannot send the test to a real host.
func commandsWithMocks(t *testing.T, page string, mocks map[string]string) []shownCommand {
	t.Helper()
	for _, program := range []string{"bash", "curl", "jq"} {
		needProgram(t, program)
	}
	commands := readPage(t, page).commands(t)
	for shown, mock := range mocks {
		commandWith(t, commands, shown)
		for i, s := range commands {
			commands[i] = shownCommand{s.place, strings.ReplaceAll(s.command, shown, mock), strings.ReplaceAll(s.output, shown, mock)}
		}
	}
	return commands
}

// commandWith returns the index of the first command that contains text, and fails if there is none.
func commandWith(t *testing.T, commands []shownCommand, text string) int {
	t.Helper()
	i := slices.IndexFunc(commands, func(s shownCommand) bool { return strings.Contains(s.command, text) })
	if i < 0 {
		t.Fatalf("the page has no command with %q", text)
	}
	return i
}

// TestManual_Issuers_Long follows issuers.md with a local issuer. The page revokes alice, which must not affect bob.
func TestManual_Issuers_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const page = "docs/identify/issuers.md"
	issuer := issuertest.Start(t, issuertest.Auth0)
	tokenOf := func(user string) string {
		return issuer.Token(issuertest.M{"sub": user, "aud": "https://api.example.com", "permissions": []string{"parcels:read"}})
	}
	alice, bob := tokenOf("alice"), tokenOf("bob")
	commands := commandsWithMocks(t, page, map[string]string{"https://login.example.com/": issuer.Name, "$JWT": alice})

	document := shownCommand{
		page, "curl -s api.example.com:8080/.well-known/oauth-protected-resource/parcels\n",
		"…//api.example.com:8080/parcels…" + issuer.Name + "…",
	}
	n := startReadersNode(t)
	n.follow(t, underRealHosts(t, append(commands,
		shownCommand{page, "sluice settings apply settings.toml --yes\n", ""},
		document,
		shownCommand{page, `sed 's|^name = "app"|&\nhost = "api.example.com"|' settings.toml >hosted.toml` + "\n", ""},
		shownCommand{page, "sluice settings apply hosted.toml --yes\n", `…routes.parcels.host…"api.example.com"…`},
		document,
		shownCommand{page, "sluice settings apply settings.toml --yes\n", ""},
	)))
	must(t, n.urls[0], request{method: "GET", path: "/parcels", token: bob}, http.StatusOK)
	must(t, n.urls[0], request{method: "POST", path: "/parcels", token: bob}, http.StatusForbidden)
	must(t, n.urls[0], request{method: "GET", path: "/parcels", token: alice}, http.StatusUnauthorized)
	must(t, n.urls[0], request{method: "GET", path: "/parcels"}, http.StatusUnauthorized)
}

// TestManual_Accounts_Long follows accounts.md and sign-in.md with a local provider. curl plays Bob's browser.
func TestManual_Accounts_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const page, public = "docs/identify/accounts.md", "http://localhost:8080"
	provider := idp.Start(t, time.Now)
	provider.Set(idp.User{Subject: "1002", Name: "bob", Email: "bob@example.com"})
	commands := commandsWithMocks(t, page, map[string]string{
		"https://login.example.com": provider.URL,
		"https://auth.example.com":  public,
		"CLIENT-ID":                 idp.ClientID,
	})
	commands = append(commands, readPage(t, "docs/identify/sign-in.md").commands(t)...)
	prepare := append(giveOwnHost(t, public),
		shownCommand{page, "echo " + idp.ClientSecret + " >company.secret\n", ""},
	)
	const begin = public + "/api/v1/auth/company"
	const organizations = "curl -s " + public + `/api/v1/organizations -H "Authorization: Bearer $BOB"` + "\n"
	signIn := []shownCommand{
		{page, "curl -s " + public + "/console/session | jq -c .providers\n", `["company"]`},
		// The node answers 503 until it has discovered the provider's endpoints.
		{page, "curl -fs --retry 30 " + begin + "\n", ""},
		{page, "BOB=$(curl -sL -c cookies " + begin + " | jq -er .token)\n", ""},
		{page, organizations, `…"name":"default"…`},
	}
	afterwards := []shownCommand{
		{page, organizations, `…"status":401…`},
		{page, "sluice key create first\n", ""},
		{page, "sluice member add default carol --role admin\n", ""},
		{page, "echo 'seven lamps by the tide' | sluice login " + public + " --username carol --organization default\n", ""},
		{page, "sluice key list\n", "… first"},
	}
	added := commandWith(t, commands, "member add default bob") + 1
	startReadersNode(t).follow(t, slices.Concat(prepare, commands[:added], signIn, commands[added:], afterwards))
}

// TestManual_Secure_Long follows secure.md. The page's token must then be able to apply settings.
func TestManual_Secure_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const page = "docs/operate/secure.md"
	commands := commandsWithMocks(t, page, nil)
	startReadersNode(t).follow(t, append(commands,
		shownCommand{page, "echo 'limits.api_key.limit = 7' >settings.toml\n", ""},
		shownCommand{page, "SLUICE_ADMIN__TOKEN=$(cat /etc/sluice/pipeline.tokens) sluice settings apply settings.toml --yes\n", "… version 1 is in force"},
	))
}

// TestManual_Gateway_Long follows gateway.md with the application as the model's provider, which must get the seller's key.
// After each step of changing the provider's URL, the route must still work.
func TestManual_Gateway_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const page = "docs/protect/gateway.md"
	commands := commandsWithMocks(t, page, map[string]string{
		"https://api.openai.com": "http://127.0.0.1:9000", "https://eu.api.openai.com": "http://127.0.0.1:9000/eu",
	})
	commands = slices.Insert(commands, 0, saveFirstSettings(t), shownCommand{page, "echo 'Authorization: Bearer YOUR-KEY' >model.headers\n", ""})
	liveRoute := commands[commandWith(t, commands, "upstream_headers")]
	liveRoute.command = strings.ReplaceAll(liveRoute.command, "/etc/sluice/node.toml", "settings.toml")
	apply := shownCommand{page, "sluice settings apply settings.toml --yes\n", ""}
	chat := func(path string) shownCommand {
		return shownCommand{
			page, `curl -s -X POST localhost:8080/v1/chat/completions -H "Authorization: Bearer $KEY"` + "\n",
			"…POST " + path + "/v1/chat/completions… Authorization: Bearer YOUR-KEY …",
		}
	}
	const move = `sed -i '/^name = "chat"/,/^rules/s|127.0.0.1:9000"|127.0.0.1:9000/eu"|' `
	second := commandWith(t, commands, `name = "next"`)
	checkAndRestart := commands[second+1 : second+4]
	startReadersNode(t).follow(t, slices.Concat(
		commands[:second],
		[]shownCommand{
			liveRoute, apply, chat(""),
			{page, "cp /etc/sluice/node.toml /etc/sluice/moved.toml\n", ""},
			{page, move + "/etc/sluice/moved.toml\n", ""},
			{page, "sluice config check --config /etc/sluice/moved.toml 2>&1 || true\n", "… refuses all requests: … upstream_headers …"},
		},
		commands[second:],
		[]shownCommand{
			chat(""), {page, move + "settings.toml\n", ""}, apply, chat("/eu"),
			{page, "cat /etc/sluice/moved.toml >/etc/sluice/node.toml\n", ""},
		},
		checkAndRestart,
		[]shownCommand{chat("/eu")},
	))
}
