package h2spec

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/summerwind/h2spec/config"
	"github.com/summerwind/h2spec/generic"
	"github.com/summerwind/h2spec/hpack"
	"github.com/summerwind/h2spec/http2"
	"github.com/summerwind/h2spec/spec"

	"sluice/cmd/sluice/sluicetest"
	"sluice/limiter/base/longtest"
)

func TestMain(m *testing.M) {
	if err := sluicetest.Begin(); err != nil {
		log.Fatal(err)
	}
	m.Run()
}

// TestH2spec_AsGoodAsNetHTTP runs each case, including the strict ones, at a bare net/http server and at the gateway.
func TestH2spec_AsGoodAsNetHTTP(t *testing.T) {
	bare := httptest.NewUnstartedServer(http.HandlerFunc(application))
	bare.EnableHTTP2, bare.Config.ErrorLog = true, log.New(io.Discard, "", 0)
	bare.StartTLS()
	defer bare.Close()
	barePort, nodePort := bare.Listener.Addr().(*net.TCPAddr).Port, startNode(t, bare)

	var all, compared int
	for _, root := range []*spec.TestGroup{generic.Spec(), http2.Spec(), hpack.Spec()} {
		eachCase(root, func(name string, c *spec.TestCase) {
			all++
			atBare, atNode := run(t, c, barePort), run(t, c, nodePort)
			if atBare != nil {
				t.Logf("%s: net/http does not pass: %v\nthe node's result: %v", name, atBare, atNode)
				return
			}
			compared++
			if atNode != nil {
				t.Errorf("%s: net/http passes, but the node does not. %s\n%v", name, c.Requirement, atNode)
			}
		})
	}
	t.Logf("net/http passes %d of %d cases", compared, all)
	if compared < all*9/10 {
		t.Errorf("only %d of %d cases were compared, want nine in ten", compared, all)
	}
}

// application reads the whole request before it responds. The cases about flow control need a body in the response.
func application(w http.ResponseWriter, r *http.Request) {
	if _, err := io.Copy(io.Discard, r.Body); err == nil {
		io.WriteString(w, "the application's response")
	}
}

// eachCase visits all cases in a group and below it. A name begins with the id that h2spec's command line takes.
func eachCase(group *spec.TestGroup, visit func(name string, c *spec.TestCase)) {
	for i, c := range slices.Concat(group.Tests, group.StrictTests) {
		visit(fmt.Sprintf("%s/%d (%s)", group.ID(), i+1, c.Desc), c)
	}
	for _, below := range group.Groups {
		eachCase(below, visit)
	}
}

// run returns nil if the server at this port passes the case. A case that skips itself returns an error too.
func run(t *testing.T, c *spec.TestCase, port int) error {
	t.Helper()
	target := &config.Config{Host: "127.0.0.1", Port: port, Path: "/", TLS: true, Insecure: true, Timeout: 3 * time.Second, MaxHeaderLen: 4000}
	conn, err := spec.Dial(target)
	if err != nil {
		t.Fatalf("connect to port %d: %v", port, err)
	}
	defer conn.Close()
	return c.Run(target, conn)
}

// startNode starts a node from `sluice init --http2` with the certificate of bare, and returns its port. It admits every request.
func startNode(t *testing.T, bare *httptest.Server) int {
	t.Helper()
	dir := t.TempDir()
	program, certificate := filepath.Join(dir, "sluice"), filepath.Join(dir, "tls.pem")
	if err := sluicetest.Compile(t.Context(), "../../..", "-o", program, "./cmd/sluice"); err != nil {
		t.Fatal(err)
	}
	writeCertificate(t, certificate, bare)
	upstream := httptest.NewServer(http.HandlerFunc(application))
	t.Cleanup(upstream.Close)
	port, err := sluicetest.Ports(4)
	if err != nil {
		t.Fatal(err)
	}
	address := func(offset int) string { return fmt.Sprint("127.0.0.1:", port+offset) }
	initialize := exec.CommandContext(t.Context(), program, "init", "--http2", "--dir", dir, "--listen", address(0), "--nodes", address(1))
	if out, err := initialize.CombinedOutput(); err != nil {
		t.Fatalf("sluice init: %v\n%s", err, out)
	}

	node := exec.CommandContext(t.Context(), program, "node", "--config", filepath.Join(dir, fmt.Sprint("127.0.0.1_", port+1), "node.toml"))
	node.Env = []string{
		"SLUICE_HTTP__TLS_CERT=" + certificate, "SLUICE_HTTP__TLS_KEY=" + certificate, "SLUICE_HTTP__DRAIN_DELAY=0s",
		"SLUICE_LIMITS__ANONYMOUS__LIMIT=1000000",
		fmt.Sprintf(`SLUICE_ROUTES=[{ name = "app", path = "/", upstream = %q, rules = [{ methods = ["*"], anonymous = true }] }]`, upstream.URL),
	}
	node.Env = append(os.Environ(), node.Env...) // sluicetest finds its processes by a variable
	var said bytes.Buffer
	node.Stdout, node.Stderr, node.WaitDelay = &said, &said, 30*time.Second
	node.Cancel = func() error { return node.Process.Signal(syscall.SIGTERM) }
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		node.Wait()
		if !node.ProcessState.Success() {
			t.Errorf("the node ended with %v, want the exit code 0", node.ProcessState)
		}
		if t.Failed() {
			t.Logf("the node said:\n%s", &said)
		}
	})
	client := &http.Client{Transport: bare.Client().Transport, Timeout: 5 * time.Second}
	defer client.CloseIdleConnections()
	longtest.WaitFor(t, time.Minute, "the node forwards over HTTP/2", func() error {
		res, err := client.Get("https://" + address(0))
		if err != nil {
			return err
		}
		defer res.Body.Close()
		if res.StatusCode != http.StatusOK || res.ProtoMajor != 2 {
			return errors.New(res.Proto + " " + res.Status)
		}
		return nil
	})
	return port
}

// writeCertificate writes a server's certificate and its key into one file.
func writeCertificate(t *testing.T, path string, server *httptest.Server) {
	t.Helper()
	key, err := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	text := slices.Concat(
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
}
