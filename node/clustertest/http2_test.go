package clustertest_test

import (
	"bufio"
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"sluice/authapi/billing/usage"
	"sluice/limiter/base/longtest"
	"sluice/node/config"
	"sluice/node/nodetest"
)

// sharedSettings give each customer a limit by owner and one by address, at different routes. Each response of "paid" states its cost.
const sharedSettings = `
routes = [
  { name = "paid", path = "/paid", upstream = %[1]q, rules = [{ methods = ["GET"] }] },
  { name = "near", path = "/near", upstream = %[1]q, rules = [{ methods = ["GET"] }] },
  { name = "events", path = "/events", upstream = %[1]q, rules = [{ methods = ["GET"] }] },
]
limits.policies = [
  { name = "calls", by = ["owner"], routes = ["paid"], window = "1h", limit = %[2]d },
  { name = "visits", by = ["address"], routes = ["near"], window = "1h", limit = %[2]d },
  { name = "bill", by = ["owner"], routes = ["paid"], window = "month", limit = 1_000_000, cost_header = "X-Cost", cost_default = 1000 },
]
`

const (
	sharedLimit = 40
	proxySource = "127.0.0.9" // the only address that the node trusts
)

// sharingProxy needs the node's address. It puts all clients' requests on one connection, and names that connection in each response.
const sharingProxy = `global
    nbthread 1
defaults
    mode http
    retries 0
    timeout connect 1m
    timeout client 5m
    timeout server 5m
listen site
    bind fd@3
    option forwardfor
    http-reuse always
    http-response set-header Proxy-Port %%[bc_src_port]
    server node %s ssl verify none alpn h2 proto h2 source ` + proxySource + "\n"

// sharedCustomer calls from its own address, with its own key.
type sharedCustomer struct {
	owner, address string
	cost           uint64 // of each paid request
	keyID, key     string
	client         *http.Client
}

// sharedSite is a node behind HAProxy.
type sharedSite struct {
	seller
	front string   // the URL of the proxy
	ports sync.Map // the proxy's connections to the node that have carried a response
}

// TestHTTP2_SharedConnection_Long has two customers whose requests run side by side on one connection from a trusted proxy.
// `.ci/run race_rest` runs it with the race detector.
func TestHTTP2_SharedConnection_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := startSharedSite(t)
	ann, bob := s.addCustomer("ann", "127.0.8.1", 3), s.addCustomer("bob", "127.0.8.2", 7)
	streamOfAnn, streamOfBob := s.openStream(ann), s.openStream(bob)

	// Ann goes beyond both limits, while Bob uses them up exactly.
	var mu sync.Mutex
	var callers sync.WaitGroup
	statuses := map[string]int{}
	for c, each := range map[*sharedCustomer]int{ann: sharedLimit / 2, bob: sharedLimit / 4} {
		for _, path := range slices.Repeat([]string{"/paid", "/near"}, 4) {
			callers.Go(func() {
				for range each {
					status := s.status(c, path)
					mu.Lock()
					statuses[fmt.Sprint(c.owner, " ", path, " ", status)]++
					mu.Unlock()
				}
			})
		}
	}
	callers.Wait()
	want := map[string]int{
		"ann /paid 200": sharedLimit, "ann /paid 429": sharedLimit, "bob /paid 200": sharedLimit,
		"ann /near 200": sharedLimit, "ann /near 429": sharedLimit, "bob /near 200": sharedLimit,
	}
	if diff := cmp.Diff(want, statuses); diff != "" {
		t.Errorf("the responses (-want +got):\n%s", diff)
	}
	s.wantBill(ann)
	s.wantBill(bob)
	s.wantRunning(ann, streamOfAnn)

	s.post("/keys/"+ann.keyID+"/revoke", map[string]any{})
	began := time.Now()
	if _, err := io.Copy(io.Discard, streamOfAnn); time.Since(began) > nodetest.Timeout/4 {
		t.Errorf("the revoked key's stream ran on for %v, and ended with %v", time.Since(began), err)
	}
	if got := s.status(ann, "/paid"); got != http.StatusUnauthorized {
		t.Errorf("the revoked key got %d, want 401", got)
	}
	s.wantRunning(bob, streamOfBob)
	s.wantRunning(bob, s.openStream(bob))

	var ports []any
	for port := range s.ports.Range {
		ports = append(ports, port)
	}
	if len(ports) != 1 || ports[0] == "" {
		t.Errorf("the proxy has connected from the ports %q, want one connection", ports)
	}
}

