package systemtest

import (
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"testing"

	"sluice/limiter/longtest"
)

// runPublicClient runs a script of tests whose names all resolve to loopback. The script gets the nodes' public URLs as `nodes`.
func runPublicClient(t *testing.T, c *cluster, cmd *exec.Cmd, facts object) {
	t.Helper()
	resolver, err := filepath.Abs("testdata/loopback.cjs")
	if err != nil {
		t.Fatal(err)
	}
	cmd.Env = append(cleanEnvironment(), fmt.Sprintf("NODE_OPTIONS=--require %q", resolver))
	var nodes []string
	for i := range c.urls {
		nodes = append(nodes, c.publicURL(i+1))
	}
	facts["nodes"] = nodes
	runNodeTests(t, cmd, facts)
}

func TestApplications_SocketIO_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	script := installPrograms(t, "testdata/socketio")
	c := startInFrontOf(t, startListening(t, script("server.js")), "")
	runPublicClient(t, c, script("client.test.js"), object{"key": c.createKey(t, "first")})
}

// commandAtLastNode returns an operator's command line, for a script to run.
func (c *cluster) commandAtLastNode(args ...string) []string {
	return append(append([]string{binary}, args...), "--config", c.configFile(len(c.urls)))
}

func TestApplications_MCPWithKey_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	script := installPrograms(t, "testdata/mcp")
	c := startInFrontOf(t, startListening(t, script("server.js")), "")
	runPublicClient(t, c, script("session.test.js"), object{"key": c.createKey(t, "first"), "revoke": c.commandAtLastNode("key", "revoke", "first")})
}

// TestApplications_MCPWithDiscovery_Long follows "Where MCP clients sign in" in docs/identify/issuers.md. Sluice's own API has another
// host than the MCP server.
func TestApplications_MCPWithDiscovery_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const ownHost = "auth.example.com"
	script, issuer := installPrograms(t, "testdata/mcp"), startOIDCProvider(t, "http://"+ownHost).issuer
	upstream := startListening(t, script("server.js"))
	c := startInFrontOf(t, upstream, ownHost)
	trust := fmt.Sprintf("[[auth.issuers]]\nissuer = %q\naudience = %q\n", issuer, c.publicURL(1)+"/mcp")
	c.applySettings(t, firstSettings(t, upstream)+trust+settingsOfGuide(t, "docs/identify/issuers.md", "oauth-protected-resource"))
	runPublicClient(t, c, script("session.test.js"), object{
		"credentials": object{"clientId": "agent", "clientSecret": "secret-of-the-agent", "expectedIssuer": issuer},
		"revoke":      c.commandAtLastNode("token", "revoke", "--issuer", issuer, "--subject", "agent"),
	})
}

// TestApplications_MCPOnTwoUpstreams_Long sends one session's requests to three nodes in turn. Only one upstream knows the session.
func TestApplications_MCPOnTwoUpstreams_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	script := installPrograms(t, "testdata/mcp")
	c := startInitCluster(t, 3)
	first, second := startListening(t, script("server.js")), startListening(t, script("server.js"))
	c.applySettings(t, firstSettings(t, first, second)+"sticky = true\n")
	key := c.createKey(t, "first")
	everywhere(t, c, request{path: "/health", key: key}, http.StatusNoContent)
	runPublicClient(t, c, script("session.test.js"), object{"key": key, "revoke": c.commandAtLastNode("key", "revoke", "first")})
}

// TestApplications_MCPSubscriptions_Long lets MCP's client listen at a route whose cost is read from the response.
func TestApplications_MCPSubscriptions_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	script := installPrograms(t, "testdata/mcp")
	upstream := startListening(t, script("listenserver.js"))
	c := startInFrontOf(t, upstream, "")
	settings := func(scopes string) string {
		return fmt.Sprintf(`
scopes.resources = ["mcp"]
routes = [{ name = "mcp", path = "/mcp", upstream = %q, timeout = "90s", rules = [{ methods = ["*"], scopes = [%s] }] }]
limits.policies = [
  { name = "calls", by = ["owner"], routes = ["mcp"], limit = 10_000, window = "month", cost_fields = ["result._meta.cost"], cost_default = 50 },
  { name = "slots", by = ["owner"], routes = ["mcp"], limit = 1, algorithm = "slots" },
]
`, upstream, scopes)
	}
	narrower := filepath.Join(t.TempDir(), "narrower.toml")
	writeExample(t, narrower, settings(`"mcp:use", "mcp:staff"`))
	first := filepath.Join(t.TempDir(), "first.toml")
	writeExample(t, first, settings(`"mcp:use"`))
	c.operate(t, 1, "settings", "apply", first, "--yes", "--prune")
	keys := object{"staff": c.createKey(t, "staff", "--owner", "staff", "--scope", "mcp:*")}
	for _, name := range []string{"leaving", "revoked", "narrowed"} {
		keys[name] = c.createKey(t, name, "--owner", name, "--scope", "mcp:use")
	}
	runPublicClient(t, c, script("listen.test.js"), object{
		"keys": keys, "revoke": c.commandAtLastNode("key", "revoke", "revoked"), "narrow": c.commandAtLastNode("settings", "apply", narrower, "--yes"),
		"costs": c.commandAtLastNode("requests", "--owner", "leaving", "--output", "json"), "pid": c.byHand[1].cmd.Process.Pid,
	})
	control{c, t}.ended(1)
	if code := c.byHand[1].cmd.ProcessState.ExitCode(); code != 0 {
		t.Errorf("the node ended with the code %d, want 0", code)
	}
}
