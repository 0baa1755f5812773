package conn

import (
	"crypto/tls"
	"net"
	"slices"
)

// http2Preface is how a client of HTTP/2 begins a connection (RFC 9113, section 3.4).
var http2Preface = []byte("PRI * HTTP/2.0\r\n")

// WatchTLS returns a copy of config that logs the first client that offers HTTP/2 and no HTTP/1.1.
func (ac *Acceptor) WatchTLS(config *tls.Config) *tls.Config {
	watched := config.Clone()
	watched.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if slices.Contains(hello.SupportedProtos, "h2") && !slices.Contains(hello.SupportedProtos, "http/1.1") {
			ac.noteHTTP2(hello.Conn.RemoteAddr())
		}
		if config.GetConfigForClient != nil {
			return config.GetConfigForClient(hello)
		}
		return config, nil // not the copy, which would miss new session ticket keys
	}
	return watched
}

// noteHTTP2 logs the first client that speaks only HTTP/2. Such a client cannot read a response that explains the failure.
func (ac *Acceptor) noteHTTP2(from net.Addr) {
	ac.http2.Do(func() {
		ac.log.Warn("a client speaks HTTP/2, but this listener serves only HTTP/1.1; send gRPC and HTTP/2 through nginx or Caddy: docs/protect/proxies.md",
			"address", peerAddr(from).String())
	})
}
