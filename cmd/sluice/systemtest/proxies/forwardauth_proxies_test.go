package proxies

import (
	"net"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// startEdge is a load balancer in front of another proxy, at proxyAddress: it adds who connected to it to X-Forwarded-For, and takes away
// what clients claim of their requests.
func startEdge(t *testing.T, behind string) string {
	t.Helper()
	target, err := url.Parse(behind)
	if err != nil {
		t.Fatal(err)
	}
	edge := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(target)
		r.Out.Host = r.In.Host
		r.Out.Header["X-Forwarded-For"] = r.In.Header["X-Forwarded-For"]
		r.SetXForwarded()
		for _, name := range []string{"X-Forwarded-Uri", "X-Forwarded-Method", "X-Real-Ip"} {
			r.Out.Header.Del(name)
		}
	}})
	t.Cleanup(edge.Close)
	host, _, err := net.SplitHostPort(strings.TrimPrefix(edge.URL, "http://"))
	if err != nil || host != harness.ProxyAddress {
		t.Fatalf("the load balancer is at %s", edge.URL)
	}
	return edge.URL
}
