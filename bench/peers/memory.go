package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"text/tabwriter"
	"time"

	"sluice/bench/local"
)

// maxConnections keeps the streams, which are a tenth as many, within a route's default max_requests.
const maxConnections = 10_000

// memory measures a node whose HTTPS connections have each carried a large response, and are now silent.
type memory struct {
	Connections int           `json:"connections"` // or streams of HTTP/2
	Subject     []memoryRound `json:"subject"`
	Earlier     []memoryRound `json:"earlier,omitempty"`

	transfer transfer
}

// memoryRound has the bytes of one node without and with the connections.
type memoryRound struct {
	Before footprint `json:"before"`
	After  footprint `json:"after"`
}

type footprint struct {
	Resident int64 `json:"resident"` // without mapped files
	Live     int64 `json:"live"`     // the heap and stacks, without garbage
}

func (p *plan) memoryRows() []row {
	stream := chunked(eventsType, 16, 16*kib)
	stream.writes = stream.writes[:len(stream.writes)-1] // it never ends
	multiplexed := stream
	multiplexed.http2 = true
	return []row{
		{Name: "memory, idle connections", Memory: &memory{Connections: p.connections, transfer: download(256 * kib)}},
		{Name: "memory, quiet streams", Memory: &memory{Connections: p.connections / 10, transfer: stream}},
		{Name: "memory, quiet HTTP/2 streams", Memory: &memory{Connections: p.connections / 10, transfer: multiplexed}},
	}
}

// measureMemory fills in a row that has Memory. Each round has a new node, because a process keeps memory that it has freed.
func (p *plan) measureMemory(ctx context.Context, r *row, home string) error {
	m := r.Memory
	for round := range p.rounds {
		fmt.Fprintf(p.stderr, "peers: %s: round %d of %d\n", r.Name, round+1, p.rounds)
		measured, err := m.measure(ctx, p, p.sluice, home)
		if err != nil {
			return err
		}
		m.Subject = append(m.Subject, measured)
		if p.earlier == "" {
			continue
		}
		measured, err = m.measure(ctx, p, p.earlier, home)
		if err != nil {
			return fmt.Errorf("-earlier: %w", err)
		}
		m.Earlier = append(m.Earlier, measured)
	}
	return nil
}

func (m *memory) measure(ctx context.Context, p *plan, program, dir string) (round memoryRound, err error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return round, fmt.Errorf("make a directory: %w", err)
	}
	defer os.RemoveAll(dir)
	// If ulimit -n is too low for max_connections, a node takes only half as many connections as it has files.
	most := strconv.Itoa(maxConnections + 2000)
	node := sluiceProxy(program, "SLUICE_HTTP__MAX_CONNECTIONS="+most, "SLUICE_HTTP__MAX_CONNECTIONS_PER_ADDRESS="+most, "SLUICE_HTTP__IDLE_TIMEOUT=10m")
	s, err := startSite(ctx, p, dir, m.transfer, node)
	if err != nil {
		return round, err
	}
	defer s.stop()
	round.Before, err = s.footprint(ctx)
	if err != nil {
		return round, err
	}
	ctx, fail := context.WithCancelCause(ctx)
	var opening, watching sync.WaitGroup
	defer watching.Wait()
	defer fail(nil)
	var opened atomic.Int64
	open := s.openSilent
	if m.transfer.http2 {
		open = (&multiplexer{site: s}).openSilent
	}
	for range p.concurrency {
		opening.Go(func() {
			for opened.Add(1) <= int64(m.Connections) {
				conn, err := open(ctx, m.transfer)
				if err != nil {
					fail(err)
					return
				}
				watching.Go(func() { // a connection that the node has closed would cost it nothing
					n, _ := io.Copy(io.Discard, conn)
					fail(fmt.Errorf("the node has closed a connection, after %d further bytes", n))
				})
			}
		})
	}
	opening.Wait()
	round.After, err = s.footprint(ctx)
	if ctx.Err() != nil {
		return round, context.Cause(ctx)
	}
	return round, err
}

// multiplexer opens streams of HTTP/2, http2Streams on each connection. It is safe for concurrent use.
type multiplexer struct {
	site *site

	mu     sync.Mutex
	latest *http.ClientConn
	opened int // streams
}

