package systemtest

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/cmd/sluice/sluicetest"
	"sluice/node/nodetest"
	"sluice/node/nodetest/acmetest"
)

const (
	siteName   = "api.example.com"
	ninetyDays = 90 * 24 * time.Hour
	// balancerHost is the balancer's own address, so that the nodes expect no PROXY header from the test.
	balancerHost = "127.0.0.9"
)

// httpsSite is a cluster from `sluice init --domain` with its own authority. Several nodes are behind deploy/haproxy-tcp.cfg.
type httpsSite struct {
	control
	authority *acmetest.Authority
	roots     *x509.CertPool
	front     string // stands for port 443 of the site's name
	folders   []string
}

// newHTTPSSite starts no node yet. Only siteName is in the authority's DNS. `sluice init` gets the further flags.
func newHTTPSSite(t *testing.T, nodes int, lifetime time.Duration, domains string, flags ...string) *httpsSite {
	t.Helper()
	return newHTTPSSiteWith(t, binary, nodes, lifetime, domains, flags...)
}

// newHTTPSSiteWith is newHTTPSSite with the `sluice init` of another program.
func newHTTPSSiteWith(t *testing.T, program string, nodes int, lifetime time.Duration, domains string, flags ...string) *httpsSite {
	t.Helper()
	s := &httpsSite{control: control{newInitCluster(t, "SLUICE_LIMITS__API_KEY__LIMIT=1000000"), t}, roots: x509.NewCertPool()}
	port := s.port
	if nodes > 1 {
		port = s.startBalancer()
	}
	s.front, s.authority = loopbackAt(port), acmetest.NewAuthority(t, port, lifetime)
	s.authority.DNS.SetIPs(siteName, "127.0.0.1")
	s.roots.AddCert(s.authority.Root)
	s.cmd.Env = append(s.cmd.Env, "SLUICE_HTTP__ACME__DIRECTORY="+s.authority.Directory, "SLUICE_HTTP__ACME__CA_FILE="+s.authority.CAFile)
	var peers []string
	for node := 1; node <= nodes; node++ {
		peer := loopbackAt(s.initPeerPort(node))
		peers, s.folders = append(peers, peer), append(s.folders, filepath.Join(s.dir, strings.ReplaceAll(peer, ":", "_")))
	}
	application := httptest.NewServer(http.HandlerFunc(streamIfAsked))
	t.Cleanup(application.Close)
	args := []string{"--dir", s.dir, "--listen", loopbackAt(s.port), "--upstream", application.URL, "--nodes", strings.Join(peers, ","), "--domain", domains}
	runInitWith(t, program, append(args, flags...)...)
	return s
}

// streamIfAsked sends lines without end at /stream, and an empty 200 elsewhere.
func streamIfAsked(w http.ResponseWriter, r *http.Request) {
	for r.URL.Path == "/stream" {
		fmt.Fprintln(w, "line")
		http.NewResponseController(w).Flush()
		select {
		case <-time.After(50 * time.Millisecond):
		case <-r.Context().Done():
			return
		}
	}
}

func (s *httpsSite) startBalancer() (port int) {
	s.t.Helper()
	port, err := sluicetest.Ports(1)
	if err != nil {
		s.t.Fatal(err)
	}
	text := repositoryFile(s.t, "deploy/haproxy-tcp.cfg")
	file := filepath.Join(s.dir, "haproxy.cfg")
	writeExample(s.t, file, strings.NewReplacer("bind :443", "bind "+loopbackAt(port), "mode tcp", "mode tcp\n    source "+balancerHost,
		"10.0.0.1:443", loopbackAt(s.port), "10.0.0.2:443", loopbackAt(s.port+1), "10.0.0.3:443", loopbackAt(s.port+2)).Replace(text))
	cmd := exec.CommandContext(s.t.Context(), needProgram(s.t, "haproxy"), "-db", "-n", "200", "-f", file)
	var log lockedBuffer
	cmd.Stderr = &log
	if err := cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		if cmd.Wait(); s.t.Failed() {
			s.t.Logf("haproxy:\n%s", log.String())
		}
	})
	s.cmd.Env = append(s.cmd.Env, "SLUICE_TRUSTED_PROXIES="+balancerHost, "SLUICE_HTTP__PROXY_PROTOCOL=true")
	return port
}

func (s *httpsSite) startAll() {
	s.t.Helper()
	for _, folder := range s.folders {
		s.startFolder(s.t, folder)
	}
}

