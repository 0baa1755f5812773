// Package wire is a minimal HTTP/1.1 client for generating load. [Conn.Exchange] writes a prepared request and parses only the
// status, some rate-limit headers and the body of the response.
//
// A general client would take more CPU time from a server on the same machine. A request is never sent twice.
package wire

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"sluice/bench/apiclient"
)

// Endpoint is where connections go.
type Endpoint struct {
	Base    string      // as the report names it
	address string      // host and port to connect to
	Host    string      // for the Host header
	TLS     *tls.Config // nil for plain HTTP
}

// NewEndpoint returns the endpoint of a base URL.
func NewEndpoint(base string, trust apiclient.Trust) (*Endpoint, error) {
	u, err := url.Parse(base)
	if err != nil {
		return nil, fmt.Errorf("parse target: %w", err)
	}
	e := &Endpoint{Base: base, address: u.Host, Host: u.Host}
	port := "80"
	if u.Scheme == "https" {
		port, e.TLS = "443", apiclient.TLSConfig(trust, u.Hostname())
		e.TLS.NextProtos = []string{"http/1.1"}
	}
	if u.Port() == "" {
		e.address = net.JoinHostPort(u.Hostname(), port)
	}
	return e, nil
}

// Error is a request without an answer, by kind.
type Error struct {
	Kind string
	Err  error
}

func (e *Error) Error() string { return e.Kind + ": " + e.Err.Error() }

func (e *Error) Unwrap() error { return e.Err }

// Kinds of failures. An answer with a status that the scenario does not want is "status 401" and so on.
const (
	KindConnect  = "connect"
	KindTimeout  = "timeout"
	KindClosed   = "closed"   // the connection ended before the answer did
	kindProtocol = "protocol" // what came is no answer of HTTP/1.1
	KindProgram  = "program"  // this program has no more files or ports to connect with
)

// Answer is what a scenario may look at. Body is valid until the next request.
type Answer struct {
	Status        int
	Limit, Window int64 // of X-RateLimit-*; 0 if there are none
	UsedUp        bool  // X-RateLimit-Remaining is 0
	Body          []byte
	Size          int // of the body, even if it was dropped
}

// maxAnswer bounds a body.
const maxAnswer = 1 << 20

// Conn is one connection with one request on it at a time. Prepared bytes go out in one write, and of the answer only
// what is needed is looked at: what the program spends here is missing in the server next to it.
type Conn struct {
	Endpoint *Endpoint
	// DropBodies leaves the body of a 200 out of its Answer. Large copies would push a server's data out of the CPU's cache.
	DropBodies bool
	// Policies collects the names in the responses' RateLimit-Policy, unless it is nil.
	Policies map[string]bool
	Prepaid  bool // a response has shown a balance

	timeout  time.Duration
	conn     net.Conn
	reader   *bufio.Reader
	Used     time.Time // the last answer
	deadline time.Time // as the connection has it
	body     []byte
}

// stale is how long a connection may lie idle before it is reopened: servers close theirs at times of their own.
const stale = 4 * time.Second

// NewConn returns a Conn that connects when it is first used. timeout bounds each request.
func NewConn(e *Endpoint, timeout time.Duration) *Conn {
	return &Conn{Endpoint: e, timeout: timeout, reader: bufio.NewReaderSize(nil, 8<<10)}
}

// Close closes the connection. The next request opens a new one.
func (c *Conn) Close() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
}

// Open connects, unless it is connected.
func (c *Conn) Open(now time.Time) error {
	if c.conn != nil && now.Sub(c.Used) < stale {
		return nil
	}
	c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), c.timeout)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", c.Endpoint.address)
	if err != nil {
		for _, own := range []error{syscall.EMFILE, syscall.ENFILE, syscall.EADDRNOTAVAIL, syscall.ENOBUFS} {
			if errors.Is(err, own) {
				return &Error{KindProgram, err}
			}
		}
		return &Error{KindConnect, err}
	}
	if c.Endpoint.TLS != nil {
		secure := tls.Client(conn, c.Endpoint.TLS)
		if err := secure.HandshakeContext(ctx); err != nil {
			conn.Close()
			return &Error{KindConnect, err}
		}
		conn = secure
	}
	c.conn, c.deadline = conn, time.Time{}
	c.reader.Reset(conn)
	return nil
}

// Exchange sends one request and reads its answer. After an error the connection is a new one.
func (c *Conn) Exchange(request []byte) (Answer, error) {
	now := time.Now()
	if err := c.Open(now); err != nil {
		return Answer{}, err
	}
	// A timer for each request would cost more than the rest, so a deadline is some quarter later than it need be.
	if c.deadline.Sub(now) < c.timeout {
		c.deadline = now.Add(c.timeout + c.timeout/4)
		c.conn.SetDeadline(c.deadline)
	}
	var a Answer
	_, err := c.conn.Write(request)
	keep := false
	if err == nil {
		a, keep, err = c.read()
	}
	if err != nil || !keep {
		c.Close()
	}
	if err != nil {
		return Answer{}, kindOf(err)
	}
	c.Used = now
	return a, nil
}

