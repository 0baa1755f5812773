package proxies

import (
	"net/http"
	"os/exec"
	"path/filepath"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestWebSocket_BehindProxies_Long opens a WebSocket through each shipped configuration of a proxy in front of the gateway.
func TestWebSocket_BehindProxies_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	nginx, haproxy := harness.NeedProgram(t, "nginx"), harness.NeedProgram(t, "haproxy")
	c := harness.StartCluster(t, harness.Options{Variables: harness.GatewayRoutes(harness.StartBackend(t))})
	a := harness.Register(t, c.URLs[0])
	key := a.NewKey(t, c.URLs[0], 0, "triggers:read")
	harness.Everywhere(t, c, harness.Request{Path: "/orders", Key: key.Secret, Address: a.Address}, http.StatusOK)
	for example, command := range map[string]func(dir, config string) *exec.Cmd{
		"nginx.conf": func(dir, config string) *exec.Cmd {
			return exec.Command(nginx, "-p", dir, "-c", config, "-e", filepath.Join(dir, "error.log"), "-g", "daemon off;")
		},
		"haproxy.cfg": func(_, config string) *exec.Cmd { return exec.Command(haproxy, "-db", "-f", config) },
	} {
		url := harness.StartProxy(t, c, example, command)
		harness.OpenSocket(t, url, key.Secret, a.Address)
		harness.Must(t, url, harness.Request{Path: "/orders", Key: key.Secret, Address: a.Address}, http.StatusOK)
	}
}
