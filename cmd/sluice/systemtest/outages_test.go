package systemtest

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/credential"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
	"sluice/node/adminapi"
)

// outageWatch is how long a trial waits for an alert. The slowest needs two minutes, and a caller is judged by one more.
const outageWatch = 200 * time.Second

// outageTrial is a cluster from `sluice init` with customers, which a real Prometheus watches with the shipped rules.
type outageTrial struct {
	*harness.Cluster
	t       *testing.T
	p       *prometheus
	keys    []string      // of the customers
	senders uint64        // seeds each sender's choice of nodes
	watch   time.Duration // how long wantFirst waits
}

// startOutageTrial starts the nodes of c. Each customer then sends a request a second, to any node.
func startOutageTrial(t *testing.T, c *harness.Cluster, nodes, customers int) *outageTrial {
	t.Helper()
	c.InitNodes(t, nodes, "")
	o := &outageTrial{Cluster: c, t: t, watch: outageWatch}
	for range customers {
		o.keys = append(o.keys, o.newKey())
	}
	var targets []string
	for node := 1; node <= nodes; node++ {
		targets = append(targets, harness.MetricsAddress(t, c, node))
	}
	o.p = startPrometheus(t, harness.NeedProgram(t, "prometheus"), targets)
	for _, key := range o.keys {
		o.order(time.Second, key)
	}
	return o
}

// newKey creates a key, and has the first node admit it once.
func (o *outageTrial) newKey(flags ...string) string {
	o.t.Helper()
	key := strings.TrimSpace(o.Operate(o.t, 1, append([]string{"key", "create", harness.Unique("key")}, flags...)...))
	harness.Must(o.t, o.URLs[0], harness.Request{Path: "/orders", Key: key}, http.StatusOK)
	return key
}

// repeat sends requests until the test ends, whatever the answers.
func (o *outageTrial) repeat(pause time.Duration, next func(i int) harness.Request) {
	var running sync.WaitGroup
	o.t.Cleanup(running.Wait)
	o.senders++
	random := rand.New(rand.NewPCG(o.senders, 0))
	running.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-time.After(pause):
				harness.Send(o.URLs[random.IntN(len(o.URLs))], next(i))
			case <-o.t.Context().Done():
				return
			}
		}
	})
}

// order lets the keys take turns, so that each sends one request in each interval.
func (o *outageTrial) order(interval time.Duration, keys ...string) {
	o.repeat(interval/time.Duration(len(keys)), func(i int) harness.Request { return harness.Request{Path: "/orders", Key: keys[i%len(keys)]} })
}

func (o *outageTrial) apply(settings string) {
	o.t.Helper()
	file := filepath.Join(o.Dir, "settings.toml")
	harness.WriteExample(o.t, file, settings)
	o.Operate(o.t, 1, "settings", "apply", file, "--yes", "--prune")
}

// fired returns the names of all alerts that have fired so far.
func (o *outageTrial) fired() (names []string) {
	o.t.Helper()
	if err := o.p.get("/api/v1/label/alertname/values?match[]="+url.QueryEscape(`ALERTS{alertstate="firing"}`), &names); err != nil {
		o.t.Fatal(err)
	}
	return names
}

// wantFirst waits for the first alert, which must be the only one. If want is "", none may fire.
func (o *outageTrial) wantFirst(want string) {
	o.t.Helper()
	began := time.Now()
	ctx, cancel := context.WithTimeout(o.t.Context(), o.watch)
	defer cancel()
	for len(o.fired()) == 0 && ctx.Err() == nil {
		<-time.After(time.Second)
	}
	got := o.fired()
	o.t.Logf("after %.0f s, these alerts have fired: %q", time.Since(began).Seconds(), got)
	if !slices.Equal(got, strings.Fields(want)) {
		o.t.Errorf("the first alerts are %q, want %q", got, want)
		missed, _ := o.p.query(`min_over_time(up[5m]) == 0`) // only a hint
		o.t.Logf("%d nodes have missed a scrape. If all miss one, an alert's wait begins again", missed)
	}
}

