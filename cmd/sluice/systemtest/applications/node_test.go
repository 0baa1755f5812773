package applications

import (
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// runPublicClient runs a script of tests whose names all resolve to loopback. The script gets the nodes' public URLs as `nodes`.
func runPublicClient(t *testing.T, c *harness.Cluster, cmd *exec.Cmd, facts harness.Object) {
	t.Helper()
	resolver, err := filepath.Abs("testdata/loopback.cjs")
	if err != nil {
		t.Fatal(err)
	}
	cmd.Env = append(harness.CleanEnvironment(), fmt.Sprintf("NODE_OPTIONS=--require %q", resolver))
	var nodes []string
	for i := range c.URLs {
		nodes = append(nodes, publicURLOf(c, i+1))
	}
	facts["nodes"] = nodes
	harness.RunNodeTests(t, cmd, facts)
}

func TestApplications_SocketIO_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	script := harness.InstallPrograms(t, "testdata/socketio")
	c := harness.StartInFrontOf(t, harness.StartListening(t, script("server.js")), "")
	runPublicClient(t, c, script("client.test.js"), harness.Object{"key": c.CreateKey(t, "first")})
}

// commandAtLastNode returns an operator's command line, for a script to run.
func commandAtLastNode(c *harness.Cluster, args ...string) []string {
	return append(append([]string{harness.Binary()}, args...), "--config", c.ConfigFile(len(c.URLs)))
}

func TestApplications_MCPWithKey_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	script := harness.InstallPrograms(t, "testdata/mcp")
	c := harness.StartInFrontOf(t, harness.StartListening(t, script("server.js")), "")
	runPublicClient(t, c, script("session.test.js"), harness.Object{"key": c.CreateKey(t, "first"), "revoke": commandAtLastNode(c, "key", "revoke", "first")})
}

// TestApplications_MCPWithDiscovery_Long follows "Where MCP clients sign in" in docs/identify/issuers.md. Sluice's own API has another
// host than the MCP server.
func TestApplications_MCPWithDiscovery_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const ownHost = "auth.example.com"
	script, issuer := harness.InstallPrograms(t, "testdata/mcp"), startOIDCProvider(t, "http://"+ownHost).issuer
	upstream := harness.StartListening(t, script("server.js"))
	c := harness.StartInFrontOf(t, upstream, ownHost)
	trust := fmt.Sprintf("[[auth.issuers]]\nissuer = %q\naudience = %q\n", issuer, publicURLOf(c, 1)+"/mcp")
	c.ApplySettings(t, harness.FirstSettings(t, upstream)+trust+harness.SettingsOfGuide(t, "docs/identify/issuers.md", "oauth-protected-resource"))
	runPublicClient(t, c, script("session.test.js"), harness.Object{
		"credentials": harness.Object{"clientId": "agent", "clientSecret": "secret-of-the-agent", "expectedIssuer": issuer},
		"revoke":      commandAtLastNode(c, "token", "revoke", "--issuer", issuer, "--subject", "agent"),
	})
}

// TestApplications_MCPOnTwoUpstreams_Long sends one session's requests to three nodes in turn. Only one upstream knows the session.
func TestApplications_MCPOnTwoUpstreams_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	script := harness.InstallPrograms(t, "testdata/mcp")
	c := harness.StartInitCluster(t, 3)
	first, second := harness.StartListening(t, script("server.js")), harness.StartListening(t, script("server.js"))
	c.ApplySettings(t, harness.FirstSettings(t, first, second)+"sticky = true\n")
	key := c.CreateKey(t, "first")
	harness.Everywhere(t, c, harness.Request{Path: "/health", Key: key}, http.StatusNoContent)
	runPublicClient(t, c, script("session.test.js"), harness.Object{"key": key, "revoke": commandAtLastNode(c, "key", "revoke", "first")})
}

// TestApplications_MCPSubscriptions_Long lets MCP's client listen at a route whose cost is read from the response.
func TestApplications_MCPSubscriptions_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	script := harness.InstallPrograms(t, "testdata/mcp")
	upstream := harness.StartListening(t, script("listenserver.js"))
	c := harness.StartInFrontOf(t, upstream, "")
	settings := func(scopes string) string {
		return fmt.Sprintf(`
scopes.resources = ["mcp"]
routes = [{ name = "mcp", path = "/mcp", upstream = %q, timeout = "90s", rules = [{ methods = ["POST"], scopes = [%s] }] }]
limits.policies = [
  { name = "calls", by = ["owner"], routes = ["mcp"], limit = 10_000, window = "month", cost_fields = ["result._meta.cost"], cost_default = 50 },
  { name = "slots", by = ["owner"], routes = ["mcp"], limit = 1, algorithm = "slots" },
]
`, upstream, scopes)
	}
	narrower := filepath.Join(t.TempDir(), "narrower.toml")
	harness.WriteExample(t, narrower, settings(`"mcp:use", "mcp:staff"`))
	first := filepath.Join(t.TempDir(), "first.toml")
	harness.WriteExample(t, first, settings(`"mcp:use"`))
	c.Operate(t, 1, "settings", "apply", first, "--yes", "--prune")
	keys := harness.Object{"staff": c.CreateKey(t, "staff", "--owner", "staff", "--scope", "mcp:*")}
	for _, name := range []string{"leaving", "revoked", "narrowed"} {
		keys[name] = c.CreateKey(t, name, "--owner", name, "--scope", "mcp:use")
	}
	runPublicClient(t, c, script("listen.test.js"), harness.Object{
		"keys": keys, "revoke": commandAtLastNode(c, "key", "revoke", "revoked"), "narrow": commandAtLastNode(c, "settings", "apply", narrower, "--yes", "--prune"),
		"costs": commandAtLastNode(c, "requests", "--owner", "leaving", "--output", "json"), "pid": c.ByHand[1].Cmd.Process.Pid,
	})
	harness.Control{Cluster: c, T: t}.Ended(1)
	if code := c.ByHand[1].Cmd.ProcessState.ExitCode(); code != 0 {
		t.Errorf("the node ended with the code %d, want 0", code)
	}
}
