package selling

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"sluice/authapi/traffic/requestlog"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// These are the exceptions of docs/reference/bounds.md.
const luaCheck = "HAProxy" // cannot cancel a check

var bodyHidesClose = []string{"Caddy", "Traefik"} // notice a close only after they have read the body

// startEveryProxy returns the URL of each shipped file, and of each file that a guide writes, by its name.
func startEveryProxy(t *testing.T, p *harness.Protected) map[string]string {
	t.Helper()
	urls := map[string]string{}
	for _, kind := range harness.ProxyFiles() {
		urls[kind.Name] = kind.Start(t, p, false)
	}
	for name, url := range harness.GatewaySites(t, p.Cluster.URLs[0]) {
		urls["the guide's "+name] = url
	}
	_, guide, _ := strings.Cut(harness.RepositoryFile(t, "docs/start/cluster.md"), "haproxy.cfg <<'EOF'\n")
	guide, _, _ = strings.Cut(guide, "EOF\n")
	withoutTLS := []string{"bind :443 ssl crt /etc/haproxy/site.pem", "bind 127.0.0.1:8000", "bind :443", "bind 127.0.0.1:8000", "send-proxy-v2 check check-ssl verify none", "check"}
	for node := 1; node <= 3; node++ {
		withoutTLS = append(withoutTLS, fmt.Sprintf("10.0.0.%d:8080", node), "127.0.0.1:8080", fmt.Sprintf("10.0.0.%d:443", node), "127.0.0.1:8080")
	}
	for name, text := range map[string]string{
		"the cluster guide's HAProxy": "defaults\nmode http\ntimeout connect 5s\ntimeout client 50s\ntimeout server 50s\n" + guide,
		"HAProxy for TCP":             harness.RepositoryFile(t, "deploy/haproxy-tcp.cfg"),
	} {
		file := harness.ProxyConfig{Example: "haproxy.cfg", Nodes: p.Cluster.URLs, Text: strings.NewReplacer(withoutTLS...).Replace(text)}
		urls[name] = p.Started(t, name, harness.RunProxy(t, file, func(_, config string) *exec.Cmd {
			return exec.Command(harness.NeedProgram(t, "haproxy"), "-db", "-n", "200", "-f", config)
		}))
	}
	return urls
}

// TestProxyFiles_ClientLeaves_Long sends a paid request through each file to a follower whose peers are paused, and gives up.
func TestProxyFiles_ClientLeaves_Long(t *testing.T) {
	longtest.Skip(t)
	app, log := harness.StartApp(t), filepath.Join(t.TempDir(), "requests.log")
	c := harness.Control{Cluster: harness.StartInitCluster(t, 3, "SLUICE_TRUSTED_PROXIES=127.0.0.1", "SLUICE_ACCESS_LOG__PATH="+log, "SLUICE_LIMITS__ANONYMOUS__LIMIT=100000"), T: t}
	c.ApplySettings(t, fmt.Sprintf(`
limits.policies = [{ name = "credits", algorithm = "balance", by = ["owner"], routes = ["app"] }]
routes = [
  { name = "open", path = "/open", upstream = %[1]q, rules = [{ methods = ["*"], anonymous = true }] },
  { name = "app", path = "/app", upstream = %[1]q, rules = [{ methods = ["*"] }] },
]`, "http://"+app.Address))
	made := harness.Response{Body: []byte(c.Operate(t, 1, "key", "create", "backend", "--scope", "*", "--output", "json"))}
	s := &weatherShop{Control: c, front: c.URLs[0], key: made.Field(t, "key"), org: made.Field(t, "organization_id")}
	c.MakeLeader(2)
	urls := startEveryProxy(t, &harness.Protected{Cluster: &harness.Cluster{URLs: slices.Repeat(c.URLs[:1], 3)}, App: app})

	// Node 1 has no credits of these customers yet, so it needs the leader.
	owners, keys, balances := map[string]string{}, map[string]string{}, map[string]string{}
	s.front = c.URLs[1]
	for name := range urls {
		owners[name] = harness.Unique("cus")
		keys[name], balances[name] = s.prepay(owners[name])
		harness.Must(t, c.URLs[0], harness.Request{Path: "/api/v1/auth/me", Key: keys[name]}, http.StatusOK)
	}
	buy := func(name, id string, client *http.Client) (harness.Response, error) {
		r := harness.Request{Method: "POST", Path: "/app", Key: keys[name], Header: map[string]string{"X-Test-Id": id}, Client: client}
		if !slices.Contains(bodyHidesClose, name) {
			r.Raw = "{}"
		}
		return harness.Send(urls[name], r)
	}
	giveUp := func(names ...string) {
		c.Signal(syscall.SIGSTOP, 2, 3)
		var clients sync.WaitGroup
		for _, name := range names {
			clients.Go(func() {
				if res, err := buy(name, "left/"+name, &http.Client{Timeout: 500 * time.Millisecond, Transport: &http.Transport{}}); err == nil {
					t.Errorf("%s: got %v, want a request that waits", name, res)
				}
			})
		}
		clients.Wait()
	}
	firstStatus := func(name string) (status int) {
		harness.Eventually(t, harness.ReadyWithin, "the request through "+name+" has ended", func() error {
			for line := range strings.Lines(string(harness.ReadFile(t, log))) {
				var r requestlog.Record
				if json.Unmarshal([]byte(line), &r) == nil && r.Owner == owners[name] && r.Route == "app" {
					status = r.Status
					return nil
				}
			}
			return fmt.Errorf("%s has no record", owners[name])
		})
		return status
	}
	defer c.Signal(syscall.SIGCONT, 2, 3)

	// That check goes on, and is charged when the leader is back. The request must still not be forwarded.
	giveUp(luaCheck)
	c.Signal(syscall.SIGCONT, 2, 3)
	t.Logf("the check of %s has ended with %d", luaCheck, firstStatus(luaCheck))
	c.CleanStatus(1)
	c.MakeLeader(2)

	var others []string
	for name := range urls {
		if name != luaCheck {
			others = append(others, name)
		}
	}
	giveUp(others...)
	for _, name := range others {
		if got := firstStatus(name); got != requestlog.StatusClientClosed {
			t.Errorf("%s: the record has the status %d, want that of a client that has left", name, got)
		}
	}
	c.Signal(syscall.SIGCONT, 2, 3)
	c.CleanStatus(1)

	for name := range urls {
		harness.Eventually(t, harness.ReadyWithin, name+" serves a client that stays", func() error {
			res, err := buy(name, "stayed/"+name, nil)
			if err == nil && res.Status != http.StatusOK {
				err = fmt.Errorf("got %v", res)
			}
			return err
		})
	}
	for _, name := range others {
		s.checkCredits(owners[name], balances[name], map[string]int{"": 1})
	}
	app.Mu.Lock()
	defer app.Mu.Unlock()
	if n := app.Reached["left"]; n > 0 {
		t.Errorf("the application got %d requests whose clients had left", n)
	}
}
