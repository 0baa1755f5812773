package applications

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// mcpServer answers the handshake of MCP's streamable transport. It gives the caller's key as its own name.
func mcpServer(w http.ResponseWriter, r *http.Request) {
	var call struct {
		ID     *int
		Params struct{ ProtocolVersion string }
	}
	switch {
	case json.NewDecoder(r.Body).Decode(&call) != nil:
		w.WriteHeader(http.StatusMethodNotAllowed)
	case call.ID == nil:
		w.WriteHeader(http.StatusAccepted)
	default:
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(harness.Object{"jsonrpc": "2.0", "id": call.ID, "result": harness.Object{
			"protocolVersion": call.Params.ProtocolVersion, "capabilities": harness.Object{},
			"serverInfo": harness.Object{"name": r.Header.Get("X-Auth-Key"), "version": "1"},
		}})
	}
}

// TestMCPClient_Long lets the library @modelcontextprotocol/sdk find the token endpoint, and connect through the gateway.
func TestMCPClient_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	script := harness.InstallPrograms(t, "testdata/mcp")
	c := harness.StartCluster(t, harness.Options{Nodes: 1, Variables: []string{fmt.Sprintf(
		`SLUICE_ROUTES=[{ path = "/mcp", upstream = %q, rules = [{ methods = ["*"], scopes = ["events:read"] }] }]`,
		harness.Serve(t, http.HandlerFunc(mcpServer)).URL,
	)}})
	key := harness.Register(t, c.URLs[0]).NewKey(t, c.URLs[0], 0, "events:read")
	harness.RunNodeTests(t, script("client.test.js"), harness.Object{"base": c.URLs[0], "id": key.ID, "secret": key.Secret})
}

// TestMCPClient_TwoIssuers_Long follows "Where MCP clients sign in" twice: for the customers' server at /mcp, and for the staff's at /ops,
// which also requires a group.
func TestMCPClient_TwoIssuers_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	script := harness.InstallPrograms(t, "testdata/mcp")
	server := &harness.App{Address: strings.TrimPrefix(harness.StartListening(t, script("server.js")), "http://")}
	onPlatforms(t, server, func(t *testing.T, p *platform) {
		p.staff.addUser("grace", `"groups": ["sales", "engineers"]`)
		p.staff.addUser("linus", `"groups": ["sales"]`)
		p.customers.addUser("ada", `"groups": ["engineers"]`)
		base := strings.Replace(p.entrances[0], "127.0.0.1", harness.PublicHost, 1)
		customers := recipe(t, issuersGuide, "mcp:use", apiAudience, base)
		staff := edited(t, customers, guidesCustomers, guidesStaff, `/mcp"`, `/ops"`, `"mcp"`, `"ops"`, "require = {", `require = { groups = "engineers",`)
		p.apply(t, customers+staff+recipe(t, issuersGuide, "oauth-protected-resource"))
		runPublicClient(t, p.Cluster, script("signin.test.js"), harness.Object{"base": base, "customers": p.customers.issuer, "staff": p.staff.issuer})
	})
}
