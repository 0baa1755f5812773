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

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestInit_OneNode_Long follows the three commands, and then grows the node into a cluster.
func TestInit_OneNode_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.NewInitCluster(t)
	folder := t.TempDir()
	harness.RunInit(t, "--dir", folder, "--listen", harness.LoopbackAt(c.Port), "--upstream", harness.StartApplication(t))
	written, err := os.ReadFile(filepath.Join(folder, "node.toml"))
	if err != nil {
		t.Fatal(err)
	}
	// moveTo writes the file with free ports in place of the usual ones. edits are further pairs of old and new text.
	moveTo := func(folder string, port int, edits ...string) {
		edits = append(edits, "127.0.0.1:7100", harness.LoopbackAt(port), "127.0.0.1:7101", harness.LoopbackAt(port+1))
		text := strings.NewReplacer(edits...).Replace(string(written))
		harness.WriteExample(t, filepath.Join(folder, "node.toml"), text+fmt.Sprintf("[admin]\nlisten = %q\n", harness.LoopbackAt(port+2)))
	}
	moveTo(folder, c.InitPeerPort(4))
	c.StartFolder(t, folder)
	// As after systemctl, the node does not listen yet.
	key := strings.TrimSpace(c.Operate(t, 1, "key", "create", "first", "--timeout", "1m"))

	order := harness.Request{Method: "DELETE", Path: "/orders/1", Key: key}
	for range 100 {
		if res := harness.Must(t, c.URLs[0], order, http.StatusOK); string(res.Body) != harness.ApplicationAnswer+"DELETE /orders/1" {
			t.Fatal(res)
		}
	}
	if res := harness.Must(t, c.URLs[0], order, http.StatusTooManyRequests); res.Header.Get("X-RateLimit-Window") != "60" {
		t.Errorf("want a limit for a minute, got %v", res.Header)
	}
	order.Key = wantKeyManagesNothing(t, c)
	wantStrangerRefused(t, c.URLs[0])

	// A member starts at a new address, although its list has only the old one.
	const alone = `initial_members = ["127.0.0.1:7100"]`
	c.End(t, 1)
	moveTo(folder, c.InitPeerPort(1), alone, fmt.Sprintf("initial_members = [%q]", harness.LoopbackAt(c.InitPeerPort(4))))
	if out, err := exec.CommandContext(t.Context(), harness.Binary(), "config", "check", "--config", filepath.Join(folder, "node.toml")).CombinedOutput(); err != nil {
		t.Errorf("config check refuses the file of a node that has moved: %v\n%s", err, out)
	}
	c.StartNode(t, 1)
	c.WaitReadyz(t, 1, 3*harness.ReadyWithin)

	peers := []string{harness.LoopbackAt(c.InitPeerPort(1)), harness.LoopbackAt(c.InitPeerPort(2)), harness.LoopbackAt(c.InitPeerPort(3))}
	grow := exec.CommandContext(t.Context(), harness.Binary(), "cluster", "grow", "--config", filepath.Join(folder, "node.toml"), "--dir", c.Dir, "--nodes", strings.Join(peers, ","))
	grow.Env = harness.CleanEnvironment()
	if out, err := grow.CombinedOutput(); err != nil {
		t.Fatalf("sluice cluster grow: %v\n%s", err, out)
	}
	c.End(t, 1)
	c.StartNode(t, 1)
	for _, peer := range peers[1:] {
		c.StartFolder(t, filepath.Join(c.Dir, strings.ReplaceAll(peer, ":", "_")))
	}
	harness.Eventually(t, 6*harness.ReadyWithin, "three nodes vote, and the last accepts an old key", func() error {
		if out, _, _ := c.Command(t, 1, "cluster", "status"); !strings.Contains(out, "3 of 3 voters answer") {
			return fmt.Errorf("the status is %s", out)
		}
		if res, err := harness.Send(c.URLs[2], order); err != nil || res.Status != http.StatusOK {
			return fmt.Errorf("%v, %w", res, err)
		}
		return nil
	})
}

// wantKeyManagesNothing makes a key without flags, tries Sluice's own calls with it, and returns it.
func wantKeyManagesNothing(t *testing.T, c *harness.Cluster) string {
	t.Helper()
	made := harness.Response{Body: []byte(c.Operate(t, 1, "key", "create", "second", "--output", "json"))}
	key, org := made.Field(t, "key"), made.Field(t, "organization_id")
	for _, r := range []harness.Request{
		{Path: "/api/v1/api-keys?organization_id=" + org},
		{Method: "POST", Path: "/api/v1/api-keys", Body: harness.Object{"name": "more", "organization_id": org}},
		{Method: "DELETE", Path: "/api/v1/api-keys/" + made.Field(t, "id")},
		{Method: "PATCH", Path: "/api/v1/organizations/" + org, Body: harness.Object{"name": "mine"}},
		{Path: "/api/v1/organizations/" + org + "/members"},
		{Method: "DELETE", Path: "/api/v1/organizations/" + org + "/owners/cus_1"},
		{Path: "/api/v1/audit-logs?organization_id=" + org},
		{Method: "POST", Path: "/api/v1/balances", Body: harness.Object{"policy": "credits", "owner": "cus_1"}},
		{Method: "POST", Path: "/api/v1/keys/verify", Body: harness.Object{"credential": key}},
		{Method: "POST", Path: "/api/v1/limits/check", Body: harness.Object{"key": "a", "limit": 1, "window_seconds": 60}},
	} {
		r.Key = key
		harness.Must(t, c.URLs[0], r, http.StatusForbidden)
	}
	return key
}

func wantStrangerRefused(t *testing.T, url string) {
	t.Helper()
	harness.Must(t, url, harness.Request{Path: "/orders"}, http.StatusUnauthorized)
	eve := harness.Object{"username": "eve", "email": "eve@example.com", "password": "seven lamps by the tide"}
	res := harness.Must(t, url, harness.Request{Method: "POST", Path: "/api/v1/auth/register", Body: eve}, http.StatusForbidden)
	if res.Field(t, "code") != "registration_closed" {
		t.Error(res)
	}
}

// TestInit_ThreeNodes_Long uses a cluster whose files are as `sluice init` wrote them.
func TestInit_ThreeNodes_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, program := range []string{"bash", "curl", "jq"} {
		harness.NeedProgram(t, program)
	}
	c := harness.StartInitCluster(t, 3)
	asOperator := []harness.ShownCommand{{Command: "export SLUICE_ADMIN=localhost:8110\n"}}

	t.Run("the README's key and limit", func(t *testing.T) {
		commands := harness.ReadPage(t, "README.md").Commands(t)
		for i, s := range commands {
			commands[i].Command = strings.ReplaceAll(s.Command, "triggers", "orders")
		}
		harness.RunCommands(t, c, commands)
	})
	t.Run("a stranger", func(t *testing.T) { wantStrangerRefused(t, c.URLs[2]) })
	t.Run("users, consoles, owners and balances", func(t *testing.T) {
		page := harness.ReadPage(t, "cmd/sluice/systemtest/testdata/init.md")
		harness.RunCommands(t, c, slices.Concat(asOperator, page.Commands(t)))
	})
}
