package systemtest

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestHTTPS_Long runs a node with a certificate, and lets it read that again at a hangup.
func TestHTTPS_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Nodes: 1})
	c.Stop() // its file is enough to go on
	path := filepath.Join(c.Dir, "node1.toml")
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	pool := harness.SelfSigned(t, c.Dir)
	text = []byte(strings.Replace(string(text), "[http]\n", "[http]\ntls_cert = \"tls.crt\"\ntls_key = \"tls.key\"\n", 1))
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	node := c.StartNode(t, 1)
	client := &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool}}}
	defer client.CloseIdleConnections()
	url := strings.Replace(c.URLs[0], "http://", "https://", 1)
	harness.Eventually(t, 3*harness.ReadyWithin, "the node is ready over HTTPS", func() error {
		res, err := client.Get(url + "/readyz")
		if err != nil {
			return err
		}
		res.Body.Close()
		if res.StatusCode != http.StatusOK {
			return fmt.Errorf("got %s", res.Status)
		}
		return nil
	})
	if err := node.Process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, harness.ReadyWithin, "the certificate is reloaded", func() error {
		log, err := os.ReadFile(filepath.Join(c.Dir, "node1-by-hand.log"))
		if err != nil {
			return err
		}
		if !strings.Contains(string(log), "certificate reloaded") {
			return fmt.Errorf("the log is %s", log)
		}
		return nil
	})
}
