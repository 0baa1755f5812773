package conn

import (
	"crypto/tls"
	"net"
	"slices"
)

// http2Preface is how a client of HTTP/2 begins a connection (RFC 9113, section 3.4).
var http2Preface = []byte("PRI * HTTP/2.0\r\n")

// WatchTLS returns a copy of config that logs the first client that offers only HTTP/2, if config lacks it.
func (ac *Acceptor) WatchTLS(config *tls.Config) *tls.Config {
	if slices.Contains(config.NextProtos, "h2") {
		return config
	}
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
		ac.cfg.Logger.Warn("a client speaks HTTP/2, which needs HTTPS and http.http2 = true; send gRPC through nginx or Caddy: docs/protect/proxies.md",
			"address", peerAddr(from).String())
	})
}

// NoteGRPC logs the first call of native gRPC. It needs trailers, and HTTP/2 to the upstream.
func (ac *Acceptor) NoteGRPC(from net.Addr) {
	ac.grpc.Do(func() {
		ac.cfg.Logger.Warn("a client speaks gRPC, which the gateway cannot pass on; send gRPC through nginx or Caddy: docs/protect/proxies.md",
			"address", peerAddr(from).String())
	})
}
