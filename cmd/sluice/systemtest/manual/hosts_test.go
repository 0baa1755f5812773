package manual

import (
	"slices"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// connectToLoopback makes curl send every request to this machine, whatever host the URL names.
var connectToLoopback = harness.ShownCommand{Command: `echo 'connect-to = "::127.0.0.1:"' >~/.curlrc` + "\n"}

// giveOwnHost returns the commands of configure.md that give Sluice the host name auth.example.com, with publicURL as its public_url.
func giveOwnHost(t *testing.T, publicURL string) []harness.ShownCommand {
	t.Helper()
	commands := commandsWithMocks(t, "docs/operate/configure.md", map[string]string{"https://auth.example.com": publicURL})
	commands = commands[commandWith(t, commands, "public_url"):]
	return commands[:commandWith(t, commands, "cluster ready")+1]
}

// saveFirstSettings returns a command that writes the file to which the guides add. Its route for / covers Sluice's paths.
func saveFirstSettings(t *testing.T) harness.ShownCommand {
	t.Helper()
	return harness.ReadPage(t, "docs/start/one-node.md").Blocks("toml")[0].Save()
}

// underRealHosts returns a page's commands as other machines send them. Sluice's own calls go to its own host name, and all other
// requests to the application's. On localhost, a request would succeed even if it were sent to the wrong one of the two.
func underRealHosts(t *testing.T, commands []harness.ShownCommand) []harness.ShownCommand {
	t.Helper()
	hosts := strings.NewReplacer("localhost:8080/api/v1", "auth.example.com:8080/api/v1", "localhost:8080", "api.example.com:8080")
	all := append(giveOwnHost(t, "https://auth.example.com"), connectToLoopback, saveFirstSettings(t))
	for _, s := range commands {
		all = append(all, harness.ShownCommand{Place: s.Place, Command: hosts.Replace(s.Command), Output: s.Output})
	}
	return all
}

// TestManual_HTTPS_Long follows configure.md. The application must keep all its paths and its host, and Sluice must get its own calls.
func TestManual_HTTPS_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const page = "docs/operate/configure.md"
	n := harness.StartReadersNode(t)
	harness.SelfSigned(t, n.Dir)
	curl := func(url, want string) harness.ShownCommand {
		return harness.ShownCommand{Place: page, Command: `curl -sS --cacert /etc/sluice/tls.crt -H "X-API-Key: $KEY" ` + url + "\n", Output: want}
	}
	n.Follow(t, slices.Concat(
		[]harness.ShownCommand{
			connectToLoopback,
			{Place: page, Command: "KEY=$(sluice key create first --owner cus_1)\n", Output: ""},
			harness.Fence{Place: page, Text: "# In /etc/sluice/node.toml\n[http]\ntls_cert = 'tls.crt'\ntls_key = 'tls.key'\n"}.Save(),
		},
		giveOwnHost(t, "https://auth.example.com"),
		[]harness.ShownCommand{
			curl("https://api.example.com:8080/openapi.json", "GET /openapi.json Host: api.example.com:8080 … X-Forwarded-Proto: https …"),
			curl("https://api.example.com:8080/api/v1/auth/login -X POST", "POST /api/v1/auth/login …"),
			curl("https://auth.example.com:8080/api/v1/auth/balances", `{"data":[]…`),
			{Place: page, Command: "sluice cluster status | grep -c api_hosts # exits with 1\n", Output: "0"},
			curl("https://api.example.com:8080/api/v1/auth/balances", "GET /api/v1/auth/balances …"),
			{Place: page, Command: "sluice cluster status | grep -c api_hosts\n", Output: "1"},
		},
	))
}
