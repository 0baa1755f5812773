package netfault

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/checker"
)

// balancerAddress is that of deploy/haproxy.cfg. HAProxy runs in the hub's namespace, where the port is free.
const balancerAddress = "127.0.0.1:8000"

var balancer = target{name: checker.Balancer, machine: -1}

// grace is how long requests may fail after a fault begins or is repaired. A node may take maxStaleness to notice that it has no
// leader, and HAProxy up to a second and a half to notice that.
const grace = writesWithin

// shipped returns a file of the directory deploy.
func shipped(t *testing.T, name string) string {
	text, err := os.ReadFile(filepath.Join("../../../../deploy", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// balancerConfig returns deploy/haproxy.cfg with the campaign's machines as its servers.
func balancerConfig(t *testing.T) string {
	return regexp.MustCompile(`(?m)^ *server .*\n`).ReplaceAllStringFunc(shipped(t, "haproxy.cfg"), func(line string) (lines string) {
		const first = "127.0.0.1:8080"
		for machine := 1; machine <= machines && strings.Contains(line, first); machine++ {
			lines += strings.NewReplacer("node1", fmt.Sprint("node", machine), first, nodeAddress(machine)+":8080").Replace(line)
		}
		return lines
	})
}

// startBalancer runs HAProxy until the end of the test. Only its health checks tell it which machines have a node.
// Its files are base.cfg and base.log.
func startBalancer(t *testing.T, base, text string) {
	if _, err := exec.LookPath("haproxy"); err != nil && os.Getenv("CI") != "true" {
		t.Skip(err)
	}
	config := base + ".cfg"
	write(t, config, []byte(text))
	log, err := os.Create(base + ".log")
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd := exec.Command("haproxy", "-db", "-n", "4096", "-f", config)
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})
}

// Each client of the balancer sends 60 % of probeLimit requests a second.
const (
	probeLimit    = 10
	probeInterval = time.Second * 100 / (60 * probeLimit)
)

// probeRoutes are the gateway's routes for these clients, each with its own rate.
var probeRoutes = []checker.Limit{
	{Name: "gateway-sliding", Algorithm: checker.Sliding, Window: 5 * time.Second},
	{Name: "gateway-minute", Algorithm: checker.Fixed, Window: time.Minute},
	{Name: "gateway-tokens", Algorithm: checker.TokenBucket, Window: 5 * time.Second, Burst: 5 * probeLimit},
}

func (l *load) probeTables() (tables string) {
	for _, r := range probeRoutes {
		tables += fmt.Sprintf(`[[routes]]
name = %[1]q
path = "/%[1]s"
upstream = %[2]q
rules = [{ methods = ["GET"], plans = ["none"] }]
[[limits.policies]]
name = %[1]q
by = ["key"]
routes = [%[1]q]
algorithm = %[3]q
limit = %[4]d
window = %[5]q
burst = %[6]d
`, r.Name, l.upstream, r.Algorithm, probeLimit*r.Window/time.Second, r.Window, r.Burst)
	}
	return tables
}

// startProbes begins the clients of the balancer. Their usage is not checked, because HAProxy repeats requests.
func (l *load) startProbes(run func(func(*rand.Rand))) {
	start := func(name string, window time.Duration, path string, rateLimit map[string]any) {
		r := request{path: path}
		eventually(l.t, patience, "a request passes the balancer", func() error {
			if r.key == "" {
				key, err := l.makeKey(l.writer, l.target(0), "triggers:read", rateLimit)
				if err != nil {
					return err
				}
				r.key = key.secret
			}
			return expect(http.StatusOK)(send(balancer.machine, r))
		})
		run(func(rng *rand.Rand) {
			// At an even pace, round robin could send each client to one node only.
			for l.pause(probeInterval/2 + time.Duration(rng.Int64N(int64(probeInterval)))) {
				l.all.Go(func() { l.probe(checker.Probe{Limit: name, Window: window}, r) })
			}
		})
	}
	for _, r := range probeRoutes {
		start(r.Name, r.Window, "/"+r.Name, nil)
	}
	start("verify-rate", 10*time.Second, "/api/v1/auth/verify?scope=triggers:read", map[string]any{"limit": 10 * probeLimit, "window_seconds": 10})
	start("verify-quota", 0, "/api/v1/auth/verify?scope=triggers:read", map[string]any{"limit": 86_400 * probeLimit, "window": "day"})
}

// probeFirstDraws sends the first requests of new clients under a small quota, until stop is called. Unlike the other probes, each
// of them needs an entry in the log.
func (l *load) probeFirstDraws() (stop func()) {
	var stopped atomic.Bool
	l.all.Go(func() {
		for l.pause(probeInterval) && !stopped.Load() {
			body := map[string]any{"key": unique("newcomer"), "limit": 20, "window": "month"}
			r := request{method: http.MethodPost, path: "/api/v1/limits/check", key: l.payer.secret, body: body}
			l.all.Go(func() { l.probe(checker.Probe{Limit: "first-draw"}, r) })
		}
	})
	return func() { stopped.Store(true) }
}

func (l *load) probe(seen checker.Probe, r request) {
	seen.Call = time.Now()
	res, err := send(balancer.machine, r)
	seen.Return = time.Now()
	seen.Status, seen.Node = res.status, l.nodeAt(res.header.Get("X-Served-By"))
	if err != nil {
		seen.Status, seen.Detail = checker.Unknown, err.Error()
	} else if res.status != http.StatusOK {
		seen.Detail = strings.Join(strings.Fields(string(res.body)), " ")
	}
	l.record(func(h *checker.History) { h.Probes = append(h.Probes, seen) })
}

// nodeAt returns the name of the node behind one of HAProxy's servers, or "".
func (l *load) nodeAt(server string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, t := range l.targets {
		if server == fmt.Sprint("node", t.machine) {
			return t.name
		}
	}
	return ""
}

func probeSummary(h *checker.History) string {
	statuses := map[int]int{}
	for _, p := range h.Probes {
		statuses[p.Status]++
	}
	owed, failed := h.Answers()
	return fmt.Sprintf("%d requests through the balancer, by status %v; %d were owed an answer, and %d of those failed", len(h.Probes), statuses, owed, failed)
}
