package systemtest

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"sluice/limiter/longtest"
	"sluice/node/nodetest"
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
	url := fmt.Sprintf("https://%s/page/#%s", strings.Replace(address, "127.0.0.1", siteName, 1), key)
	cmd := chromium(t.Context(), t, "--ignore-certificate-errors", "--host-resolver-rules=MAP "+siteName+" 127.0.0.1, MAP * ~NOTFOUND", url)
	var said lockedBuffer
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
	case <-time.After(nodetest.Timeout):
		t.Fatalf("the page has sent no report within %v", nodetest.Timeout)
	}
	return report
}

// TestApplications_HTTP2TwentyStreams_Long runs twenty event streams beside a fetch and a WebSocket, on one page.
func TestApplications_HTTP2TwentyStreams_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	needProgram(t, "chromium")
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
	c := startHTTP2Node(t, edited(t, firstSettings(t, serve(t, page).URL), `"scheme:Bearer"`, `"query:key"`)+pageRoute)
	page.open(t, loopbackAt(c.port), c.createKey(t, "page"))
	want := pageReport{Protocols: []string{"h2"}, Count: 20, Echo: "ping", Fetched: "orders"}
	if diff := cmp.Diff(want, page.waitReport(t)); diff != "" {
		t.Errorf("the page's report (-want +got):\n%s", diff)
	}
}

// TestApplications_HTTP2RollingRestart_Long is TestHTTP2_RollingRestart_Long with Chromium as the client.
func TestApplications_HTTP2RollingRestart_Long(t *testing.T) {
	longtest.Skip(t)
	needProgram(t, "chromium")
	page := newScriptedPage(t, "posts.js")
	s := startRollingSite(t, page)
	page.open(t, s.front, s.key)
	s.restartAll()
	s.hasEnded.Store(true)
	got := page.waitReport(t)
	if diff := cmp.Diff(pageReport{Protocols: []string{"h2"}, Count: got.Count}, got, cmpopts.EquateEmpty()); diff != "" {
		t.Errorf("the page's report (-want +got):\n%s", diff)
	}
	s.wantEachOnce(got.Count)
}
