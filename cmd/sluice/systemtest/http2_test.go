package systemtest

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"sluice/authapi/usage"
	"sluice/limiter/longtest"
	"sluice/node/nodetest"
)

// startHTTP2Node starts a single node from `sluice init --http2` with these live settings. Its certificate is tls.crt in its directory.
func startHTTP2Node(t *testing.T, settings string) *cluster {
	t.Helper()
	c := newInitCluster(t)
	selfSigned(t, c.dir)
	c.cmd.Env = append(c.cmd.Env, "SLUICE_HTTP__TLS_CERT="+filepath.Join(c.dir, "tls.crt"), "SLUICE_HTTP__TLS_KEY="+filepath.Join(c.dir, "tls.key"))
	peer := loopbackAt(c.initPeerPort(1))
	runInit(t, "--http2", "--dir", c.dir, "--listen", loopbackAt(c.port), "--nodes", peer)
	c.startFolder(t, filepath.Join(c.dir, strings.ReplaceAll(peer, ":", "_")))
	c.urls[0] = "https://" + loopbackAt(c.port)
	(&httpsSite{control: control{c, t}}).waitReady(1)
	c.applySettings(t, settings)
	return c
}

// paidSettings returns the first settings, with the route /summarize of the guide to charges.
func paidSettings(t *testing.T, upstream string) string {
	t.Helper()
	return "limits.api_key.limit = 1_000_000\n" + firstSettings(t, upstream) + settingsOfGuide(t, "docs/sell/charges.md", "/summarize")
}

// wantBill waits until the usage report charges an owner exactly these requests and units at /summarize.
func (c *cluster) wantBill(t *testing.T, owner string, requests, units uint64) {
	t.Helper()
	nodetest.WaitFor(t, "the bill of "+owner, func() error {
		text := c.operate(t, 1, "key", "usage", "--owner", owner, "--route", "summarize", "--policy", "summaries", "--by", "owner", "--output", "json")
		var report usage.Report
		if err := json.Unmarshal([]byte(text), &report); err != nil {
			t.Fatalf("%v: %s", err, text)
		}
		if len(report.Data) != 1 || report.Data[0].Admitted != requests || report.Data[0].Units != units {
			return fmt.Errorf("the usage is %s, want %d requests and %d units", text, requests, units)
		}
		return nil
	})
}

// http2Tool is a command line client of HTTP/2.
type http2Tool struct {
	name string
	// args returns the arguments that print the response's body as it comes. upload is the path of a request's body, or "".
	args func(c *cluster, upload string) []string
	// verbose is the flag that adds what status finds, but only for HTTP/2.
	verbose string
	status  *regexp.Regexp
}

var http2Tools = []http2Tool{
	{
		name: "curl", verbose: "--include", status: regexp.MustCompile(`HTTP/2 ([2-5]\d\d)`),
		args: func(c *cluster, upload string) []string {
			args := []string{"--disable", "--http2", "--silent", "--show-error", "--no-buffer", "--noproxy", "*", "--cacert", filepath.Join(c.dir, "tls.crt")}
			if upload != "" {
				args = append(args, "--data-binary", "@"+upload)
			}
			return args
		},
	},
	{
		name: "nghttp", verbose: "--verbose", status: regexp.MustCompile(`:status: ([2-5]\d\d)`),
		args: func(_ *cluster, upload string) []string {
			if upload != "" {
				return []string{"--data", upload}
			}
			return nil
		},
	},
}

// toolTrial is one tool at its own node.
type toolTrial struct {
	*cluster
	tool    http2Tool
	program string
	closed  chan struct{} // gets a value when the gateway has closed a request for /endless
	finish  chan struct{} // closing it lets /summarize state its cost
}

// toolUploadBytes is below the route's max_body_bytes, and twice as much is above it.
const toolUploadBytes = 5_000_000

// TestHTTP2_CurlAndNghttp_Long shows that two clients in C get the gateway's usual decisions and endings.
func TestHTTP2_CurlAndNghttp_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, tool := range http2Tools {
		t.Run(tool.name, func(t *testing.T) {
			tr := &toolTrial{tool: tool, program: needProgram(t, tool.name), closed: make(chan struct{}, 2), finish: make(chan struct{})}
			// The idle timeout must not end a response for which a test waits.
			settings := edited(t, paidSettings(t, serve(t, tr).URL), "33_554_432", "6_000_000", `idle_timeout = "1m"`, `idle_timeout = "10m"`)
			tr.cluster = startHTTP2Node(t, settings)
			t.Run("credentials", tr.credentials)
			t.Run("one limit for both protocols", tr.oneLimit)
			t.Run("uploads", tr.uploads)
			t.Run("a hang-up closes the upstream", tr.hangUp)
			t.Run("a billed stream pays after a hang-up", tr.billedHangUp)
			t.Run("revocation cuts a download", tr.revocation)
		})
	}
}

