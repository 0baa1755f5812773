package systemtest

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"sluice/limiter/longtest"
	"sluice/node/secret"
)

var outageLasts = flag.Duration("outage", 14*time.Second, "how long TestOnFailure_Long is without a majority before it restarts the last node")

const (
	// proxiesNotice is how long the shipped files take at most to use a node again: nginx counts fail_timeout in whole seconds.
	proxiesNotice = 3 * time.Second
	// noWait bounds a request that does not wait for the cluster. Such waits take a second or more.
	noWait = 900 * time.Millisecond
)

// TestOnFailure_Long counts what clients get through the shipped proxy files while nodes fail, in both modes of on_failure.
func TestOnFailure_Long(t *testing.T) {
	longtest.Skip(t)
	for name, run := range map[string]func(*testing.T){
		"majority lost": serveWithoutMajority,
		"shares lost":   serveWithLostShares,
		"cut-off node":  serveWithCutOffNode,
		"refuse":        refuseInDoubt,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t)
		})
	}
}

// frontedSeller is a seller's cluster behind every shipped proxy file.
type frontedSeller struct {
	*seller
	fronts []*front
}

func startFrontedSeller(t *testing.T, onFailure string) *frontedSeller {
	p := &protected{app: startApp(t)}
	p.cluster = startCluster(t, options{variables: []string{
		"SLUICE_ON_FAILURE=" + onFailure, "SLUICE_LIMITS__ANONYMOUS__LIMIT=100000", "SLUICE_LIMITS__USER__LIMIT=100000",
		fmt.Sprintf(`SLUICE_ROUTES=[
		  { name = "open", path = "/open", upstreams = [%[1]q], rules = [{ methods = ["*"], anonymous = true }] },
		  { name = "rate", path = "/rate", upstreams = [%[1]q], rules = [{ methods = ["*"] }] },
		  { name = "quota", path = "/quota", upstreams = [%[1]q], rules = [{ methods = ["*"] }] },
		]`, "http://"+p.app.address),
		"SLUICE_LIMITS__POLICIES=[{" + strings.Join(soldQuota{"quota", 10_000, "month"}.policy(), ", ") + "}]",
	}})
	s := &frontedSeller{seller: &seller{control: control{p.cluster, t}}}
	for _, kind := range proxyFiles() {
		s.fronts = append(s.fronts, &front{protected: p, kind: kind, url: kind.start(t, p, false)})
	}
	return s
}

// frontClient uses 60 % of a rate through one proxy. On the path /quota, it spends a quota too.
type frontClient struct {
	front       *front
	path, owner string
	key         apiKey
	passed      int
}

func (s *frontedSeller) frontClients(paths ...string) (clients []*frontClient) {
	for _, f := range s.fronts {
		for _, path := range paths {
			owner := unique("owner")
			key := s.newKey(1, owner, object{"limit": 25, "window_seconds": 5})
			clients = append(clients, &frontClient{front: f, path: path, owner: owner, key: key})
		}
	}
	return clients
}

// keepBusy runs the clients for a time. Of their requests, 99 % must pass, and so many percent may be slow. None may get a 429.
func (s *frontedSeller) keepBusy(event string, clients []*frontClient, lasts time.Duration, slowPercent int) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), lasts)
	defer cancel()
	var sent, failed, refused, slow atomic.Int64
	var running sync.WaitGroup
	for _, c := range clients {
		running.Go(func() {
			for tick := time.Tick(time.Second / 3); ctx.Err() == nil; <-tick {
				began := time.Now()
				res, err := send(c.front.url, request{method: "POST", path: c.path, raw: "a body", key: c.key.secret})
				sent.Add(1)
				if time.Since(began) > noWait {
					slow.Add(1)
				}
				if res.status == http.StatusTooManyRequests {
					refused.Add(1)
				}
				if res.status == http.StatusOK {
					c.passed++
				} else if failed.Add(1) <= 5 {
					s.t.Logf("%s: %s%s: %v, %v", event, c.front.kind.name, c.path, res, err)
				}
			}
		})
	}
	running.Wait()
	report := s.t.Logf
	if refused.Load() > 0 || failed.Load()*100 > sent.Load() || slow.Load()*100 > sent.Load()*int64(slowPercent) {
		report = s.t.Errorf
	}
	report("%s: %d requests, %d failed, %d of them with 429, %d were slow", event, sent.Load(), failed.Load(), refused.Load(), slow.Load())
}

