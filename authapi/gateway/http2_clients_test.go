package gateway_test

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"sluice/authapi/apitest"
)

// This file has the two clients of the comparison. Go's client for HTTP/2 waits for a slow line under a mutex, which stops a fake clock.

// call is a request to a site.
type call struct {
	method, last string
	keyed        bool
	upload       int           // bytes of the body
	after        time.Duration // when it is sent
}

// delivery is what a client has got.
type delivery struct {
	Status, Bytes int
	Whole         bool
}

// wire is one direction of a line. All connections of a client share it.
type wire struct {
	rate int // bytes per second
	mu   sync.Mutex
	free time.Time
}

// delay returns when n further bytes will have passed.
func (w *wire) delay(n int) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.free = time.Now().Add(max(time.Until(w.free), 0) + time.Duration(n)*time.Second/time.Duration(w.rate))
	return time.Until(w.free)
}

// wired is a socket on a line.
type wired struct {
	net.Conn
	down, up *wire
}

const packet = 4 << 10

func (c wired) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p[:min(len(p), packet)])
	time.Sleep(c.down.delay(n))
	return n, err
}

func (c wired) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		piece := p[n:min(n+packet, len(p))]
		time.Sleep(c.up.delay(len(piece)))
		_, err = c.Conn.Write(piece)
		n += len(piece)
	}
	return n, err
}

// dialWired returns a connection whose handshake is done. It closes when the test ends.
func (s *site) dialWired(protocol string, down, up *wire) *tls.Conn {
	raw, err := apitest.Dial(s.Addr)
	if err != nil {
		s.T.Fatal(err)
	}
	s.T.Cleanup(func() { raw.Close() })
	config, quick := apitest.ClientTLS(), &wire{rate: 1 << 40}
	config.NextProtos, config.CurvePreferences = []string{protocol}, []tls.CurveID{tls.X25519}
	socket := &wired{raw, quick, quick}
	secure := tls.Client(socket, config)
	if err := secure.Handshake(); err != nil {
		s.T.Fatal(err)
	}
	socket.down, socket.up = down, up
	return secure
}

// sendHTTP1 sends a call on its own connection.
func (s *site) sendHTTP1(secure *tls.Conn, c call) delivery {
	defer secure.NetConn().Close()
	r, _ := http.NewRequest(c.method, "https://localhost/api/v1/events/"+c.last, bytes.NewReader(make([]byte, c.upload)))
	if c.keyed {
		r.Header.Set("X-API-Key", s.key)
	}
	go r.Write(secure)
	response, err := http.ReadResponse(bufio.NewReader(secure), r)
	if err != nil {
		return delivery{}
	}
	defer response.Body.Close()
	n, err := io.Copy(io.Discard, response.Body)
	return delivery{response.StatusCode, int(n), err == nil}
}

// windows are how many unread bytes a client of HTTP/2 accepts.
type windows struct{ stream, connection int }

const (
	initialWindow = 65535
	frameSize     = 16 << 10
)

// multiplexer is a client of HTTP/2. Its uploads take turns, and it renews a window when half of it is used.
type multiplexer struct {
	s       *site
	framer  *http2.Framer
	windows windows
	pace    *wire // delays the renewal of the connection's window

	changed              *sync.Cond // its lock guards what follows
	urgent               []func() error
	uploads              []*multiplexed
	streams              map[uint32]*multiplexed
	window, streamWindow int // what the server accepts: on the connection, and at first on a stream
	unrenewed            int
	closed               bool
}

// multiplexed is a stream of a multiplexer.
type multiplexed struct {
	id                      uint32
	left, window, unrenewed int
	got                     delivery
	done                    chan struct{} // nil after the end
}

func (s *site) multiplex(secure *tls.Conn, w windows, pace *wire) *multiplexer {
	m := &multiplexer{
		s: s, framer: http2.NewFramer(secure, secure), windows: w, pace: pace, changed: sync.NewCond(new(sync.Mutex)),
		streams: map[uint32]*multiplexed{}, window: initialWindow, streamWindow: initialWindow,
	}
	m.framer.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	_, err := io.WriteString(secure, http2.ClientPreface)
	err = cmp.Or(err, m.framer.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: uint32(w.stream)}))
	if err != nil {
		s.T.Fatal(err)
	}
	m.renewLocked(0, w.connection-initialWindow)
	go m.read()
	go m.write()
	return m
}

func (m *multiplexer) change(edit func()) {
	m.changed.L.Lock()
	defer m.changed.L.Unlock()
	edit()
	m.changed.Broadcast()
}

