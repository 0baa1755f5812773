package applications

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

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// A small summary costs 18 units at the prices of docs/sell/charges.md.
const (
	smallSummary      = `{"usage":{"prompt_tokens":1,"completion_tokens":1}}`
	smallSummaryUnits = 18
)

// rollingSite is three nodes with HTTP/2 behind deploy/haproxy-tcp.cfg, and their application. Each POST has a unique body.
type rollingSite struct {
	*harness.HTTPSSite
	key      string
	hasEnded atomic.Bool // the application then tells a page to stop

	mu     sync.Mutex
	bodies map[string]int // how often the application got each
}

// startRollingSite starts the site. pages serves all paths but /summarize.
func startRollingSite(t *testing.T, pages http.Handler) *rollingSite {
	t.Helper()
	s := &rollingSite{HTTPSSite: harness.NewHTTPSSite(t, 3, harness.NinetyDays, harness.SiteName, "--http2"), bodies: map[string]int{}}
	s.Cmd.Env = append(s.Cmd.Env, "SLUICE_HTTP__DRAIN_DELAY=2s") // the default, in which the balancer notices the stop
	application := http.NewServeMux()
	application.HandleFunc("/summarize", s.summarize)
	application.Handle("/", pages)
	upstream := harness.Serve(t, application).URL
	s.StartAll()
	s.WaitCertificate(nil)
	s.Voters(1, 3)
	s.ApplySettings(t, paidSettings(t, upstream)+pageRoute)
	s.key = s.CreateKey(t, "customer", "--owner", "cus_1")
	// The balancer takes turns, so this needs each node that it uses to know the key and the routes.
	harness.Eventually(t, harness.GiveUpAfter, "all nodes admit the key", func() error {
		for range 3 {
			if _, err := sendHTTP2(s.HTTPSSite, t.Context(), newHTTP2Client(s.HTTPSSite), "GET", "/page/", s.key, ""); err != nil {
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
	s.T.Helper()
	waitForRequests := func() {
		enough := s.received() + 50
		longtest.WaitUntil(s.T, harness.GiveUpAfter, "further requests arrive", func() bool { return s.received() >= enough })
	}
	waitForRequests()
	for node := 1; node <= 3; node++ {
		s.End(syscall.SIGTERM, node)
		s.StartNode(s.T, node)
		s.WaitReady(node)
		s.Voters(node, 3)
		waitForRequests()
	}
}

// wantEachOnce compares the application's requests and the bill with the number of POSTs that the clients have sent.
func (s *rollingSite) wantEachOnce(sent int) {
	s.T.Helper()
	s.T.Logf("the clients have sent %d requests", sent)
	if got := s.received(); got != sent {
		s.T.Errorf("the application got %d different requests, want %d", got, sent)
	}
	s.mu.Lock()
	for body, count := range s.bodies {
		if count != 1 {
			s.T.Errorf("the application got %q %d times, want once", body, count)
		}
	}
	s.mu.Unlock()
	wantBill(s.T, s.HTTPSSite.Control.Cluster, "cus_1", uint64(sent), uint64(sent)*smallSummaryUnits)
}

// TestHTTP2_RollingRestart_Long has three of Go's clients, each with four requests in flight on its connection.
// It runs alone, because the balancer marks a node down if a check takes half a second.
func TestHTTP2_RollingRestart_Long(t *testing.T) {
	longtest.Skip(t)
	s := startRollingSite(t, http.HandlerFunc(harness.StreamIfAsked))
	sending, stop := context.WithCancel(t.Context())
	var senders sync.WaitGroup
	defer senders.Wait()
	defer stop()
	var counts [3][4]int
	for i := range counts {
		client := newHTTP2Client(s.HTTPSSite)
		for j := range counts[i] {
			senders.Go(func() {
				for count := &counts[i][j]; sending.Err() == nil; *count++ {
					body := fmt.Sprintf("client %d, sender %d, request %d", i, j, *count)
					if _, err := sendHTTP2(s.HTTPSSite, t.Context(), client, "POST", "/summarize", s.key, body); err != nil {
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
