package gossip

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"sluice/authapi/base/tick"
)

// Bounds of the gossip port. A stranger can occupy one datagram at a time, and maxGossipStreams streams of maxGossipStream
// bytes. Each stream lasts at most memberlist's Config.TCPTimeout.
const (
	// maxGossipDatagram is more than memberlist ever sends. A longer datagram does not come from a node.
	maxGossipDatagram = 2048
	// maxGossipStream is many times the size of the member list, the longest message of a stream.
	maxGossipStream  = 256 << 10
	maxGossipStreams = 64
	// gossipReadBuffer is the requested size of the kernel's receive buffer.
	gossipReadBuffer = 2 << 20
	// replayWindow is how many of the last packets are remembered, a power of two.
	replayWindow = 1 << 16
	// gossipCipher is the version of memberlist's cipher that nodes use. memberlist does not authenticate this byte. If it is
	// changed to the older version, the packet still decrypts, and removing the supposed padding crashes the process.
	gossipCipher = 1
)

// gossipTransport replaces memberlist's transport, which allocates 64 KiB for each datagram, does not bound streams and does
// not detect replays. It owns the two sockets and a goroutine for each.
type gossipTransport struct {
	tcp     *net.TCPListener
	udp     *net.UDPConn
	packets chan *memberlist.Packet
	streams chan net.Conn
	places  chan struct{} // one element for each stream that is open
	replays replayFilter
	members memberAddrs
	label   atomic.Pointer[[]byte] // what packets and streams of the cluster begin with; nil before it is known
	ctx     context.Context        // ends at the shutdown
	stop    context.CancelFunc
	once    sync.Once
	wg      sync.WaitGroup

	// oversized counts datagrams that no node sends, replayed those that came before, byte for byte.
	oversized, replayed atomic.Int64
	// cut counts streams that were closed for being too long. unanswered counts streams that sent data and got no answer:
	// memberlist answers everything that it understands.
	cut, unanswered atomic.Int64
	// altered counts packets with the cluster's label and a wrong cipher version.
	altered atomic.Int64
}

var _ memberlist.NodeAwareTransport = (*gossipTransport)(nil)

// openGossipTransport binds TCP and UDP on one port. With port 0, it retries if the port chosen for TCP is taken on UDP.
func openGossipTransport(ip net.IP, port int) (*gossipTransport, error) {
	var problem error
	for range 10 {
		tcp, err := net.ListenTCP("tcp", &net.TCPAddr{IP: ip, Port: port})
		if err != nil {
			return nil, err
		}
		udp, err := net.ListenUDP("udp", &net.UDPAddr{IP: ip, Port: tcp.Addr().(*net.TCPAddr).Port})
		if err == nil {
			t := &gossipTransport{
				tcp: tcp, udp: udp,
				packets: make(chan *memberlist.Packet), streams: make(chan net.Conn),
				places:  make(chan struct{}, maxGossipStreams),
				replays: replayFilter{seed: maphash.MakeSeed()},
			}
			t.ctx, t.stop = context.WithCancel(context.Background())
			// The kernel gives what it allows; less only means that bursts are lost sooner.
			for size := gossipReadBuffer; size >= 64<<10; size /= 2 {
				if udp.SetReadBuffer(size) == nil {
					break
				}
			}
			t.wg.Go(t.readPackets)
			t.wg.Go(t.accept)
			return t, nil
		}
		problem = errors.Join(err, tcp.Close())
		if port != 0 {
			break
		}
	}
	return nil, problem
}

// ip is the address that the sockets are bound to.
func (t *gossipTransport) ip() net.IP { return t.tcp.Addr().(*net.TCPAddr).IP }

func (t *gossipTransport) port() int { return t.tcp.Addr().(*net.TCPAddr).Port }

// setLabel sets the label of the cluster's packets and streams.
func (t *gossipTransport) setLabel(label string) {
	header := append([]byte{244, byte(len(label))}, label...)
	t.label.Store(&header)
}

// otherCipher reports whether a packet has the cluster's label and a wrong cipher version. memberlist itself drops other
// labels.
func (t *gossipTransport) otherCipher(packet []byte) bool {
	label := t.label.Load()
	if label == nil {
		return false
	}
	sealed, ok := bytes.CutPrefix(packet, *label)
	return ok && (len(sealed) == 0 || sealed[0] != gossipCipher)
}

// readPackets passes plausible packets to memberlist.
func (t *gossipTransport) readPackets() {
	buf := make([]byte, maxGossipDatagram+1)
	for {
		size, from, err := t.udp.ReadFromUDPAddrPort(buf)
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if !tick.Pause(t.ctx, 5*time.Millisecond) { // out of memory, mostly: wait rather than spin
				return
			}
			continue
		}
		switch {
		case size == 0 || size > maxGossipDatagram:
			t.oversized.Add(1)
			continue
		case t.otherCipher(buf[:size]):
			t.altered.Add(1)
			continue
		case t.replays.seen(buf[:size]):
			t.replayed.Add(1)
			continue
		}
		packet := &memberlist.Packet{
			Buf: slices.Clone(buf[:size]), Timestamp: time.Now(),
			From: net.UDPAddrFromAddrPort(netip.AddrPortFrom(from.Addr().Unmap(), from.Port())),
		}
		select {
		case t.packets <- packet:
		case <-t.ctx.Done():
			return
		}
	}
}

