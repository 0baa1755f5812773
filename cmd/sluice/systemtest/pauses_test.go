package systemtest

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/sluicetest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

var pauseRounds = flag.Int("pause-rounds", 1, "how often TestPauses_Long repeats each trial")

const (
	// dailyQuota is so small that each request has to reserve its unit in the log.
	dailyQuota = 50
	// hourlyRate is the limit of a client that sends more.
	hourlyRate = 30
	// leaderReturns is how soon a leader must be back, so that no request fails.
	leaderReturns = 4 * time.Second
)

// TestPauses_Long pauses and kills nodes behind clients of the gateway. The nodes refuse in doubt, and have Raft's default timeouts.
func TestPauses_Long(t *testing.T) {
	longtest.Skip(t)
	for name, trial := range map[string]struct {
		nodes int
		run   func(*pausing)
	}{
		"the leader pauses for 1 s":      {3, func(p *pausing) { p.loseLeader(time.Second) }},
		"the leader pauses for 3 s":      {3, func(p *pausing) { p.loseLeader(3 * time.Second) }},
		"the leader is killed":           {3, func(p *pausing) { p.loseLeader(0) }},
		"a single node pauses for 3.3 s": {1, func(p *pausing) { p.pauseAlone(3300 * time.Millisecond) }},
		"a single node pauses for 10 s":  {1, func(p *pausing) { p.pauseAlone(10 * time.Second) }},
		"a follower misses a revocation": {3, func(p *pausing) { p.missChange(http.StatusUnauthorized, p.revoke) }},
		"a follower misses new settings": {3, func(p *pausing) { p.missChange(http.StatusForbidden, p.requireScope) }},
		"two of three nodes are down":    {3, (*pausing).loseMajority},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			upstream := harness.StartApplication(t)
			routes := fmt.Sprintf(`SLUICE_ROUTES=[{ name = "app", path = "/app", upstream = %q, rules = [{ methods = ["*"] }] }]`, upstream)
			variables := []string{routes, "SLUICE_LIMITS__USER__LIMIT=100000", "SLUICE_LIMITS__ANONYMOUS__LIMIT=100000"}
			c := harness.StartCluster(t, harness.Options{Nodes: trial.nodes, Variables: variables})
			p := &pausing{Seller: &harness.Seller{Control: harness.Control{Cluster: c, T: t}}, upstream: upstream}
			for range *pauseRounds {
				trial.run(p)
				for node := 1; node <= trial.nodes; node++ {
					c.WaitReadyz(t, node, 3*harness.ReadyWithin)
				}
			}
		})
	}
}

type pausing struct {
	*harness.Seller
	upstream string
	logged   atomic.Int64 // responses
}

// sent is one request of a steady client.
type sent struct {
	at     time.Time
	took   time.Duration
	status int // 0 without a response
}

// steadily sends a request at each interval, to the nodes in turn, whether or not the previous one has ended. stop waits for all responses.
func (p *pausing) steadily(key harness.APIKey, every time.Duration, nodes ...int) (stop func() []sent) {
	ctx, cancel := context.WithCancel(p.T.Context())
	var mu sync.Mutex
	var all []sent
	var running sync.WaitGroup
	running.Go(func() {
		for i, tick := 0, time.Tick(every); ctx.Err() == nil; i++ {
			running.Go(func() {
				began := time.Now()
				res, err := harness.Send(p.URLs[nodes[i%len(nodes)]-1], harness.Request{Method: "POST", Path: "/app", Raw: "a body", Key: key.Secret})
				if err != nil {
					p.T.Log(err)
				} else if res.Status >= http.StatusInternalServerError && p.logged.Add(1) <= 5 {
					p.T.Log(res)
				}
				mu.Lock()
				defer mu.Unlock()
				all = append(all, sent{began, time.Since(began), res.Status})
			})
			<-tick
		}
	})
	return func() []sent {
		cancel()
		running.Wait()
		return all
	}
}

func statuses(all []sent) (counts map[int]int, longest time.Duration) {
	counts = map[int]int{}
	for _, s := range all {
		counts[s.status]++
		longest = max(longest, s.took)
	}
	return counts, longest.Round(time.Millisecond)
}

