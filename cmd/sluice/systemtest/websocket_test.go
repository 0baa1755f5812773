package systemtest

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/limiter/longtest"
)

// openSocket opens a WebSocket to the upstream of gatewayRoutes through url and wants it to echo. It closes with the test.
func openSocket(t *testing.T, url, key, address string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(30 * time.Second))
	fmt.Fprintf(conn, "GET /orders/live HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nX-API-Key: %s\r\nX-Forwarded-For: %s\r\n"+
		"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n", key, address)
	r := bufio.NewReader(conn)
	res, err := http.ReadResponse(r, nil)
	if err != nil || res.StatusCode != http.StatusSwitchingProtocols {
		t.Fatalf("handshake at %s: %v, %v", url, res, err)
	}
	var heard [4]byte
	if _, err := io.WriteString(conn, "ping"); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(r, heard[:]); err != nil || string(heard[:]) != "ping" {
		t.Fatalf("heard %q, %v", heard, err)
	}
	return conn
}

// TestWebSocket_BehindProxies_Long opens a WebSocket through each shipped configuration of a proxy in front of the gateway.
func TestWebSocket_BehindProxies_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	nginx, haproxy := needProgram(t, "nginx"), needProgram(t, "haproxy")
	c := startCluster(t, options{variables: gatewayRoutes(startBackend(t))})
	a := register(t, c.urls[0])
	key := a.newKey(t, c.urls[0], 0, "triggers:read")
	everywhere(t, c, request{path: "/orders", key: key.secret, address: a.address}, http.StatusOK)
	for example, command := range map[string]func(dir, config string) *exec.Cmd{
		"nginx.conf": func(dir, config string) *exec.Cmd {
			return exec.Command(nginx, "-p", dir, "-c", config, "-e", filepath.Join(dir, "error.log"), "-g", "daemon off;")
		},
		"haproxy.cfg": func(_, config string) *exec.Cmd { return exec.Command(haproxy, "-db", "-f", config) },
	} {
		url := startProxy(t, c, example, command)
		openSocket(t, url, key.secret, a.address)
		must(t, url, request{path: "/orders", key: key.secret, address: a.address}, http.StatusOK)
	}
}
