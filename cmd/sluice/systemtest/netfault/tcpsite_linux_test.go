package netfault

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// tcpBalancerSource is the balancer's own address, so that the nodes expect no PROXY header from the test.
const tcpBalancerSource = "10.77.0.253"

// tcpSite is three nodes with TLS and the default timeouts, behind deploy/haproxy-tcp.cfg.
type tcpSite struct {
	*cluster
	t      *testing.T
	secure *tls.Config
	key    string
	http2  bool // the nodes offer it, and the clients of connect use it
}

func startTCPSite(t *testing.T, onFailure string) *tcpSite {
	return startTCPSiteWith(t, onFailure, false)
}

func startTCPSiteWith(t *testing.T, onFailure string, http2 bool) *tcpSite {
	needCluster(t)
	s := &tcpSite{cluster: prepareCluster(t, sluice, "strict", false), t: t, http2: http2}
	t.Cleanup(func() { mend(t) })
	if err := command("ip", "addr", "replace", tcpBalancerSource+"/24", "dev", "bridge"); err != nil {
		t.Fatal(err)
	}
	s.writeCertificate()
	shortened := regexp.MustCompile(`(?m)^(drain_\w+|on_isolation|lease|dead_after|max_staleness) = .*\n`)
	secured := strings.NewReplacer(hubAddress, tcpBalancerSource, "[http]\n",
		fmt.Sprintf("on_failure = %q\n[http]\nhttp2 = %t\nproxy_protocol = true\ntls_cert = 'site.pem'\ntls_key = 'site.pem'\n", onFailure, http2))
	route := fmt.Sprintf("[[routes]]\nname = 'app'\npath = '/'\nupstream = %q\nrules = [{ methods = ['*'] }]\n", startUpstream(t))
	for node := 1; node <= nodes; node++ {
		s.mountDisk(t, node)
		config := secured.Replace(shortened.ReplaceAllString(nodeConfig(node, ""), ""))
		config = strings.Replace(config, nodeAddress(node)+":7102", "0.0.0.0:7102", 1) // commands need loopback
		write(t, s.path(node, "toml"), []byte(config+storageTable+"[limits.api_key]\nlimit = 1000000\n"+route))
		s.start(t, node)
	}
	s.awaitNodes()
	startBalancer(t, filepath.Join(s.dir, "haproxy"), tcpBalancerConfig(t, nodes, "source "+tcpBalancerSource))
	s.key = s.operate(1, "key", "create", "customer")
	return s
}