// wantStatus waits for a status that exits with 0, and has only this outage. If want is "", it must have none.
func (o *outageTrial) wantStatus(want string) {
	o.t.Helper()
	harness.Eventually(o.t, 6*harness.ReadyWithin, "the status", func() error {
		out, _, err := o.Command(o.t, 1, "cluster", "status", "--output", "json")
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		var s adminapi.ClusterStatus
		if err := json.Unmarshal([]byte(out), &s); err != nil {
			return err
		}
		if !slices.Equal(s.Outages, strings.Fields(want)) {
			return fmt.Errorf("the outages are %q, want %q", s.Outages, want)
		}
		o.t.Logf("the warnings are %q", s.Warnings)
		return nil
	})
}

// wantCallers requires these counts in every node's status.
func (o *outageTrial) wantCallers(want adminapi.CallerCounts) {
	o.t.Helper()
	for node := 1; node <= len(o.URLs); node++ {
		harness.Eventually(o.t, 6*harness.ReadyWithin, "the callers in the status", func() error {
			out, _, _ := o.Command(o.t, node, "cluster", "status", "--output", "json") // wantStatus checks the exit code
			var s struct{ Callers adminapi.CallerCounts }
			if err := json.Unmarshal([]byte(out), &s); err != nil || s.Callers != want {
				return fmt.Errorf("node %d has %+v (%v), want %+v", node, s.Callers, err, want)
			}
			return nil
		})
	}
}

// restartAll ends all nodes before it starts any, so that no node can learn from one that kept running. edit changes their files.
func (o *outageTrial) restartAll(edit *strings.Replacer) {
	o.t.Helper()
	for node := 1; node <= len(o.URLs); node++ {
		o.End(o.t, node)
	}
	for node := 1; node <= len(o.URLs); node++ {
		file := o.ConfigFile(node)
		harness.WriteExample(o.t, file, edit.Replace(string(harness.ReadFile(o.t, file))))
		o.StartNode(o.t, node)
	}
	for node := 1; node <= len(o.URLs); node++ {
		o.WaitReadyz(o.t, node, 6*harness.ReadyWithin)
	}
}

// restart ends a node with SIGTERM, and starts it again.
func (o *outageTrial) restart(node int) {
	o.t.Helper()
	o.End(o.t, node)
	o.StartNode(o.t, node)
	o.WaitReadyz(o.t, node, 6*harness.ReadyWithin)
}

