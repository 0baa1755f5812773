package edge_test

import (
	"bufio"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
)

func TestLog_QuotesNoMalformedRequest(t *testing.T) {
	t.Parallel()
	log := new(logLines)
	e := apitest.Start(t, func(c *authapi.Config) {
		c.Logger = slog.New(slog.NewJSONHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	})
	const secret = "s3cr3t"
	requests := []string{
		"GET / HTTP/1.1\r\nHost: a\r\nAuthorization Bearer " + secret + "\r\n\r\n",
		"GET / HTTP/1.1\r\nHost: a\r\nX-API-Key: " + secret + "\x01\r\n\r\n",
		"GET /?key=" + secret + "\r\nHost: a\r\n\r\n",
	}
	for _, request := range requests {
		if _, err := e.Raw(request); err != nil {
			t.Fatal(err)
		}
	}
	text := func() string { return strings.Join(log.all(), "\n") }
	apitest.Eventually(t, "a log line for each request", func() bool { return strings.Count(text(), `"http server"`) == len(requests) })
	if strings.Contains(text(), secret) {
		t.Errorf("the log has the credential %s, want it left out:\n%s", secret, text())
	}
}

func TestKeepAlive_RespondsAfterAPauseAboveTheWriteTimeout(t *testing.T) {
	apitest.InBubble(t, func(t *testing.T) {
		const timeout = 300 * time.Millisecond
		e := apitest.Start(t, func(c *authapi.Config) { c.WriteTimeout = timeout })
		var all sync.WaitGroup
		defer all.Wait()
		for request, want := range map[string]int{
			"POST /api/v1/auth/login HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\nExpect: 100-continue\r\n\r\n": 100,
			"nonsense\r\n\r\n": 400,
		} {
			all.Go(func() {
				conn, err := apitest.Dial(e.Addr)
				if err != nil {
					t.Error(err)
					return
				}
				defer conn.Close()
				conn.SetDeadline(time.Now().Add(time.Minute))
				in := bufio.NewReader(conn)
				ask := func(request string, want int) {
					io.WriteString(conn, request)
					response, err := http.ReadResponse(in, nil)
					if err != nil {
						t.Errorf("%q: %v, want the status %d", request, err, want)
						return
					}
					if response.StatusCode != want {
						t.Errorf("%q: the status is %d, want %d", request, response.StatusCode, want)
					}
					io.Copy(io.Discard, response.Body)
				}
				ask("GET /livez HTTP/1.1\r\nHost: a\r\n\r\n", 200)
				time.Sleep(timeout) // until the deadline of that response has passed
				ask(request, want)
			})
		}
	})
}