// send returns when the call's stream has ended.
func (m *multiplexer) send(c call) delivery {
	fields := []string{":method", c.method, ":scheme", "https", ":authority", "localhost", ":path", "/api/v1/events/" + c.last}
	if c.keyed {
		fields = append(fields, "x-api-key", m.s.key)
	}
	if c.upload > 0 {
		fields = append(fields, "content-length", strconv.Itoa(c.upload))
	}
	ended := make(chan struct{})
	stream := &multiplexed{left: c.upload, done: ended}
	m.change(func() {
		stream.id, stream.window = uint32(2*len(m.streams)+1), m.streamWindow
		m.streams[stream.id], m.uploads = stream, append(m.uploads, stream)
		m.urgent = append(m.urgent, func() error {
			return m.framer.WriteHeaders(http2.HeadersFrameParam{StreamID: stream.id, BlockFragment: headerBlock(fields), EndStream: c.upload == 0, EndHeaders: true})
		})
		if m.closed {
			stream.end(false)
		}
	})
	<-ended
	return stream.got
}

// headerBlock encodes pairs of name and value.
func headerBlock(fields []string) []byte {
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	for i := 0; i < len(fields); i += 2 {
		encoder.WriteField(hpack.HeaderField{Name: fields[i], Value: fields[i+1]})
	}
	return block.Bytes()
}

func (s *multiplexed) end(whole bool) {
	if s.done != nil {
		s.got.Whole, s.left = whole, 0
		close(s.done)
		s.done = nil
	}
}

func (m *multiplexer) renewLocked(id uint32, n int) {
	if n > 0 {
		m.urgent = append(m.urgent, func() error { return m.framer.WriteWindowUpdate(id, uint32(n)) })
	}
}

func (m *multiplexer) write() {
	for next := m.next(); next != nil && next() == nil; {
		next = m.next()
	}
}

// next waits for a frame that may be sent. It returns nil when the connection has ended.
func (m *multiplexer) next() (write func() error) {
	m.changed.L.Lock()
	defer m.changed.L.Unlock()
	for ; !m.closed; m.changed.Wait() {
		if len(m.urgent) > 0 {
			write, m.urgent = m.urgent[0], m.urgent[1:]
			return write
		}
		for range len(m.uploads) {
			s := m.uploads[0]
			m.uploads = m.uploads[1:]
			if s.left > 0 {
				m.uploads = append(m.uploads, s)
			}
			if n := min(s.left, s.window, m.window, frameSize); n > 0 {
				s.left, s.window, m.window = s.left-n, s.window-n, m.window-n
				last := s.left == 0
				return func() error { return m.framer.WriteData(s.id, last, make([]byte, n)) }
			}
		}
	}
	return nil
}

func (m *multiplexer) read() {
	for frame, err := m.framer.ReadFrame(); err == nil; frame, err = m.framer.ReadFrame() {
		m.change(func() { m.takeLocked(frame) })
	}
	m.change(func() {
		m.closed = true
		for _, s := range m.streams {
			s.end(false)
		}
	})
}

func (m *multiplexer) takeLocked(frame http2.Frame) {
	s := m.streams[frame.Header().StreamID]
	switch f := frame.(type) {
	case *http2.SettingsFrame:
		if size, ok := f.Value(http2.SettingInitialWindowSize); ok {
			for _, s := range m.streams {
				s.window += int(size) - m.streamWindow
			}
			m.streamWindow, m.urgent = int(size), append(m.urgent, m.framer.WriteSettingsAck)
		}
	case *http2.WindowUpdateFrame:
		if s == nil {
			m.window += int(f.Increment)
		} else {
			s.window += int(f.Increment)
		}
	case *http2.RSTStreamFrame:
		s.end(false)
	case *http2.MetaHeadersFrame:
		s.got.Status, _ = strconv.Atoi(f.PseudoValue("status"))
		if f.StreamEnded() {
			s.end(true)
		}
	case *http2.DataFrame:
		m.takeDataLocked(s, len(f.Data()))
		if f.StreamEnded() {
			s.end(true)
		}
	}
}

func (m *multiplexer) takeDataLocked(s *multiplexed, n int) {
	s.got.Bytes, s.unrenewed, m.unrenewed = s.got.Bytes+n, s.unrenewed+n, m.unrenewed+n
	if s.unrenewed >= m.windows.stream/2 {
		m.renewLocked(s.id, s.unrenewed)
		s.unrenewed = 0
	}
	if used := m.unrenewed; used >= m.windows.connection/2 {
		time.AfterFunc(m.pace.delay(used), func() { m.change(func() { m.renewLocked(0, used) }) })
		m.unrenewed = 0
	}
}
