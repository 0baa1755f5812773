package clustertest_test

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node/adminapi"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/config/routes"
	"sluice/node/nodetest"
)

func TestLeave_ForceSparesANodeWithSlowAnswers_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	released := make(chan struct{})
	release := sync.OnceFunc(func() { close(released) })
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.(http.Flusher).Flush()
		<-released
		io.WriteString(w, "the end")
	}))
	defer upstream.Close()
	defer release()
	var ahead atomic.Int64 // unlike nodetest.Clock, this moves the monotonic time too, so no node takes it for a wrong clock
	now := func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	withClocks := nodetest.WithClock(func(int) func() time.Time { return now })
	c := nodetest.Start(t, 3, withClocks, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Admin(i, cfg)
		long := tomlfile.Duration(5 * time.Minute)
		cfg.HTTP.DrainTimeout = long
		cfg.Routes = []routes.Entry{{
			Name: "slow", Path: "/slow", Upstream: upstream.URL, ConnectTimeout: long, Timeout: long, IdleTimeout: long, EjectTime: long,
			WebSocketIdle: long, MaxBodyBytes: 1, MaxRequests: 1, MaxFails: 1, MaxWebSockets: 1,
			Rules: []routes.Rule{{Methods: []string{"GET"}, Anonymous: true, Cost: 1}},
		}}
	}))
	leader, leaver := c.Members[c.Leader()], c.Members[c.Followers()[0]]
	nodetest.WaitServes(t, "the leaver", leaver.Node)
	res, err := (&http.Client{Timeout: 3 * time.Minute}).Get(nodetest.PublicURL(leaver) + "/slow")
	if err != nil || res.StatusCode != http.StatusOK {
		t.Fatalf("got %v and %v, want the beginning of an answer", res, err)
	}
	defer res.Body.Close()

	for _, asked := range []*nodetest.Member{leader, leaver} {
		answer := make(chan error, 1)
		go func() {
			answer <- nodetest.AdminPost(asked, "/v1/cluster/remove", adminapi.RemoveNode{Node: leaver.Node.ID(), Force: true}, new(adminapi.RemovedNode))
		}()
		nodetest.WaitFor(t, "the end of the call", func() error {
			if len(answer) > 0 {
				return nil
			}
			ahead.Add(int64(2 * time.Second))
			return errors.New("it still waits")
		})
		if err := <-answer; !nodetest.Refused(err, "conflict", "will then leave by itself") {
			t.Fatalf("got %v, want to hear that the node finishes its answers", err)
		}
	}
	release()
	if body, err := io.ReadAll(res.Body); err != nil || string(body) != "the end" {
		t.Errorf("got %q and %v, want the whole answer", body, err)
	}
	waitEnded(t, leaver)
}
