package gateway_test

import (
	"crypto/tls"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
)

func TestHTTP2_RefusesProhibitedCiphers(t *testing.T) {
	t.Parallel()
	s := apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) {}, func(c *authapi.Config, _ *route.Route) {
		apitest.HTTPS(c)
		c.TLS.MinVersion = tls.VersionTLS12
	})
	send := func(suite uint16, protocol, text string) *tls.Conn {
		config := apitest.ClientTLS()
		config.MinVersion, config.MaxVersion = tls.VersionTLS12, tls.VersionTLS12
		config.CipherSuites, config.NextProtos = []uint16{suite}, []string{protocol}
		c, err := (&tls.Dialer{Config: config}).DialContext(t.Context(), "tcp", s.Addr)
		if err == nil {
			t.Cleanup(func() { _ = c.Close() })
			err = c.SetDeadline(time.Now().Add(apitest.Timeout))
		}
		if err == nil {
			_, err = io.WriteString(c, text)
		}
		if err != nil {
			t.Fatal(err)
		}
		return c.(*tls.Conn)
	}
	for _, suite := range tls.CipherSuites() {
		if !strings.Contains(suite.Name, "_ECDSA_") { // the others need another certificate
			continue
		}
		c := send(suite.ID, "h2", http2.ClientPreface)
		frames := http2.NewFramer(c, c)
		err := errors.Join(frames.WriteSettings(), frames.WritePing(false, [8]byte{}))
		var served, refused bool
		for err == nil && !served && !refused {
			var frame http2.Frame
			frame, err = frames.ReadFrame()
			_, served = frame.(*http2.PingFrame)
			goAway, ok := frame.(*http2.GoAwayFrame)
			refused = ok && goAway.ErrCode == http2.ErrCodeInadequateSecurity
		}
		if err != nil || refused != strings.Contains(suite.Name, "_CBC_") {
			t.Errorf("%s: refused: %t, error: %v", suite.Name, refused, err)
		}
		old, err := io.ReadAll(send(suite.ID, "http/1.1", "GET / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"))
		if !strings.HasPrefix(string(old), "HTTP/1.1 ") {
			t.Errorf("%s: HTTP/1.1 got %q, %v", suite.Name, old, err)
		}
	}
}
