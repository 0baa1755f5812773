package applications

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"image"
	"image/png"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// busyPageRoute is pageRoute for a page with many public files.
const busyPageRoute = pageRoute + "anonymous_limit = { limit = 1_000_000, window = \"1m\" }\n"

// TestApplications_HTTP2ParallelUploads_Long has an application that reads only three requests at a time, as gunicorn's workers do.
func TestApplications_HTTP2ParallelUploads_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	harness.NeedProgram(t, "chromium")
	page, workers, queued := newScriptedPage(t, "uploads.js"), make(chan struct{}, 3), make(chan struct{})
	var arrived atomic.Int32
	page.HandleFunc("/files", func(w http.ResponseWriter, r *http.Request) {
		if arrived.Add(1) == 20 {
			close(queued)
		}
		workers <- struct{}{}
		defer func() { <-workers }()
		n, _ := io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, n)
	})
	c := startHTTP2Node(t, harness.FirstSettings(t, harness.Serve(t, page).URL)+pageRoute)
	other := c.CreateKey(t, "other")
	page.open(t, harness.LoopbackAt(c.Port), c.CreateKey(t, "page"))
	select {
	case <-queued:
	case <-time.After(harness.GiveUpAfter):
		t.Fatalf("%d of 20 uploads have reached the application", arrived.Load())
	}
	r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, c.URLs[0]+"/files", nil)
	r.Header.Set("X-API-Key", other)
	response, err := (&http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}).RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	if response.Body.Close(); response.StatusCode != http.StatusOK {
		t.Errorf("another customer got %s, want a 200", response.Status)
	}
	if diff := cmp.Diff(pageReport{Protocols: []string{"h2"}, Count: 20}, page.waitReport(t), cmpopts.EquateEmpty()); diff != "" {
		t.Errorf("the page's report (-want +got):\n%s", diff)
	}
}

// TestApplications_HTTP2SlowLine_Long loads 6 MB of photos at 1 Mbit/s, beside a POST and two paid streams.
func TestApplications_HTTP2SlowLine_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	harness.NeedProgram(t, "chromium")
	noise, photo := image.NewGray(image.Rect(0, 0, 300, 200)), new(bytes.Buffer)
	rand.Read(noise.Pix)
	if err := png.Encode(photo, noise); err != nil {
		t.Fatal(err)
	}
	page := newScriptedPage(t, "photos.js")
	page.HandleFunc("GET /page/photo", func(w http.ResponseWriter, r *http.Request) {
		http.ServeContent(w, r, "photo.png", time.Time{}, bytes.NewReader(photo.Bytes()))
	})
	page.HandleFunc("/orders", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "ordered") })
	page.HandleFunc("/summarize", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		for range 20 {
			io.WriteString(w, paidWord)
			http.NewResponseController(w).Flush()
			time.Sleep(time.Second)
		}
		io.WriteString(w, paidUsage)
	})
	c := startHTTP2Node(t, paidSettings(t, harness.Serve(t, page).URL)+busyPageRoute)
	page.open(t, startSlowLine(t, harness.LoopbackAt(c.Port), 125_000), c.CreateKey(t, "page", "--owner", "cus_1"))
	want := pageReport{Protocols: []string{"h2"}, Count: 100, Fetched: "ordered"}
	if diff := cmp.Diff(want, page.waitReport(t), cmpopts.EquateEmpty()); diff != "" {
		t.Errorf("the page's report (-want +got):\n%s", diff)
	}
	wantBill(t, c, "cus_1", 2, 12_000)
}

// likeEthernet gives a socket small packets and a small buffer. Otherwise loopback would take megabytes from the node at once.
func likeEthernet(_, _ string, raw syscall.RawConn) (err error) {
	controlErr := raw.Control(func(fd uintptr) {
		err = errors.Join(
			syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, 1400),
			syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 32<<10))
	})
	return errors.Join(controlErr, err)
}

// startSlowLine returns an address that leads to a node. Each connection gets rate bytes a second from there.
func startSlowLine(t *testing.T, node string, rate int64) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	t.Cleanup(func() { ln.Close(); all.Wait() })
	relay := func(client net.Conn) {
		defer client.Close()
		server, err := (&net.Dialer{Control: likeEthernet}).Dial("tcp", node)
		if err != nil {
			return
		}
		defer server.Close()
		all.Go(func() { io.Copy(server, client); server.Close() })
		const lag = 500 * time.Millisecond // which the line makes up for after a stall of the test
		for free, piece := time.Now(), make([]byte, 4<<10); ; time.Sleep(time.Until(free)) {
			n, readErr := server.Read(piece)
			if _, err := client.Write(piece[:n]); err != nil || readErr != nil {
				return
			}
			free = time.Now().Add(max(time.Until(free), -lag) + time.Duration(n)*time.Second/time.Duration(rate))
		}
	}
	all.Go(func() {
		for client, err := ln.Accept(); err == nil; client, err = ln.Accept() {
			all.Go(func() { relay(client) })
		}
	})
	return ln.Addr().String()
}
