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

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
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
	*harness.Seller
	fronts []*harness.Front
}

func startFrontedSeller(t *testing.T, onFailure string) *frontedSeller {
	p := &harness.Protected{App: harness.StartApp(t)}
	p.Cluster = harness.StartCluster(t, harness.Options{Variables: []string{
		"SLUICE_ON_FAILURE=" + onFailure, "SLUICE_LIMITS__ANONYMOUS__LIMIT=100000", "SLUICE_LIMITS__USER__LIMIT=100000",
		fmt.Sprintf(`SLUICE_ROUTES=[
		  { name = "open", path = "/open", upstreams = [%[1]q], rules = [{ methods = ["*"], anonymous = true }] },
		  { name = "rate", path = "/rate", upstreams = [%[1]q], rules = [{ methods = ["*"] }] },
		  { name = "quota", path = "/quota", upstreams = [%[1]q], rules = [{ methods = ["*"] }] },
		]`, "http://"+p.App.Address),
		"SLUICE_LIMITS__POLICIES=[{" + strings.Join(harness.SoldQuota{Name: "quota", Limit: 10_000, Window: "month"}.Policy(), ", ") + "}]",
	}})
	s := &frontedSeller{Seller: &harness.Seller{Control: harness.Control{Cluster: p.Cluster, T: t}}}
	for _, kind := range harness.ProxyFiles() {
		s.fronts = append(s.fronts, &harness.Front{Protected: p, Kind: kind, URL: kind.Start(t, p, false)})
	}
	return s
}

// frontClient uses 60 % of a rate through one proxy. On the path /quota, it spends a quota too.
type frontClient struct {
	front       *harness.Front
	path, owner string
	key         harness.APIKey
	passed      int
}

func (s *frontedSeller) frontClients(paths ...string) (clients []*frontClient) {
	for _, f := range s.fronts {
		for _, path := range paths {
			owner := harness.Unique("owner")
			key := s.NewKey(1, owner, harness.Object{"limit": 25, "window_seconds": 5})
			clients = append(clients, &frontClient{front: f, path: path, owner: owner, key: key})
		}
	}
	return clients
}

// keepBusy runs the clients for a time. Of their requests, 99 % must pass, and so many percent may be slow. None may get a 429.
func (s *frontedSeller) keepBusy(event string, clients []*frontClient, lasts time.Duration, slowPercent int) {
	s.T.Helper()
	ctx, cancel := context.WithTimeout(s.T.Context(), lasts)
	defer cancel()
	var sent, failed, refused, slow atomic.Int64
	var running sync.WaitGroup
	for _, c := range clients {
		running.Go(func() {
			for tick := time.Tick(time.Second / 3); ctx.Err() == nil; <-tick {
				began := time.Now()
				res, err := harness.Send(c.front.URL, harness.Request{Method: "POST", Path: c.path, Raw: "a body", Key: c.key.Secret})
				sent.Add(1)
				if time.Since(began) > noWait {
					slow.Add(1)
				}
				if res.Status == http.StatusTooManyRequests {
					refused.Add(1)
				}
				if res.Status == http.StatusOK {
					c.passed++
				} else if failed.Add(1) <= 5 {
					s.T.Logf("%s: %s%s: %v, %v", event, c.front.Kind.Name, c.path, res, err)
				}
			}
		})
	}
	running.Wait()
	report := s.T.Logf
	if refused.Load() > 0 || failed.Load()*100 > sent.Load() || slow.Load()*100 > sent.Load()*int64(slowPercent) {
		report = s.T.Errorf
	}
	report("%s: %d requests, %d failed, %d of them with 429, %d were slow", event, sent.Load(), failed.Load(), refused.Load(), slow.Load())
}

// startAlone starts a node that will find no leader, and waits until the proxies use it.
func (s *frontedSeller) startAlone(node int) {
	s.T.Helper()
	s.StartNode(s.T, node)
	harness.Eventually(s.T, harness.ReadyWithin, "the node serves without a leader", func() error {
		if res, err := harness.Send(s.URLs[node-1], harness.Request{Path: "/readyz?noleader&verbose"}); res.Status != http.StatusOK {
			return fmt.Errorf("got %v, %v", res, err)
		}
		return nil
	})
	<-time.After(proxiesNotice)
}

// burst sends n requests through the proxies in turn, and returns how many pass.
func (s *frontedSeller) burst(key harness.APIKey, n int) (passed int) {
	for i := range n {
		if res, _ := harness.Send(s.fronts[i%len(s.fronts)].URL, harness.Request{Path: "/rate", Key: key.Secret}); res.Status == http.StatusOK {
			passed++
		}
	}
	return passed
}

func (s *frontedSeller) hourlyKey(limit int) harness.APIKey {
	return s.NewKey(1, "", harness.Object{"limit": limit, "window_seconds": 3600})
}

func (s *frontedSeller) revoke(key harness.APIKey) {
	s.T.Helper()
	harness.Must(s.T, s.URLs[0], harness.Request{Method: "DELETE", Path: "/api/v1/api-keys/" + key.ID, Token: s.Account.Token}, http.StatusNoContent)
}

func (s *frontedSeller) signIn() harness.Request {
	return harness.Request{Method: "POST", Path: "/api/v1/auth/login", Body: harness.Object{"username": s.Account.Username, "password": s.Account.Password}}
}

// wantAtOnce requires an answer from node 1 that has not waited for the cluster.
func (s *frontedSeller) wantAtOnce(r harness.Request, status int) {
	s.T.Helper()
	began := time.Now()
	harness.Must(s.T, s.URLs[0], r, status)
	if took := time.Since(began); took > noWait {
		s.T.Errorf("%s %s took %v", r.Method, r.Path, took)
	}
}

