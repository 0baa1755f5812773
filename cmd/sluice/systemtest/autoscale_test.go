package systemtest

import (
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/sluicetest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

var autoscaleRounds = flag.Int("autoscale-rounds", 0,
	"how often the TestAutoscale tests replace all three machines one by one, with the default times; 0: one machine, with short times")

// groupSlots is the most machines that run at once. Each slot is one address in the proxies' files.
const groupSlots = 6

// scalingGroup starts and stops machines as an autoscaler does: it reads only /readyz, and runs no command of Sluice.
type scalingGroup struct {
	*harness.Seller
	slots   []string // public addresses
	running []int    // nodes, the oldest first
	proxies []string // URLs
	reloads []func() // tell the proxies without health checks which machines run
}

// groupRates are the clients' limits. Each has a route and a policy of its name.
var groupRates = []struct {
	name, algorithm string
	limit           int
	window          time.Duration
}{
	{"fixed", "fixed_window", 10, time.Second},
	{"sliding", "sliding_window", 10, time.Second},
	{"bucket", "token_bucket", 10, time.Second},
	{"five", "sliding_window", 25, 5 * time.Second},
	{"minute", "sliding_window", 300, time.Minute},
	{"refill", "token_bucket", 300, time.Minute},
	{"hour", "sliding_window", 18_000, time.Hour},
}

func startGroup(t *testing.T, variables ...string) *scalingGroup {
	t.Helper()
	nginx, haproxy := harness.NeedProgram(t, "nginx"), harness.NeedProgram(t, "haproxy")
	app := harness.Serve(t, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	var routes, policies []string
	for _, r := range groupRates {
		routes = append(routes, fmt.Sprintf(`{ name = %q, path = "/%[1]s", upstreams = [%q], rules = [{ methods = ["*"] }] }`, r.name, app.URL))
		policies = append(policies, fmt.Sprintf(`{ name = %q, routes = [%[1]q], by = ["owner"], limit = %d, window = "%.0fs", algorithm = %q }`,
			r.name, r.limit, r.window.Seconds(), r.algorithm))
	}
	variables = append(variables, "SLUICE_ROUTES=["+strings.Join(routes, ",")+"]", "SLUICE_LIMITS__POLICIES=["+strings.Join(policies, ",")+"]",
		"SLUICE_HTTP__DRAIN_DELAY=2s", "SLUICE_LIMITS__ANONYMOUS__WINDOW="+harness.LongWindow())
	if *autoscaleRounds > 0 {
		variables = append(variables, "SLUICE_MEMBERSHIP__STABILIZATION_TIME=10s")
	}
	g := &scalingGroup{Seller: harness.StartSeller(t, 3, variables...), running: []int{1, 2, 3}}
	g.Stop() // the group starts its nodes itself, so that it sees them end
	for _, node := range g.running {
		g.StartNode(t, node)
		g.slots = append(g.slots, strings.TrimPrefix(g.URLs[node-1], "http://"))
	}
	for _, node := range g.running {
		g.WaitReadyz(t, node, 3*harness.ReadyWithin)
	}
	for len(g.slots) < groupSlots {
		g.slots = append(g.slots, g.freeAddress())
	}
	for _, dir := range []string{"", "forward-auth"} {
		c := harness.ProxyConfig{Example: filepath.Join(dir, "nginx.conf"), Replace: []string{"127.0.0.1:9000", app.Listener.Addr().String()}}
		c.Beside = []string{"forward-auth/nginx-location.conf"}
		g.proxies = append(g.proxies, harness.RunProxy(t, c, func(dir, config string) *exec.Cmd {
			shipped, cmd := string(harness.ReadFile(t, config)), harness.NginxCommand(nginx)(dir, config)
			g.listServers(config, shipped, g.inService())
			g.reloads = append(g.reloads, func() {
				g.listServers(config, shipped, g.inService())
				cmd.Process.Signal(syscall.SIGHUP)
			})
			return cmd
		}))
		c.Example, c.Beside, c.Ports = filepath.Join(dir, "haproxy.cfg"), []string{"forward-auth/haproxy.lua"}, []string{"127.0.0.1:8001"}
		g.proxies = append(g.proxies, harness.RunProxy(t, c, func(dir, config string) *exec.Cmd {
			g.listServers(config, string(harness.ReadFile(t, config)), g.slots)
			cmd := exec.Command(haproxy, "-db", "-f", config)
			cmd.Dir = dir
			return cmd
		}))
	}
	key := g.NewKey(1, "probe", harness.AmpleQuota)
	for _, url := range g.proxies {
		harness.Eventually(t, harness.ReadyWithin, "the proxy has found the empty slots", func() error {
			for range 2 * groupSlots {
				if res, err := harness.Send(url, harness.Request{Path: "/hour", Key: key.Secret}); err != nil || res.Status != http.StatusOK {
					return fmt.Errorf("got %v, %v", res, err)
				}
			}
			return nil
		})
	}
	for _, r := range groupRates {
		harness.Eventually(t, 3*harness.ReadyWithin, "the short windows that the restart has cost are over", func() error {
			if res, err := harness.Send(g.URLs[0], harness.Request{Path: "/" + r.name, Key: key.Secret}); err != nil || res.Status != http.StatusOK {
				return fmt.Errorf("got %v, %v", res, err)
			}
			return nil
		})
	}
	return g
}

func (g *scalingGroup) freeAddress() string {
	port, err := sluicetest.Ports(1)
	if err != nil {
		g.T.Fatal(err)
	}
	return fmt.Sprintf("127.0.0.1:%d", port)
}

// inService returns the public addresses of the running machines.
func (g *scalingGroup) inService() (addresses []string) {
	for _, node := range g.running {
		addresses = append(addresses, strings.TrimPrefix(g.URLs[node-1], "http://"))
	}
	return addresses
}

// listServers writes a shipped file with these addresses in place of its three nodes.
func (g *scalingGroup) listServers(path, shipped string, addresses []string) {
	text := regexp.MustCompile(`(?m)^ *server .*:808[0-2]\b.*\n`).ReplaceAllStringFunc(shipped, func(line string) (lines string) {
		if !strings.Contains(line, ":8080") {
			return ""
		}
		for i, address := range addresses {
			lines += strings.NewReplacer("127.0.0.1:8080", address, "node1", fmt.Sprintf("node%d", i+1)).Replace(line)
		}
		return lines
	})
	// nginx may still be reading the file for its last reload.
	if err := os.WriteFile(path+".new", []byte(text), 0o600); err != nil {
		g.T.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		g.T.Fatal(err)
	}
}

func (g *scalingGroup) setRunning(nodes []int) {
	g.running = nodes
	for _, reload := range g.reloads {
		reload()
	}
	g.T.Logf("%s: nodes %v are in service", time.Now().UTC().Format(time.StampMilli), nodes)
}

// grow starts new machines together, and waits until they are ready.
func (g *scalingGroup) grow(count int) {
	t := g.T
	join := fmt.Sprintf("join = [%q]", harness.NodeSetting(t, g.Cluster, g.running[0], "peer"))
	image := regexp.MustCompile(`initial_members = .*`).ReplaceAllString(string(harness.ReadFile(t, filepath.Join(g.Dir, "node1.toml"))), join)
	var added []int
	for range count {
		node, public := len(g.URLs)+1, g.slots[len(g.URLs)%groupSlots]
		own := []string{`"node1"`, fmt.Sprintf(`"node%d"`, node)}
		for table, address := range map[string]string{"http": public, "peer": g.freeAddress(), "gossip": g.freeAddress(), "admin": g.freeAddress()} {
			own = append(own, fmt.Sprintf("listen = %q", harness.NodeSetting(t, g.Cluster, 1, table)), fmt.Sprintf("listen = %q", address))
		}
		if err := os.WriteFile(filepath.Join(g.Dir, fmt.Sprintf("node%d.toml", node)), []byte(strings.NewReplacer(own...).Replace(image)), 0o600); err != nil {
			t.Fatal(err)
		}
		g.URLs, added = append(g.URLs, "http://"+public), append(added, node)
		g.StartNode(t, node)
	}
	for _, node := range added {
		g.WaitReadyz(t, node, 2*time.Minute) // a full cluster may wait a minute before it removes a dead member
	}
	g.setRunning(slices.Concat(g.running, added))
}

// shrink sends a signal to the oldest machines at the same moment, and waits until they have ended.
func (g *scalingGroup) shrink(count int, signal syscall.Signal) {
	ending := g.running[:count]
	for _, node := range ending {
		g.ByHand[node].Cmd.Process.Signal(signal)
	}
	g.setRunning(g.running[count:])
	for _, node := range ending {
		select {
		case <-g.ByHand[node].Done:
		case <-time.After(45 * time.Second): // as the shipped unit and chart wait
			g.T.Fatalf("node%d does not stop", node)
		}
		if state := g.ByHand[node].Cmd.ProcessState; signal == syscall.SIGTERM && !state.Success() {
			g.T.Errorf("node%d ended with %v", node, state)
		}
	}
}

// churn goes from three machines to six and back, and then replaces machines one by one.
func (g *scalingGroup) churn() {
	g.grow(3)
	g.shrink(3, syscall.SIGTERM)
	for range max(1, 3**autoscaleRounds) {
		g.grow(1)
		g.shrink(1, syscall.SIGTERM)
	}
}

// waitThreeVoters waits until the three running machines are the voters. If clean is set, the status must also show no problem.
func (g *scalingGroup) waitThreeVoters(clean bool) {
	g.T.Helper()
	harness.Eventually(g.T, 30*time.Second, "the running nodes are the voters", func() error {
		stdout, stderr, err := g.Command(g.T, g.running[0], "cluster", "status")
		if !strings.Contains(stdout, "3 of 3 voters answer, 1 more may fail") || clean && (err != nil || strings.Contains(stdout, "note:")) {
			return fmt.Errorf("%v: %s%s", err, stdout, stderr)
		}
		return nil
	})
}

// TestAutoscale_LeaveOnStop_Long replaces machines while clients use 60 % of their limits through the shipped proxy files.
func TestAutoscale_LeaveOnStop_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	g := startGroup(t, "SLUICE_LEAVE_ON_STOP=true")
	exact := map[string]harness.Request{
		"rate":  {Path: "/api/v1/health", Address: harness.NewAddress()},
		"quota": {Path: "/hour", Key: g.NewKey(1, "exact", harness.SoldQuota{Limit: 10, Window: "month"}.RateLimit()).Secret},
	}
	spend := func(tries, want int) {
		for name, r := range exact {
			passed := 0
			for i := range tries {
				if harness.Passes(t, g.URLs[g.running[i%3]-1], r) {
					passed++
				}
			}
			if passed != want {
				t.Errorf("%d of %d requests passed under a %s of 10, want %d", passed, tries, name, want)
			}
		}
	}
	spend(4, 4)

	clients, stop := map[string]*steadyClient{}, make(chan struct{})
	var load sync.WaitGroup
	end := sync.OnceFunc(func() {
		close(stop)
		load.Wait()
	})
	defer end()
	for _, r := range groupRates {
		key, c := g.NewKey(1, r.name, harness.AmpleQuota), &steadyClient{window: r.window, perWindow: r.limit * 6 / 10}
		clients[key.ID] = c
		load.Go(func() {
			c.run(stop, func(harness.Object) bool {
				proxy := c.sent % len(g.proxies)
				res, err := harness.Send(g.proxies[proxy], harness.Request{Path: "/" + r.name, Key: key.Secret})
				if err != nil || res.Status != http.StatusOK {
					t.Errorf("%s: /%s through proxy %d: %v, %v", time.Now().UTC().Format(time.StampMilli), r.name, proxy, res, err)
					return false
				}
				return true
			})
		})
	}
	g.churn()
	g.waitThreeVoters(true)
	end()
	ended := time.Now()

	spend(12, 6)
	var rows map[string]harness.Used
	harness.Eventually(t, harness.UsagePatience, "the usage report is complete", func() (err error) {
		r := harness.Request{Path: "/v1/usage?by=key", Header: map[string]string{"Sluice-Operator": "1"}}
		rows, err = harness.UsageByKey("http://"+harness.NodeSetting(t, g.Cluster, g.running[0], "admin"), r, ended)
		return err
	})
	for id, c := range clients {
		t.Logf("%d in %v: %d of %d requests failed", c.perWindow, c.window, c.refused, c.sent)
		if rows[id].Admitted != c.sent-c.refused {
			t.Errorf("the usage report has %+v, and the client counted %d", rows[id], c.sent-c.refused)
		}
	}
}

// TestAutoscale_Defaults_Long replaces machines that take their counts with them. The majority must hold all the same.
func TestAutoscale_Defaults_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	g := startGroup(t)
	key := g.NewKey(1, "customer", harness.AmpleQuota)
	g.churn()
	g.waitThreeVoters(false)
	for range min(3, 1+*autoscaleRounds) {
		g.grow(1)
		g.shrink(1, syscall.SIGKILL)
		g.waitThreeVoters(false)
	}
	for _, url := range g.proxies {
		harness.Eventually(t, 3*harness.ReadyWithin, "a request passes", func() error {
			if res, err := harness.Send(url, harness.Request{Path: "/fixed", Key: key.Secret}); err != nil || res.Status != http.StatusOK {
				return fmt.Errorf("got %v, %v", res, err)
			}
			return nil
		})
	}
}
