package systemtest

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// The tests named TestApplications_… put real programs behind nodes from `sluice init`, and change only the settings that the manual
// names first. `.ci/run applications` installs the programs and runs these tests.

// publicHost is the name under which clients call the application. Each client resolves it to loopback by itself.
const publicHost = "api.example.com"

// startInFrontOf starts a single node from `sluice init` for an application. If ownHost is given, it is the host of Sluice's own API.
func startInFrontOf(t *testing.T, upstream, ownHost string) *cluster {
	t.Helper()
	c, flags := newInitCluster(t), []string{"--upstream", upstream}
	if ownHost != "" {
		flags = append(flags, "--public-url", fmt.Sprintf("http://%s:%d", ownHost, c.port))
	}
	c.initNode(t, flags)
	file := c.configFile(1) // commands find the admin listener by this file
	writeExample(t, file, fmt.Sprintf("%s\n[admin]\nlisten = %q\n", read(t, file), loopbackAt(c.initPeerPort(1)+2)))
	return c
}

// publicURL returns the URL of a node under publicHost.
func (c *cluster) publicURL(node int) string {
	return strings.Replace(c.urls[node-1], "127.0.0.1", publicHost, 1)
}

// publicClient connects to loopback, whatever host a URL names. It opens a connection for each request.
var publicClient = &http.Client{Transport: &http.Transport{
	DisableKeepAlives: true,
	DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		_, port, _ := net.SplitHostPort(address)
		return new(net.Dialer).DialContext(ctx, network, net.JoinHostPort("127.0.0.1", port))
	},
}}

// openPublic sends a request with a key, and returns the answer with its body still open. A body is JSON.
func openPublic(ctx context.Context, method, url, key, body string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("X-API-Key", key)
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	return publicClient.Do(req)
}

// callPublic is openPublic for a short answer. It returns an error unless the status is 200.
func callPublic(ctx context.Context, method, url, key, body string) (response, error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	res, err := openPublic(ctx, method, url, key, body)
	if err != nil {
		return response{}, err
	}
	defer res.Body.Close()
	answer := response{status: res.StatusCode, header: res.Header}
	if answer.body, err = io.ReadAll(res.Body); err != nil {
		return answer, fmt.Errorf("%s %s: %w", method, url, err)
	}
	if answer.status != http.StatusOK {
		return answer, fmt.Errorf("%s %s: got %v, want 200", method, url, answer)
	}
	return answer, nil
}

// createKey makes a key without scopes as an operator, and returns its secret.
func (c *cluster) createKey(t *testing.T, name string, flags ...string) string {
	t.Helper()
	return strings.TrimSpace(c.operate(t, 1, append([]string{"key", "create", name}, flags...)...))
}

// applySettings makes text the live settings.
func (c *cluster) applySettings(t *testing.T, text string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "settings.toml")
	writeExample(t, file, text)
	c.operate(t, 1, "settings", "apply", file, "--yes")
}

// settingsOfGuide returns the first toml block of a page that contains text.
func settingsOfGuide(t *testing.T, page, text string) string {
	t.Helper()
	for _, block := range readPage(t, page).blocks("toml") {
		if strings.Contains(block.text, text) {
			return block.text
		}
	}
	t.Fatalf("%s has no toml block with %s", page, text)
	return ""
}

// firstSettings returns the settings file with which every reader begins, with these upstreams. Lines that follow it belong to its
// route "app".
func firstSettings(t *testing.T, upstreams ...string) string {
	t.Helper()
	const shown = `upstream = "http://127.0.0.1:9000"`
	return strings.ReplaceAll(settingsOfGuide(t, "docs/start/one-node.md", shown), shown, `upstreams = ["`+strings.Join(upstreams, `", "`)+`"]`)
}
