package gateway_test

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"testing"
	"time"

	"sluice/authapi/apitest"
)

// The upstream sends its next piece only when the client has the previous one. With a Content-Length, less than 4 KiB may lag.
func TestRelay_HoldsNoPieceBack(t *testing.T) {
	t.Parallel()
	body := make([]byte, 400_000)
	rand.NewChaCha8([32]byte{}).Read(body)
	for name, tt := range map[string]struct {
		header, piece, end string
		unit               int
	}{
		"length":      {fmt.Sprintf("Content-Length: %d\r\n\r\n", len(body)), "%[2]s", "", 4096},
		"chunks":      {"Transfer-Encoding: chunked\r\n\r\n", "%x\r\n%s\r\n", "0\r\n\r\n", 1},
		"one chunk":   {fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x\r\n", len(body)), "%[2]s", "\r\n0\r\n\r\n", 1},
		"until close": {"\r\n", "%[2]s", "", 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			conns := make(chan net.Conn, 1)
			e := apitest.StartGateway(t, func(w http.ResponseWriter, _ *http.Request) {
				conn, _, _ := http.NewResponseController(w).Hijack()
				conn.SetDeadline(time.Now().Add(time.Minute))
				fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nConnection: close\r\n%s%s", tt.header, fmt.Sprintf(tt.piece, 9, body[:9]))
				conns <- conn
			}, nil)
			for seed := range uint64(10) {
				res, err := e.Client.Get("http://" + e.Addr + "/api/v1/events")
				if err != nil {
					t.Fatal(err)
				}
				r, up := rand.New(rand.NewPCG(seed, 0)), <-conns
				var got bytes.Buffer
				for sent := 9; sent < len(body); {
					size := min(1+r.IntN(1<<r.IntN(18)), len(body)-sent)
					fmt.Fprintf(up, tt.piece, size, body[sent:sent+size])
					sent += size
					due := sent - sent%tt.unit
					if _, err := io.CopyN(&got, res.Body, int64(due-got.Len())); err != nil {
						t.Fatalf("seed %d: got %d bytes and %v, want %d", seed, got.Len(), err, due)
					}
				}
				io.WriteString(up, tt.end)
				up.Close()
				if _, err := got.ReadFrom(res.Body); err != nil || !bytes.Equal(got.Bytes(), body) {
					t.Errorf("seed %d: got %d bytes and %v, want the upstream's %d", seed, got.Len(), err, len(body))
				}
				res.Body.Close()
			}
		})
	}
}
