package conn

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pires/go-proxyproto"
	"github.com/valyala/fasthttp"

	"sluice/authapi/web"
)

// admission bounds the connections of an Acceptor. At the total bound it stops accepting. Beyond the bound for one address it closes
// new connections, except those of trusted proxies. fasthttp's own bounds are not used, because their responses lack our headers.
type admission struct {
	acceptor *Acceptor
	perIP    int
	slots    chan struct{} // one element for each open connection

	open    atomic.Int64
	streams atomic.Int64  // of HTTP/2; they have the same bounds as connections, but their own count
	refused atomic.Uint64 // see ConnectionCount

	mu             sync.Mutex // guards what follows, and conn.counted and conn.closed
	counts         map[netip.Addr]int
	addressStreams map[netip.Addr]*addressStreams
	ipv6Prefix     int
	listeners      []*admittedListener
	stopped        bool
}

func newAdmission(ac *Acceptor) *admission {
	return &admission{
		acceptor: ac, perIP: ac.cfg.HTTP.MaxConnsPerIP, slots: make(chan struct{}, ac.cfg.HTTP.MaxConns),
		counts: map[netip.Addr]int{}, addressStreams: map[netip.Addr]*addressStreams{}, ipv6Prefix: web.DefaultIPv6Prefix,
	}
}

// ConnectionCount counts the connections to the public listener.
type ConnectionCount struct {
	Open    int64  // now
	Refused uint64 // total closed because their address had too many, and HTTP/2 streams reset for lack of room
}

// Connections returns the counts of all listeners. Safe for concurrent use.
func (ac *Acceptor) Connections() ConnectionCount {
	return ConnectionCount{Open: ac.admission.open.Load(), Refused: ac.admission.refused.Load()}
}

// SetIPv6Prefix sets the length of the IPv6 networks whose connections count together. Open connections stay in their previous count.
func (ac *Acceptor) SetIPv6Prefix(bits int) {
	ac.admission.mu.Lock()
	defer ac.admission.mu.Unlock()
	ac.admission.ipv6Prefix = bits
}

var errTooManyConns = errors.New("too many connections of one address")

// count adds a connection to those of addr, or says that it has too many.
func (ad *admission) count(c *conn, addr netip.Addr) error {
	if ad.acceptor.isTrusted(addr) {
		return nil
	}
	addr = ad.acceptor.Untranslated(addr)
	ad.mu.Lock()
	defer ad.mu.Unlock()
	a := web.ClientNetwork(addr, ad.ipv6Prefix).Addr()
	if ad.counts[a] >= ad.perIP {
		ad.refuse(addr)
		return errTooManyConns
	}
	if !c.closed {
		ad.counts[a]++
		c.counted = a
	}
	return nil
}

// refuse notes that addr has too many connections or streams.
func (ad *admission) refuse(addr netip.Addr) {
	ad.refused.Add(1)
	if refused := ad.acceptor.cfg.Refused; refused != nil {
		refused(addr)
	}
}

// conn is an accepted connection. Close frees its slot. fasthttp's ConnState cannot do that, because it sees only the TLS
// wrapper.
type conn struct {
	net.Conn
	ad      *admission
	peer    netip.Addr
	counted netip.Addr // what it is counted under; zero for nothing
	closed  bool

	// behind buffers the first bytes of a connection that must begin with a PROXY header. It is nil on other connections, and
	// once it is drained. Only Read uses it and the next three fields.
	behind     *bufio.Reader
	identified bool
	greeted    bool // the first bytes have been looked at
	failed     error
	ending     ending
	// refused makes writes fail, so that the peer gets no response to Read's error, and nothing after a gap.
	refused atomic.Bool
	// client is the address that the PROXY header names; nil for the peer's.
	client atomic.Pointer[net.TCPAddr]

	// cork.mu guards the next three fields; see AfterWrite.
	watchers    []WriteWatcher
	written     bool // a write has succeeded since the last watcher came
	writesEnded bool

	cork             cork
	shared           atomic.Pointer[Shared] // nil unless the connection speaks HTTP/2
	reading, writing deadline
	unasked          atomic.Int32 // see UnaskedBody
}

// proxyHeaderRoom is enough for any header of version 1; version 2 is read in pieces.
const proxyHeaderRoom = 256

// admit makes a connection of what was accepted, or says why it may not stay. It never waits for the peer.
func (ad *admission) admit(raw net.Conn) (*conn, error) {
	peer := peerAddr(raw.RemoteAddr())
	c := &conn{Conn: raw, ad: ad, peer: peer}
	if err := ad.count(c, peer); err != nil {
		return nil, err
	}
	if ad.acceptor.cfg.HTTP.ProxyProtocol && ad.acceptor.isTrusted(peer) {
		c.behind = bufio.NewReaderSize(peerReader{c}, proxyHeaderRoom)
	}
	if tcp, ok := raw.(*net.TCPConn); ok {
		if err := tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: KeepAlive, Interval: KeepAlive}); err != nil {
			return c, err
		}
	}
	return c, nil
}