// edit replaces a text in a node's file.
func (s *httpsSite) edit(node int, from, to string) {
	s.t.Helper()
	file := filepath.Join(s.folders[node-1], "node.toml")
	text := string(read(s.t, file))
	if !strings.Contains(text, from) {
		s.t.Fatalf("%s lacks %q", file, from)
	}
	writeExample(s.t, file, strings.Replace(text, from, to, 1))
}

// handshake returns the verified certificate of siteName at an address.
func (s *httpsSite) handshake(address string) (*x509.Certificate, error) {
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: nodetest.Timeout}, "tcp", address, &tls.Config{ServerName: siteName, RootCAs: s.roots})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.ConnectionState().PeerCertificates[0], nil
}

// waitCertificate waits until all nodes serve one trusted certificate that is not previous.
func (s *httpsSite) waitCertificate(previous *x509.Certificate) (served *x509.Certificate) {
	s.t.Helper()
	nodetest.WaitFor(s.t, "a new certificate on all nodes", func() error {
		for i := range s.folders {
			got, err := s.handshake(loopbackAt(s.port + i))
			switch {
			case err != nil:
				return err
			case got.Equal(previous), i > 0 && !got.Equal(served):
				return fmt.Errorf("node%d serves %v", i+1, got.SerialNumber)
			}
			served = got
		}
		return nil
	})
	return served
}

// wantFromStart starts a node, whose very first handshake must have this certificate.
func (s *httpsSite) wantFromStart(node int, want *x509.Certificate) {
	s.t.Helper()
	s.startNode(s.t, node)
	address := loopbackAt(s.port + node - 1)
	nodetest.WaitFor(s.t, "the node's port", func() error {
		conn, err := net.Dial("tcp", address)
		if err == nil {
			conn.Close()
		}
		return err
	})
	if got, err := s.handshake(address); err != nil || !got.Equal(want) {
		s.t.Fatalf("node%d starts with another certificate than %v: %v", node, want.SerialNumber, err)
	}
}

// waitSays waits until a command at the first node prints a match of the pattern, and returns the match's groups.
func (s *httpsSite) waitSays(command, pattern string) (groups []string) {
	s.t.Helper()
	nodetest.WaitFor(s.t, command+" says "+pattern, func() error {
		stdout, stderr, _ := s.command(s.t, 1, strings.Fields(command)...)
		if groups = regexp.MustCompile(pattern).FindStringSubmatch(stdout); groups == nil {
			return fmt.Errorf("it says:\n%s%s", stdout, stderr)
		}
		return nil
	})
	return groups
}

func (s *httpsSite) waitReady(node int) {
	s.t.Helper()
	nodetest.WaitFor(s.t, "a ready node", func() error {
		_, _, err := s.command(s.t, node, "cluster", "ready")
		return err
	})
}

func (s *httpsSite) wantOrders(want int64) {
	s.t.Helper()
	if got := s.authority.Orders.Load(); got != want {
		s.t.Fatalf("the authority has got %d orders, want %d", got, want)
	}
}

// newClient returns a client that verifies the certificate of siteName on a new connection for each request.
func (s *httpsSite) newClient() *http.Client {
	return &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{ServerName: siteName, RootCAs: s.roots}}}
}

// keepCalling requests each path with a new key, again and again on new connections. Any failure fails the test.
func (s *httpsSite) keepCalling(paths ...string) (stop func()) {
	s.t.Helper()
	key := strings.TrimSpace(s.operate(s.t, 1, "key", "create", unique("key")))
	client := s.newClient()
	ctx, cancel := context.WithCancel(s.t.Context())
	call := func(path string, progress *int) error {
		req, _ := http.NewRequestWithContext(ctx, "GET", "https://"+s.front+path, nil)
		req.Host = siteName
		req.Header.Set("X-API-Key", key)
		res, err := client.Do(req)
		if err != nil {
			return err
		}
		defer res.Body.Close()
		if res.StatusCode != http.StatusOK {
			return fmt.Errorf("got %s", res.Status)
		}
		*progress++
		for lines := bufio.NewScanner(res.Body); lines.Scan(); {
			*progress++
		}
		if path == "/stream" {
			return io.ErrUnexpectedEOF
		}
		return nil
	}
	var wg sync.WaitGroup
	for _, path := range paths {
		wg.Go(func() {
			var progress int
			var err error
			for pace := time.Tick(20 * time.Millisecond); err == nil; <-pace {
				err = call(path, &progress)
			}
			if ctx.Err() == nil || progress < 10 {
				s.t.Errorf("%s, after %d responses or lines: %v", path, progress, err)
			}
		})
	}
	s.t.Cleanup(wg.Wait)
	return func() {
		cancel()
		wg.Wait()
	}
}