// sharedApplication tells each caller who the gateway says it is. Its events are the time of their sending.
func sharedApplication(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Caller", strings.Join([]string{r.Header.Get("X-Auth-Owner"), r.Header.Get("X-Auth-Key"), r.Header.Get("X-Real-IP")}, " "))
	if r.URL.Path != "/events" {
		w.Header().Set("X-Cost", r.URL.Query().Get("cost"))
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	for tick := time.Tick(50 * time.Millisecond); r.Context().Err() == nil; <-tick {
		fmt.Fprintf(w, "data: %d;\n\n", time.Now().UnixNano())
		http.NewResponseController(w).Flush()
	}
}

func startSharedSite(t *testing.T) *sharedSite {
	program, err := exec.LookPath("haproxy")
	if err != nil {
		program, err = exec.LookPath("/usr/sbin/haproxy")
	}
	if err != nil && os.Getenv("CI") == "true" {
		t.Fatal(err)
	} else if err != nil {
		t.Skip(err)
	}
	upstream := httptest.NewServer(http.HandlerFunc(sharedApplication))
	t.Cleanup(upstream.Close)
	certificate := writeBorrowedCertificate(t)
	m := nodetest.Start(t, 1, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		cfg.TrustedProxies = []string{proxySource}
		cfg.HTTP.TLSCert, cfg.HTTP.TLSKey, cfg.HTTP.HTTP2 = certificate, certificate, true
	})).Members[0]
	s := &sharedSite{seller: seller{t: t, m: m, text: fmt.Sprintf(sharedSettings, upstream.URL, sharedLimit)}}
	s.apply()
	s.front = runHAProxy(t, program, fmt.Sprintf(sharingProxy, strings.TrimPrefix(nodetest.PublicURL(m), "http://")))
	return s
}

// writeBorrowedCertificate writes the certificate and the key of package httptest into one file, and returns its path.
func writeBorrowedCertificate(t *testing.T) string {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	key, err := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "site.pem")
	nodetest.WriteFiles(t, map[string][]byte{path: slices.Concat(
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))})
	return path
}

// runHAProxy runs it until the test ends, and returns its URL. It inherits a listener as its file 3, so clients can connect at once.
func runHAProxy(t *testing.T, program, configuration string) string {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	socket, err := listener.File()
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	path := filepath.Join(t.TempDir(), "haproxy.cfg")
	nodetest.WriteFiles(t, map[string][]byte{path: []byte(configuration)})
	var said strings.Builder
	cmd := exec.CommandContext(t.Context(), program, "-db", "-n", "200", "-f", path)
	cmd.ExtraFiles, cmd.Stderr = []*os.File{socket}, &said
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if cmd.Wait(); t.Failed() {
			t.Logf("HAProxy said:\n%s", &said)
		}
	})
	return "http://" + listener.Addr().String()
}

func (s *sharedSite) addCustomer(owner, address string, cost uint64) *sharedCustomer {
	made := s.post("/keys", map[string]any{"name": owner, "owner": owner, "scopes": []string{"events:read"}})
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(address)}}
	client := &http.Client{Transport: &http.Transport{DialContext: dialer.DialContext}, Timeout: nodetest.Timeout}
	s.t.Cleanup(client.CloseIdleConnections)
	return &sharedCustomer{owner: owner, address: address, cost: cost, keyID: fmt.Sprint(made["id"]), key: fmt.Sprint(made["key"]), client: client}
}

// get returns a response with its body still open. If the request was admitted, the application must have seen this customer.
func (s *sharedSite) get(ctx context.Context, c *sharedCustomer, path string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprint(s.front, path, "?cost=", c.cost), nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("X-API-Key", c.key)
	res, err := c.client.Do(req)
	if err != nil {
		return nil, err
	}
	s.ports.Store(res.Header.Get("Proxy-Port"), true)
	if got, want := res.Header.Get("Caller"), c.owner+" "+c.keyID+" "+c.address; res.StatusCode == http.StatusOK && got != want {
		s.t.Errorf("at %s, the application saw the caller %q, want %q", path, got, want)
	}
	return res, nil
}

// status returns that of one request, or 0 after an error. It is safe for concurrent use.
func (s *sharedSite) status(c *sharedCustomer, path string) int {
	res, err := s.get(s.t.Context(), c, path)
	if err == nil {
		defer res.Body.Close()
		_, err = io.Copy(io.Discard, res.Body)
	}
	if err != nil {
		s.t.Errorf("%s at %s: %v", c.owner, path, err)
		return 0
	}
	return res.StatusCode
}

func (s *sharedSite) openStream(c *sharedCustomer) *bufio.Reader {
	s.t.Helper()
	res, err := s.get(s.t.Context(), c, "/events")
	if err != nil || res.StatusCode != http.StatusOK {
		s.t.Fatalf("the stream of %s: got %v, %v, want 200", c.owner, res, err)
	}
	s.t.Cleanup(func() { res.Body.Close() })
	return bufio.NewReader(res.Body)
}

// wantRunning reads a stream up to an event that was sent after this call.
func (s *sharedSite) wantRunning(c *sharedCustomer, stream *bufio.Reader) {
	s.t.Helper()
	for now, sent := time.Now().UnixNano(), int64(0); sent < now; {
		if _, err := fmt.Fscanf(stream, "data: %d;\n\n", &sent); err != nil {
			s.t.Fatalf("the stream of %s has ended with %v, want it to run", c.owner, err)
		}
	}
}

func (s *sharedSite) wantBill(c *sharedCustomer) {
	s.t.Helper()
	nodetest.WaitFor(s.t, "the bill of "+c.owner, func() error {
		var report usage.Report
		nodetest.Exchange(s.t, "GET", nodetest.AdminURL(s.m)+"/usage?by=owner&policy=bill&owner="+c.owner, "", nil, &report, 200)
		if want := sharedLimit * c.cost; len(report.Data) != 1 || report.Data[0].Units != want {
			return fmt.Errorf("got %+v, want %d units", report.Data, want)
		}
		return nil
	})
}