// KeepAlive is how long a connection is silent before the system asks whether the other end is still there.
const KeepAlive = 30 * time.Second

// Read implements net.Conn. Under PROXY protocol the first one reads the header, within the deadline that is set.
func (c *conn) Read(p []byte) (int, error) {
	n, err := c.readPayload(p)
	if s := c.shared.Load(); s != nil {
		s.received.Add(int64(n))
	}
	if c.greeted || n == 0 {
		return n, err
	}
	c.greeted = true
	switch {
	case !c.identified && isProxyHeader(p[:n]):
		c.ad.acceptor.noteProxyHeader(c.Conn.RemoteAddr())
	case bytes.HasPrefix(p[:n], http2Preface):
		c.ad.acceptor.noteHTTP2(c.RemoteAddr())
	}
	return n, err
}

// readPayload reads what follows the PROXY header, if the connection must begin with one.
func (c *conn) readPayload(p []byte) (int, error) {
	if c.behind == nil {
		return c.read(p)
	}
	if !c.identified {
		c.identified = true
		c.failed = c.identify()
		c.refused.Store(c.failed != nil)
	}
	if c.failed != nil {
		return 0, c.failed
	}
	if c.behind.Buffered() > 0 {
		return c.behind.Read(p)
	}
	c.behind = nil
	return c.read(p)
}

// write sends p to the peer.
func (c *conn) write(p []byte) (int, error) {
	if c.refused.Load() {
		return 0, net.ErrClosed
	}
	if s := c.shared.Load(); s != nil {
		return s.write(p)
	}
	n, err := c.Conn.Write(p)
	for n < len(p) && (err == nil || c.writing.extended(err, c.Conn.SetWriteDeadline)) {
		var more int
		more, err = c.Conn.Write(p[n:min(n-n%writeStep+writeStep, len(p))])
		n += more
		if err == nil {
			c.writing.progressed()
		}
	}
	c.noteWrite(err == nil)
	return n, err
}

// read reads what the peer sent.
func (c *conn) read(p []byte) (int, error) {
	c.endResponse() // after a response, the server may wait for the rest of an unread body
	if c.unasked.Load() != bodyAsked {
		c.unasked.Store(bodyLeft)
		return 0, fasthttp.ErrBodyTooLarge
	}
	for {
		if c.ending.released.Load() && !c.ending.active.Load() {
			c.ending.linger.Store(minLinger) // an unread request would cause a reset, which destroys the end of the last response
			return 0, io.EOF
		}
		n, err := c.Conn.Read(p)
		if err == nil || n > 0 {
			return n, err
		}
		if !c.ending.active.Load() {
			c.reading.excusePause()
		}
		if !c.reading.extended(err, c.Conn.SetReadDeadline) {
			return n, err
		}
	}
}

// peerReader is a connection without its PROXY header's reader.
type peerReader struct{ *conn }

func (r peerReader) Read(p []byte) (int, error) { return r.read(p) }

// SetReadDeadline implements net.Conn.
func (c *conn) SetReadDeadline(t time.Time) error {
	if t.Unix() > beyondDeadlines {
		c.unasked.Store(bodyUnasked)
		return nil // the deadline before it stays
	}
	c.unasked.Store(bodyAsked)
	return c.reading.change(t, c.Conn.SetReadDeadline)
}

// SetWriteDeadline implements net.Conn. A shared socket ignores it, because [Shared.send] needs the deadline for its retries.
func (c *conn) SetWriteDeadline(t time.Time) error {
	if c.shared.Load() != nil {
		return nil
	}
	return c.writing.change(t, c.Conn.SetWriteDeadline)
}

// SetDeadline implements net.Conn.
func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// identify reads the PROXY header. If the header is missing or malformed, the connection cannot be trusted and fails. If the
// header names no client, the peer's address stays.
func (c *conn) identify() error {
	if _, err := c.behind.Peek(1); err != nil {
		return err // a health check that only connects
	}
	h, err := proxyproto.Read(c.behind)
	if err != nil {
		if netErr, ok := errors.AsType[net.Error](err); !ok || !netErr.Timeout() {
			c.ad.acceptor.malformed.proxyProtocol.Add(1)
		}
		return fmt.Errorf("PROXY header: %w", err)
	}
	if h.Command.IsLocal() {
		return nil // the proxy's own, as for a health check
	}
	addr, ok := h.SourceAddr.(*net.TCPAddr)
	if !ok {
		if h.TransportProtocol != proxyproto.UNSPEC {
			c.ad.acceptor.malformed.proxyProtocol.Add(1)
		}
		return nil
	}
	c.client.Store(addr)
	return c.ad.count(c, peerAddr(addr))
}

// RemoteAddr implements net.Conn: the client's address as the PROXY header names it, once that is read.
func (c *conn) RemoteAddr() net.Addr {
	if addr := c.client.Load(); addr != nil {
		return addr
	}
	return c.Conn.RemoteAddr()
}

