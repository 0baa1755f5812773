package harness

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// PlainClient keeps enough connections for the tests that ask hundreds of things at once.
var PlainClient = &http.Client{
	Timeout: 15 * time.Second,
	Transport: &http.Transport{
		MaxIdleConns:        2000,
		MaxIdleConnsPerHost: 600,
		IdleConnTimeout:     30 * time.Second,
		DialContext:         (&net.Dialer{Timeout: 5 * time.Second}).DialContext,
	},
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
}

// addresses hands out client addresses of the benchmarking range (RFC 2544), so that no two callers share a limit.
var addresses atomic.Uint32

func NewAddress() string {
	n := addresses.Add(1)
	return fmt.Sprintf("198.%d.%d.%d", 18+n>>16&1, n>>8&0xff, n&0xff)
}

// names makes what is unique in a run.
var names atomic.Int64

// Unique returns a name that no other test of the run has.
func Unique(prefix string) string {
	return fmt.Sprintf("%s%d", prefix, names.Add(1))
}

// Request describes one call; the zero value is an anonymous GET.
type Request struct {
	Method  string
	Host    string // "": that of the URL
	Path    string
	Body    any
	Raw     string // a body as it is, in place of body
	Token   string // a JWT
	Key     string // an API key
	Address string // the client's, as a load balancer tells it
	Header  map[string]string
	Client  *http.Client // nil: PlainClient
}

type Response struct {
	Status int
	Header http.Header
	Body   []byte
}

func (r Response) String() string { return fmt.Sprintf("%d %s", r.Status, r.Body) }

// Field digs a text out of the JSON body: field("user", "id").
func (r Response) Field(t *testing.T, path ...string) string {
	t.Helper()
	var v any
	if err := json.Unmarshal(r.Body, &v); err != nil {
		t.Fatalf("body of %v: %v", r, err)
	}
	for _, name := range path {
		table, ok := v.(map[string]any)
		if !ok || table[name] == nil {
			t.Fatalf("no %q in %v", path, r)
		}
		v = table[name]
	}
	text, ok := v.(string)
	if !ok {
		t.Fatalf("%q is no text in %v", path, r)
	}
	return text
}

// Send makes one call to base.
func Send(base string, r Request) (Response, error) {
	var body io.Reader
	if r.Body != nil {
		data, err := json.Marshal(r.Body)
		if err != nil {
			return Response{}, fmt.Errorf("encode: %w", err)
		}
		body = bytes.NewReader(data)
	}
	if r.Raw != "" {
		body = strings.NewReader(r.Raw)
	}
	method := r.Method
	if method == "" {
		method = http.MethodGet
	}
	req, err := http.NewRequest(method, base+r.Path, body)
	if err != nil {
		return Response{}, fmt.Errorf("make request: %w", err)
	}
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	if r.Token != "" {
		req.Header.Set("Authorization", "Bearer "+r.Token)
	}
	if r.Key != "" {
		req.Header.Set("X-API-Key", r.Key)
	}
	if r.Address != "" {
		req.Header.Set("X-Forwarded-For", r.Address)
	}
	for name, value := range r.Header {
		req.Header.Set(name, value)
	}
	req.Host = cmp.Or(r.Host, req.Host)
	res, err := cmp.Or(r.Client, PlainClient).Do(req)
	if err != nil {
		return Response{}, fmt.Errorf("send: %w", err)
	}
	defer res.Body.Close()
	data, err := io.ReadAll(res.Body)
	if err != nil {
		return Response{}, fmt.Errorf("read answer: %w", err)
	}
	return Response{res.StatusCode, res.Header, data}, nil
}

// Must makes a call that has to be answered with the status.
func Must(t *testing.T, base string, r Request, status int) Response {
	t.Helper()
	got, err := Send(base, r)
	if err != nil {
		t.Fatalf("%s %s at %s: %v", r.Method, r.Path, base, err)
	}
	if got.Status != status {
		t.Fatalf("%s %s at %s: got %v, want %d", r.Method, r.Path, base, got, status)
	}
	return got
}

