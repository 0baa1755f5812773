package authapi_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
)

func TestServer_NewNamesWhatIsMissing(t *testing.T) {
	t.Parallel()
	_, err := authapi.New(authapi.Config{})
	if err == nil {
		t.Fatal("New took nothing")
	}
	for _, name := range []string{"State", "Cluster", "Limits", "Sealer", "Nodes", "Usage.Meter"} {
		if !strings.Contains(err.Error(), name) {
			t.Errorf("error %q does not name %s", err, name)
		}
	}
}

func TestServer_ShutdownFinishesWhatIsInFlight(t *testing.T) {
	t.Parallel()
	cfg, cluster, _, _ := apitest.NewConfig(nil)
	srv, err := authapi.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	inHandler, goOn := make(chan struct{}), make(chan struct{})
	cluster.OnCatchUp = func() { close(inHandler); <-goOn }
	served := make(chan error, 1)
	go func() { served <- srv.Serve(ln) }()
	answered := make(chan int, 1)
	go func() {
		secret, _ := apitest.NewKey()
		req, _ := http.NewRequest("GET", "http://"+ln.Addr().String()+"/api/v1/auth/verify", nil)
		req.Header.Set("X-API-Key", secret)
		transport := &http.Transport{DisableKeepAlives: true}
		resp, err := transport.RoundTrip(req)
		if err != nil {
			answered <- 0
			return
		}
		resp.Body.Close()
		answered <- resp.StatusCode
	}()
	<-inHandler
	down := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), apitest.Timeout)
		defer cancel()
		down <- srv.Shutdown(ctx)
	}()
	close(goOn)
	if status := <-answered; status != 401 {
		t.Errorf("the request in flight got %d, want 401", status)
	}
	if err := <-down; err != nil {
		t.Errorf("Shutdown: %v", err)
	}
	if err := <-served; err != nil {
		t.Errorf("Serve: %v", err)
	}
	if err := srv.Shutdown(context.Background()); err != nil {
		t.Errorf("second Shutdown: %v", err)
	}
}

// A node sends its last counts after Shutdown, so a later request would never be billed.
func TestServer_ServesNothingAfterShutdownHasGivenUp(t *testing.T) {
	t.Parallel()
	const head = "GET /api/v1/auth/verify HTTP/1.1\r\nHost: api\r\n"
	secret, _ := apitest.NewKey()
	first := head + "X-API-Key: " + secret + "\r\n\r\n"
	for name, tt := range map[string]struct {
		requests string
		want     []int
	}{"one request": {first, []int{401}}, "pipelined": {first + head + "\r\n", []int{401, 503}}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			cfg, cluster, _, _ := apitest.NewConfig(nil)
			srv, err := authapi.New(cfg)
			must(err)
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			must(err)
			over, giveUp := context.WithCancel(t.Context())
			giveUp()
			down, served := make(chan error, 1), make(chan error, 1)
			cluster.OnCatchUp = func() { down <- srv.Shutdown(over) } // during the first request
			go func() { served <- srv.Serve(ln) }()
			dial := func() net.Conn {
				conn, err := net.Dial("tcp", ln.Addr().String())
				must(err)
				t.Cleanup(func() { _ = conn.Close() })
				must(conn.SetDeadline(time.Now().Add(apitest.Timeout)))
				return conn
			}
			unused, busy := dial(), dial()
			_, err = io.WriteString(busy, tt.requests)
			must(err)
			if got := statusesUntilClosed(t, busy); !slices.Equal(got, tt.want) {
				t.Errorf("the answers are %v, want %v", got, tt.want)
			}
			if got := statusesUntilClosed(t, unused); len(got) > 0 {
				t.Errorf("a connection without a request got %v", got)
			}
			if len(down) == 0 || !errors.Is(<-down, context.Canceled) {
				t.Fatal("Shutdown has not given up")
			}
			must(<-served)
		})
	}
}

func statusesUntilClosed(t *testing.T, conn net.Conn) (statuses []int) {
	t.Helper()
	for answers := bufio.NewReader(conn); ; {
		if _, err := answers.Peek(1); errors.Is(err, io.EOF) {
			return statuses
		}
		resp, err := http.ReadResponse(answers, nil)
		if err == nil {
			_, err = io.Copy(io.Discard, resp.Body)
			err = errors.Join(err, resp.Body.Close())
		}
		if err != nil {
			t.Fatalf("after the answers %v, the connection was not closed: %v", statuses, err)
		}
		statuses = append(statuses, resp.StatusCode)
	}
}

func TestServer_ServeAfterShutdownEnds(t *testing.T) {
	t.Parallel()
	cfg, _, _, _ := apitest.NewConfig(nil)
	srv, err := authapi.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := srv.Shutdown(context.Background()); err != nil {
		t.Fatalf("Shutdown: %v", err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := srv.Serve(ln); err != nil {
		t.Errorf("Serve: %v", err)
	}
}
