package edge_test

import (
	"log/slog"
	"strings"
	"testing"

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
