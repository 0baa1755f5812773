package edge_test

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
	"sluice/limiter/base/longtest"
)

func TestUnusedConnection_ClosesSilently(t *testing.T) {
	certified := httptest.NewTLSServer(nil)
	t.Cleanup(certified.Close)
	for name, connect := range map[string]func(*testing.T, func(func(*authapi.Config)) *apitest.API) (*apitest.API, io.Reader){
		"plain": func(_ *testing.T, serve func(func(*authapi.Config)) *apitest.API) (*apitest.API, io.Reader) {
			e := serve(func(*authapi.Config) {})
			return e, dialWire(e).conn
		},
		"after a PROXY header": func(_ *testing.T, serve func(func(*authapi.Config)) *apitest.API) (*apitest.API, io.Reader) {
			e := serve(func(c *authapi.Config) { apitest.TrustLoopback(c); c.ProxyProtocol = true })
			conn := dialWire(e).conn
			io.WriteString(conn, "PROXY TCP4 192.0.2.1 192.0.2.2 1000 80\r\n")
			return e, conn
		},
		"after a TLS handshake": func(_ *testing.T, serve func(func(*authapi.Config)) *apitest.API) (*apitest.API, io.Reader) {
			e := serve(func(c *authapi.Config) { c.TLS = &tls.Config{Certificates: certified.TLS.Certificates} })
			trust := certified.Client().Transport.(*http.Transport).TLSClientConfig
			return e, tls.Client(dialWire(e).conn, &tls.Config{RootCAs: trust.RootCAs, ServerName: "127.0.0.1"})
		},
		"Gubernator's listener": func(t *testing.T, serve func(func(*authapi.Config)) *apitest.API) (*apitest.API, io.Reader) {
			ln := apitest.Listen(t)
			e := serve(func(*authapi.Config) {})
			go e.Server.ServeGubernator(ln) // Shutdown closes ln
			e.Addr = ln.Addr().String()
			return e, dialWire(e).conn
		},
	} {
		t.Run(name, apitest.Bubbled(func(t *testing.T) {
			e, conn := connect(t, func(change func(*authapi.Config)) *apitest.API {
				return apitest.StartRealTime(t, func(c *authapi.Config) { c.ReadTimeout = time.Second; change(c) })
			})
			began := time.Now()
			if got, err := io.ReadAll(conn); err != nil || len(got) > 0 {
				t.Errorf("read %q, %v, want the end of the connection", got, err)
			}
			apitest.WantElapsed(t, began, time.Second)
			for _, d := range e.Server.Edge.Traffic().RequestDurations() {
				if slices.Max(d.Reading.Counts) != 0 {
					t.Errorf("a request was counted in the group %s", d.Group)
				}
			}
		}))
	}
}

// upload sends a request with a body of mebibytes and reads nothing. It returns how many mebibytes the connection took.
func (w *wire) upload(head string, mebibytes int, chunked bool) (sent int, err error) {
	w.conn.SetDeadline(time.Now().Add(time.Minute))
	framing, piece := fmt.Sprintf("Content-Length: %d", mebibytes<<20), make([]byte, 1<<20)
	if chunked {
		framing, piece = "Transfer-Encoding: chunked", fmt.Appendf(nil, "100000\r\n%s\r\n", piece)
	}
	_, err = fmt.Fprintf(w.conn, "%s\r\nHost: a\r\n%s\r\n\r\n", head, framing)
	for ; err == nil && sent < mebibytes; sent++ {
		_, err = w.conn.Write(piece)
	}
	if err == nil && chunked {
		_, err = io.WriteString(w.conn, "0\r\n\r\n")
	}
	return sent, err
}

func TestRefusedUpload_GetsItsResponse(t *testing.T) {
	t.Parallel()
	refuseUploads(t, 2*time.Second) // the server waits so long for more of a refused body, and a stall is longer
}

func TestRefusedUpload_GetsItsResponse_Long(t *testing.T) {
	longtest.Skip(t)
	refuseUploads(t, apitest.ServerTimeout)
}

// refuseUploads sends large bodies before it reads. An upload may break only if it has taken longer than mayBreakAfter.
func refuseUploads(t *testing.T, mayBreakAfter time.Duration) {
	e := apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) { t.Error("the upstream was called") }, func(c *authapi.Config, r *route.Route) {
		r.MaxBodyBytes = 100 << 20
		c.Limit.APIKey = apitest.Rule(0)
	})
	for _, c := range []struct {
		head      string
		mebibytes int
		chunked   bool
		want      int
	}{
		{"POST /api/v1/events HTTP/1.1\r\nX-API-Key: " + e.PutKey(nil, "*"), 30, false, 429},
		{"POST /api/v1/events HTTP/1.1", 100, false, 401},
		{"POST /api/v1/events HTTP/1.1", 30, true, 401},
		{"POST /api/v1/auth/login HTTP/1.1", 30, false, 413},
	} {
		w, began := dialWire(e), time.Now()
		if sent, err := w.upload(c.head, c.mebibytes, c.chunked); err != nil {
			if time.Since(began) <= mayBreakAfter {
				t.Errorf("want %d: after %d of %d MiB: %v", c.want, sent, c.mebibytes, err)
			}
			continue
		}
		if resp, err := http.ReadResponse(bufio.NewReader(w.conn), nil); err != nil || resp.StatusCode != c.want {
			t.Errorf("got %v, %v, want %d", resp, err, c.want)
		}
	}
}

func TestRefusedUpload_IsBounded(t *testing.T) {
	t.Parallel()
	const buffers = 48 // mebibytes that the system may hold
	e := apitest.StartRealTime(t, nil)
	for chunked, most := range map[bool]int{true: 65 + buffers, false: 2 + buffers} {
		if sent, err := dialWire(e).upload("POST /nowhere HTTP/1.1", 1000, chunked); err == nil || sent > most {
			t.Errorf("chunked %t: the node took %d MiB (%v), want at most %d", chunked, sent, err, most)
		}
	}

	// A client that trickles counts for its address until it is dropped.
	e = apitest.StartRealTime(t, func(c *authapi.Config) { c.MaxConnsPerIP = 1 })
	w := dialWire(e)
	e.Want(w.send("POST /nowhere HTTP/1.1\r\nHost: a\r\nContent-Length: 10000000\r\n\r\n"+string(make([]byte, 128<<10))), 404, "")
	w.closes()
	if conn, err := e.Open(); err == nil {
		conn.Close()
		t.Error("the address got a second connection")
	}
	apitest.Eventually(t, "the node drops the client", func() bool {
		_, err := io.WriteString(w.conn, "a")
		return err != nil
	})
}
