package gateway

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/http/httpguts"

	"sluice/authapi/edge/conn"
	"sluice/authapi/policy/route"
)

// connPool opens connections to one upstream and keeps the idle ones. It is safe for concurrent use.
type connPool struct {
	address string      // host and port to dial
	host    string      // for the Host header
	tls     *tls.Config // nil for http
	connect time.Duration
	maxIdle int
	dialer  Dial

	mu      sync.Mutex      // guards what follows; lock order: upstreamConn.mu -> mu
	idle    []*upstreamConn // the most recently used is last
	closing bool            // closeIdle was called, and no request has come since
}

// newConnPool returns the pool for u. connect bounds the dial, and then the TLS handshake. A nil ca means the system's
// authorities.
func newConnPool(u route.Upstream, connect time.Duration, maxIdle int, ca *x509.CertPool, dial Dial) *connPool {
	host, err := httpguts.PunycodeHostPort(u.Host)
	if err != nil {
		host = u.Host // the dial reports the bad name
	}
	p := &connPool{host: host, connect: connect, maxIdle: maxIdle, dialer: dial}
	if zone, end := strings.IndexByte(host, '%'), strings.LastIndexByte(host, ']'); 0 <= zone && zone < end {
		p.host = host[:zone] + host[end:] // an IPv6 zone means nothing to the upstream
	}
	parts := url.URL{Host: host}
	port := "80"
	if u.Scheme == "https" {
		port = "443"
		p.tls = &tls.Config{
			MinVersion: tls.VersionTLS12, RootCAs: ca, ServerName: parts.Hostname(),
			ClientSessionCache: tls.NewLRUClientSessionCache(1), // it has one entry for each server name
		}
	}
	p.address = net.JoinHostPort(parts.Hostname(), cmp.Or(parts.Port(), port))
	return p
}

// lateTimeout is the delay from which a timeout shows that this process has stood still.
const lateTimeout = 500 * time.Millisecond

// dial opens a new connection. If this process has stood still meanwhile, the upstream has not failed, and gets another attempt.
func (p *connPool) dial(ctx context.Context) (*upstreamConn, error) {
	began := time.Now()
	c, err := p.dialOnce(ctx, &began)
	if err != nil && ctx.Err() == nil && time.Since(began) > p.connect+lateTimeout {
		return p.dialOnce(ctx, &began)
	}
	return c, err
}

// Dial connects to an upstream's address with d.
type Dial func(ctx context.Context, d *net.Dialer, address string) (net.Conn, error)

func dialTCP(ctx context.Context, d *net.Dialer, address string) (net.Conn, error) {
	return d.DialContext(ctx, "tcp", address)
}

// dialOnce sets began to the start of its last step, because each step has the whole timeout. It ignores HTTPS_PROXY, which operators
// set for webhooks and issuers. Most upstreams are in a private network that such a proxy cannot reach.
func (p *connPool) dialOnce(ctx context.Context, began *time.Time) (*upstreamConn, error) {
	dialer := net.Dialer{Timeout: p.connect, KeepAlive: conn.KeepAlive}
	tcp, err := p.dialer(ctx, &dialer, p.address)
	if err != nil {
		return nil, err
	}
	if p.tls == nil {
		return newUpstreamConn(p, tcp, tcp), nil
	}
	*began = time.Now()
	ctx, cancel := context.WithTimeout(ctx, p.connect)
	defer cancel()
	secure := tls.Client(tcp, p.tls)
	if err := secure.HandshakeContext(ctx); err != nil {
		tcp.Close()
		return nil, err
	}
	return newUpstreamConn(p, tcp, secure), nil
}

// take removes the most recently used idle connection from the pool and returns it, or nil.
func (p *connPool) take() *upstreamConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closing = false
	last := len(p.idle) - 1
	if last < 0 {
		return nil
	}
	c := p.idle[last]
	p.idle = slices.Delete(p.idle, last, last+1)
	return c
}

// put reports whether the pool has accepted an idle connection.
func (p *connPool) put(c *upstreamConn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closing || len(p.idle) >= p.maxIdle {
		return false
	}
	p.idle = append(p.idle, c)
	return true
}

// remove takes c out of the pool, if it is there.
func (p *connPool) remove(c *upstreamConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.Index(p.idle, c); i >= 0 {
		p.idle = slices.Delete(p.idle, i, i+1)
	}
}

// closeIdle closes the idle connections. Until the next request, it also closes those that become idle.
func (p *connPool) closeIdle() {
	p.mu.Lock()
	idle := p.idle
	p.idle, p.closing = nil, true
	p.mu.Unlock()
	for _, c := range idle {
		c.close()
	}
}
