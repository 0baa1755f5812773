package systemtest

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/authapi/credential"
	"sluice/limiter/longtest"
	"sluice/node/adminapi"
)

// outageWatch is how long a trial waits for an alert. The slowest needs two minutes, and a refusal counts for one more.
const outageWatch = 200 * time.Second

// outageTrial is a cluster from `sluice init` with customers, which a real Prometheus watches with the shipped rules.
type outageTrial struct {
	*cluster
	t    *testing.T
	p    *prometheus
	keys []string // of the customers
}

// startOutageTrial starts the nodes of c. Each customer then sends a request a second, to the nodes in turn.
func startOutageTrial(t *testing.T, c *cluster, nodes, customers int) *outageTrial {
	t.Helper()
	c.initNodes(t, nodes, "")
	o := &outageTrial{cluster: c, t: t}
	for range customers {
		o.keys = append(o.keys, o.newKey())
	}
	var targets []string
	for node := 1; node <= nodes; node++ {
		targets = append(targets, metricsAddress(t, c, node))
	}
	o.p = startPrometheus(t, needProgram(t, "prometheus"), targets)
	for _, key := range o.keys {
		o.repeat(time.Second, func(int) request { return request{path: "/orders", key: key} })
	}
	return o
}

// newKey creates a key, and has the first node admit it once.
func (o *outageTrial) newKey(flags ...string) string {
	o.t.Helper()
	key := strings.TrimSpace(o.operate(o.t, 1, append([]string{"key", "create", unique("key")}, flags...)...))
	must(o.t, o.urls[0], request{path: "/orders", key: key}, http.StatusOK)
	return key
}

// repeat sends requests until the test ends, whatever the answers.
func (o *outageTrial) repeat(pause time.Duration, next func(i int) request) {
	var running sync.WaitGroup
	o.t.Cleanup(running.Wait)
	running.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-time.After(pause):
				send(o.urls[i%len(o.urls)], next(i))
			case <-o.t.Context().Done():
				return
			}
		}
	})
}

func (o *outageTrial) apply(settings string) {
	o.t.Helper()
	file := filepath.Join(o.dir, "settings.toml")
	writeExample(o.t, file, settings)
	o.operate(o.t, 1, "settings", "apply", file, "--yes")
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
	ctx, cancel := context.WithTimeout(o.t.Context(), outageWatch)
	defer cancel()
	for len(o.fired()) == 0 && ctx.Err() == nil {
		<-time.After(time.Second)
	}
	got := o.fired()
	o.t.Logf("after %.0f s, these alerts have fired: %q", time.Since(began).Seconds(), got)
	if !slices.Equal(got, strings.Fields(want)) {
		o.t.Errorf("the first alerts are %q, want %q", got, want)
	}
}

// wantStatus waits for a status that exits with 0, and has only this outage. If want is "", it must have none.
func (o *outageTrial) wantStatus(want string) {
	o.t.Helper()
	eventually(o.t, 6*readyWithin, "the status", func() error {
		out, _, err := o.command(o.t, 1, "cluster", "status", "--output", "json")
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

// restart ends a node with SIGTERM, and starts it again.
func (o *outageTrial) restart(node int) {
	o.t.Helper()
	o.end(o.t, node)
	o.startNode(o.t, node)
	o.waitReadyz(o.t, node, 6*readyWithin)
}

// TestOutages_Long causes each likely outage, and three things that are not outages. The trials mostly wait, so run them all at once.
func TestOutages_Long(t *testing.T) {
	longtest.Skip(t)
	clock := buildMovableClock(t)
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
			o := startOutageTrial(t, newInitCluster(t), 1, 8)
			o.apply(tt.settings)
			o.wantFirst(tt.alert)
			o.wantStatus(tt.code)
		})
	}
	trial("all keys revoked", func(t *testing.T) {
		o := startOutageTrial(t, newInitCluster(t), 3, 5)
		<-time.After(4 * time.Second) // each node admits each customer
		for _, key := range o.keys {
			o.operate(t, 1, "key", "revoke", key)
		}
		o.wantFirst("SluiceCallersUnauthorized")
		o.wantStatus("callers_unauthorized")
	})
	trial("backups fail", func(t *testing.T) {
		o := startOutageTrial(t, newInitCluster(t, "SLUICE_BACKUP__DIR="+filepath.Join(binary, "backups")), 1, 0)
		o.wantStatus("backup_failing")
		o.restart(1)
		o.wantStatus("backup_failing")
		o.wantFirst("SluiceBackupFailing")
	})
	trial("a node is killed every 30 seconds", func(t *testing.T) {
		o := startOutageTrial(t, newInitCluster(t), 3, 6)
		for range 4 {
			<-time.After(30 * time.Second)
			o.byHand[3].cmd.Process.Kill()
			<-o.byHand[3].done
			o.startNode(t, 3)
		}
		o.wantFirst("SluiceNodeRestarting")
		o.wantStatus("restarting")
	})
	for _, off := range []time.Duration{-time.Minute, time.Minute} {
		trial(fmt.Sprint("a clock is off by ", off), func(t *testing.T) {
			c := newInitCluster(t)
			c.program = clock.program
			o := startOutageTrial(t, c, 3, 6)
			own := movableClock{file: filepath.Join(c.dir, "ahead")}
			c.cmd.Env = append(c.cmd.Env, "TEST_CLOCK="+own.file)
			o.restart(3)
			o.wantStatus("")
			own.set(t, time.Now().Add(off))
			o.wantFirst("SluiceClockWrong")
		})
	}
	trial("a rolling restart", func(t *testing.T) {
		o := startOutageTrial(t, newInitCluster(t), 3, 6)
		for node := 1; node <= 3; node++ {
			<-time.After(4 * time.Second) // each node admits each customer
			o.restart(node)
			eventually(t, 6*readyWithin, "a clean status", func() error {
				_, _, err := o.command(t, node, "cluster", "status")
				return err
			})
		}
		o.wantFirst("")
		o.wantStatus("")
	})
	trial("a stranger's flood", func(t *testing.T) {
		o := startOutageTrial(t, newInitCluster(t, `SLUICE_TRUSTED_PROXIES=["127.0.0.1/32"]`), 1, 2)
		o.repeat(20*time.Millisecond, func(i int) request {
			invented, _, _ := credential.NewKey("live")
			return []request{
				{path: "/orders", key: invented, address: newAddress()}, {path: "/api/v1/auth/nowhere", address: newAddress()}, {path: "/orders", key: invented},
			}[i%3]
		})
		o.wantFirst("")
		o.wantStatus("")
	})
	trial("one customer's retry loop", func(t *testing.T) {
		o := startOutageTrial(t, newInitCluster(t), 1, 2)
		var keys []string
		for i := range 12 {
			keys = append(keys, o.newKey("--owner", "acme", "--limit", "2"))
			if i%2 == 0 {
				o.operate(t, 1, "key", "revoke", keys[i])
			}
		}
		o.repeat(20*time.Millisecond, func(i int) request { return request{path: "/orders", key: keys[i%len(keys)]} })
		o.wantFirst("")
		o.wantStatus("")
	})
}