// limitedClients are a client with a small quota, one with a rate that it exceeds, and one with ample room.
type limitedClients struct {
	p     *pausing
	stops map[string]func() []sent
}

func (p *pausing) startClients(nodes ...int) limitedClients {
	quota := p.NewKey(nodes[0], "", harness.SoldQuota{Limit: dailyQuota, Window: "day"}.RateLimit())
	rate := p.NewKey(nodes[0], "", harness.Object{"limit": hourlyRate, "window_seconds": 3600})
	ample := p.NewKey(nodes[0], "", harness.Object{"limit": 1_000_000, "window_seconds": 60})
	return limitedClients{p, map[string]func() []sent{
		"quota": p.steadily(quota, time.Second/6, nodes...), "rate": p.steadily(rate, time.Second/10, nodes...),
		"ample": p.steadily(ample, time.Second/30, nodes...),
	}}
}

// finish requires that no limit was exceeded. If served is true, it also requires that only a used-up limit has refused a request.
func (c limitedClients) finish(event string, served bool) {
	t := c.p.T
	for _, name := range slices.Sorted(maps.Keys(c.stops)) {
		all := c.stops[name]()
		counts, longest := statuses(all)
		limit := map[string]int{"quota": dailyQuota, "rate": hourlyRate, "ample": len(all)}[name]
		passed, refused := counts[http.StatusOK], counts[http.StatusTooManyRequests]
		failed := passed+refused < len(all)
		early := name != "rate" && passed < min(limit, len(all)) // the share of a silent node is missing from a rate
		report := t.Logf
		if passed > limit || (served && (failed || early)) {
			report = t.Errorf
		}
		report("%s: %s: %v, the longest took %v", event, name, counts, longest)
	}
}

// atAnyMoment waits for a random time, because a node's timers are aligned to even seconds.
func atAnyMoment() { <-time.After(500*time.Millisecond + rand.N(2*time.Second)) }

// pause stops a node for a time, and returns when it runs again. during may be nil.
func (p *pausing) pause(node int, lasts time.Duration, during func()) {
	pid := p.ProcessOf(node)
	if err := sluicetest.Pause(pid); err != nil {
		p.T.Error(err)
	}
	defer syscall.Kill(pid, syscall.SIGCONT)
	over := time.After(lasts)
	if during != nil {
		during()
	}
	<-over
}

func (p *pausing) othersThan(node int) []int {
	return slices.DeleteFunc([]int{1, 2, 3}, func(n int) bool { return n == node })
}

// loseLeader pauses the leader, or kills it if lasts is 0.
func (p *pausing) loseLeader(lasts time.Duration) {
	leader := p.Leading()
	others := p.othersThan(leader)
	clients := p.startClients(others...)
	atAnyMoment()
	began := time.Now()
	if lasts == 0 {
		p.End(syscall.SIGKILL, leader)
		defer p.Start(leader)
	} else {
		p.pause(leader, lasts, nil)
	}
	// A leader that wakes may step down a moment later. So the outage ends with the last time at which a node was unready.
	var outage time.Duration
	for tick := time.Tick(50 * time.Millisecond); time.Since(began) < max(outage, lasts)+2*time.Second; <-tick {
		for _, node := range others {
			if res, _ := harness.Send(p.URLs[node-1], harness.Request{Path: "/readyz"}); res.Status != http.StatusOK {
				outage = time.Since(began)
			}
		}
		if outage > harness.ReadyWithin {
			break
		}
	}
	clients.finish(fmt.Sprintf("last seen unready after %v", outage.Round(10*time.Millisecond)), outage <= leaderReturns)
	if outage > harness.ReadyWithin {
		p.T.Errorf("no leader after %v", outage)
	}
}

func (p *pausing) pauseAlone(lasts time.Duration) {
	clients := p.startClients(1)
	atAnyMoment()
	p.pause(1, lasts, nil)
	<-time.After(time.Second)
	clients.finish("alone", true)
}