// CheckLimitHeaders finds what every answer of the public listener must have.
func CheckLimitHeaders(res Response) error {
	if res.Header.Get("X-Request-Id") == "" {
		return errors.New("no X-Request-Id")
	}
	for _, name := range []string{"X-RateLimit-Limit", "X-RateLimit-Remaining", "X-RateLimit-Reset", "X-RateLimit-Window"} {
		if n, err := strconv.ParseInt(res.Header.Get(name), 10, 64); err != nil || n < 0 {
			return fmt.Errorf("%s is %q", name, res.Header.Get(name))
		}
	}
	if res.Status == http.StatusTooManyRequests {
		if n, err := strconv.Atoi(res.Header.Get("Retry-After")); err != nil || n < 1 {
			return fmt.Errorf("Retry-After of a 429 is %q", res.Header.Get("Retry-After"))
		}
	}
	return nil
}

// KnownToNobody is a key of the right form with the right checksum.
const KnownToNobody = "sk_live_000000000000000000000000000000002UYg5A"

type Object = map[string]any

// KeepReading asks until ctx ends and fails the test for every answer but 200.
func KeepReading(ctx context.Context, t *testing.T, url string, r Request) {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for n := 0; ; n++ {
		begun := time.Now()
		res, err := Send(url, r)
		if err != nil || res.Status != http.StatusOK {
			t.Errorf("read %d of %s at %s (took %v): %v, %v", n, r.Path, url, time.Since(begun), res, err)
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// AnswersOf sends requests at the same moment, the i-th to the i-th node of urls.
func AnswersOf(t *testing.T, urls []string, requests ...Request) []Response {
	t.Helper()
	answers := make([]Response, len(requests))
	errs := make([]error, len(requests))
	ready := make(chan struct{})
	var all sync.WaitGroup
	for i, r := range requests {
		all.Go(func() {
			<-ready
			answers[i], errs[i] = Send(urls[i%len(urls)], r)
		})
	}
	close(ready)
	all.Wait()
	for i, err := range errs {
		if err != nil {
			t.Fatalf("%s %s at %s: %v", requests[i].Method, requests[i].Path, urls[i%len(urls)], err)
		}
	}
	return answers
}

// LongWindow is a window whose present sixteenth lasts ten more minutes.
func LongWindow() string {
	for _, hours := range []int64{1, 2, 3, 5, 7} {
		if w := hours * 3600; w-time.Now().Unix()%w > 600 {
			return fmt.Sprintf("%dh", 16*hours)
		}
	}
	return "744h"
}

// Passes asks for one request of a client and says whether it passed. A share that is on its way may take a moment.
func Passes(t *testing.T, url string, r Request) bool {
	t.Helper()
	for range 5 {
		res, err := Send(url, r)
		if err != nil {
			t.Fatal(err)
		}
		switch res.Status {
		case http.StatusOK:
			return true
		case http.StatusTooManyRequests:
		default:
			t.Fatalf("got %v", res)
		}
		<-time.After(30 * time.Millisecond)
	}
	return false
}

// OpenSocket opens a WebSocket to the upstream of GatewayRoutes through url and wants it to echo. It closes with the test.
func OpenSocket(t *testing.T, url, key, address string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(30 * time.Second))
	fmt.Fprintf(conn, "GET /orders/live HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nX-API-Key: %s\r\nX-Forwarded-For: %s\r\n"+
		"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n", key, address)
	r := bufio.NewReader(conn)
	res, err := http.ReadResponse(r, nil)
	if err != nil || res.StatusCode != http.StatusSwitchingProtocols {
		t.Fatalf("handshake at %s: %v, %v", url, res, err)
	}
	var heard [4]byte
	if _, err := io.WriteString(conn, "ping"); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(r, heard[:]); err != nil || string(heard[:]) != "ping" {
		t.Fatalf("heard %q, %v", heard, err)
	}
	return conn
}
