package apitest

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/valyala/fasthttp"
)

// bubbleNetwork is the network of the running [InBubble], or nil.
var bubbleNetwork atomic.Pointer[network]

// InBubble runs test under [synctest.Test], with a network in memory. Time passes only while all goroutines wait, so a stall of the
// machine cannot reach a timeout. The test must get its connections from this package: servers, [Listen], [Dial] and [StartUpstream].
//
// Neither t nor its parents may be parallel. All servers of a process share pools of objects with channels, and a channel cannot
// enter or leave a bubble.
func InBubble(t *testing.T, test func(*testing.T)) {
	t.Helper()
	t.Setenv("APITEST_BUBBLE", "1")       // panics in a parallel test
	new(fasthttp.ResponseHeader).Header() // starts the goroutine for the Date header, which never ends
	emptyPools()
	defer emptyPools()
	defer bubbleNetwork.Store(nil)
	begin := time.Now().Truncate(time.Minute).Add(time.Minute)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(begin))                   // a bubble begins in the year 2000
		t.Cleanup(func() { time.Sleep(ServerTimeout) }) // fasthttp's worker pool notices its end only after a sleep
		bubbleNetwork.Store(newNetwork())
		test(t)
	})
}

// Bubbled returns a subtest that runs test with [InBubble].
func Bubbled(test func(*testing.T)) func(*testing.T) {
	return func(t *testing.T) { InBubble(t, test) }
}

// BubbledIf is [Bubbled] for the cases of a table that have a short timeout. The others run in parallel, on sockets.
func BubbledIf(timed bool, test func(*testing.T)) func(*testing.T) {
	if timed {
		return Bubbled(test)
	}
	return func(t *testing.T) {
		t.Parallel()
		test(t)
	}
}

// emptyPools empties every [sync.Pool]. An unused object survives one collection.
func emptyPools() {
	runtime.GC()
	runtime.GC()
}

// WantElapsed checks that exactly this time has passed since began. It is for tests in a bubble.
func WantElapsed(t *testing.T, began time.Time, want time.Duration) {
	t.Helper()
	if got := time.Since(began); got != want {
		t.Errorf("%v have passed, want %v", got, want)
	}
}

// Listen returns a listener on a loopback port, or in memory during [InBubble]. It closes when the test ends.
func Listen(t *testing.T) net.Listener {
	t.Helper()
	ln, err := listen()
	if err != nil {
		t.Fatalf("listen: %v", err)
	}
	t.Cleanup(func() { ln.Close() })
	return ln
}

func listen() (net.Listener, error) {
	if n := bubbleNetwork.Load(); n != nil {
		return n.listen(), nil
	}
	return net.Listen("tcp", "127.0.0.1:0")
}

// Dial connects to a server or to a listener from [Listen].
func Dial(address string) (net.Conn, error) {
	return dial(context.Background(), new(net.Dialer), address)
}

func dial(ctx context.Context, d *net.Dialer, address string) (net.Conn, error) {
	if n := bubbleNetwork.Load(); n != nil {
		return n.dial(address)
	}
	return d.DialContext(ctx, "tcp", address)
}

// StartUpstream runs handler on a listener from [Listen] until the test ends, and returns its URL.
func StartUpstream(t *testing.T, handler http.HandlerFunc) string {
	t.Helper()
	up := &httptest.Server{Listener: Listen(t), Config: &http.Server{Handler: handler, ReadHeaderTimeout: ServerTimeout}}
	up.Start()
	t.Cleanup(up.Close)
	return up.URL
}