// startAlone starts a node that will find no leader, and waits until the proxies use it.
func (s *frontedSeller) startAlone(node int) {
	s.t.Helper()
	s.startNode(s.t, node)
	eventually(s.t, readyWithin, "the node serves without a leader", func() error {
		if res, err := send(s.urls[node-1], request{path: "/readyz?noleader&verbose"}); res.status != http.StatusOK {
			return fmt.Errorf("got %v, %v", res, err)
		}
		return nil
	})
	<-time.After(proxiesNotice)
}

// burst sends n requests through the proxies in turn, and returns how many pass.
func (s *frontedSeller) burst(key apiKey, n int) (passed int) {
	for i := range n {
		if res, _ := send(s.fronts[i%len(s.fronts)].url, request{path: "/rate", key: key.secret}); res.status == http.StatusOK {
			passed++
		}
	}
	return passed
}

func (s *frontedSeller) hourlyKey(limit int) apiKey {
	return s.newKey(1, "", object{"limit": limit, "window_seconds": 3600})
}

func (s *frontedSeller) revoke(key apiKey) {
	s.t.Helper()
	must(s.t, s.urls[0], request{method: "DELETE", path: "/api/v1/api-keys/" + key.id, token: s.account.token}, http.StatusNoContent)
}

func (s *frontedSeller) signIn() request {
	return request{method: "POST", path: "/api/v1/auth/login", body: object{"username": s.account.username, "password": s.account.password}}
}

// wantAtOnce requires an answer from node 1 that has not waited for the cluster.
func (s *frontedSeller) wantAtOnce(r request, status int) {
	s.t.Helper()
	began := time.Now()
	must(s.t, s.urls[0], r, status)
	if took := time.Since(began); took > noWait {
		s.t.Errorf("%s %s took %v", r.method, r.path, took)
	}
}

// wantInvoices requires that each customer is billed for exactly the requests that passed.
func (s *frontedSeller) wantInvoices(clients []*frontClient) {
	s.t.Helper()
	eventually(s.t, usagePatience, "the invoices are exact", func() error {
		path := "/api/v1/organizations/" + s.account.organization + "/usage/periods"
		res, err := send(s.urls[1], request{path: path, token: s.account.token})
		type period struct {
			Owner, Policy string
			Spent         int
			InDoubt       int `json:"in_doubt"`
		}
		var periods struct{ Data []period }
		if err != nil || json.Unmarshal(res.body, &periods) != nil {
			return fmt.Errorf("got %v, %v", res, err)
		}
		for _, c := range clients {
			if want := (period{c.owner, "quota", c.passed, 0}); c.path == "/quota" && !slices.Contains(periods.Data, want) {
				return fmt.Errorf("want %+v in %v", want, res)
			}
		}
		return nil
	})
}

func serveWithoutMajority(t *testing.T) {
	s := startFrontedSeller(t, "serve")
	clients := s.frontClients("/rate", "/quota")
	s.keepBusy("all nodes run", clients, time.Second, 100)
	s.end(syscall.SIGKILL, 2, 3)
	// Until it is clear that no election will succeed, a request that needs more of a quota waits for one.
	s.keepBusy("two nodes dead", clients, *outageLasts, 5)
	status, _, _ := s.command(t, 1, "cluster", "status")
	if !regexp.MustCompile(`serves in doubt since 2\S+: .* by up to [1-9]\d* units`).MatchString(status) {
		t.Errorf("the status does not report the doubt:\n%s", status)
	}
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		s.end(sig, 1)
		s.startAlone(1)
		s.keepBusy(fmt.Sprintf("the third %v and started", sig), clients, min(*outageLasts/4, 20*time.Second), 0)
		s.wantAtOnce(request{path: "/rate", key: knownToNobody}, http.StatusServiceUnavailable)
		s.wantAtOnce(request{method: "DELETE", path: "/api/v1/api-keys/" + clients[0].key.id, token: s.account.token}, http.StatusServiceUnavailable)
	}
	s.startNode(t, 2)
	s.startNode(t, 3)
	s.keepBusy("the others return", clients, 6*time.Second, 100)
	s.wantInvoices(clients)
}

