package conn

import (
	"bufio"
	"crypto/tls"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"github.com/valyala/fasthttp"
)

// breakingConn fails the write with the number breakAt, counted from when that is set, and all later ones.
type breakingConn struct {
	net.Conn
	breakAt int
	broken  bool
}

func (c *breakingConn) Write(p []byte) (int, error) {
	c.breakAt--
	c.broken = c.broken || c.breakAt == 0
	if c.broken {
		c.Conn.Close()
	}
	return c.Conn.Write(p)
}

type toldResults []bool

func (r *toldResults) Written(w Write) { *r = append(*r, w.OK) }

// A response takes several writes if it is larger than the server's buffer, or than a record of TLS.
func TestAfterWrite_AwaitsTheWholeResponse(t *testing.T) {
	certified := httptest.NewTLSServer(nil)
	certified.Close()
	trusted := certified.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
	var whole, cut int
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		size, breakAt := random.IntN(1<<random.IntN(17)), 1+random.IntN(6)
		secure, closes := random.IntN(2) == 0, random.IntN(2) == 0
		synctest.Test(t, func(t *testing.T) {
			server, client := net.Pipe()
			defer client.Close()
			socket := &breakingConn{Conn: server}
			ad := &admission{slots: make(chan struct{}, 1)}
			ad.slots <- struct{}{}
			var accepted net.Conn = &conn{Conn: socket, ad: ad, greeted: true}
			if secure {
				accepted = tls.Server(accepted, &tls.Config{Certificates: certified.TLS.Certificates})
				client = tls.Client(client, &tls.Config{RootCAs: trusted, ServerName: "127.0.0.1"})
			}
			var told toldResults
			s := fasthttp.Server{
				ConnState: new(Tracker).NoteState, NoDefaultDate: true, DisableKeepalive: closes, Logger: log.New(io.Discard, "", 0),
				Handler: func(ctx *fasthttp.RequestCtx) {
					ctx.SetBody(make([]byte, size))
					socket.breakAt = breakAt
					AfterWrite(ctx.Conn(), &told)
				},
			}
			go s.ServeConn(accepted)

			if _, err := io.WriteString(client, "GET / HTTP/1.1\r\nHost: sluice\r\n\r\n"); err != nil {
				t.Fatal(err)
			}
			response, err := http.ReadResponse(bufio.NewReader(client), nil)
			if err == nil {
				_, err = io.Copy(io.Discard, response.Body)
				response.Body.Close()
			}
			go io.Copy(io.Discard, client)
			synctest.Wait()

			arrived := err == nil
			if arrived {
				whole++
			} else if breakAt > 1 {
				cut++
			}
			// If only the close_notify of TLS fails, the server cannot tell that the response has arrived.
			unclear := arrived && socket.broken
			if len(told) != 1 || told[0] != arrived && !unclear {
				t.Errorf("seed %d: %d bytes, write %d fails, TLS %v, closes %v: the watcher was told %v, want %v", seed, size, breakAt, secure, closes, told, arrived)
			}
		})
	}
	if whole < 10 || cut < 10 {
		t.Errorf("%d responses were whole and %d cut after their first write, want at least 10 of each", whole, cut)
	}
}
