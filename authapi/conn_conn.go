package authapi

import (
	"log/slog"
	"net"
	"net/netip"
	"time"
)

// connConfig is what newGate needs. A field is required unless its comment says otherwise.
type connConfig struct {
	Clock  func() time.Time
	Logger *slog.Logger

	TrustedProxies          []netip.Prefix // may describe their clients; empty: none
	Forwarded               bool           // read Forwarded (RFC 7239) instead of X-Forwarded-For
	NAT64                   []netip.Prefix // of translators, in addition to 64:ff9b::/96; may be empty
	ProxyProtocol           bool           // connections of trusted proxies begin with a PROXY header
	MaxConns, MaxConnsPerIP int
}

// gate admits connections and finds out which client is behind each request. It is safe for concurrent use.
type gate struct {
	cfg   connConfig
	clock func() time.Time
	log   *slog.Logger

	admission *admission
	nat64     []netip.Prefix // see untranslated
	malformed malformed
	strangers strangers
}

// newGate returns the Gate for cfg. It starts no goroutines.
func newGate(cfg connConfig) *gate {
	g := &gate{
		cfg: cfg, clock: cfg.Clock, log: cfg.Logger,
		nat64: nat64Prefixes(cfg.NAT64),
	}
	g.admission = newAdmission(g)
	return g
}

// Listen returns ln with the bounds on connections applied. After Stop the result is closed already.
func (s *gate) Listen(ln net.Listener) net.Listener { return s.admission.listen(ln) }

// Stop closes all listeners. Open connections stay open.
func (s *gate) Stop() error { return s.admission.stop() }