// operate runs a command on a node's machine, and returns its output.
func (s *tcpSite) operate(node int, args ...string) string {
	s.t.Helper()
	var stderr strings.Builder
	cmd := onMachine(node, slices.Concat([]string{s.program}, args, []string{"--admin", "127.0.0.1:7102"})...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		s.t.Fatalf("%q at node%d: %v: %s", args, node, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// writeCertificate borrows the certificate of package httptest.
func (s *tcpSite) writeCertificate() {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	key, err := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	if err != nil {
		s.t.Fatal(err)
	}
	write(s.t, filepath.Join(s.dir, "site.pem"), slices.Concat(
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
	s.secure = &tls.Config{ServerName: "example.com", RootCAs: x509.NewCertPool()}
	s.secure.RootCAs.AddCert(server.Certificate())
}

func (s *tcpSite) awaitNodes() {
	for node := 1; node <= nodes; node++ {
		eventually(s.t, patience, "a node is ready", func() error { return expect(http.StatusOK)(readiness(node)) })
	}
}

// must sends a request straight to a node.
func (s *tcpSite) must(node, status int, r request) response {
	s.t.Helper()
	k := newKeeper(s.secure)
	defer k.CloseIdleConnections()
	r.key = s.key
	res, err := sendBy(s.t.Context(), &k.Client, "https://"+nodeAddress(node)+":8080", r)
	if err := expect(status)(res, err); err != nil {
		s.t.Fatalf("%s at node%d: %v", r.path, node, err)
	}
	return res
}

func (s *tcpSite) leader() int {
	for node := 1; node <= nodes; node++ {
		if strings.Contains(s.must(node, http.StatusOK, request{path: "/api/v1/health"}).String(), `"leader":true`) {
			return node
		}
	}
	s.t.Fatal("no node leads")
	return 0
}

// awaitDown returns the last moment at which the balancer had not marked a node down yet.
func (s *tcpSite) awaitDown(node int) time.Time {
	up := time.Now()
	for tick, end := time.Tick(20*time.Millisecond), up.Add(patience); up.Before(end); <-tick { // eventually would poll too rarely
		now := time.Now()
		log, _ := os.ReadFile(filepath.Join(s.dir, "haproxy.log"))
		last := func(state string) int {
			return strings.LastIndex(string(log), fmt.Sprintf("sluice/node%d is %s", node, state))
		}
		if last("DOWN") > last("UP") && failsCheck(node) { // on a busy machine, a healthy node's check can time out
			return up
		}
		up = now
	}
	s.t.Fatalf("the balancer has not marked node%d down", node)
	return up
}

func failsCheck(node int) bool {
	res, _ := sendBy(context.Background(), client, "http://"+nodeAddress(node)+":7102", request{path: "/readyz?noleader&fresh"})
	return res.status == http.StatusServiceUnavailable
}

// connect returns a client whose connection the balancer has passed to this node.
func (s *tcpSite) connect(node int) *keeper {
	k := newKeeper(s.secure.Clone()) // a transport for HTTP/2 changes its configuration
	k.Transport.(*http.Transport).ForceAttemptHTTP2 = s.http2
	s.t.Cleanup(k.CloseIdleConnections)
	eventually(s.t, patience, "a connection through the balancer", func() error {
		k.CloseIdleConnections()
		if v := s.visit(k, http.MethodGet); v.node != node {
			return fmt.Errorf("got %+v, want node%d", v, node)
		}
		return nil
	})
	return k
}

// visit is one request of a customer.
type visit struct {
	at           time.Time
	connection   uint32
	node, status int // node is 0 unless the upstream has responded
	err          error
}

func (s *tcpSite) visit(k *keeper, method string) visit {
	at := time.Now()
	res, err := sendBy(s.t.Context(), &k.Client, "https://"+tcpBalancerAddress, request{method: method, path: "/orders", key: s.key})
	from := res.header.Get(sourceHeader)
	node, _ := strconv.Atoi(from[strings.LastIndexByte(from, '.')+1:])
	return visit{at, k.connection.Load(), node, res.status, expect(http.StatusOK)(res, err)}
}

// customer is a client that keeps its connection.
type customer struct {
	home   int // the node of its first connection
	visits []visit
}

// startCustomers gives each node two busy customers, and one that is mostly idle. Go repeats no POST. finish waits until each customer
// has sent a request after the given time.
func (s *tcpSite) startCustomers() (finish func(after time.Time) []*customer) {
	var all []*customer
	var running sync.WaitGroup
	var end time.Time
	ending := make(chan struct{})
	s.t.Cleanup(running.Wait)
	for _, habit := range []struct {
		method string
		pause  time.Duration
	}{{http.MethodGet, 100 * time.Millisecond}, {http.MethodPost, 100 * time.Millisecond}, {http.MethodGet, 9 * time.Second}} {
		for node := 1; node <= nodes; node++ {
			k, c := s.connect(node), &customer{home: node}
			all, c.visits = append(all, c), []visit{s.visit(k, habit.method)}
			running.Go(func() {
				for pace := time.Tick(habit.pause); s.t.Context().Err() == nil; {
					<-pace
					v := s.visit(k, habit.method)
					c.visits = append(c.visits, v)
					if isClosed(ending) && v.at.After(end) {
						return
					}
				}
			})
		}
	}
	return func(after time.Time) []*customer {
		end = after
		close(ending)
		running.Wait()
		return all
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// startStreams opens an endless response on each of these nodes. wantRunning fails the test if one has been cut, and ends them.
func (s *tcpSite) startStreams(on ...int) (wantRunning func()) {
	bodies := map[int]io.ReadCloser{}
	for _, node := range on {
		k := s.connect(node)
		k.Timeout = 2 * patience
		r, _ := http.NewRequestWithContext(s.t.Context(), http.MethodGet, "https://"+tcpBalancerAddress+"/stream", nil)
		r.Header.Set("X-API-Key", s.key)
		res, err := k.Do(r)
		if err != nil {
			s.t.Fatal(err)
		}
		bodies[node] = res.Body
	}
	return func() {
		now := time.Now()
		for node, body := range bodies {
			s.wantRanUntil(now, node, body)
		}
	}
}

// wantRanUntil reads a node's stream up to an event of this time, and closes it.
func (s *tcpSite) wantRanUntil(end time.Time, node int, body io.ReadCloser) {
	defer body.Close()
	var sent int64
	var err error
	for in := bufio.NewReader(body); err == nil && sent < end.UnixNano(); {
		_, err = fmt.Fscanf(in, "data: %d;\n\n", &sent)
	}
	if err != nil {
		s.t.Errorf("the stream on node%d ends with %v, want it to run", node, err)
	}
}