// wantInvoices requires that each customer is billed for exactly the requests that passed.
func (s *frontedSeller) wantInvoices(clients []*frontClient) {
	s.T.Helper()
	harness.Eventually(s.T, harness.UsagePatience, "the invoices are exact", func() error {
		path := "/api/v1/organizations/" + s.Account.Organization + "/usage/periods"
		res, err := harness.Send(s.URLs[1], harness.Request{Path: path, Token: s.Account.Token})
		type period struct {
			Owner, Policy string
			Spent         int
			InDoubt       int `json:"in_doubt"`
		}
		var periods struct{ Data []period }
		if err != nil || json.Unmarshal(res.Body, &periods) != nil {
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
	s.End(syscall.SIGKILL, 2, 3)
	// Until it is clear that no election will succeed, a request that needs more of a quota waits for one.
	s.keepBusy("two nodes dead", clients, *outageLasts, 5)
	status, _, _ := s.Command(t, 1, "cluster", "status")
	if !regexp.MustCompile(`serves in doubt since 2\S+: .* by up to [1-9]\d* units`).MatchString(status) {
		t.Errorf("the status does not report the doubt:\n%s", status)
	}
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		s.End(sig, 1)
		s.startAlone(1)
		s.keepBusy(fmt.Sprintf("the third %v and started", sig), clients, min(*outageLasts/4, 20*time.Second), 0)
		s.wantAtOnce(harness.Request{Path: "/rate", Key: harness.KnownToNobody}, http.StatusServiceUnavailable)
		s.wantAtOnce(harness.Request{Method: "DELETE", Path: "/api/v1/api-keys/" + clients[0].key.ID, Token: s.Account.Token}, http.StatusServiceUnavailable)
	}
	s.StartNode(t, 2)
	s.StartNode(t, 3)
	s.keepBusy("the others return", clients, 6*time.Second, 100)
	s.wantInvoices(clients)
}

func serveWithLostShares(t *testing.T) {
	s := startFrontedSeller(t, "serve")
	clients, revoked := s.frontClients("/rate"), s.hourlyKey(30)
	// wantServed also lets a client with a long window take its whole limit.
	wantServed := func(event string, hourly harness.APIKey) {
		s.keepBusy(event, clients, 4*time.Second, 100)
		if passed := s.burst(hourly, 30); passed != 30 {
			t.Errorf("%s: %d of 30 an hour passed", event, passed)
		}
	}
	first, second := s.hourlyKey(30), s.hourlyKey(30)
	s.End(syscall.SIGKILL, 3)
	<-time.After(2 * time.Second) // the promise begins then
	wantServed("one node dead", first)
	s.Start(3)

	s.CutPower(1, 2, 3)
	s.Start(1, 2, 3)
	<-time.After(2 * time.Second)
	wantServed("power cut on all", second)
	harness.Must(t, s.URLs[0], s.signIn(), http.StatusOK)

	// No later entry says that these two are committed.
	newest := s.hourlyKey(30)
	s.revoke(revoked)
	s.CutPower(1, 2, 3)
	s.startAlone(1)
	wantServed("power cut on all, and one node returns", newest)
	harness.Must(t, s.URLs[0], harness.Request{Path: "/rate", Key: revoked.Secret}, http.StatusUnauthorized)
}

func serveWithCutOffNode(t *testing.T) {
	s := startFrontedSeller(t, "serve")
	clients, key := s.frontClients("/rate"), s.hourlyKey(10_000)
	harness.Must(t, s.URLs[2], harness.Request{Path: "/rate", Key: key.Secret}, http.StatusOK)
	s.End(syscall.SIGKILL, 3)
	s.Cmd.Env = append(s.Cmd.Env, "SLUICE_SECRETS__CLUSTER="+secret.New()) // the other nodes refuse its connections
	s.startAlone(3)
	s.revoke(key)
	harness.Must(t, s.URLs[2], harness.Request{Path: "/rate", Key: key.Secret}, http.StatusOK)
	var asking sync.WaitGroup
	for _, f := range slices.Repeat(s.fronts, 4) { // concurrent requests disturb the order of a round robin
		asking.Go(func() {
			for range 15 {
				if res, err := harness.Send(f.URL, harness.Request{Path: "/rate", Key: key.Secret}); res.Status != http.StatusUnauthorized {
					t.Errorf("%s, a revoked key: got %v, %v", f.Kind.Name, res, err)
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
	s.End(syscall.SIGKILL, 3)
	passed += s.burst(key, limit)

	s.End(syscall.SIGKILL, 1, 2)
	s.StartNode(t, 1)
	harness.Eventually(t, harness.ReadyWithin, "the node listens", func() error {
		_, err := harness.Send(s.URLs[0], harness.Request{Path: "/livez"})
		return err
	})
	harness.Must(t, s.URLs[0], harness.Request{Path: "/rate", Key: key.Secret}, http.StatusServiceUnavailable)
	harness.Must(t, s.URLs[0], harness.Request{Path: "/readyz?noleader"}, http.StatusServiceUnavailable)
	s.Start(2, 3)
	passed += s.burst(key, limit)

	s.CutPower(1, 2, 3)
	s.Start(1, 2, 3)
	for _, url := range s.URLs {
		harness.Must(t, url, s.signIn(), http.StatusOK)
	}
	<-time.After(proxiesNotice)
	for _, f := range s.fronts {
		harness.Must(t, f.URL, harness.Request{Path: "/rate", Key: key.Secret}, http.StatusTooManyRequests)
	}
	if passed < limit*6/10 || passed > limit {
		t.Errorf("%d requests passed a limit of %d", passed, limit)
	}
}