// TestOutages_Long causes each likely outage, and some things that are not outages. The trials mostly wait, so run them all at once.
func TestOutages_Long(t *testing.T) {
	longtest.Skip(t)
	clock := harness.BuildMovableClock(t)
	trial := func(name string, run func(t *testing.T)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t)
		})
	}
	slow := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-time.After(700 * time.Millisecond) }))
	t.Cleanup(slow.Close)
	route := fmt.Sprintf("[[routes]]\nname = 'app'\nupstream = %q\nrules = [{ methods = ['*'] }]\n", slow.URL)
	for _, tt := range []struct{ name, settings, alert, code string }{
		{"no routes", "routes = []\n", "SluiceRoutesGone", "routes_gone"},
		{"a wrong route", route + "path = '/other'\n", "SluiceCallersWithoutRoute", "callers_without_route"},
		{"a wrong method", strings.Replace(route, "'*'", "'POST'", 1) + "path = '/'\n", "SluiceCallersRefused", "callers_refused"},
		{"a limit that is too low", "[limits.api_key]\nlimit = 5\n", "SluiceCallersLimited", "callers_limited"},
		{"503s on a gateway route", route + "path = '/'\nmax_requests = 1\n", "SluiceCallersUnserved", "callers_unserved"},
	} {
		trial(tt.name, func(t *testing.T) {
			o := startOutageTrial(t, harness.NewInitCluster(t), 1, 8)
			o.apply(tt.settings)
			o.wantFirst(tt.alert)
			o.wantStatus(tt.code)
		})
	}
	trial("all keys revoked", func(t *testing.T) {
		o := startOutageTrial(t, harness.NewInitCluster(t), 3, 5)
		for _, key := range o.keys {
			o.Operate(t, 1, "key", "revoke", key)
		}
		o.wantFirst("SluiceCallersUnauthorized")
		o.wantStatus("callers_unauthorized")
	})
	scoped := strings.Replace(route, "['*']", "['*'], scopes = ['orders:write']", 1) + "path = '/'\n"
	trial("quiet customers meet a new rule", func(t *testing.T) {
		o := startOutageTrial(t, harness.NewInitCluster(t), 3, 0)
		for range 24 {
			o.keys = append(o.keys, o.newKey())
		}
		o.order(time.Minute, o.keys...)
		o.apply(scoped)
		o.watch = 5 * time.Minute
		o.wantFirst("SluiceCallersRefused")
		o.wantStatus("callers_refused")
		o.wantCallers(adminapi.CallerCounts{Recent: 24, Refused: 24})
	})
	trial("a night of spent quotas and expired trials", func(t *testing.T) {
		o := startOutageTrial(t, harness.NewInitCluster(t), 3, 4)
		for range 5 {
			o.order(5*time.Second, o.newKey("--limit", "3", "--window", "month"), o.newKey("--expires", "20s"))
		}
		o.watch += 20 * time.Second
		o.wantFirst("")
		o.wantStatus("")
		o.wantCallers(adminapi.CallerCounts{Recent: 4, Ended: 10})
		if out := o.Operate(t, 1, "cluster", "status"); !strings.Contains(out, "4 passing, 0 refused, 10 at an agreed end") {
			t.Errorf("the status does not show the callers:\n%s", out)
		}
	})
	trial("quotas are lowered", func(t *testing.T) {
		o := startOutageTrial(t, harness.NewInitCluster(t), 3, 0)
		const monthly = "[[limits.policies]]\nname = 'monthly'\nby = ['key']\nwindow = 'month'\nlimit = "
		o.apply(monthly + "100000\n")
		for range 6 {
			o.order(time.Second, o.newKey())
		}
		o.apply(monthly + "10\n")
		o.wantFirst("SluiceCallersLimited")
		o.wantStatus("callers_limited")
	})
	trial("a restart with keys that never passed", func(t *testing.T) {
		o := startOutageTrial(t, harness.NewInitCluster(t), 3, 0)
		o.apply(scoped)
		for range 4 {
			o.order(time.Second, o.newKey("--scope", "orders:write"))
		}
		for range 5 {
			key := strings.TrimSpace(o.Operate(t, 1, "key", "create", harness.Unique("key")))
			harness.Must(t, o.URLs[0], harness.Request{Path: "/orders", Key: key}, http.StatusForbidden)
			o.order(time.Second, key)
		}
		o.restartAll(strings.NewReplacer())
		o.wantFirst("")
		o.wantStatus("")
		o.wantCallers(adminapi.CallerCounts{Recent: 4})
	})
	trial("a restart loses the routes", func(t *testing.T) {
		o := startOutageTrial(t, harness.NewInitCluster(t), 3, 12)
		o.restartAll(strings.NewReplacer(`path = "/"`, `path = "/other"`))
		o.wantFirst("SluiceCallersWithoutRoute")
		o.wantStatus("callers_without_route")
		o.wantCallers(adminapi.CallerCounts{Recent: 12, Refused: 12})
	})
	trial("backups fail", func(t *testing.T) {
		o := startOutageTrial(t, harness.NewInitCluster(t, "SLUICE_BACKUP__DIR="+filepath.Join(harness.Binary(), "backups")), 1, 0)
		o.wantStatus("backup_failing")
		o.restart(1)
		o.wantStatus("backup_failing")
		o.wantFirst("SluiceBackupFailing")
	})
	trial("a node is killed every 30 seconds", func(t *testing.T) {
		o := startOutageTrial(t, harness.NewInitCluster(t), 3, 6)
		for range 4 {
			<-time.After(30 * time.Second)
			o.ByHand[3].Cmd.Process.Kill()
			<-o.ByHand[3].Done
			o.StartNode(t, 3)
		}
		o.wantFirst("SluiceNodeRestarting")
		o.wantStatus("restarting")
	})
	for _, off := range []time.Duration{-time.Minute, time.Minute} {
		trial(fmt.Sprint("a clock is off by ", off), func(t *testing.T) {
			c := harness.NewInitCluster(t)
			c.Program = clock.Program
			o := startOutageTrial(t, c, 3, 6)
			own := harness.MovableClock{File: filepath.Join(c.Dir, "ahead")}
			c.Cmd.Env = append(c.Cmd.Env, "TEST_CLOCK="+own.File)
			o.restart(3)
			o.wantStatus("")
			own.Set(t, time.Now().Add(off))
			o.wantFirst("SluiceClockWrong")
		})
	}
	trial("a rolling restart", func(t *testing.T) {
		o := startOutageTrial(t, harness.NewInitCluster(t), 3, 6)
		for node := 1; node <= 3; node++ {
			<-time.After(4 * time.Second) // the node serves some requests
			o.restart(node)
			harness.Eventually(t, 6*harness.ReadyWithin, "a clean status", func() error {
				_, _, err := o.Command(t, node, "cluster", "status")
				return err
			})
		}
		o.wantFirst("")
		o.wantStatus("")
	})
	trial("an issuer's keys cannot be fetched", func(t *testing.T) {
		o, issuer := startOutageTrial(t, harness.NewInitCluster(t), 1, 2), issuertest.Start(t, issuertest.Okta)
		o.apply(fmt.Sprintf("[[auth.issuers]]\nissuer = %q\naudience = 'orders-api'\njwks_url = %q\n", issuer.Name, issuer.JWKSURL+"x"))
		o.wantFirst("SluiceIssuerKeysFailing")
		var named []string
		if err := o.p.get("/api/v1/label/issuer/values?match[]=ALERTS", &named); err != nil || !slices.Equal(named, []string{issuer.Name}) {
			t.Errorf("the alert names %q (%v), want %s", named, err, issuer.Name)
		}
	})
	trial("a flood of bad tokens", func(t *testing.T) {
		o := startOutageTrial(t, harness.NewInitCluster(t, `SLUICE_TRUSTED_PROXIES=["127.0.0.1/32"]`), 1, 2)
		issuer := issuertest.Start(t, issuertest.Okta)
		o.apply(fmt.Sprintf("[[auth.issuers]]\nissuer = %q\naudience = 'orders-api'\n", issuer.Name))
		part := func(format string, args ...any) string {
			return base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, format, args...))
		}
		claims := part(`{"iss":%q,"aud":"orders-api","sub":"a","exp":%d}`, issuer.Name, time.Now().Add(time.Hour).Unix())
		o.repeat(20*time.Millisecond, func(i int) harness.Request {
			token := part(`{"alg":"RS256","kid":"made-up-%d"}`, i) + "." + claims + "." + part("%0256d", i)
			return harness.Request{Path: "/orders", Token: token, Address: harness.NewAddress()}
		})
		o.wantFirst("")
		o.wantStatus("")
		if got := issuer.Fetches.Load(); got < 5 {
			t.Errorf("the keys were fetched %d times, so the tokens have not reached the check of their key", got)
		}
	})
	trial("a stranger's flood", func(t *testing.T) {
		o := startOutageTrial(t, harness.NewInitCluster(t, `SLUICE_TRUSTED_PROXIES=["127.0.0.1/32"]`), 1, 2)
		o.repeat(20*time.Millisecond, func(i int) harness.Request {
			invented, _, _ := credential.NewKey("live")
			return []harness.Request{
				{Path: "/orders", Key: invented, Address: harness.NewAddress()}, {Path: "/api/v1/auth/nowhere", Address: harness.NewAddress()}, {Path: "/orders", Key: invented},
			}[i%3]
		})
		o.wantFirst("")
		o.wantStatus("")
	})
	trial("one customer's retry loop", func(t *testing.T) {
		o := startOutageTrial(t, harness.NewInitCluster(t), 1, 2)
		var keys []string
		for i := range 12 {
			keys = append(keys, o.newKey("--owner", "acme", "--limit", "2"))
			if i%2 == 0 {
				o.Operate(t, 1, "key", "revoke", keys[i])
			}
		}
		o.repeat(20*time.Millisecond, func(i int) harness.Request { return harness.Request{Path: "/orders", Key: keys[i%len(keys)]} })
		o.wantFirst("")
		o.wantStatus("")
	})
}
