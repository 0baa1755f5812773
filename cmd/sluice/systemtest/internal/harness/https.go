package harness

import (
	"bufio"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/cmd/sluice/sluicetest"
	"sluice/node/nodetest/acmetest"
)

// SelfSigned writes tls.crt and tls.key for loopback and *.example.com into dir, and gives what trusts them.
func SelfSigned(t *testing.T, dir string) *x509.CertPool {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		Subject:      pkix.Name{CommonName: "example.com"}, // curl needs an issuer's name
		SerialNumber: big.NewInt(1), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, DNSNames: []string{"*.example.com"}, BasicConstraintsValid: true, IsCA: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	cert := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	for name, data := range map[string][]byte{"tls.crt": cert, "tls.key": pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})} {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(cert) {
		t.Fatal("the certificate cannot be read")
	}
	return pool
}

const (
	SiteName   = "api.example.com"
	NinetyDays = 90 * 24 * time.Hour
	// BalancerHost is the balancer's own address, so that the nodes expect no PROXY header from the test.
	BalancerHost = "127.0.0.9"
)

// HTTPSSite is a cluster from `sluice init --domain` with its own authority. Several nodes are behind deploy/haproxy-tcp.cfg.
type HTTPSSite struct {
	Control
	Authority *acmetest.Authority
	Roots     *x509.CertPool
	Front     string // stands for port 443 of the site's name
	Folders   []string
}

// NewHTTPSSite starts no node yet. Only SiteName is in the authority's DNS. `sluice init` gets the further flags.
func NewHTTPSSite(t *testing.T, nodes int, lifetime time.Duration, domains string, flags ...string) *HTTPSSite {
	t.Helper()
	return NewHTTPSSiteWith(t, Binary(), nodes, lifetime, domains, flags...)
}

// NewHTTPSSiteWith is NewHTTPSSite with the `sluice init` of another program.
func NewHTTPSSiteWith(t *testing.T, program string, nodes int, lifetime time.Duration, domains string, flags ...string) *HTTPSSite {
	t.Helper()
	s := &HTTPSSite{Control: Control{NewInitCluster(t, "SLUICE_LIMITS__API_KEY__LIMIT=1000000"), t}, Roots: x509.NewCertPool()}
	port := s.Port
	if nodes > 1 {
		port = s.startBalancer()
	}
	s.Front, s.Authority = LoopbackAt(port), acmetest.NewAuthority(t, port, lifetime)
	s.Authority.DNS.SetIPs(SiteName, "127.0.0.1")
	s.Roots.AddCert(s.Authority.Root)
	s.Cmd.Env = append(s.Cmd.Env, "SLUICE_HTTP__ACME__DIRECTORY="+s.Authority.Directory, "SLUICE_HTTP__ACME__CA_FILE="+s.Authority.CAFile)
	var peers []string
	for node := 1; node <= nodes; node++ {
		peer := LoopbackAt(s.InitPeerPort(node))
		peers, s.Folders = append(peers, peer), append(s.Folders, filepath.Join(s.Dir, strings.ReplaceAll(peer, ":", "_")))
	}
	application := httptest.NewServer(http.HandlerFunc(StreamIfAsked))
	t.Cleanup(application.Close)
	args := []string{"--dir", s.Dir, "--listen", LoopbackAt(s.Port), "--upstream", application.URL, "--nodes", strings.Join(peers, ","), "--domain", domains}
	RunInitWith(t, program, append(args, flags...)...)
	return s
}

