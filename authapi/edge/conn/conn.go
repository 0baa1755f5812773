// Package conn admits connections and finds out who is at the other end.
//
// Start with [New], [Acceptor.Listen] and [Acceptor.Client].
//
// The number of connections is limited, in total and for each address. Only trusted proxies may name a client, by
// X-Forwarded-For, Forwarded or the PROXY protocol. Their lists are read from the right, because a client can write
// anything to the left.
//
// With HTTP/2, a connection is [Shared], and each request has a [Stream] in its place. Streams have the same limits as connections.
//
// A connection that is closed with unread bytes sends a TCP reset, which can destroy the response before the client has read
// it. [Linger] prevents that.
//
// Only one of X-Forwarded-For and Forwarded is ever read: a proxy that writes one passes the other on as the client sent it.
// With the PROXY protocol, trusted proxies must send the header and other peers cannot. If it were optional, clients could
// choose their address. The header is read in the connection's goroutine, so a slow peer delays no other.
//
// Forwarding headers from untrusted peers usually mean that a proxy is missing from the settings, so they are counted and
// logged (strangers.go). They never affect readiness, because any client can send them. The status needs more evidence (balancer.go).
package conn

import (
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/apiconfig"
	"sluice/authapi/traffic/warning"
)

// Config is what New needs. A field is required unless its comment says otherwise.
type Config struct {
	Clock    func() time.Time
	Logger   *slog.Logger
	Warnings *warning.Recorder // may be nil

	HTTP apiconfig.HTTP

	// Refused is told the client of each connection or stream that is closed because its address has too many. It may be nil.
	Refused func(netip.Addr)
}

// Acceptor admits connections and finds out which client is behind each request. It is safe for concurrent use.
type Acceptor struct {
	cfg Config

	admission *admission
	nat64     []netip.Prefix // see Untranslated
	malformed malformed
	strangers [len(strangerSources)]atomic.Uint64
	outer     [outerSlots]outerSlot
	balancers balancers
	http2     sync.Once // see noteHTTP2
	grpc      sync.Once // see NoteGRPC
}

// New returns the Acceptor for cfg. It starts no goroutines.
func New(cfg Config) *Acceptor {
	ac := &Acceptor{
		cfg:   cfg,
		nat64: nat64Prefixes(cfg.HTTP.NAT64),
	}
	ac.admission = newAdmission(ac)
	return ac
}

// Listen returns ln with the bounds on connections applied. After Stop the result is closed already.
func (ac *Acceptor) Listen(ln net.Listener) net.Listener { return ac.admission.listen(ln) }

// Stop closes all listeners. Open connections stay open.
func (ac *Acceptor) Stop() error { return ac.admission.stop() }
