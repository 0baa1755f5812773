package proxies

import (
	"os/exec"
	"path/filepath"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// proxied sends everything to a load balancer, which says where it went in X-Served-By.
type proxied struct {
	url  string
	last string
}

func (p *proxied) Base() string { return p.url }

func (p *proxied) Went(t *testing.T, res harness.Response) {
	t.Helper()
	node := res.Header.Get("X-Served-By")
	if node == "" || node == p.last {
		t.Errorf("served by %q after %q, want another node each time", node, p.last)
	}
	p.last = node
}

func TestReferenceFlow_Nginx_Long(t *testing.T) {
	longtest.Skip(t)
	program := harness.NeedProgram(t, "nginx")
	c := harness.SharedCluster(t)
	url := harness.StartProxy(t, c, "nginx.conf", func(dir, config string) *exec.Cmd {
		return exec.Command(program, "-p", dir, "-c", config, "-e", filepath.Join(dir, "error.log"), "-g", "daemon off;")
	})
	harness.ReferenceFlow(t, &proxied{url: url})
}

func TestReferenceFlow_HAProxy_Long(t *testing.T) {
	longtest.Skip(t)
	program := harness.NeedProgram(t, "haproxy")
	c := harness.SharedCluster(t)
	url := harness.StartProxy(t, c, "haproxy.cfg", func(_, config string) *exec.Cmd {
		return exec.Command(program, "-db", "-f", config)
	})
	harness.ReferenceFlow(t, &proxied{url: url})
}