// StreamIfAsked sends lines without end at /stream, and an empty 200 elsewhere.
func StreamIfAsked(w http.ResponseWriter, r *http.Request) {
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

func (s *HTTPSSite) startBalancer() (port int) {
	s.T.Helper()
	port, err := sluicetest.Ports(1)
	if err != nil {
		s.T.Fatal(err)
	}
	text := RepositoryFile(s.T, "deploy/haproxy-tcp.cfg")
	file := filepath.Join(s.Dir, "haproxy.cfg")
	WriteExample(s.T, file, strings.NewReplacer("bind :443", "bind "+LoopbackAt(port), "mode tcp", "mode tcp\n    source "+BalancerHost,
		"10.0.0.1:443", LoopbackAt(s.Port), "10.0.0.2:443", LoopbackAt(s.Port+1), "10.0.0.3:443", LoopbackAt(s.Port+2)).Replace(text))
	cmd := exec.CommandContext(s.T.Context(), NeedProgram(s.T, "haproxy"), "-db", "-n", "200", "-f", file)
	var log LockedBuffer
	cmd.Stderr = &log
	if err := cmd.Start(); err != nil {
		s.T.Fatal(err)
	}
	s.T.Cleanup(func() {
		if cmd.Wait(); s.T.Failed() {
			s.T.Logf("haproxy:\n%s", log.String())
		}
	})
	s.Cmd.Env = append(s.Cmd.Env, "SLUICE_TRUSTED_PROXIES="+BalancerHost, "SLUICE_HTTP__PROXY_PROTOCOL=true")
	return port
}

func (s *HTTPSSite) StartAll() {
	s.T.Helper()
	for _, folder := range s.Folders {
		s.StartFolder(s.T, folder)
	}
}

// Handshake returns the verified certificate of SiteName at an address.
func (s *HTTPSSite) Handshake(address string) (*x509.Certificate, error) {
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: GiveUpAfter}, "tcp", address, &tls.Config{ServerName: SiteName, RootCAs: s.Roots})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.ConnectionState().PeerCertificates[0], nil
}

// WaitCertificate waits until all nodes serve one trusted certificate that is not previous.
func (s *HTTPSSite) WaitCertificate(previous *x509.Certificate) (served *x509.Certificate) {
	s.T.Helper()
	Eventually(s.T, GiveUpAfter, "a new certificate on all nodes", func() error {
		for i := range s.Folders {
			got, err := s.Handshake(LoopbackAt(s.Port + i))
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

// WantFromStart starts a node, whose very first handshake must have this certificate.
func (s *HTTPSSite) WantFromStart(node int, want *x509.Certificate) {
	s.T.Helper()
	s.StartNode(s.T, node)
	address := LoopbackAt(s.Port + node - 1)
	Eventually(s.T, GiveUpAfter, "the node's port", func() error {
		conn, err := net.Dial("tcp", address)
		if err == nil {
			conn.Close()
		}
		return err
	})
	if got, err := s.Handshake(address); err != nil || !got.Equal(want) {
		s.T.Fatalf("node%d starts with another certificate than %v: %v", node, want.SerialNumber, err)
	}
}

func (s *HTTPSSite) WaitReady(node int) {
	s.T.Helper()
	Eventually(s.T, GiveUpAfter, "a ready node", func() error {
		_, _, err := s.Command(s.T, node, "cluster", "ready")
		return err
	})
}

func (s *HTTPSSite) WantOrders(want int64) {
	s.T.Helper()
	if got := s.Authority.Orders.Load(); got != want {
		s.T.Fatalf("the authority has got %d orders, want %d", got, want)
	}
}

// NewClient returns a client that verifies the certificate of SiteName on a new connection for each request.
func (s *HTTPSSite) NewClient() *http.Client {
	return &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{ServerName: SiteName, RootCAs: s.Roots}}}
}

// KeepCalling requests each path with a new key, again and again on new connections. Any failure fails the test.
func (s *HTTPSSite) KeepCalling(paths ...string) (stop func()) {
	s.T.Helper()
	key := strings.TrimSpace(s.Operate(s.T, 1, "key", "create", Unique("key")))
	client := s.NewClient()
	ctx, cancel := context.WithCancel(s.T.Context())
	call := func(path string, progress *int) error {
		req, _ := http.NewRequestWithContext(ctx, "GET", "https://"+s.Front+path, nil)
		req.Host = SiteName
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
				s.T.Errorf("%s, after %d responses or lines: %v", path, progress, err)
			}
		})
	}
	s.T.Cleanup(wg.Wait)
	return func() {
		cancel()
		wg.Wait()
	}
}