// Close implements net.Conn.
func (c *conn) Close() error {
	ad := c.ad
	ad.mu.Lock()
	first := !c.closed
	c.closed = true
	ad.mu.Unlock()
	if !first {
		return c.Conn.Close()
	}
	if s := c.shared.Load(); s != nil {
		s.out.await()
	}
	c.endResponse()
	c.ending.close(c.Conn) // the connection still counts, so one address cannot fill all slots with refused uploads
	ad.mu.Lock()
	if a := c.counted; a.IsValid() {
		if ad.counts[a]--; ad.counts[a] <= 0 {
			delete(ad.counts, a)
		}
	}
	ad.mu.Unlock()
	err := c.Conn.Close()
	c.endWrites()
	ad.open.Add(-1)
	<-ad.slots
	return err
}

// Reset ends a connection with a TCP reset. It closes below TLS, whose close_notify would announce a proper end.
func Reset(raw net.Conn) {
	own := acceptedOf(raw)
	if own == nil {
		return
	}
	own.ending.linger.Store(0)
	if tcp, ok := own.Conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // fails only if the connection is closed already
	}
	_ = own.Conn.Close()
}

// acceptedOf is what the listener made of a connection, below TLS; nil for one of another listener. It must never unwrap a
// Stream, whose siblings would be hit too.
func acceptedOf(raw net.Conn) *conn {
	if secure, ok := raw.(*tls.Conn); ok {
		raw = secure.NetConn()
	}
	own, _ := raw.(*conn)
	return own
}

// carrierOf is acceptedOf for facts about the peer, which a Stream shares with its connection. Never act on its socket.
func carrierOf(raw net.Conn) *conn {
	if s, ok := raw.(*Stream); ok {
		return s.shared.own
	}
	return acceptedOf(raw)
}

// TCPOf returns the underlying TCP connection, or nil.
func TCPOf(raw net.Conn) *net.TCPConn {
	if own := acceptedOf(raw); own != nil {
		raw = own.Conn
	} else if plain, ok := raw.(*plainConn); ok {
		raw = plain.Conn
	}
	tcp, _ := raw.(*net.TCPConn)
	return tcp
}

// admittedListener accepts within the bounds of an admission.
type admittedListener struct {
	net.Listener
	ad    *admission
	close func() error
	done  chan struct{}
}

// listen wraps ln. Once stop has been called, what it gives is closed already: a Serve that starts late must end too.
func (ad *admission) listen(ln net.Listener) *admittedListener {
	l := &admittedListener{Listener: ln, ad: ad, done: make(chan struct{})}
	l.close = sync.OnceValue(func() error {
		close(l.done)
		return ln.Close()
	})
	ad.mu.Lock()
	defer ad.mu.Unlock()
	ad.listeners = append(ad.listeners, l)
	if ad.stopped {
		l.Close()
	}
	return l
}

// stop closes all listeners, and those to come.
func (ad *admission) stop() error {
	ad.mu.Lock()
	defer ad.mu.Unlock()
	ad.stopped = true
	var problems []error
	for _, l := range ad.listeners {
		problems = append(problems, l.Close())
	}
	return errors.Join(problems...)
}

// acceptPause is how long Accept waits if the process has run out of file descriptors.
const acceptPause = 50 * time.Millisecond

// Accept implements net.Listener. It waits for a free slot, and retries if the system is out of resources.
func (l *admittedListener) Accept() (net.Conn, error) {
	for {
		select {
		case l.ad.slots <- struct{}{}:
		case <-l.done:
			return nil, net.ErrClosed
		}
		raw, err := l.Listener.Accept()
		if err == nil {
			c, err := l.ad.admit(raw)
			if c == nil {
				raw.Close()
				<-l.ad.slots
				continue
			}
			l.ad.open.Add(1)
			if err == nil {
				return c, nil
			}
			c.Close() // the peer has gone already
			continue
		}
		<-l.ad.slots
		if !errors.Is(err, syscall.EMFILE) && !errors.Is(err, syscall.ENFILE) && !errors.Is(err, syscall.ECONNABORTED) && !errors.Is(err, syscall.ENOBUFS) {
			return nil, err
		}
		l.ad.acceptor.cfg.Logger.Warn("cannot accept a connection now", "error", err)
		select {
		case <-time.After(acceptPause):
		case <-l.done:
			return nil, net.ErrClosed
		}
	}
}

// Close implements net.Listener. It may be called more than once.
func (l *admittedListener) Close() error { return l.close() }

// plainListener accepts connections that support only Linger, Unused and a Tracker.
type plainListener struct{ net.Listener }

// Accept implements net.Listener.
func (l plainListener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &plainConn{Conn: raw}, nil
}

// plainConn is a connection of a plainListener.
type plainConn struct {
	net.Conn
	ending ending
}

// Close implements net.Conn.
func (c *plainConn) Close() error {
	c.ending.close(c.Conn)
	return c.Conn.Close()
}

// WithLinger returns ln with connections that [Linger] and [Unused] work on. It bounds nothing.
func WithLinger(ln net.Listener) net.Listener { return plainListener{ln} }
