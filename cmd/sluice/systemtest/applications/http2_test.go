package applications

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
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"sluice/authapi/billing/usage"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// pageReport is what a script in testdata/http2 has seen.
type pageReport struct {
	Protocols, Failures []string
	Count               int
	Echo, Fetched       string
}

// scriptedPage serves a page at /page/ that runs one script of testdata/http2, and takes the script's report.
type scriptedPage struct {
	*http.ServeMux
	reports chan pageReport
}

func newScriptedPage(t *testing.T, script string) *scriptedPage {
	p := &scriptedPage{http.NewServeMux(), make(chan pageReport, 1)}
	p.Handle("GET /page/", http.StripPrefix("/page", http.FileServer(http.Dir("testdata/http2"))))
	p.HandleFunc("GET /page/{$}", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `<!doctype html><link rel="icon" href="data:,"><script type="module" src=%q></script>`, script)
	})
	p.HandleFunc("POST /page/report", func(_ http.ResponseWriter, r *http.Request) {
		var report pageReport
		if err := json.NewDecoder(r.Body).Decode(&report); err != nil {
			t.Errorf("the page's report: %v", err)
		}
		select {
		case p.reports <- report:
		default:
			t.Errorf("got a further report: %+v", report)
		}
	})
	return p
}

// open shows the page in a new Chromium until the test ends. address is where the site listens.
func (p *scriptedPage) open(t *testing.T, address, key string) {
	t.Helper()
	url := fmt.Sprintf("https://%s/page/#%s", strings.Replace(address, "127.0.0.1", harness.SiteName, 1), key)
	cmd := chromium(t.Context(), t, "--ignore-certificate-errors", "--host-resolver-rules=MAP "+harness.SiteName+" 127.0.0.1, MAP * ~NOTFOUND", url)
	var said harness.LockedBuffer
	cmd.Stdout, cmd.Stderr = &said, &said
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // lets it end its other processes
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if cmd.Wait(); t.Failed() {
			t.Logf("Chromium said:\n%s", said.String())
		}
	})
}

func (p *scriptedPage) waitReport(t *testing.T) (report pageReport) {
	t.Helper()
	select {
	case report = <-p.reports:
	case <-time.After(harness.GiveUpAfter):
		t.Fatalf("the page has sent no report within %v", harness.GiveUpAfter)
	}
	return report
}

// TestApplications_HTTP2TwentyStreams_Long runs twenty event streams beside a fetch and a WebSocket, on one page.
func TestApplications_HTTP2TwentyStreams_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	harness.NeedProgram(t, "chromium")
	page, fetched := newScriptedPage(t, "streams.js"), make(chan struct{})
	noteFetch := sync.OnceFunc(func() { close(fetched) })
	page.HandleFunc("/orders", func(w http.ResponseWriter, _ *http.Request) {
		noteFetch()
		io.WriteString(w, "orders")
	})
	page.HandleFunc("/events", func(w http.ResponseWriter, r *http.Request) {
		send := func(data string) {
			fmt.Fprintf(w, "data: %s\n\n", data)
			http.NewResponseController(w).Flush()
		}
		w.Header().Set("Content-Type", "text/event-stream")
		send("first")
		select {
		case <-fetched:
			send("second")
			<-r.Context().Done()
		case <-r.Context().Done():
		}
	})
	page.HandleFunc("/socket", func(w http.ResponseWriter, r *http.Request) {
		socket, err := websocket.Accept(w, r, nil)
		if err != nil {
			t.Errorf("the WebSocket's handshake: %v", err)
			return
		}
		conn := websocket.NetConn(t.Context(), socket, websocket.MessageText)
		defer socket.CloseNow()
		io.Copy(conn, conn)
	})
	c := startHTTP2Node(t, edited(t, harness.FirstSettings(t, harness.Serve(t, page).URL), `"scheme:Bearer"`, `"query:key"`)+pageRoute)
	page.open(t, harness.LoopbackAt(c.Port), c.CreateKey(t, "page"))
	want := pageReport{Protocols: []string{"h2"}, Count: 20, Echo: "ping", Fetched: "orders"}
	if diff := cmp.Diff(want, page.waitReport(t)); diff != "" {
		t.Errorf("the page's report (-want +got):\n%s", diff)
	}
}