func serveWithLostShares(t *testing.T) {
	s := startFrontedSeller(t, "serve")
	clients, revoked := s.frontClients("/rate"), s.hourlyKey(30)
	// wantServed also lets a client with a long window take its whole limit.
	wantServed := func(event string, hourly apiKey) {
		s.keepBusy(event, clients, 4*time.Second, 100)
		if passed := s.burst(hourly, 30); passed != 30 {
			t.Errorf("%s: %d of 30 an hour passed", event, passed)
		}
	}
	first, second := s.hourlyKey(30), s.hourlyKey(30)
	s.end(syscall.SIGKILL, 3)
	<-time.After(2 * time.Second) // the promise begins then
	wantServed("one node dead", first)
	s.start(3)

	s.cutPower(1, 2, 3)
	s.start(1, 2, 3)
	<-time.After(2 * time.Second)
	wantServed("power cut on all", second)
	must(t, s.urls[0], s.signIn(), http.StatusOK)

	// No later entry says that these two are committed.
	newest := s.hourlyKey(30)
	s.revoke(revoked)
	s.cutPower(1, 2, 3)
	s.startAlone(1)
	wantServed("power cut on all, and one node returns", newest)
	must(t, s.urls[0], request{path: "/rate", key: revoked.secret}, http.StatusUnauthorized)
}

func serveWithCutOffNode(t *testing.T) {
	s := startFrontedSeller(t, "serve")
	clients, key := s.frontClients("/rate"), s.hourlyKey(10_000)
	must(t, s.urls[2], request{path: "/rate", key: key.secret}, http.StatusOK)
	s.end(syscall.SIGKILL, 3)
	s.cmd.Env = append(s.cmd.Env, "SLUICE_SECRETS__CLUSTER="+secret.New()) // the other nodes refuse its connections
	s.startAlone(3)
	s.revoke(key)
	must(t, s.urls[2], request{path: "/rate", key: key.secret}, http.StatusOK)
	var asking sync.WaitGroup
	for _, f := range slices.Repeat(s.fronts, 4) { // concurrent requests disturb the order of a round robin
		asking.Go(func() {
			for range 15 {
				if res, err := send(f.url, request{path: "/rate", key: key.secret}); res.status != http.StatusUnauthorized {
					t.Errorf("%s, a revoked key: got %v, %v", f.kind.name, res, err)
					return
				}
			}
		})
	}
	asking.Wait()
	s.keepBusy("one node cut off", clients, 2*time.Second, 100)
}

func refuseInDoubt(t *testing.T) {
	s := startFrontedSeller(t, "refuse")
	const limit = 20
	key := s.hourlyKey(limit)
	passed := s.burst(key, limit*6/10)
	s.end(syscall.SIGKILL, 3)
	passed += s.burst(key, limit)

	s.end(syscall.SIGKILL, 1, 2)
	s.startNode(t, 1)
	eventually(t, readyWithin, "the node listens", func() error {
		_, err := send(s.urls[0], request{path: "/livez"})
		return err
	})
	must(t, s.urls[0], request{path: "/rate", key: key.secret}, http.StatusServiceUnavailable)
	must(t, s.urls[0], request{path: "/readyz?noleader"}, http.StatusServiceUnavailable)
	s.start(2, 3)
	passed += s.burst(key, limit)

	s.cutPower(1, 2, 3)
	s.start(1, 2, 3)
	for _, url := range s.urls {
		must(t, url, s.signIn(), http.StatusOK)
	}
	<-time.After(proxiesNotice)
	for _, f := range s.fronts {
		must(t, f.url, request{path: "/rate", key: key.secret}, http.StatusTooManyRequests)
	}
	if passed < limit*6/10 || passed > limit {
		t.Errorf("%d requests passed a limit of %d", passed, limit)
	}
}
