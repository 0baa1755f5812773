package systemtest

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestGateway_UpstreamKilled_Long kills one of three upstreams under load and starts it again: no client of any node sees an error, of a GET
// that was on its way neither, and the upstream is used again.
func TestGateway_UpstreamKilled_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	backends := []*harness.Backend{harness.StartBackend(t), harness.StartBackend(t), harness.StartBackend(t)}
	c := harness.StartCluster(t, harness.Options{Variables: harness.GatewayRoutes(backends...)})
	a := harness.Register(t, c.URLs[0])
	key := a.NewKey(t, c.URLs[0], 0, "triggers:read")
	get := harness.Request{Path: "/orders/1", Key: key.Secret, Address: a.Address}
	harness.Everywhere(t, c, get, http.StatusOK)

	var done atomic.Int64
	stop := make(chan struct{})
	failures := make(chan error, 1)
	var clients sync.WaitGroup
	for i := range 9 {
		clients.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				res, err := harness.Send(c.URLs[i%3], get)
				if err == nil && res.Status != http.StatusOK {
					err = errors.New(res.String())
				}
				if err != nil {
					select {
					case failures <- err:
					default:
					}
					return
				}
				done.Add(1)
			}
		})
	}
	more := func(what string, n int64) {
		t.Helper()
		from := done.Load()
		harness.Eventually(t, 30*time.Second, what, func() error {
			select {
			case err := <-failures:
				t.Fatalf("a client saw %v", err)
			default:
			}
			if now := done.Load(); now < from+n {
				return fmt.Errorf("%d of %d requests", now-from, n)
			}
			return nil
		})
	}
	victim := backends[1]
	up := func(want string) func() error {
		return func() error {
			for node := 1; node <= 3; node++ {
				sample := `sluice_gateway_upstream_up{route="orders",upstream="http://` + victim.Address + `"} ` + want + "\n"
				if !strings.Contains(string(harness.Scrape(t, c, node)), sample) {
					return fmt.Errorf("node%d does not say %s", node, sample)
				}
			}
			return nil
		}
	}
	more("requests before", 300)
	for range 2 {
		victim.Kill()
		harness.Eventually(t, 30*time.Second, "each node leaves the dead one out", up("0"))
		more("requests without it", 300)
		if err := victim.Start(); err != nil {
			t.Fatal(err)
		}
		before := victim.Requests.Load()
		harness.Eventually(t, 30*time.Second, "each node uses it again", up("1"))
		more("requests with it", 300)
		if n := victim.Requests.Load() - before; n < 50 {
			t.Errorf("%d requests reached the upstream that is back", n)
		}
	}
	close(stop)
	clients.Wait()
	select {
	case err := <-failures:
		t.Errorf("a client saw %v", err)
	default:
	}
	t.Logf("%d requests", done.Load())
}

// TestGateway_WebSocketRevoked_Long opens WebSockets on every node by one key and revokes it on one of them: all end.
func TestGateway_WebSocketRevoked_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Variables: harness.GatewayRoutes(harness.StartBackend(t))})
	a := harness.Register(t, c.URLs[0])
	key := a.NewKey(t, c.URLs[0], 0, "triggers:read")
	harness.Everywhere(t, c, harness.Request{Path: "/orders", Key: key.Secret, Address: a.Address}, http.StatusOK)
	var sockets []net.Conn
	for _, url := range c.URLs {
		sockets = append(sockets, harness.OpenSocket(t, url, key.Secret, a.Address))
	}
	harness.Must(t, c.URLs[0], harness.Request{Method: "DELETE", Path: "/api/v1/api-keys/" + key.ID, Token: a.Token, Address: a.Address}, http.StatusNoContent)
	revoked := time.Now()
	for i, conn := range sockets {
		var timeout net.Error
		if n, err := conn.Read(make([]byte, 1)); n > 0 || err == nil || errors.As(err, &timeout) && timeout.Timeout() {
			t.Errorf("node%d: read %d, %v, want the end", i+1, n, err)
		}
	}
	t.Logf("all ended within %v", time.Since(revoked).Round(time.Millisecond))
}
