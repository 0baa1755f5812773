package manual

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi/apitest/authtest/idp"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// commandsWithMocks returns a page's commands, with each key of mocks replaced by its value. It fails if the commands lack a key,
// so that an edit of the page cannot send the test to a real host.
func commandsWithMocks(t *testing.T, page string, mocks map[string]string) []harness.ShownCommand {
	t.Helper()
	for _, program := range []string{"bash", "curl", "jq"} {
		harness.NeedProgram(t, program)
	}
	commands := harness.ReadPage(t, page).Commands(t)
	for shown, mock := range mocks {
		commandWith(t, commands, shown)
		for i, s := range commands {
			commands[i] = harness.ShownCommand{Place: s.Place, Command: strings.ReplaceAll(s.Command, shown, mock), Output: strings.ReplaceAll(s.Output, shown, mock)}
		}
	}
	return commands
}

// commandWith returns the index of the first command that contains text, and fails if there is none.
func commandWith(t *testing.T, commands []harness.ShownCommand, text string) int {
	t.Helper()
	i := slices.IndexFunc(commands, func(s harness.ShownCommand) bool { return strings.Contains(s.Command, text) })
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
		return issuer.Token(issuertest.M{"sub": user, "aud": "https://api.example.com", "scope": "parcels:read", "permissions": nil})
	}
	alice, bob := tokenOf("alice"), tokenOf("bob")
	commands := commandsWithMocks(t, page, map[string]string{"https://login.example.com/": issuer.Name, "$JWT": alice})

	document := harness.ShownCommand{
		Place: page, Command: "curl -s api.example.com:8080/.well-known/oauth-protected-resource/parcels\n",
		Output: "…//api.example.com:8080/parcels…" + issuer.Name + "…",
	}
	n := harness.StartReadersNode(t)
	n.Follow(t, underRealHosts(t, append(commands,
		harness.ShownCommand{Place: page, Command: "sluice settings apply settings.toml --yes\n", Output: ""},
		document,
		harness.ShownCommand{Place: page, Command: `sed 's|^name = "app"|&\nhost = "api.example.com"|' settings.toml >hosted.toml` + "\n", Output: ""},
		harness.ShownCommand{Place: page, Command: "sluice settings apply hosted.toml --yes\n", Output: `…routes.parcels.host…"api.example.com"…`},
		document,
		harness.ShownCommand{Place: page, Command: "sluice settings apply settings.toml --yes\n", Output: ""},
	)))
	harness.Must(t, n.URLs[0], harness.Request{Method: "GET", Path: "/parcels", Token: bob}, http.StatusOK)
	harness.Must(t, n.URLs[0], harness.Request{Method: "POST", Path: "/parcels", Token: bob}, http.StatusForbidden)
	harness.Must(t, n.URLs[0], harness.Request{Method: "GET", Path: "/parcels", Token: alice}, http.StatusUnauthorized)
	harness.Must(t, n.URLs[0], harness.Request{Method: "GET", Path: "/parcels"}, http.StatusUnauthorized)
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
	commands = append(commands, harness.ReadPage(t, "docs/identify/sign-in.md").Commands(t)...)
	prepare := append(giveOwnHost(t, public),
		harness.ShownCommand{Place: page, Command: "echo " + idp.ClientSecret + " >company.secret\n", Output: ""},
	)
	const begin = public + "/api/v1/auth/company"
	const organizations = "curl -s " + public + `/api/v1/organizations -H "Authorization: Bearer $BOB"` + "\n"
	signIn := []harness.ShownCommand{
		{Place: page, Command: "curl -s " + public + "/console/session | jq -c .providers\n", Output: `["company"]`},
		// The node answers 503 until it has discovered the provider's endpoints.
		{Place: page, Command: "curl -fs --retry 30 " + begin + "\n", Output: ""},
		{Place: page, Command: "BOB=$(curl -sL -c cookies " + begin + " | jq -er .token)\n", Output: ""},
		{Place: page, Command: organizations, Output: `…"name":"default"…`},
	}
	afterwards := []harness.ShownCommand{
		{Place: page, Command: organizations, Output: `…"status":401…`},
		{Place: page, Command: "sluice key create first\n", Output: ""},
		{Place: page, Command: "sluice member add default carol --role admin\n", Output: ""},
		{Place: page, Command: "echo 'seven lamps by the tide' | sluice login " + public + " --username carol --organization default\n", Output: ""},
		{Place: page, Command: "sluice key list\n", Output: "… first"},
	}
	added := commandWith(t, commands, "member add default bob") + 1
	harness.StartReadersNode(t).Follow(t, slices.Concat(prepare, commands[:added], signIn, commands[added:], afterwards))
}

// TestManual_Secure_Long follows secure.md. The page's token must then be able to apply settings.
func TestManual_Secure_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const page = "docs/operate/secure.md"
	commands := commandsWithMocks(t, page, nil)
	harness.StartReadersNode(t).Follow(t, append(commands,
		harness.ShownCommand{Place: page, Command: "echo 'limits.api_key.limit = 7' >settings.toml\n", Output: ""},
		harness.ShownCommand{Place: page, Command: "SLUICE_ADMIN__TOKEN=$(cat /etc/sluice/pipeline.tokens) sluice settings apply settings.toml --yes\n", Output: "… version 1 is in force"},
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
	commands = slices.Insert(commands, 0, saveFirstSettings(t), harness.ShownCommand{Place: page, Command: "echo 'Authorization: Bearer YOUR-KEY' >model.headers\n", Output: ""})
	liveRoute := commands[commandWith(t, commands, "upstream_headers")]
	liveRoute.Command = strings.ReplaceAll(liveRoute.Command, "/etc/sluice/node.toml", "settings.toml")
	apply := harness.ShownCommand{Place: page, Command: "sluice settings apply settings.toml --yes\n", Output: ""}
	chat := func(path string) harness.ShownCommand {
		return harness.ShownCommand{
			Place: page, Command: `curl -s -X POST localhost:8080/v1/chat/completions -H "Authorization: Bearer $KEY"` + "\n",
			Output: "…POST " + path + "/v1/chat/completions… Authorization: Bearer YOUR-KEY …",
		}
	}
	const move = `sed -i '/^name = "chat"/,/^rules/s|127.0.0.1:9000"|127.0.0.1:9000/eu"|' `
	second := commandWith(t, commands, `name = "next"`)
	checkAndRestart := commands[second+1 : second+4]
	harness.StartReadersNode(t).Follow(t, slices.Concat(
		commands[:second],
		[]harness.ShownCommand{
			liveRoute, apply, chat(""),
			{Place: page, Command: "cp /etc/sluice/node.toml /etc/sluice/moved.toml\n", Output: ""},
			{Place: page, Command: move + "/etc/sluice/moved.toml\n", Output: ""},
			{Place: page, Command: "sluice config check --config /etc/sluice/moved.toml 2>&1 || true\n", Output: "… refuses all requests: … upstream_headers …"},
		},
		commands[second:],
		[]harness.ShownCommand{
			chat(""), {Place: page, Command: move + "settings.toml\n", Output: ""}, apply, chat("/eu"),
			{Place: page, Command: "cat /etc/sluice/moved.toml >/etc/sluice/node.toml\n", Output: ""},
		},
		checkAndRestart,
		[]harness.ShownCommand{chat("/eu")},
	))
}
