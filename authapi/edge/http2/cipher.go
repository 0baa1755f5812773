package http2

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"golang.org/x/net/http2"
)

// This file refuses the ciphers that RFC 9113 prohibits. net/http cannot, because it gets the connection without its TLS state.

// permitted are the suites of TLS 1.2 that crypto/tls has, and that appendix A of the RFC does not list.
var permitted = []uint16{
	tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
	tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
	tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
}

func prohibited(s tls.ConnectionState) bool {
	return s.Version < tls.VersionTLS13 && !slices.Contains(permitted, s.CipherSuite)
}

// refuseCipher tells the client why its connection ends.
func refuseCipher(c *tls.Conn) error {
	why := "HTTP/2 prohibits the cipher " + tls.CipherSuiteName(c.ConnectionState().CipherSuite)
	frames := http2.NewFramer(c, nil)
	err := errors.Join(c.SetDeadline(time.Now().Add(refusalTimeout)), frames.WriteSettings(),
		frames.WriteGoAway(0, http2.ErrCodeInadequateSecurity, []byte(why)))
	if err != nil {
		return fmt.Errorf("%s: %w", why, err)
	}
	// Closing a socket with unread bytes resets it, and the client could lose the reason.
	_, _ = io.CopyN(io.Discard, c, 64<<10)
	return errors.New(why)
}
