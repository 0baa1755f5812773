package systemtest

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"sluice/limiter/longtest"
	"sluice/node/nodetest"
)

// A small summary costs 18 units at the prices of docs/sell/charges.md.
const (
	smallSummary      = `{"usage":{"prompt_tokens":1,"completion_tokens":1}}`
	smallSummaryUnits = 18
)

// rollingSite is three nodes with HTTP/2 behind deploy/haproxy-tcp.cfg, and their application. Each POST has a unique body.
type rollingSite struct {
	*httpsSite
	key      string
	hasEnded atomic.Bool // the application then tells a page to stop

	mu     sync.Mutex
	bodies map[string]int // how often the application got each
}

// startRollingSite starts the site. pages serves all paths but /summarize.
func startRollingSite(t *testing.T, pages http.Handler) *rollingSite {
	t.Helper()
	s := &rollingSite{httpsSite: newHTTPSSite(t, 3, ninetyDays, siteName, "--http2"), bodies: map[string]int{}}
	s.cmd.Env = append(s.cmd.Env, "SLUICE_HTTP__DRAIN_DELAY=2s") // the default, in which the balancer notices the stop
	application := http.NewServeMux()
	application.HandleFunc("/summarize", s.summarize)
	application.Handle("/", pages)
	upstream := serve(t, application).URL
	s.startAll()
	s.waitCertificate(nil)
	s.voters(1, 3)
	s.applySettings(t, paidSettings(t, upstream)+pageRoute)
	s.key = s.createKey(t, "customer", "--owner", "cus_1")
	// The balancer takes turns, so this needs each node that it uses to know the key and the routes.
	nodetest.WaitFor(t, "all nodes admit the key", func() error {
		for range 3 {
			if _, err := s.sendHTTP2(t.Context(), s.newHTTP2Client(), "GET", "/page/", s.key, ""); err != nil {
				return err
			}
		}
		return nil
	})
	return s
}

// pageRoute lets a browser load the files below /page without a key.
const pageRoute = `
[[routes]]
name = "page"
path = "/page"
parent = "app"
rules = [{ methods = ["*"], anonymous = true }]
`

// summarize takes some time, so that each client has running requests when a node stops.
func (s *rollingSite) summarize(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body) // a partial body differs from all that were sent
	s.mu.Lock()
	s.bodies[string(body)]++
	s.mu.Unlock()
	select {
	case <-time.After(40 * time.Millisecond):
	case <-r.Context().Done():
	}
	if s.hasEnded.Load() {
		w.Header().Set("Test-Ended", "true")
	}
	w.Header().Set("Content-Type", "application/json")
	io.WriteString(w, smallSummary)
}

func (s *rollingSite) received() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.bodies)
}

// restartAll restarts each node, so every client loses its node at least once. Requests arrive before and after each restart.
func (s *rollingSite) restartAll() {
	s.t.Helper()
	waitForRequests := func() {
		enough := s.received() + 50
		longtest.WaitUntil(s.t, nodetest.Timeout, "further requests arrive", func() bool { return s.received() >= enough })
	}
	waitForRequests()
	for node := 1; node <= 3; node++ {
		s.end(syscall.SIGTERM, node)
		s.startNode(s.t, node)
		s.waitReady(node)
		s.voters(node, 3)
		waitForRequests()
	}
}

// wantEachOnce compares the application's requests and the bill with the number of POSTs that the clients have sent.
func (s *rollingSite) wantEachOnce(sent int) {
	s.t.Helper()
	s.t.Logf("the clients have sent %d requests", sent)
	if got := s.received(); got != sent {
		s.t.Errorf("the application got %d different requests, want %d", got, sent)
	}
	s.mu.Lock()
	for body, count := range s.bodies {
		if count != 1 {
			s.t.Errorf("the application got %q %d times, want once", body, count)
		}
	}
	s.mu.Unlock()
	s.wantBill(s.t, "cus_1", uint64(sent), uint64(sent)*smallSummaryUnits)
}

// TestHTTP2_RollingRestart_Long has three of Go's clients, each with four requests in flight on its connection.
// It runs alone, because the balancer marks a node down if a check takes half a second.
func TestHTTP2_RollingRestart_Long(t *testing.T) {
	longtest.Skip(t)
	s := startRollingSite(t, http.HandlerFunc(streamIfAsked))
	sending, stop := context.WithCancel(t.Context())
	var senders sync.WaitGroup
	defer senders.Wait()
	defer stop()
	var counts [3][4]int
	for i := range counts {
		client := s.newHTTP2Client()
		for j := range counts[i] {
			senders.Go(func() {
				for count := &counts[i][j]; sending.Err() == nil; *count++ {
					body := fmt.Sprintf("client %d, sender %d, request %d", i, j, *count)
					if _, err := s.sendHTTP2(t.Context(), client, "POST", "/summarize", s.key, body); err != nil {
						t.Errorf("%s: %v", body, err)
						return
					}
				}
			})
		}
	}
	s.restartAll()
	stop()
	senders.Wait()
	sent := 0
	for _, ofClient := range counts {
		for _, count := range ofClient {
			sent += count
		}
	}
	s.wantEachOnce(sent)
}
