package harness

import (
	"bytes"
	"cmp"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/sluicetest"
)

// ProxyConfig is an example of deploy/ made to fit: its addresses are replaced by those of a cluster.
type ProxyConfig struct {
	Example string
	Text    string            // in the place of what the example holds, unless ""
	Texts   map[string]string // the same for each of several files
	Nodes   []string          // URLs, for 127.0.0.1:8080 and those that follow
	Replace []string          // pairs: what stands there, and what takes its place
	Beside  []string          // files that have to lie beside it
	Ports   []string          // addresses of its own besides 127.0.0.1:8000
}

// StartProxy runs a load balancer with the example in deploy/ and waits until it passes requests to every node.
func StartProxy(t *testing.T, c *Cluster, example string, command func(dir, config string) *exec.Cmd) string {
	t.Helper()
	return StartProxyWith(t, c, example, command)
}

// StartProxyWith does so with more of the example replaced.
func StartProxyWith(t *testing.T, c *Cluster, example string, command func(dir, config string) *exec.Cmd, replace ...string) string {
	t.Helper()
	url := RunProxy(t, ProxyConfig{Example: example, Nodes: c.URLs, Replace: replace}, command)
	served := make(map[string]bool)
	Eventually(t, ReadyWithin, example+" passes requests to every node", func() error {
		res, err := Send(url, Request{Path: "/readyz"})
		if err != nil {
			return err
		}
		if res.Status == 200 {
			served[res.Header.Get("X-Served-By")] = true
		}
		if len(served) < len(slices.Compact(slices.Clone(c.URLs))) {
			return fmt.Errorf("served by %v so far; the last answer was %v", served, res)
		}
		return nil
	})
	return url
}

// RunProxy runs a proxy with an example of deploy/ until the end of the test, and gives its URL.
func RunProxy(t *testing.T, c ProxyConfig, command func(dir, config string) *exec.Cmd) string {
	t.Helper()
	dir := t.TempDir()
	port, err := sluicetest.Ports(1 + len(c.Ports))
	if err != nil {
		t.Fatal(err)
	}
	address := func(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }
	replacements := append([]string{"127.0.0.1:8000", address(port), "\n:8000 {", fmt.Sprintf("\n:%d {", port), "/tmp/sluice-nginx", dir}, c.Replace...)
	replacements = append(replacements, ".example.com:8000", fmt.Sprintf(".example.com:%d", port))
	for i, own := range c.Ports {
		replacements = append(replacements, own, address(port+1+i))
	}
	for i, url := range c.Nodes {
		replacements = append(replacements, address(8080+i), strings.TrimPrefix(url, "http://"))
	}
	for _, name := range append([]string{c.Example}, c.Beside...) {
		text := []byte(cmp.Or(c.Texts[name], c.Text))
		if len(text) == 0 {
			if text, err = os.ReadFile(filepath.Join(Repository, "deploy", name)); err != nil {
				t.Fatal(err)
			}
		}
		text = []byte(strings.NewReplacer(replacements...).Replace(string(text)))
		if err := os.WriteFile(filepath.Join(dir, filepath.Base(name)), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var output LockedBuffer
	cmd := command(dir, filepath.Join(dir, filepath.Base(c.Example)))
	cmd.Stdout, cmd.Stderr = &output, &output
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		cmd.Wait()
		close(done)
	}()
	t.Cleanup(func() {
		cmd.Process.Signal(syscall.SIGTERM)
		select {
		case <-done:
		case <-time.After(StopWithin):
			cmd.Process.Kill()
			<-done
		}
		if t.Failed() {
			log, _ := os.ReadFile(filepath.Join(dir, "error.log"))
			t.Logf("the proxy said:\n%s%s", output.String(), bytes.TrimSpace(log))
		}
	})
	return "http://" + address(port)
}

// StartServer runs a program that listens where its configuration says 127.0.0.1:8000, and returns the real address.
func StartServer(t *testing.T, configuration, program string, args ...string) string {
	t.Helper()
	url := RunProxy(t, ProxyConfig{Example: "server.ini", Text: configuration}, func(dir, config string) *exec.Cmd {
		cmd := exec.Command(program, append(args, config)...)
		cmd.Dir = dir
		return cmd
	})
	return WaitListening(t, url)
}

// WaitListening waits until a program accepts connections at url, and returns its address.
func WaitListening(t *testing.T, url string) string {
	t.Helper()
	address := strings.TrimPrefix(url, "http://")
	Eventually(t, ReadyWithin, "a program listens at "+address, func() error {
		conn, err := net.Dial("tcp", address)
		if err == nil {
			err = conn.Close()
		}
		return err
	})
	return address
}
