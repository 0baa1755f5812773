package edge_test

import (
	"errors"
	"io"
	"net/http"
	"testing"
	"time"

	"sluice/authapi/apitest"
	"sluice/authapi/replica"
	"sluice/limiter/base/longtest"
)

var fullDisk = replica.HealthCheck{Name: "storage", Err: errors.New("full")}

// begin sends a GET, and returns the response before its body.
func (w *wire) begin(path string) *http.Response {
	w.t.Helper()
	io.WriteString(w.conn, "GET "+path+" HTTP/1.1\r\nHost: a\r\n\r\n")
	res, err := http.ReadResponse(w.in, nil)
	if err != nil {
		w.t.Fatalf("GET %s: %v", path, err)
	}
	return res
}

// useUp sends requests until a response announces the connection's end.
func (w *wire) useUp() {
	w.t.Helper()
	for pace := time.Tick(20 * time.Millisecond); ; <-pace { // the connection has a deadline
		res := w.begin("/livez")
		io.Copy(io.Discard, res.Body)
		if res.Close {
			w.closes()
			return
		}
	}
}

func TestFailingNode_LetsClientsGo(t *testing.T) {
	t.Parallel()
	finish := make(chan struct{})
	e := apitest.StartGateway(t, func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, "first ")
		w.(http.Flusher).Flush()
		select {
		case <-finish:
			io.WriteString(w, "last")
		case <-r.Context().Done():
		}
	}, nil)
	streaming, idle, busy := dialWire(e), dialWire(e), dialWire(e)
	stream := streaming.begin("/api/v1/events")
	io.Copy(io.Discard, idle.begin("/livez").Body)
	e.Cluster.SetHealth(fullDisk)
	busy.useUp()
	idle.closes()
	close(finish)
	if got, err := io.ReadAll(stream.Body); err != nil || string(got) != "first last" {
		t.Errorf("the stream has %q and %v, want all of it", got, err)
	}
	streaming.useUp()
	if !dialWire(e).begin("/readyz").Close {
		t.Error("a 503 keeps a new connection, want it closed")
	}
}

func TestFailingNode_KeepsWebSockets(t *testing.T) {
	t.Parallel()
	e, _ := apitest.StartSocketGateway(t, nil)
	e.Client.Timeout = 0
	key, busy := e.PutKey(nil, "events:read"), dialWire(e)
	io.Copy(io.Discard, busy.begin("/livez").Body)
	e.Cluster.SetHealth(fullDisk)
	busy.useUp()
	socket, _, err := e.Socket(key)
	if err != nil {
		t.Fatal(err)
	}
	defer socket.CloseNow()
	dialWire(e).closes()
	if err := apitest.Echo(t, socket, "hello"); err != nil {
		t.Errorf("got %v, want an echo", err)
	}
}

func TestStaleNode_KeepsYoungConnections_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	stale, electing := apitest.StartRealTime(t, nil), apitest.StartRealTime(t, nil)
	stale.Cluster.Stale.Store(true)
	electing.Cluster.SetHealth(replica.HealthCheck{Name: "leader", Err: errors.New("no leader known"), Electing: true})
	kept := dialWire(electing)
	io.Copy(io.Discard, kept.begin("/livez").Body)
	began := time.Now()
	dialWire(stale).useUp()
	if got := time.Since(began); got < 5*time.Second {
		t.Errorf("the connection has ended after %v, want at least 5s", got)
	}
	if kept.begin("/livez").Close {
		t.Error("an election ends a connection, want it kept")
	}
}
