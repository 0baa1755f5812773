package proxies

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestForwardAuth_SignInPage_Long follows "A sign-in page" in the guide to nginx.
func TestForwardAuth_SignInPage_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	p, page := startSiteCluster(t, 1), harness.ReadPage(t, "docs/protect/nginx.md")
	line := regexp.MustCompile("Then write `(error_page .*?)`").FindStringSubmatch(harness.RepositoryFile(t, "docs/protect/nginx.md"))
	s := site{proxy: nginxSite, files: harness.TodaysFiles, place: aboveLocation, lines: siteLines{text: line[1], locations: page.Blocks("nginx")[1].Text}}
	base, browser := s.start(t, p), map[string]string{"Accept": "text/html,*/*"}
	if got := harness.Must(t, base, harness.Request{Path: "/orders", Header: browser}, http.StatusFound).Header.Get("Location"); !strings.HasSuffix(got, "/login") {
		t.Errorf("a browser is sent to %q, want /login", got)
	}
	if got := harness.Must(t, base, harness.Request{Path: "/orders"}, http.StatusUnauthorized).Field(t, "code"); got != "authentication_required" {
		t.Errorf("another client gets the code %q", got)
	}
	harness.Must(t, base, harness.Request{Path: "/orders", Key: p.Reader.Secret, Header: browser}, http.StatusOK)
	harness.Must(t, base, harness.Request{Path: "/admin", Key: p.Reader.Secret, Header: browser}, http.StatusForbidden)
}

// TestForwardAuth_SilentWebSocket_Long shortens HAProxy's other timeouts, and keeps a WebSocket silent for longer than those.
func TestForwardAuth_SilentWebSocket_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	p := startSiteCluster(t, 1)
	p.App.Address = harness.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n")
		io.Copy(conn, conn)
	})).Listener.Addr().String()
	s := site{proxy: haproxySite, files: harness.TodaysFiles, replace: []string{"timeout server 35s", "timeout server 2s", "timeout client 60s", "timeout client 2s"}}
	conn, err := net.Dial("tcp", strings.TrimPrefix(s.start(t, p), "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(harness.GiveUpAfter))
	io.WriteString(conn, "GET /open HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n")
	reader := bufio.NewReader(conn)
	res, err := http.ReadResponse(reader, nil)
	if err != nil || res.StatusCode != http.StatusSwitchingProtocols {
		t.Fatalf("got %v and %v, want a 101", res, err)
	}
	defer res.Body.Close()
	<-time.After(3 * time.Second) // the silence is the subject
	io.WriteString(conn, "still open\n")
	if got, err := reader.ReadString('\n'); got != "still open\n" {
		t.Errorf("after the silence, got %q and %v", got, err)
	}
}
