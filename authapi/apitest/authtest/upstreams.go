package authtest

import (
	"io"
	"net"
	"strings"
	"time"
)

// UpstreamFault is a broken or unusual answer of an application, and what the gateway makes of it.
type UpstreamFault struct {
	Name string
	Sent string         // what the application writes first
	Then func(net.Conn) // what it does before it closes the connection; may be nil
	// MaxAnswerBytes is the route's setting.
	MaxAnswerBytes int64

	Status int
	Code   string // of the gateway's problem; "" if the application's answer passes
	Body   string // of an answer that passes whole
	Broken bool   // the client must notice that the body is incomplete
}

// Answer plays the application's part. The caller closes conn afterwards.
func (f UpstreamFault) Answer(conn net.Conn) {
	io.WriteString(conn, f.Sent)
	if f.Then != nil {
		f.Then(conn)
	}
}

func hang(conn net.Conn) { io.Copy(io.Discard, conn) }

// repeat writes text at an interval until the connection ends.
func repeat(text string, interval time.Duration) func(net.Conn) {
	return func(conn net.Conn) {
		for range time.Tick(interval) {
			if _, err := io.WriteString(conn, text); err != nil {
				return
			}
		}
	}
}

// UpstreamFaults returns the faults that are tested with the gateway alone, and behind each shipped balancer.
func UpstreamFaults() []UpstreamFault {
	const (
		ok      = "HTTP/1.1 200 OK\r\n"
		end     = "Connection: close\r\nContent-Length: 2\r\n\r\nok"
		hint    = "HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n"
		chunk   = "5\r\nhello\r\n"
		chunked = ok + "Transfer-Encoding: chunked\r\n\r\n" + chunk
		sized   = ok + "Content-Length: 100000\r\n\r\n"
	)
	long := strings.Repeat("0123456789", 5000)
	cookie := func(size int) string { return "Set-Cookie: a=" + long[:size] + "\r\n" }
	passes := func(name, sent string) UpstreamFault {
		return UpstreamFault{Name: name, Sent: sent, Status: 200, Body: "ok"}
	}
	refused := func(name, sent string) UpstreamFault {
		return UpstreamFault{Name: name, Sent: sent, Status: 502, Code: "bad_gateway"}
	}
	breaks := func(name, sent string, then func(net.Conn)) UpstreamFault {
		return UpstreamFault{Name: name, Sent: sent, Then: then, Status: 200, Broken: true}
	}
	return []UpstreamFault{
		passes("a hundred early hints", strings.Repeat(hint, 100)+ok+end),
		passes("more than it said", ok+"Content-Length: 2\r\n\r\nok"+ok+"Content-Length: 7\r\n\r\npoison!"),
		passes("a large cookie", ok+cookie(3800)+end),
		passes("the largest header", ok+cookie(16300)+end),
		passes("many headers", ok+strings.Repeat(cookie(1), 900)+end),
		passes("a space before the colon", ok+"X-A : 1\r\n"+end),
		passes("a redirect to nginx's retry", ok+"X-Accel-Redirect: @sluice_retry\r\n"+end),
		passes("a redirect to nginx's WebSockets", ok+"X-Accel-Redirect: @sluice_websocket\r\n"+end),
		{Name: "until close", Sent: ok + "Connection: close\r\n\r\n" + long, Status: 200, Body: long},
		{Name: "HTTP 1.0", Sent: "HTTP/1.0 200 OK\r\n\r\n" + long, Status: 200, Body: long},
		{Name: "its own 418", Sent: "HTTP/1.1 418 X\r\n" + end, Status: 418, Body: "ok"},
		{Name: "its own 421", Sent: "HTTP/1.1 421 X\r\n" + end, Status: 421, Body: "ok"},
		{Name: "its own 502", Sent: "HTTP/1.1 502 X\r\n" + end, Status: 502, Body: "ok"},
		{Name: "its own 503", Sent: "HTTP/1.1 503 X\r\n" + end, Status: 503, Body: "ok"},
		{Name: "its own 504", Sent: "HTTP/1.1 504 X\r\n" + end, Status: 504, Body: "ok"},
		{Name: "its own 999", Sent: "HTTP/1.1 999 X\r\n" + end, Status: 999, Body: "ok"},

		refused("nothing", ""),
		refused("no HTTP", "nonsense\r\n\r\n"),
		refused("TLS", "\x15\x03\x01\x00\x02\x02\x46"),
		refused("half a header", ok+"X-A: b"),
		refused("too long a header", ok+cookie(20<<10)+end),
		refused("two lengths", ok+"Content-Length: 3\r\n"+end+"k"),
		refused("an invalid length", ok+"Content-Length: -1\r\n\r\nok"),
		refused("an unknown coding", ok+"Transfer-Encoding: gzip\r\n\r\nok"),
		refused("an invalid name", ok+"X A: b\r\n"+end),
		refused("a split header", ok+"X-A: b\rSet-Cookie: c=1\r\n"+end),
		refused("a NUL", ok+"X-A: b\x00c\r\n"+end),
		refused("an invalid status", "HTTP/1.1 2000 OK\r\n\r\n"),
		refused("switched unasked", "HTTP/1.1 101 Switching Protocols\r\nUpgrade: h2c\r\nConnection: Upgrade\r\n\r\n"),
		{Name: "early hints without end", Then: repeat(strings.Repeat(hint, 200), time.Millisecond), Status: 502, Code: "bad_gateway"},
		{Name: "silence", Then: hang, Status: 504, Code: "gateway_timeout"},
		{Name: "a header that never ends", Sent: ok + "X-A: b", Then: hang, Status: 504, Code: "gateway_timeout"},

		breaks("no body", sized, nil),
		breaks("four bytes of the body", sized+"half", nil),
		breaks("half of the body", sized+long, nil),
		breaks("a body that never begins", sized, hang),
		breaks("a body that stands still", sized+long, hang),
		breaks("chunks cut short", chunked, nil),
		breaks("chunks that stand still", chunked, hang),
		breaks("an invalid chunk", chunked+"zz\r\n", hang),

		{Name: "too long a body", Sent: sized, MaxAnswerBytes: 60000, Status: 502, Code: "answer_too_large"},
		{Name: "too long a stream", Sent: ok + "\r\n" + long + long, MaxAnswerBytes: 70000, Status: 200, Broken: true},
		{Name: "a buffered body cut short", Sent: chunked, MaxAnswerBytes: 60000, Status: 502, Code: "bad_gateway"},
		{
			Name: "a buffered body that trickles", Sent: chunked, Then: repeat(chunk, 50*time.Millisecond), MaxAnswerBytes: 60000,
			Status: 504, Code: "gateway_timeout",
		},
	}
}