// missChange makes a change at the leader while a follower pauses. Each request that is sent to the follower after that must get the status.
func (p *pausing) missChange(status int, change func(leader int, key harness.APIKey)) {
	leader := p.Leading()
	follower := p.othersThan(leader)[0]
	p.applyRoute(leader, "")
	key := p.NewKey(follower, "", harness.Object{"limit": 1_000_000, "window_seconds": 60})
	stop := p.steadily(key, time.Second/30, follower)
	atAnyMoment()
	var changed time.Time
	p.pause(follower, 10*time.Second, func() {
		<-time.After(rand.N(6 * time.Second))
		change(leader, key)
		changed = time.Now()
		<-time.After(time.Second)
	})
	<-time.After(time.Second)
	all := stop()
	before, _ := statuses(all)
	after, _ := statuses(slices.DeleteFunc(all, func(s sent) bool { return s.at.Before(changed) }))
	report := p.T.Logf
	if before[http.StatusOK] == 0 || after[status] == 0 || len(after) > 1 {
		report = p.T.Errorf
	}
	report("all requests: %v; those after the change: %v", before, after)
}

func (p *pausing) revoke(leader int, key harness.APIKey) {
	harness.Must(p.T, p.URLs[leader-1], harness.Request{Method: "DELETE", Path: "/api/v1/api-keys/" + key.ID, Token: p.Account.Token}, http.StatusNoContent)
}

func (p *pausing) requireScope(leader int, _ harness.APIKey) { p.applyRoute(leader, `"events:write"`) }

// applyRoute makes the route require these scopes. The further routes make the settings slow to compile.
func (p *pausing) applyRoute(node int, scopes string) {
	text := fmt.Sprintf("[[routes]]\nname = \"app\"\npath = \"/app\"\nupstream = %q\nrules = [{ methods = [\"*\"], scopes = [%s] }]\n", p.upstream, scopes)
	for i := range 100 {
		text += fmt.Sprintf("[[routes]]\nname = \"r%d\"\npath = \"/app/%[1]d\"\nparent = \"app\"\n", i)
	}
	file := filepath.Join(p.T.TempDir(), "settings.toml")
	harness.WriteExample(p.T, file, text)
	// The command fails if a node does not confirm the settings, although they are stored.
	stdout, stderr, err := p.Command(p.T, node, "settings", "apply", file, "--yes", "--prune")
	if shown := p.Operate(p.T, node, "settings", "show"); strings.Contains(shown, "events:write") != (scopes != "") {
		p.T.Fatalf("settings apply: %v\n%s%s", err, stdout, stderr)
	}
}

func (p *pausing) loseMajority() {
	survivor := 1 + rand.N(3)
	clients := p.startClients(survivor)
	atAnyMoment()
	p.End(syscall.SIGKILL, p.othersThan(survivor)...)
	defer p.Start(p.othersThan(survivor)...)
	<-time.After(10 * time.Second)
	stops := clients.stops
	early := stops["ample"]()
	delete(stops, "ample")
	if _, longest := statuses(early); longest > 5*time.Second+noWait {
		p.T.Errorf("a request has waited for %v", longest)
	}

	// The first half of the flood lets the node's memory settle.
	const flood = 5 * time.Second
	stop := p.steadily(harness.APIKey{Secret: harness.KnownToNobody}, time.Second/200, survivor)
	<-time.After(flood)
	goroutines, memory := p.Metric(survivor, "go_goroutines"), p.Metric(survivor, "process_resident_memory_bytes")
	<-time.After(flood)
	moreGoroutines, moreMemory := p.Metric(survivor, "go_goroutines")-goroutines, p.Metric(survivor, "process_resident_memory_bytes")-memory
	waiting := p.Metric(survivor, `sluice_queue_length{queue="waiting_requests"}`)
	late := stop()
	counts, longest := statuses(late)
	// A busy machine delays some requests. If requests waited, each would take seconds.
	slow := len(slices.DeleteFunc(late, func(s sent) bool { return s.took < noWait }))
	atOnce := len(counts) == 1 && slow < counts[http.StatusServiceUnavailable]/2 && waiting == 0
	level := moreGoroutines < 200 && moreMemory < memory/10
	report := p.T.Logf
	if !atOnce || !level {
		report = p.T.Errorf
	}
	report("after 10 s: %v, the longest took %v; %v wait; %+.0f goroutines, %+.0f of %.0f bytes", counts, longest, waiting, moreGoroutines, moreMemory, memory)
	clients.finish("without a majority", false)
}
