package netfault

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/checker"
)

const (
	slots = 3
	// frozenAfter is the silence after which a client hangs up, because a paused node cannot end its streams in time. The leader
	// frees a node's slots three seconds after the node has last renewed its lease.
	frozenAfter = 1500 * time.Millisecond
)

func (l *load) slotTables() string {
	return fmt.Sprintf(`[[routes]]
name = "stream"
path = "/stream"
upstream = %q
rules = [{ methods = ["GET"], plans = ["none"] }]
[[limits.policies]]
name = "parallel"
algorithm = "slots"
by = ["key"]
routes = ["stream"]
limit = %d
`, l.upstream, slots)
}

// sourceHeader is where the upstream says which address the request came from.
const sourceHeader = "X-Source"

// startUpstream returns the URL of a server that streams the time at /stream, and answers other paths at once.
func startUpstream(t *testing.T) string {
	listener, err := net.Listen("tcp", hubAddress+":0")
	if err != nil {
		t.Fatal(err)
	}
	server := http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		source, _, _ := net.SplitHostPort(r.RemoteAddr)
		w.Header().Set(sourceHeader, source)
		if r.URL.Path != "/stream" {
			return
		}
		w.Header().Set("Content-Type", "text/event-stream")
		for tick := time.Tick(200 * time.Millisecond); r.Context().Err() == nil; <-tick {
			fmt.Fprintf(w, "data: %d;\n\n", time.Now().UnixNano())
			w.(http.Flusher).Flush()
		}
	})}
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })
	return "http://" + listener.Addr().String()
}

func (l *load) openStream(ctx context.Context, to target) (io.ReadCloser, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, nodeURL(to.machine)+"/stream", nil)
	if err != nil {
		return nil, err
	}
	r.Header.Set("X-API-Key", l.payer.secret)
	r.Header.Set("X-Forwarded-For", newAddress())
	res, err := client.Transport.RoundTrip(r) // a stream may outlast the client's timeout
	if err != nil {
		return nil, err
	}
	if res.StatusCode != http.StatusOK {
		res.Body.Close()
		return nil, fmt.Errorf("a stream at %s: status %d", to.name, res.StatusCode)
	}
	return res.Body, nil
}

// stream is a client of the slots. Some of its streams would outlast the lease of a node that is cut off.
func (l *load) stream(rng *rand.Rand) {
	for l.pause(time.Duration(rng.IntN(1000)) * time.Millisecond) {
		l.followStream(l.target(rng.Int()), []time.Duration{time.Second / 2, time.Second, 2 * time.Second, 20 * time.Second}[rng.IntN(4)])
	}
}

// followStream records the upstream's times that a node passes on. The node must have had a slot at each of them.
func (l *load) followStream(to target, lasts time.Duration) {
	ctx, cancel := context.WithTimeout(l.ctx, lasts)
	defer cancel()
	heard, seen := time.Now(), checker.Stream{Node: to.name}
	body, err := l.openStream(ctx, to)
	if err != nil {
		return
	}
	defer body.Close()
	for lines := bufio.NewScanner(body); lines.Scan() && time.Since(heard) < frozenAfter; heard = time.Now() {
		var nanos int64
		if _, err := fmt.Sscanf(lines.Text(), "data: %d;", &nanos); err != nil {
			continue
		}
		if seen.Last = time.Unix(0, nanos); seen.First.IsZero() {
			seen.First = seen.Last
		}
	}
	if !seen.First.IsZero() {
		l.record(func(h *checker.History) { h.Streams = append(h.Streams, seen) })
	}
}

// useAllSlots fails unless one node can have all slots at once. The load must have stopped.
func (l *load) useAllSlots() error {
	ctx, cancel := context.WithTimeout(context.Background(), client.Timeout)
	defer cancel()
	for range slots {
		body, err := l.openStream(ctx, l.target(0))
		if err != nil {
			return err
		}
		defer body.Close()
	}
	return nil
}