// flushedLine is longer than the buffer of a tool's output, so the test sees its beginning.
var flushedLine = "data: " + strings.Repeat("x", 16<<10) + "\n\n"

// ServeHTTP is the application. Unless the path is special, it responds with the hash of the request's body.
func (tr *toolTrial) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	hash := sha256.New()
	if _, err := io.Copy(hash, r.Body); err != nil {
		return
	}
	switch r.URL.Path {
	case "/endless":
		w.Header().Set("Content-Type", "application/octet-stream")
		io.WriteString(w, flushedLine)
		http.NewResponseController(w).Flush()
		<-r.Context().Done()
		tr.closed <- struct{}{}
	case "/summarize":
		w.Header().Set("Content-Type", "text/event-stream")
		io.WriteString(w, strings.Repeat(paidWord, 1000))
		http.NewResponseController(w).Flush()
		select {
		case <-tr.finish:
			io.WriteString(w, paidUsage)
		case <-r.Context().Done():
		}
	default:
		fmt.Fprintf(w, "sha256 %x\n", hash.Sum(nil))
	}
}

// request returns the tool's command for one request. Each argument may be empty.
func (tr *toolTrial) request(t *testing.T, path, key, body string, flags ...string) *exec.Cmd {
	t.Helper()
	upload := ""
	if body != "" {
		upload = filepath.Join(t.TempDir(), "upload")
		writeExample(t, upload, body)
	}
	args := append(tr.tool.args(tr.cluster, upload), flags...)
	if key != "" {
		args = append(args, "--header", "x-api-key: "+key)
	}
	ctx, cancel := context.WithTimeout(t.Context(), nodetest.Timeout)
	t.Cleanup(cancel)
	return exec.CommandContext(ctx, tr.program, append(args, tr.urls[0]+path)...)
}

// want sends a request, and wants a response over HTTP/2 with this status and text.
func (tr *toolTrial) want(t *testing.T, key, body, status, text string) {
	t.Helper()
	out, err := tr.request(t, "/orders", key, body, tr.tool.verbose).CombinedOutput()
	got := tr.tool.status.FindSubmatch(out)
	if err != nil || got == nil || string(got[1]) != status || !strings.Contains(string(out), text) {
		t.Errorf("got %v, want the status %s and %q in:\n%s", err, status, text, out[max(len(out)-4000, 0):])
	}
}

// open starts a request, and returns when its response's body has begun. end reads the rest, and returns what the tool has complained of.
func (tr *toolTrial) open(t *testing.T, path, key, body string) (cmd *exec.Cmd, end func() string) {
	t.Helper()
	var complaint lockedBuffer
	cmd = tr.request(t, path, key, body)
	cmd.Stderr = &complaint
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	end = func() string {
		io.Copy(io.Discard, stdout)
		cmd.Wait()
		return complaint.String()
	}
	t.Cleanup(func() { end() })
	const want = "data: "
	if got, err := io.ReadAll(io.LimitReader(stdout, int64(len(want)))); string(got) != want {
		t.Fatalf("the response begins with %q and %v, want %q: %s", got, err, want, end())
	}
	return cmd, end
}

func (tr *toolTrial) wantUpstreamClosed(t *testing.T) {
	t.Helper()
	const within = 20 * time.Second
	select {
	case <-tr.closed:
	case <-time.After(within):
		t.Errorf("the upstream's request is still open after %v", within)
	}
}

func (tr *toolTrial) credentials(t *testing.T) {
	tr.want(t, "", "", "401", "")
	tr.want(t, tr.createKey(t, "valid"), "", "200", "sha256 ")
}

