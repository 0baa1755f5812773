package edge_test

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"

	"sluice/authapi/apitest"
)

// The beginning of a body can be valid too, and can mean something else. So it must never count as the body.
func TestBody_ThatEndsEarlyIsRefused(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, nil)
	const valid = `{"key":"a","limit":9,"window_seconds":60}`
	key := e.PutKey(nil, "limits:check")
	for missing, want := range map[int]int{0: 200, 1: 400, 5000: 400, 50_000: 400} {
		conn, err := e.Open()
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(apitest.Timeout))
		fmt.Fprintf(conn, "POST /api/v1/limits/check HTTP/1.1\r\nHost: a\r\nX-API-Key: %s\r\nContent-Length: %d\r\n\r\n%s",
			key, len(valid)+missing, valid)
		conn.(*net.TCPConn).CloseWrite()
		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil || response.StatusCode != want {
			t.Errorf("%d bytes are missing: got %v and %v, want %d", missing, response, err, want)
		}
	}
}