// connection returns the connection for one more stream. It stays open until ctx ends.
func (m *multiplexer) connection(ctx context.Context) (*http.ClientConn, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.opened%http2Streams == 0 {
		transport := &http.Transport{TLSClientConfig: m.site.client.Clone(), TLSHandshakeTimeout: time.Minute, Protocols: new(http.Protocols)}
		transport.Protocols.SetHTTP2(true)
		conn, err := transport.NewClientConn(ctx, "https", m.site.address)
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() { conn.Close() })
		m.latest = conn
	}
	m.opened++
	return m.latest, nil
}

// openSilent makes the download on a new stream, which stays open until ctx ends.
func (m *multiplexer) openSilent(ctx context.Context, t transfer) (io.Reader, error) {
	conn, err := m.connection(ctx)
	if err != nil {
		return nil, err
	}
	defer time.AfterFunc(time.Minute, func() { conn.Close() }).Stop()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+certifiedHost+"/orders", nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("X-API-Key", m.site.key)
	response, err := conn.RoundTrip(request) //nolint:bodyclose // it ends with its connection
	if err != nil {
		return nil, err
	}
	if response.ProtoMajor != 2 {
		return nil, fmt.Errorf("got %s, want HTTP/2", response.Proto)
	}
	return response.Body, t.receive(response)
}

// openSilent makes the transfer on a new connection, which stays open until ctx ends.
func (s *site) openSilent(ctx context.Context, t transfer) (io.Reader, error) {
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: time.Minute}, Config: s.client}
	conn, err := dialer.DialContext(ctx, "tcp", s.address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(time.Minute))
	if _, err := conn.Write(t.request(s.key)); err != nil {
		return nil, err
	}
	response, err := http.ReadResponse(bufio.NewReader(conn), nil) //nolint:bodyclose // closing it would wait for the end of a stream
	if err != nil {
		return nil, err
	}
	if err := t.receive(response); err != nil {
		return nil, err
	}
	return conn, conn.SetDeadline(time.Time{})
}

// receive reads the transfer's download, and does not wait for the end of the response.
func (t transfer) receive(response *http.Response) error {
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("got the status %d, want 200", response.StatusCode)
	}
	n, err := io.CopyN(io.Discard, response.Body, int64(t.download))
	if err != nil {
		return fmt.Errorf("got %d bytes, want %d: %w", n, t.download, err)
	}
	return nil
}

var liveBytes = regexp.MustCompile(`(?m)^# (?:HeapAlloc|Stack) = (\d+)`)

func (s *site) footprint(ctx context.Context) (f footprint, err error) {
	f.Resident = s.usage().Private
	var profile []byte
	for range 2 { // a sync.Pool keeps unused buffers through one collection
		profile, err = local.ReadAdmin(ctx, s.admin, "/debug/pprof/heap?gc=1&debug=1")
		if err != nil {
			return f, err
		}
	}
	matches := liveBytes.FindAllSubmatch(profile, -1)
	if len(matches) != 2 {
		return f, fmt.Errorf("the heap profile has %d totals, want 2", len(matches))
	}
	for _, match := range matches {
		n, _ := strconv.ParseInt(string(match[1]), 10, 64) // these are digits
		f.Live += n
	}
	return f, nil
}

func printMemory(w io.Writer, rows []row) error {
	if len(rows) == 0 {
		return nil
	}
	out := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(out, "\nrow\tconnections\tresident MiB\tearlier\tratio\tlive KiB each\tearlier\tratio\t")
	for _, r := range rows {
		m := r.Memory
		fmt.Fprintf(out, "%s\t%d\t", r.Name, m.Connections)
		// The garbage of a node's start would distort the growth of its resident memory.
		m.printFigure(out, func(r *memoryRound) float64 { return float64(r.After.Resident) / (kib * kib) })
		m.printFigure(out, func(r *memoryRound) float64 {
			return float64(r.After.Live-r.Before.Live) / kib / float64(m.Connections)
		})
		fmt.Fprintln(out)
	}
	return out.Flush()
}

// printFigure prints a figure's medians with both binaries, and their ratio.
func (m *memory) printFigure(w io.Writer, figure func(*memoryRound) float64) {
	subject, earlier := medianOf(m.Subject, figure), medianOf(m.Earlier, figure)
	if len(m.Earlier) == 0 {
		fmt.Fprintf(w, "%.1f\t-\t-\t", subject)
		return
	}
	fmt.Fprintf(w, "%.1f\t%.1f\t%.2f\t", subject, earlier, subject/earlier)
}
