package systemtest

import (
	"bytes"
	"flag"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"sluice/cmd/sluice/sluicetest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

var allSlowDisks = flag.Bool("all-slow-disks", false, "whether TestSlowDisk_Long tries every delay, for a minute each")

var termMetric = regexp.MustCompile(`(?m)^sluice_raft_term .*$`)

const (
	// diskSettles is how long requests may fail after one disk has become slow.
	diskSettles = 15 * time.Second
	// diskPace is the time between two requests of a client: 60 % of 300 a minute.
	diskPace = time.Second / 3
)

// diskFault says whose syncs are delayed: those of the "leader", of a "follower", or of "all" nodes.
type diskFault struct {
	who   string
	delay time.Duration
	oneIn int // one in so many syncs is delayed, at random
}

// TestSlowDisk_Long delays the syncs of nodes with default time-outs, behind the shipped files for HAProxy and nginx. It runs
// alone, because every disk is slow on an overloaded machine.
func TestSlowDisk_Long(t *testing.T) {
	longtest.Skip(t)
	const ms = time.Millisecond
	faults, lasts := []diskFault{{"leader", 800 * ms, 1}, {"leader", 1200 * ms, 4}, {"all", 500 * ms, 1}}, diskSettles+7*time.Second
	if *allSlowDisks {
		faults, lasts = append(faults[1:], diskFault{"follower", 1200 * ms, 4}, diskFault{"all", 1200 * ms, 4}), time.Minute
		for _, delay := range []time.Duration{300 * ms, 800 * ms, 1200 * ms, 3000 * ms, time.Hour} {
			faults = append(faults, diskFault{"leader", delay, 1}, diskFault{"follower", delay, 1})
		}
	}
	for _, fault := range faults {
		name := fmt.Sprint(fault.who, " ", fault.delay)
		if fault.oneIn > 1 {
			name += fmt.Sprint(" one in ", fault.oneIn)
		}
		t.Run(name, func(t *testing.T) {
			fault.try(t, lasts)
		})
	}
}

func (f diskFault) try(t *testing.T, lasts time.Duration) {
	c, clients := startOnDisks(t, lasts)
	leader := c.Leader(t)
	if leader == 0 {
		t.Fatal("no node leads")
	}
	slow := map[string][]int{"leader": {leader}, "follower": {leader%3 + 1}, "all": {1, 2, 3}}[f.who]
	setDelay := func(delay time.Duration) {
		for _, node := range slow {
			c.Disks[node].SetOneIn(f.oneIn)
			c.Disks[node].SetDelay(delay)
		}
	}
	term := func() string { return string(termMetric.Find(harness.Scrape(t, c, leader))) }
	termBefore := term()
	setDelay(f.delay)
	defer setDelay(0)
	var running sync.WaitGroup
	for _, client := range clients {
		running.Go(func() { client.run(lasts) })
	}
	running.Wait()
	for _, client := range clients {
		client.judge(t, f.who == "all")
	}
	now := c.Leader(t)
	if now == 0 || (now != leader) != (f.who == "leader") {
		t.Fatalf("node%d led before, and node%d leads now", leader, now)
	}
	if got := term(); got == "" || f.who != "leader" && got != termBefore {
		t.Errorf("the leader reports %q, want no election since %q", got, termBefore)
	}
	status, _, _ := c.Command(t, now, "cluster", "status")
	t.Log(status)
	for node := 1; node <= 3; node++ {
		named := slices.ContainsFunc(strings.Split(status, "\n"), func(line string) bool {
			return strings.HasPrefix(line, fmt.Sprintf("> node%d ", node)) && strings.Contains(line, "its disk is too slow")
		})
		if named != slices.Contains(slow, node) {
			t.Errorf("the nodes %v are slow, and whether the status names the disk of node%d is %t", slow, node, named)
		}
		// The alert SluiceNodeNotReady pages for this value.
		alone := named && f.who != "all"
		if alone && !bytes.Contains(harness.Scrape(t, c, node), []byte("\nsluice_ready 0\n")) {
			t.Errorf("sluice_ready of node%d is 1, want 0", node)
		}
	}
	setDelay(0)
	harness.Eventually(t, 3*harness.ReadyWithin, "the status is clean", func() error {
		if stdout, _, err := c.Command(t, now, "cluster", "status"); err != nil {
			return fmt.Errorf("%w: %s", err, stdout)
		}
		return nil
	})
}

// startOnDisks starts three nodes and the proxies, and returns a client for each proxy and kind of request.
func startOnDisks(t *testing.T, lasts time.Duration) (*harness.Cluster, []*diskClient) {
	p := &harness.Protected{App: harness.StartApp(t)}
	c := harness.StartCluster(t, harness.Options{Variables: []string{
		fmt.Sprintf(`SLUICE_ROUTES=[
		  { name = "open", path = "/open", upstreams = [%[1]q], rules = [{ methods = ["*"], anonymous = true }] },
		  { name = "rate", path = "/rate", upstreams = [%[1]q], rules = [{ methods = ["*"], scopes = ["triggers:read"] }] },
		  { name = "quota", path = "/quota", upstreams = [%[1]q], rules = [{ methods = ["*"], scopes = ["triggers:read"] }] },
		  { name = "small", path = "/small", upstreams = [%[1]q], rules = [{ methods = ["*"], scopes = ["triggers:read"] }] },
		  { name = "balance", path = "/balance", upstreams = [%[1]q], rules = [{ methods = ["*"], scopes = ["triggers:read"] }] },
		]`, "http://"+p.App.Address),
		`SLUICE_LIMITS__POLICIES=[
		  { name = "monthly", by = ["owner"], routes = ["quota"], limit = 300, window = "month" },
		  { name = "small", by = ["owner"], routes = ["small"], limit = 20, window = "month" },
		  { name = "credits", by = ["owner"], routes = ["balance"], algorithm = "balance" },
		]`,
		"SLUICE_LIMITS__API_KEY__LIMIT=300", "SLUICE_LIMITS__USER__LIMIT=10000", "SLUICE_LIMITS__ANONYMOUS__LIMIT=10000",
		"SLUICE_TRUSTED_PROXIES=127.0.0.1",
	}})
	p.Cluster, p.Owner = c, harness.Register(t, c.URLs[0])
	c.Stop()
	c.Disks = map[int]*sluicetest.Disk{1: {}, 2: {}, 3: {}}
	for node := range c.Disks {
		c.StartNode(t, node)
	}
	for node := range c.Disks {
		c.WaitReadyz(t, node, 3*harness.ReadyWithin)
	}
	c.Operate(t, 1, "org", "set-seller", p.Owner.Organization)
	var clients []*diskClient
	for _, kind := range harness.ProxyFiles() {
		if slices.Contains([]string{"nginx", "HAProxy"}, strings.TrimPrefix(kind.Name, "gateway ")) {
			clients = append(clients, newDiskClients(t, p, kind, lasts)...)
		}
	}
	return c, clients
}

func newDiskClients(t *testing.T, p *harness.Protected, proxy harness.ProxyKind, lasts time.Duration) (clients []*diskClient) {
	base, url, customer := p.Cluster.URLs[0], proxy.Start(t, p, false), harness.Unique("customer")
	service := p.Owner.NewKey(t, base, 0, "balances:*").Secret
	newBalance := func(owner string) harness.Request {
		return harness.Request{Method: "POST", Path: "/api/v1/balances", Key: service, Body: map[string]any{"policy": "credits", "owner": owner}}
	}
	newKey := func(owner string) string {
		return harness.Must(t, base, harness.Request{Method: "POST", Path: "/api/v1/api-keys", Token: p.Owner.Token, Body: map[string]any{
			"name": harness.Unique("key"), "organization_id": p.Owner.Organization, "scopes": []string{"triggers:read"}, "owner": owner,
		}}, http.StatusCreated).Field(t, "key")
	}
	for _, kind := range []string{"rate", "quota", "balance"} {
		key := newKey(customer)
		next := func() harness.Request { return harness.Request{Path: "/" + kind, Key: key} }
		clients = append(clients, &diskClient{proxy: proxy.Name, kind: kind, url: url, pace: diskPace, next: next})
	}
	id := harness.Must(t, base, newBalance(customer), http.StatusCreated).Field(t, "id")
	harness.Must(t, base, harness.Request{Method: "POST", Path: "/api/v1/balances/" + id + "/grants", Key: service, Body: map[string]any{
		"amount": 300, "reference": harness.Unique("order"),
	}}, http.StatusCreated)
	if proxy.Gateway {
		next := func() harness.Request { return newBalance(harness.Unique("customer")) }
		clients = append(clients, &diskClient{proxy: proxy.Name, kind: "write", url: url, pace: diskPace, next: next})
	}
	if proxy.Gateway && strings.HasSuffix(proxy.Name, "HAProxy") {
		// Each customer sends one request, or 60 % of the small quota. So nearly every request waits for a draw.
		customers := func(kind, path string, each int) *diskClient {
			keys := make([]string, int(lasts/time.Second)/each+1)
			for i := range keys {
				keys[i] = newKey(harness.Unique("customer"))
			}
			var sent atomic.Int32
			next := func() harness.Request { return harness.Request{Path: path, Key: keys[int(sent.Add(1)-1)/each]} }
			return &diskClient{proxy: proxy.Name, kind: kind, url: url, pace: time.Second, next: next}
		}
		clients = append(clients, customers("first", "/quota", 1), customers("small", "/small", 12))
	}
	return clients
}

// diskClient sends one kind of request through one proxy.
type diskClient struct {
	proxy, kind, url string
	pace             time.Duration // between two requests
	next             func() harness.Request

	mu           sync.Mutex
	sent, failed int
	lastFailedAt time.Duration // when the last failed request was sent
	lastFailure  string
	slowest      time.Duration // of the requests after diskSettles
}

// run sends requests at a fixed rate, and waits for their answers.
func (d *diskClient) run(lasts time.Duration) {
	var sent sync.WaitGroup
	defer sent.Wait()
	tick := time.NewTicker(d.pace)
	defer tick.Stop()
	for began := time.Now(); time.Since(began) < lasts; <-tick.C {
		sent.Go(func() {
			at := time.Since(began)
			res, err := harness.Send(d.url, d.next())
			d.mu.Lock()
			defer d.mu.Unlock()
			d.sent++
			if at > diskSettles {
				d.slowest = max(d.slowest, time.Since(began)-at)
			}
			if err == nil && res.Status/100 == 2 {
				return
			}
			d.failed++
			if at > d.lastFailedAt {
				d.lastFailedAt, d.lastFailure = at, fmt.Sprintf("%v, %v, from %s", res, err, res.Header.Get("X-Served-By"))
			}
		})
	}
}

func (d *diskClient) judge(t *testing.T, allSlow bool) {
	t.Helper()
	t.Logf("%-15s %-7s %3d of %d failed, the last at %4.1f s; in the end the slowest took %v",
		d.proxy, d.kind, d.failed, d.sent, d.lastFailedAt.Seconds(), d.slowest.Round(time.Millisecond))
	if allSlow && d.kind != "rate" {
		return
	}
	const onePercent = int(time.Minute/diskPace) / 100
	if d.lastFailedAt > diskSettles || d.kind == "rate" && d.failed > onePercent {
		t.Errorf("%s, %s: requests failed too often or too late, at last with %s", d.proxy, d.kind, d.lastFailure)
	}
}
