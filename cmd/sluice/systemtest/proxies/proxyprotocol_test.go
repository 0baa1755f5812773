package proxies

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestProxyProtocol_HAProxy_Long lets HAProxy name clients in PROXY headers, of both versions. It connects from an address that the nodes
// trust; the test itself asks from another, without such a header.
func TestProxyProtocol_HAProxy_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	program := harness.NeedProgram(t, "haproxy")
	const from = "127.0.0.9"
	c := harness.StartCluster(t, harness.Options{Variables: []string{"SLUICE_TRUSTED_PROXIES=" + from, "SLUICE_LIMITS__ANONYMOUS__LIMIT=5", "SLUICE_LIMITS__ANONYMOUS__WINDOW=24h"}})
	// `sluice dev` has no such setting: it asks its nodes over plain HTTP itself.
	c.Stop()
	for node := range c.URLs {
		path := filepath.Join(c.Dir, fmt.Sprintf("node%d.toml", node+1))
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		changed := strings.Replace(string(text), "[http]\n", "[http]\nproxy_protocol = true\n", 1)
		if err := os.WriteFile(path, []byte(changed), 0o600); err != nil {
			t.Fatal(err)
		}
		c.StartNode(t, node+1)
	}
	for node := range c.URLs {
		c.WaitReadyz(t, node+1, 3*harness.ReadyWithin)
	}
	for i, version := range []string{"send-proxy", "send-proxy-v2"} {
		t.Run(version, func(t *testing.T) {
			url := harness.StartProxyWith(t, c, "haproxy.cfg", func(_, config string) *exec.Cmd { return exec.Command(program, "-db", "-f", config) },
				"default-server check", "default-server "+version+" check-send-proxy source "+from+" check")
			// passed says how many of some requests from an address passed. They name others in headers, in vain: HAProxy appends.
			passed := func(address string, n int) int {
				count := 0
				for i := range n {
					req, err := http.NewRequest("GET", url+"/api/v1/health", http.NoBody)
					if err != nil {
						t.Fatal(err)
					}
					req.Header.Set("X-Forwarded-For", fmt.Sprintf("192.0.2.%d", i+1))
					res, err := harness.ClientAt(address).Do(req)
					if err != nil {
						t.Fatal(err)
					}
					_, err = io.Copy(io.Discard, res.Body)
					res.Body.Close()
					switch {
					case err != nil:
						t.Fatal(err)
					case res.StatusCode == http.StatusOK:
						count++
					case res.StatusCode != http.StatusTooManyRequests:
						t.Errorf("status %d", res.StatusCode)
					}
				}
				return count
			}
			one, other := fmt.Sprintf("127.0.8.%d", 2*i+1), fmt.Sprintf("127.0.8.%d", 2*i+2)
			if got := passed(one, 12); got != 5 {
				t.Errorf("%d of 12 requests of one address passed, want its limit of 5", got)
			}
			if got := passed(other, 3); got != 3 {
				t.Errorf("%d of 3 requests of another address passed", got)
			}
		})
	}
	// Nobody else may say who they are.
	const header, raw = "PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n", "GET /livez HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n"
	node := strings.TrimPrefix(c.URLs[0], "http://")
	if status, err := sendRaw(node, "127.0.0.1", header+raw); err != nil || status != http.StatusBadRequest && status != 0 {
		t.Errorf("a PROXY header of a client: %d, %v", status, err)
	}
	if status, err := sendRaw(node, from, raw); err != nil || status != 0 {
		t.Errorf("a connection of the proxy without a PROXY header: %d, %v", status, err)
	}
}