// TestApplications_HTTP2RollingRestart_Long is TestHTTP2_RollingRestart_Long with Chromium as the client.
func TestApplications_HTTP2RollingRestart_Long(t *testing.T) {
	longtest.Skip(t)
	harness.NeedProgram(t, "chromium")
	page := newScriptedPage(t, "posts.js")
	s := startRollingSite(t, page)
	page.open(t, s.Front, s.key)
	s.restartAll()
	s.hasEnded.Store(true)
	got := page.waitReport(t)
	if diff := cmp.Diff(pageReport{Protocols: []string{"h2"}, Count: got.Count}, got, cmpopts.EquateEmpty()); diff != "" {
		t.Errorf("the page's report (-want +got):\n%s", diff)
	}
	s.wantEachOnce(got.Count)
}

// startHTTP2Node starts a single node from `sluice init --http2` with these live settings. Its certificate is tls.crt in its directory.
func startHTTP2Node(t *testing.T, settings string) *harness.Cluster {
	t.Helper()
	return startHTTP2Program(t, harness.Binary(), settings)
}

// startHTTP2Program is startHTTP2Node with another program than the one under test.
func startHTTP2Program(t *testing.T, program, settings string) *harness.Cluster {
	t.Helper()
	c := harness.NewInitCluster(t)
	c.Program = program
	harness.SelfSigned(t, c.Dir)
	c.Cmd.Env = append(c.Cmd.Env, "SLUICE_HTTP__TLS_CERT="+filepath.Join(c.Dir, "tls.crt"), "SLUICE_HTTP__TLS_KEY="+filepath.Join(c.Dir, "tls.key"))
	peer := harness.LoopbackAt(c.InitPeerPort(1))
	harness.RunInitWith(t, program, "--http2", "--dir", c.Dir, "--listen", harness.LoopbackAt(c.Port), "--nodes", peer)
	c.StartFolder(t, filepath.Join(c.Dir, strings.ReplaceAll(peer, ":", "_")))
	c.URLs[0] = "https://" + harness.LoopbackAt(c.Port)
	(&harness.HTTPSSite{Control: harness.Control{Cluster: c, T: t}}).WaitReady(1)
	c.ApplySettings(t, settings)
	return c
}

// paidSettings returns the first settings, with the route /summarize of the guide to charges.
func paidSettings(t *testing.T, upstream string) string {
	t.Helper()
	return "limits.api_key.limit = 1_000_000\n" + harness.FirstSettings(t, upstream) + harness.SettingsOfGuide(t, "docs/sell/charges.md", "/summarize")
}

// wantBill waits until the usage report charges an owner exactly these requests and units at /summarize.
func wantBill(t *testing.T, c *harness.Cluster, owner string, requests, units uint64) {
	t.Helper()
	harness.Eventually(t, harness.GiveUpAfter, "the bill of "+owner, func() error {
		text := c.Operate(t, 1, "key", "usage", "--owner", owner, "--route", "summarize", "--policy", "summaries", "--by", "owner", "--output", "json")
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
	args func(c *harness.Cluster, upload string) []string
	// verbose is the flag that adds what status finds, but only for HTTP/2.
	verbose string
	status  *regexp.Regexp
}

var http2Tools = []http2Tool{
	{
		name: "curl", verbose: "--include", status: regexp.MustCompile(`HTTP/2 ([2-5]\d\d)`),
		args: func(c *harness.Cluster, upload string) []string {
			args := []string{"--disable", "--http2", "--silent", "--show-error", "--no-buffer", "--noproxy", "*", "--cacert", filepath.Join(c.Dir, "tls.crt")}
			if upload != "" {
				args = append(args, "--data-binary", "@"+upload)
			}
			return args
		},
	},
	{
		name: "nghttp", verbose: "--verbose", status: regexp.MustCompile(`:status: ([2-5]\d\d)`),
		args: func(_ *harness.Cluster, upload string) []string {
			if upload != "" {
				return []string{"--data", upload}
			}
			return nil
		},
	},
}

// toolTrial is one tool at its own node.
type toolTrial struct {
	*harness.Cluster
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
			tr := &toolTrial{tool: tool, program: harness.NeedProgram(t, tool.name), closed: make(chan struct{}, 2), finish: make(chan struct{})}
			// The idle timeout must not end a response for which a test waits.
			settings := edited(t, paidSettings(t, harness.Serve(t, tr).URL), "33_554_432", "6_000_000", `idle_timeout = "1m"`, `idle_timeout = "10m"`)
			tr.Cluster = startHTTP2Node(t, settings)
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
		harness.WriteExample(t, upload, body)
	}
	args := append(tr.tool.args(tr.Cluster, upload), flags...)
	if key != "" {
		args = append(args, "--header", "x-api-key: "+key)
	}
	ctx, cancel := context.WithTimeout(t.Context(), harness.GiveUpAfter)
	t.Cleanup(cancel)
	return exec.CommandContext(ctx, tr.program, append(args, tr.URLs[0]+path)...)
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
	var complaint harness.LockedBuffer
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
	tr.want(t, tr.CreateKey(t, "valid"), "", "200", "sha256 ")
}

func (tr *toolTrial) oneLimit(t *testing.T) {
	key := tr.CreateKey(t, "limited", "--limit", "4", "--window", "1h")
	wantOverHTTP1 := func(status string) {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), harness.NeedProgram(t, "curl"), "--disable", "--http1.1", "--include", "--max-time", "60", "--noproxy", "*",
			"--cacert", filepath.Join(tr.Dir, "tls.crt"), "--header", "X-API-Key: "+key, tr.URLs[0]+"/orders").Output()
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
	key, body := tr.CreateKey(t, "uploads"), make([]byte, toolUploadBytes)
	rand.Read(body)
	tr.want(t, key, string(body), "200", fmt.Sprintf("sha256 %x", sha256.Sum256(body)))
	tr.want(t, key, strings.Repeat("x", 2*toolUploadBytes), "413", `"code"`)
}

