package systemtest

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sluice/limiter/longtest"
)

// TestInit_OneNode_Long follows the three commands, and then grows the node into a cluster.
func TestInit_OneNode_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := newInitCluster(t)
	folder := t.TempDir()
	runInit(t, "--dir", folder, "--listen", loopbackAt(c.port), "--upstream", startApplication(t))
	written, err := os.ReadFile(filepath.Join(folder, "node.toml"))
	if err != nil {
		t.Fatal(err)
	}
	// moveTo writes the file with free ports in place of the usual ones. edits are further pairs of old and new text.
	moveTo := func(folder string, port int, edits ...string) {
		edits = append(edits, "127.0.0.1:7100", loopbackAt(port), "127.0.0.1:7101", loopbackAt(port+1))
		text := strings.NewReplacer(edits...).Replace(string(written))
		writeExample(t, filepath.Join(folder, "node.toml"), text+fmt.Sprintf("[admin]\nlisten = %q\n", loopbackAt(port+2)))
	}
	moveTo(folder, c.initPeerPort(4))
	c.startFolder(t, folder)
	// As after systemctl, the node does not listen yet.
	key := strings.TrimSpace(c.operate(t, 1, "key", "create", "first", "--timeout", "1m"))

	order := request{method: "DELETE", path: "/orders/1", key: key}
	for range 100 {
		if res := must(t, c.urls[0], order, http.StatusOK); string(res.body) != applicationAnswer+"DELETE /orders/1" {
			t.Fatal(res)
		}
	}
	if res := must(t, c.urls[0], order, http.StatusTooManyRequests); res.header.Get("X-RateLimit-Window") != "60" {
		t.Errorf("want a limit for a minute, got %v", res.header)
	}
	order.key = wantKeyManagesNothing(t, c)
	wantStrangerRefused(t, c.urls[0])

	// A member starts at a new address, although its list has only the old one.
	const alone = `initial_members = ["127.0.0.1:7100"]`
	c.end(t, 1)
	moveTo(folder, c.initPeerPort(1), alone, fmt.Sprintf("initial_members = [%q]", loopbackAt(c.initPeerPort(4))))
	if out, err := exec.CommandContext(t.Context(), binary, "config", "check", "--config", filepath.Join(folder, "node.toml")).CombinedOutput(); err != nil {
		t.Errorf("config check refuses the file of a node that has moved: %v\n%s", err, out)
	}
	c.startNode(t, 1)
	c.waitReadyz(t, 1, 3*readyWithin)

	peers := []string{loopbackAt(c.initPeerPort(1)), loopbackAt(c.initPeerPort(2)), loopbackAt(c.initPeerPort(3))}
	grow := exec.CommandContext(t.Context(), binary, "cluster", "grow", "--config", filepath.Join(folder, "node.toml"), "--dir", c.dir, "--nodes", strings.Join(peers, ","))
	grow.Env = cleanEnvironment()
	if out, err := grow.CombinedOutput(); err != nil {
		t.Fatalf("sluice cluster grow: %v\n%s", err, out)
	}
	c.end(t, 1)
	c.startNode(t, 1)
	for _, peer := range peers[1:] {
		c.startFolder(t, filepath.Join(c.dir, strings.ReplaceAll(peer, ":", "_")))
	}
	eventually(t, 6*readyWithin, "three nodes vote, and the last accepts an old key", func() error {
		if out, _, _ := c.command(t, 1, "cluster", "status"); !strings.Contains(out, "3 of 3 voters answer") {
			return fmt.Errorf("the status is %s", out)
		}
		if res, err := send(c.urls[2], order); err != nil || res.status != http.StatusOK {
			return fmt.Errorf("%v, %w", res, err)
		}
		return nil
	})
}

// wantKeyManagesNothing makes a key without flags, tries Sluice's own calls with it, and returns it.
func wantKeyManagesNothing(t *testing.T, c *cluster) string {
	t.Helper()
	made := response{body: []byte(c.operate(t, 1, "key", "create", "second", "--output", "json"))}
	key, org := made.field(t, "key"), made.field(t, "organization_id")
	for _, r := range []request{
		{path: "/api/v1/api-keys?organization_id=" + org},
		{method: "POST", path: "/api/v1/api-keys", body: object{"name": "more", "organization_id": org}},
		{method: "DELETE", path: "/api/v1/api-keys/" + made.field(t, "id")},
		{method: "PATCH", path: "/api/v1/organizations/" + org, body: object{"name": "mine"}},
		{path: "/api/v1/organizations/" + org + "/members"},
		{method: "DELETE", path: "/api/v1/organizations/" + org + "/owners/cus_1"},
		{path: "/api/v1/audit-logs?organization_id=" + org},
		{method: "POST", path: "/api/v1/balances", body: object{"policy": "credits", "owner": "cus_1"}},
		{method: "POST", path: "/api/v1/keys/verify", body: object{"credential": key}},
		{method: "POST", path: "/api/v1/limits/check", body: object{"key": "a", "limit": 1, "window_seconds": 60}},
	} {
		r.key = key
		must(t, c.urls[0], r, http.StatusForbidden)
	}
	return key
}

func wantStrangerRefused(t *testing.T, url string) {
	t.Helper()
	must(t, url, request{path: "/orders"}, http.StatusUnauthorized)
	eve := object{"username": "eve", "email": "eve@example.com", "password": "seven lamps by the tide"}
	res := must(t, url, request{method: "POST", path: "/api/v1/auth/register", body: eve}, http.StatusForbidden)
	if res.field(t, "code") != "registration_closed" {
		t.Error(res)
	}
}

// TestInit_ThreeNodes_Long uses a cluster whose files are as `sluice init` wrote them.
func TestInit_ThreeNodes_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, program := range []string{"bash", "curl", "jq"} {
		needProgram(t, program)
	}
	c := startInitCluster(t, 3)
	asOperator := []shownCommand{{command: "export SLUICE_ADMIN=localhost:8110\n"}}

	t.Run("the README's key and limit", func(t *testing.T) {
		commands := readPage(t, "README.md").commands(t)
		for i, s := range commands {
			commands[i].command = strings.ReplaceAll(s.command, "triggers", "orders")
		}
		runCommands(t, c, commands)
	})
	t.Run("a stranger", func(t *testing.T) { wantStrangerRefused(t, c.urls[2]) })
	t.Run("users, consoles, owners and balances", func(t *testing.T) {
		page := readPage(t, "cmd/sluice/systemtest/testdata/init.md")
		runCommands(t, c, slices.Concat(asOperator, page.commands(t)))
	})
}
