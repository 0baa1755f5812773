package balances

import (
	"fmt"
	"net"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"sluice/bench/apiclient"
)

const (
	eventPause = 40 * time.Millisecond
	// timeEvent has the nanoseconds since the upstream's start.
	timeEvent = `data: {"at":%d}`
)

// upstream answers like a language model: with server-sent events, of which the last states the cost.
type upstream struct {
	begun   time.Time
	stated  atomic.Int64 // the sum of the costs
	server  http.Server
	serving sync.WaitGroup
}

func (u *upstream) listen(address string) error {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return fmt.Errorf("serve the upstream: %w", err)
	}
	u.server.Handler, u.server.ReadHeaderTimeout = u, time.Minute
	u.serving.Go(func() { _ = u.server.Serve(listener) }) // after a failure, the clients report 502s
	return nil
}

func (u *upstream) close() {
	u.server.Close()
	u.serving.Wait()
}

// streamURL asks for so many events with the time, and then for one with the cost.
func streamURL(target, path string, events int, cost int64) string {
	return fmt.Sprintf("%s%s?events=%d&tokens=%d", target, path, events, cost)
}

func (u *upstream) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var events int
	var cost int64
	if _, err := fmt.Sscanf(r.URL.RawQuery, "events=%d&tokens=%d", &events, &cost); err != nil {
		http.Error(w, "unexpected query "+strconv.Quote(r.URL.RawQuery), http.StatusBadRequest)
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	for i := range events {
		if i > 0 && (http.NewResponseController(w).Flush() != nil || apiclient.Pause(r.Context(), eventPause) != nil) {
			return
		}
		fmt.Fprintf(w, timeEvent+"\n\n", time.Since(u.begun))
	}
	u.stated.Add(cost)
	fmt.Fprintf(w, `data: {"usage":{"total_tokens":%d}}`+"\n\n", cost)
}
