package systemtest

import (
	"slices"
	"strings"
	"testing"

	"sluice/limiter/longtest"
)

// connectToLoopback makes curl send every request to this machine, whatever host the URL names.
var connectToLoopback = shownCommand{command: `echo 'connect-to = "::127.0.0.1:"' >~/.curlrc` + "\n"}

// giveOwnHost returns the commands of configure.md that give Sluice the host name auth.example.com, with publicURL as its public_url.
func giveOwnHost(t *testing.T, publicURL string) []shownCommand {
	t.Helper()
	commands := commandsWithMocks(t, "docs/operate/configure.md", map[string]string{"https://auth.example.com": publicURL})
	commands = commands[commandWith(t, commands, "public_url"):]
	return commands[:commandWith(t, commands, "cluster ready")+1]
}

// saveFirstSettings returns a command that writes the file to which the guides add. Its route for / covers Sluice's paths.
func saveFirstSettings(t *testing.T) shownCommand {
	t.Helper()
	return readPage(t, "docs/start/one-node.md").blocks("toml")[0].save()
}

// underRealHosts returns a page's commands as other machines send them. Sluice's own calls go to its own host name, and all other
// requests to the application's. On localhost, a request would succeed even if it were sent to the wrong one of the two.
func underRealHosts(t *testing.T, commands []shownCommand) []shownCommand {
	t.Helper()
	hosts := strings.NewReplacer("localhost:8080/api/v1", "auth.example.com:8080/api/v1", "localhost:8080", "api.example.com:8080")
	all := append(giveOwnHost(t, "https://auth.example.com"), connectToLoopback, saveFirstSettings(t))
	for _, s := range commands {
		all = append(all, shownCommand{s.place, hosts.Replace(s.command), s.output})
	}
	return all
}

// TestManual_HTTPS_Long follows configure.md. The application must keep all its paths and its host, and Sluice must get its own calls.
func TestManual_HTTPS_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const page = "docs/operate/configure.md"
	n := startReadersNode(t)
	selfSigned(t, n.dir)
	curl := func(url, want string) shownCommand {
		return shownCommand{page, `curl -sS --cacert /etc/sluice/tls.crt -H "X-API-Key: $KEY" ` + url + "\n", want}
	}
	n.follow(t, slices.Concat(
		[]shownCommand{
			connectToLoopback,
			{page, "KEY=$(sluice key create first --owner cus_1)\n", ""},
			fence{place: page, text: "# In /etc/sluice/node.toml\n[http]\ntls_cert = 'tls.crt'\ntls_key = 'tls.key'\n"}.save(),
		},
		giveOwnHost(t, "https://auth.example.com"),
		[]shownCommand{
			curl("https://api.example.com:8080/openapi.json", "GET /openapi.json Host: api.example.com:8080 … X-Forwarded-Proto: https …"),
			curl("https://api.example.com:8080/api/v1/auth/login -X POST", "POST /api/v1/auth/login …"),
			curl("https://auth.example.com:8080/api/v1/auth/balances", `{"data":[]…`),
			{page, "sluice cluster status | grep -c api_hosts # exits with 1\n", "0"},
			curl("https://api.example.com:8080/api/v1/auth/balances", "GET /api/v1/auth/balances …"),
			{page, "sluice cluster status | grep -c api_hosts\n", "1"},
		},
	))
}