func (tr *toolTrial) hangUp(t *testing.T) {
	cmd, _ := tr.open(t, "/endless", tr.CreateKey(t, "leaving"), "")
	cmd.Process.Kill()
	tr.wantUpstreamClosed(t)
}

func (tr *toolTrial) billedHangUp(t *testing.T) {
	key := tr.CreateKey(t, "paying", "--owner", "cus_1")
	cmd, end := tr.open(t, "/summarize", key, "{}")
	cmd.Process.Kill()
	end()
	tr.want(t, key, "", "200", "sha256 ") // this gives the node the time to notice the hang-up
	close(tr.finish)
	wantBill(t, tr.Cluster, "cus_1", 1, 6000)
}

func (tr *toolTrial) revocation(t *testing.T) {
	_, end := tr.open(t, "/endless", tr.CreateKey(t, "revoked"), "")
	tr.Operate(t, 1, "key", "revoke", "revoked")
	tr.wantUpstreamClosed(t)
	if complaint := end(); complaint == "" {
		t.Error("the tool has ended without a complaint, want it to report an incomplete response")
	}
}

func TestHTTP2_ProbePasses_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := startHTTP2Node(t, harness.FirstSettings(t, harness.StartApplication(t)))
	p := &harness.Protected{Cluster: c, Reader: harness.ProbeKey(t, c)}
	p.WantProbe(t, "", "--ca-file", filepath.Join(c.Dir, "tls.crt"), c.URLs[0], c.URLs[0]+"/orders")
}

// TestHTTP2_CertificateIssuedAndRenewed_Long shows that the authority's challenge and HTTP/2, which both use ALPN, share a listener.
func TestHTTP2_CertificateIssuedAndRenewed_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := harness.NewHTTPSSite(t, 1, harness.NinetyDays, harness.SiteName, "--http2")
	s.StartAll()
	first := s.WaitCertificate(nil)
	s.WaitReady(1)
	key := s.CreateKey(t, "first")
	wantServed := func(client *http.Client, want []byte) {
		t.Helper()
		res, err := sendHTTP2(s, t.Context(), client, "GET", "/orders", key, "")
		if err != nil {
			t.Fatal(err)
		}
		if got := res.TLS.PeerCertificates[0]; string(got.Raw) != string(want) {
			t.Errorf("the connection has another certificate than expected: %v", got.SerialNumber)
		}
	}
	connected := newHTTP2Client(s)
	wantServed(connected, first.Raw)
	s.Operate(t, 1, "cert", "renew", harness.SiteName)
	second := s.WaitCertificate(first)
	wantServed(connected, first.Raw)
	wantServed(newHTTP2Client(s), second.Raw)
	s.WantOrders(2)
}

// newHTTP2Client returns a client that keeps one connection for all its requests.
func newHTTP2Client(s *harness.HTTPSSite) *http.Client {
	client := s.NewClient()
	transport := client.Transport.(*http.Transport)
	transport.DisableKeepAlives, transport.ForceAttemptHTTP2, client.Timeout = false, true, harness.GiveUpAfter
	s.T.Cleanup(client.CloseIdleConnections)
	return client
}

// sendHTTP2 sends a request to the site, and reads the response to its end. It returns an error unless that is a 200 over HTTP/2.
func sendHTTP2(s *harness.HTTPSSite, ctx context.Context, client *http.Client, method, path, key, body string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, "https://"+s.Front+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Host = harness.SiteName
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