func kindOf(err error) error {
	var known *Error
	switch {
	case errors.As(err, &known):
		return err
	case errors.Is(err, os.ErrDeadlineExceeded):
		return &Error{KindTimeout, err}
	case errors.Is(err, bufio.ErrBufferFull):
		return &Error{kindProtocol, errors.New("a header line is too long")}
	}
	return &Error{KindClosed, err}
}

func malformed(format string, args ...any) error {
	return &Error{kindProtocol, fmt.Errorf(format, args...)}
}

// read reads one answer; keep says that the connection may be used again.
func (c *Conn) read() (a Answer, keep bool, err error) {
	line, err := c.reader.ReadSlice('\n')
	if err != nil {
		return a, false, err
	}
	if len(line) < 12 || !bytes.HasPrefix(line, []byte("HTTP/1.")) {
		return a, false, malformed("the response begins with %.20q", line)
	}
	keep = line[7] == '1'
	if a.Status = int(decimal(line[9:12])); a.Status < 200 {
		return a, false, malformed("status %.3q", line[9:12])
	}
	length, chunked := int64(-1), false
	for {
		if line, err = c.reader.ReadSlice('\n'); err != nil {
			return a, false, err
		}
		if line = bytes.TrimRight(line, "\r\n"); len(line) == 0 {
			break
		}
		// Few lines matter, and these are told from the others by their first letter.
		switch line[0] | 0x20 {
		case 'c':
			if v, ok := value(line, "content-length"); ok {
				length = decimal(v)
			} else if v, ok := value(line, "connection"); ok {
				keep = !bytes.EqualFold(v, []byte("close"))
			}
		case 'r':
			c.notePolicies(line)
		case 't':
			if v, ok := value(line, "transfer-encoding"); ok {
				chunked = bytes.EqualFold(v, []byte("chunked"))
			}
		case 'x':
			if v, ok := value(line, "x-ratelimit-limit"); ok {
				a.Limit = decimal(v)
			} else if v, ok := value(line, "x-ratelimit-window"); ok {
				a.Window = decimal(v)
			} else if v, ok := value(line, "x-ratelimit-remaining"); ok {
				a.UsedUp = string(v) == "0"
			} else if _, ok := value(line, "x-balance-remaining"); ok {
				c.Prepaid = true
			}
		}
	}
	c.body = c.body[:0]
	switch {
	case a.Status == 204 || a.Status == 304:
	case chunked:
		err = c.readChunks(&a)
	case length > maxAnswer:
		err = malformed("a body of %d bytes", length)
	case length >= 0:
		err = c.readBody(&a, int(length))
	default:
		keep = false
		_, err = io.Copy(io.Discard, io.LimitReader(c.reader, maxAnswer))
	}
	a.Body = c.body
	return a, keep, err
}

// maxPolicies bounds what a target can make a connection remember.
const maxPolicies = 1024

// notePolicies reads a line such as `RateLimit-Policy: "api_key";q=100;w=60, "daily";q=5;w=86400`. Only a new name allocates.
func (c *Conn) notePolicies(line []byte) {
	if c.Policies == nil || len(c.Policies) >= maxPolicies {
		return
	}
	items, _ := value(line, "ratelimit-policy")
	for item := range bytes.SplitSeq(items, []byte(",")) {
		_, rest, _ := bytes.Cut(item, []byte(`"`))
		name, _, quoted := bytes.Cut(rest, []byte(`"`))
		if quoted && !c.Policies[string(name)] {
			c.Policies[string(name)] = true
		}
	}
}

func (c *Conn) readBody(a *Answer, n int) error {
	a.Size += n
	if a.Size > maxAnswer {
		return malformed("a body of more than %d bytes", maxAnswer)
	}
	if c.DropBodies && a.Status == 200 {
		_, err := c.reader.Discard(n)
		return err
	}
	start := len(c.body)
	c.body = append(c.body, make([]byte, n)...)
	_, err := io.ReadFull(c.reader, c.body[start:])
	return err
}

func (c *Conn) readChunks(a *Answer) error {
	for {
		line, err := c.reader.ReadSlice('\n')
		if err != nil {
			return err
		}
		digits, _, _ := strings.Cut(string(bytes.TrimRight(line, "\r\n")), ";")
		size, err := strconv.ParseUint(strings.TrimSpace(digits), 16, 31)
		if err != nil {
			return malformed("a chunk of the length %.20q", digits)
		}
		if size == 0 {
			break
		}
		if err := c.readBody(a, int(size)); err != nil {
			return err
		}
		if _, err := c.reader.Discard(2); err != nil {
			return err
		}
	}
	for { // trailers
		line, err := c.reader.ReadSlice('\n')
		if err != nil || len(bytes.TrimRight(line, "\r\n")) == 0 {
			return err
		}
	}
}

// value gives the header's value if the line is of that name, which is in lower case.
func value(line []byte, name string) ([]byte, bool) {
	if len(line) <= len(name) || line[len(name)] != ':' || !bytes.EqualFold(line[:len(name)], []byte(name)) {
		return nil, false
	}
	return bytes.TrimSpace(line[len(name)+1:]), true
}

// decimal reads digits; -1 if there is anything else.
func decimal(b []byte) int64 {
	if len(b) == 0 || len(b) > 18 {
		return -1
	}
	n := int64(0)
	for _, c := range b {
		if c < '0' || c > '9' {
			return -1
		}
		n = n*10 + int64(c-'0')
	}
	return n
}