// accept passes streams to memberlist. It takes a slot before accepting, so excess connections wait in the kernel's queue.
func (t *gossipTransport) accept() {
	for {
		select {
		case t.places <- struct{}{}:
		case <-t.ctx.Done():
			return
		}
		conn, err := t.tcp.Accept()
		if err != nil {
			<-t.places
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if !tick.Pause(t.ctx, 50*time.Millisecond) {
				return
			}
			continue
		}
		stream := &gossipStream{Conn: conn, transport: t, left: maxGossipStream, cipher: streamCipherAt}
		stream.gone = func() {
			if stream.left < maxGossipStream && !stream.answered {
				t.unanswered.Add(1)
			}
			<-t.places
		}
		if label := t.label.Load(); label != nil {
			stream.cipher += len(*label)
		}
		select {
		case t.streams <- stream:
		case <-t.ctx.Done():
			stream.Close()
			return
		}
	}
}

// streamCipherAt is the offset of the cipher's version after a stream's label. The message's type and length come first.
const streamCipherAt = 1 + 4

// gossipStream is a stream that fails if it is too long or has a wrong cipher version: see gossipCipher.
type gossipStream struct {
	net.Conn
	transport *gossipTransport
	left      int // bytes still allowed; only the stream's goroutine uses left and answered
	cipher    int // how many bytes come before the cipher's version
	answered  bool
	gone      func() // runs at the first Close
	once      sync.Once
}

func (s *gossipStream) Read(p []byte) (int, error) {
	if s.left <= 0 {
		s.transport.cut.Add(1)
		return 0, fmt.Errorf("%w: longer than any of a node", io.ErrUnexpectedEOF)
	}
	n, err := s.Conn.Read(p[:min(len(p), s.left)])
	if at := s.cipher - (maxGossipStream - s.left); at >= 0 && at < n && p[at] != gossipCipher {
		n, err = at, errOtherCipher
	}
	s.left -= n
	return n, err
}

func (s *gossipStream) Write(p []byte) (int, error) {
	s.answered = true
	return s.Conn.Write(p)
}

// errOtherCipher means that a stream has a wrong cipher version. It may not come from a node at all.
var errOtherCipher = fmt.Errorf("%w: not sealed by the nodes' cipher", io.ErrUnexpectedEOF)

func (s *gossipStream) Close() error {
	s.once.Do(s.gone)
	return s.Conn.Close()
}

// FinalAdvertiseAddr implements memberlist.Transport; the address was chosen before.
func (t *gossipTransport) FinalAdvertiseAddr(ip string, port int) (net.IP, int, error) {
	address := net.ParseIP(ip)
	if address == nil {
		return nil, 0, fmt.Errorf("advertised address %q is not valid", ip)
	}
	if v4 := address.To4(); v4 != nil {
		address = v4
	}
	return address, port, nil
}

// WriteTo implements memberlist.Transport.
func (t *gossipTransport) WriteTo(b []byte, address string) (time.Time, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		resolved, err := net.ResolveUDPAddr("udp", address)
		if err != nil {
			return time.Time{}, err
		}
		to = resolved.AddrPort()
	}
	_, err = t.udp.WriteToUDPAddrPort(b, netip.AddrPortFrom(to.Addr().Unmap(), to.Port()))
	return time.Now(), err
}

// PacketCh implements memberlist.Transport.
func (t *gossipTransport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// DialTimeout implements memberlist.Transport. The shutdown ends the dial and the stream, so that a silent member cannot delay it.
func (t *gossipTransport) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	dialer := net.Dialer{Timeout: timeout}
	conn, err := dialer.DialContext(t.ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	release := context.AfterFunc(t.ctx, func() { conn.Close() })
	// Answers have no label before the cipher.
	return &gossipStream{Conn: conn, transport: t, left: maxGossipStream, cipher: streamCipherAt, gone: func() { release() }}, nil
}

// StreamCh implements memberlist.Transport.
func (t *gossipTransport) StreamCh() <-chan net.Conn { return t.streams }

// Shutdown implements memberlist.Transport. It drops what was read and not yet delivered.
func (t *gossipTransport) Shutdown() error {
	var err error
	t.once.Do(func() {
		t.stop()
		err = errors.Join(t.tcp.Close(), t.udp.Close())
	})
	t.wg.Wait()
	return err
}

// strangeLines counts what memberlist drops for a wrong key or label, which memberlist reports only in its log. Trying the keys
// in the transport would decrypt everything twice. Tests send such packets and streams, to notice a change of wording.
type strangeLines struct {
	next             io.Writer
	packets, streams *atomic.Int64
	refused          func(what, line string) // tells operators, once in a while
}

// strangeMarks are beginnings of memberlist's lines. Streams that get no answer are counted as such.
var strangeMarks = []struct {
	begins, what string
	unanswered   bool
}{
	{"memberlist: Decrypt packet failed", "packet", false},
	{"memberlist: discarding packet with unacceptable label", "packet", false},
	{"memberlist: cannot decode label; packet", "packet", false},
	{"memberlist: label header cannot be empty when present ", "packet", false},
	{"memberlist: discarding stream with unacceptable label", "stream", true},
	{"memberlist: failed to receive and remove the stream label header", "stream", true},
	{"memberlist: failed to receive: ", "stream", false},
}

func (s *strangeLines) Write(p []byte) (int, error) {
	line := strings.TrimPrefix(string(p), "[ERR] ")
	for _, mark := range strangeMarks {
		if !strings.HasPrefix(line, mark.begins) {
			continue
		}
		switch {
		case mark.unanswered:
		case mark.what == "stream":
			s.streams.Add(1)
		default:
			s.packets.Add(1)
		}
		s.refused(mark.what, line)
		return len(p), nil
	}
	return s.next.Write(p)
}