func (tr *toolTrial) oneLimit(t *testing.T) {
	key := tr.createKey(t, "limited", "--limit", "4", "--window", "1h")
	wantOverHTTP1 := func(status string) {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), needProgram(t, "curl"), "--disable", "--http1.1", "--include", "--max-time", "60", "--noproxy", "*",
			"--cacert", filepath.Join(tr.dir, "tls.crt"), "--header", "X-API-Key: "+key, tr.urls[0]+"/orders").Output()
		if want := "HTTP/1.1 " + status; err != nil || !strings.HasPrefix(string(out), want) {
			t.Errorf("got %v, want %q in:\n%s", err, want, out)
		}
	}
	for _, remaining := range []string{"3", "1"} {
		tr.want(t, key, "", "200", "x-ratelimit-remaining: "+remaining)
		wantOverHTTP1("200")
	}
	tr.want(t, key, "", "429", "retry-after: ")
	wantOverHTTP1("429")
}

func (tr *toolTrial) uploads(t *testing.T) {
	key, body := tr.createKey(t, "uploads"), make([]byte, toolUploadBytes)
	rand.Read(body)
	tr.want(t, key, string(body), "200", fmt.Sprintf("sha256 %x", sha256.Sum256(body)))
	tr.want(t, key, strings.Repeat("x", 2*toolUploadBytes), "413", `"code"`)
}

func (tr *toolTrial) hangUp(t *testing.T) {
	cmd, _ := tr.open(t, "/endless", tr.createKey(t, "leaving"), "")
	cmd.Process.Kill()
	tr.wantUpstreamClosed(t)
}

func (tr *toolTrial) billedHangUp(t *testing.T) {
	key := tr.createKey(t, "paying", "--owner", "cus_1")
	cmd, end := tr.open(t, "/summarize", key, "{}")
	cmd.Process.Kill()
	end()
	tr.want(t, key, "", "200", "sha256 ") // this gives the node the time to notice the hang-up
	close(tr.finish)
	tr.wantBill(t, "cus_1", 1, 6000)
}

func (tr *toolTrial) revocation(t *testing.T) {
	_, end := tr.open(t, "/endless", tr.createKey(t, "revoked"), "")
	tr.operate(t, 1, "key", "revoke", "revoked")
	tr.wantUpstreamClosed(t)
	if complaint := end(); complaint == "" {
		t.Error("the tool has ended without a complaint, want it to report an incomplete response")
	}
}

func TestHTTP2_ProbePasses_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := startHTTP2Node(t, firstSettings(t, startApplication(t)))
	p := &protected{cluster: c, reader: probeKey(t, c)}
	p.wantProbe(t, "", "--ca-file", filepath.Join(c.dir, "tls.crt"), c.urls[0], c.urls[0]+"/orders")
}

// TestHTTP2_CertificateIssuedAndRenewed_Long shows that the authority's challenge and HTTP/2, which both use ALPN, share a listener.
func TestHTTP2_CertificateIssuedAndRenewed_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := newHTTPSSite(t, 1, ninetyDays, siteName, "--http2")
	s.startAll()
	first := s.waitCertificate(nil)
	s.waitReady(1)
	key := s.createKey(t, "first")
	wantServed := func(client *http.Client, want []byte) {
		t.Helper()
		res, err := s.sendHTTP2(t.Context(), client, "GET", "/orders", key, "")
		if err != nil {
			t.Fatal(err)
		}
		if got := res.TLS.PeerCertificates[0]; string(got.Raw) != string(want) {
			t.Errorf("the connection has another certificate than expected: %v", got.SerialNumber)
		}
	}
	connected := s.newHTTP2Client()
	wantServed(connected, first.Raw)
	s.operate(t, 1, "cert", "renew", siteName)
	second := s.waitCertificate(first)
	wantServed(connected, first.Raw)
	wantServed(s.newHTTP2Client(), second.Raw)
	s.wantOrders(2)
}

// newHTTP2Client returns a client that keeps one connection for all its requests.
func (s *httpsSite) newHTTP2Client() *http.Client {
	client := s.newClient()
	transport := client.Transport.(*http.Transport)
	transport.DisableKeepAlives, transport.ForceAttemptHTTP2, client.Timeout = false, true, nodetest.Timeout
	s.t.Cleanup(client.CloseIdleConnections)
	return client
}

// sendHTTP2 sends a request to the site, and reads the response to its end. It returns an error unless that is a 200 over HTTP/2.
func (s *httpsSite) sendHTTP2(ctx context.Context, client *http.Client, method, path, key, body string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, "https://"+s.front+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Host = siteName
	req.Header.Set("X-API-Key", key)
	res, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != http.StatusOK || res.ProtoMajor != 2 {
		return nil, fmt.Errorf("got %s %s with %q and %v, want a 200 over HTTP/2", res.Proto, res.Status, text, err)
	}
	return res, nil
}
