package gateway_test

import (
	"bufio"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/requestlog"
	"sluice/limiter/base/longtest"
)

// This file crosses each way in which an upstream ends a response with each framing, connection and way to write the request.

// crossedDefault is above the price of all bytes and events here.
const crossedDefault = 100_000

// crossedRequest is a way to write a request.
type crossedRequest struct {
	name, header, body string
	chunked            bool
	asked              bool // the upstream must be asked for the usage
	leaves             bool // the client disconnects before the response
}

func crossedRequests() []crossedRequest {
	const (
		chat, own      = `{"stream":true}`, `"stream_options":{"include_usage":true}}`
		asJSON, asGzip = "Content-Type: application/json\r\n", "Content-Encoding: gzip\r\n"
	)
	long := `{"a":"` + strings.Repeat("b", 9000) + `","stream":true}`
	gzipped := func(text string) string {
		return string(fasthttp.AppendGzipBytesLevel(nil, []byte(text), gzip.NoCompression))
	}
	return []crossedRequest{
		{name: "JSON", header: asJSON, body: chat, asked: true},
		{name: "in chunks", header: asJSON, body: chat, chunked: true, asked: true},
		{name: "long", body: long, asked: true},
		{name: "text", header: "Content-Type: text/plain;charset=UTF-8\r\n", body: chat, asked: true},
		{name: "gzip", header: asJSON + asGzip, body: gzipped(chat), asked: true},
		{name: "long gzip", header: asGzip, body: gzipped(long), asked: true},
		{name: "deflate", header: "Content-Encoding: deflate\r\n", body: string(fasthttp.AppendDeflateBytes(nil, []byte(chat))), chunked: true, asked: true},
		{name: "accepts gzip", header: "Accept-Encoding: gzip\r\n", body: `{"stream":true,` + own, asked: true},
		{name: "only options", body: `{` + own, asked: true},
		{name: "leaves", body: chat, asked: true, leaves: true},
		{name: "no stream", header: asJSON, body: `{}`},
		{name: "no stream, and leaves", body: `{}`, leaves: true},
		{name: "a file in gzip", header: asGzip, body: gzipped("a" + long)},
		{name: "brotli", header: "Content-Encoding: br\r\n", body: string(fasthttp.AppendBrotliBytes(nil, []byte(chat)))},
		{name: "a form", header: "Content-Type: application/x-www-form-urlencoded\r\n", body: chat},
		{name: "UTF-7", header: "Content-Type: application/json; charset=utf-7\r\n", body: chat},
		{name: "lax JSON", header: asJSON, body: `{"a":[1,],"stream":true}`},
	}
}

// crossedResponse is what an upstream sends before it stops.
type crossedResponse struct {
	name       string
	kind, body string // without a kind, body is the part of the header that is sent
	status     int    // 0 for 200
	finished   bool
	stated     int64
	events     int64 // with output, after the stated cost
	ownFault   bool  // it ends with a provider error
	tooLong    bool  // for max_answer_bytes
}

const crossedEvents, crossedLines, crossedJSON = "text/event-stream", "application/x-ndjson", "application/json"

const (
	candidate  = `{"candidates":[{"content":{"parts":[{"text":"a"}]}}]}`
	chatInput  = `data: {"choices":[{"delta":{"role":"assistant"}}],"n":10}` + "\n\n"
	chatFinish = `data: {"choices":[{"finish_reason":"stop"}]}` + "\n\n"
)

var crossedResponses = []crossedResponse{
	{name: "no header"},
	{name: "half a header", body: "HTTP/1.1 200 OK\r\nContent-Ty"},
	{name: "an error", kind: crossedJSON, body: `{"error":"a"}`, status: 400},
	{name: "no document", kind: crossedJSON},
	{name: "blanks", kind: crossedJSON, body: "\n\n\n\n\n"},
	{name: "half a document", kind: crossedJSON, body: `{"text":"` + strings.Repeat("a", 90)},
	{name: "half a long document", kind: crossedJSON, body: `{"n":10,"text":"` + strings.Repeat("a", 9000), stated: openingCost},
	{name: "too long", kind: crossedJSON, body: `{"text":"` + strings.Repeat("a", 90), tooLong: true},
	{name: "a document", kind: crossedJSON, body: `{"n":30}`, finished: true, stated: statedCost},
	{name: "a document without a cost", kind: crossedJSON, body: `{"text":"a"}`, finished: true},
	{name: "an array without a cost", kind: crossedJSON, body: `[{"text":"a"}]`, finished: true},
	{name: "half an array", kind: crossedJSON, body: `[{"text":"a"},`},
	{name: "half a long array", kind: crossedJSON, body: `[{"generated_text":"` + strings.Repeat("a", 9000)},
	{name: "too long an array", kind: crossedJSON, body: `[{"generated_text":"` + strings.Repeat("a", 90), tooLong: true},
	{name: "a batch with an error", kind: crossedJSON, body: `[{"text":"a"},{"error":{"code":500}}]`, finished: true},
	{name: "a batch of chats", kind: crossedJSON, body: `[{"choices":[{"message":{"content":"a"}}]}]`, finished: true},
	{name: "an array of deltas", kind: crossedJSON, body: `[{"choices":[{"delta":{"content":"a"}}]}]`, finished: true, events: 1},
	{name: "Gemini without usage", kind: crossedJSON, body: "[" + candidate + "," + candidate + "]", finished: true, events: 2},
	{name: "half of Gemini", kind: crossedJSON, body: "[" + candidate + ",", events: 1},
	{name: "half a line", kind: crossedLines, body: `{"text":"a"}` + "\n{", events: 1},
	{name: "no event", kind: crossedEvents},
	{name: "half a chat", kind: crossedEvents, body: chatText + chatText, events: 2},
	{name: "half an event", kind: crossedEvents, body: chatText + "data: {", events: 1},
	{name: "a provider error", kind: crossedEvents, body: chatText + failure("server_error"), events: 1, ownFault: true},
	{name: "a chat", kind: crossedEvents, body: chatText + chatUsage + chatDone, finished: true, stated: statedCost},
	{name: "a chat without usage", kind: crossedEvents, body: chatText + chatDone, finished: true, events: 1},
	{name: "only a finish_reason", kind: crossedEvents, body: chatText + chatFinish, finished: true, events: 1},
	{name: "an early cost", kind: crossedEvents, body: chatInput + chatText + chatFinish, finished: true, stated: openingCost, events: 1},
	{name: "an early and a final cost", kind: crossedEvents, body: chatInput + chatText + chatFinish + chatUsage, finished: true, stated: statedCost},
	{name: "an early cost and DONE", kind: crossedEvents, body: chatInput + chatText + chatFinish + chatDone, finished: true, stated: openingCost},
	{name: "half a message", kind: crossedEvents, body: opening + output, stated: openingCost, events: 1},
	{name: "a message", kind: crossedEvents, body: opening + output + closing, finished: true, stated: statedCost},
}

// price is "What a request pays" in docs/sell/charges.md. It knows neither the connection nor the request. Only an empty body depends on
// its framing.
func (r crossedResponse) price(perEvent int64, asked bool, got int, framing string) int64 {
	declaredEmpty := r.kind != "" && r.body == "" && framing == "length"
	switch {
	case r.status != 0:
		return routeCost
	case declaredEmpty && r.kind == crossedEvents && asked && perEvent > 0:
		return 0
	case r.tooLong, declaredEmpty:
		return crossedDefault
	case got == 0, r.finished && r.stated > 0 && r.events == 0, r.ownFault && perEvent == 0:
		return r.stated
	case perEvent == 0, r.finished && !asked, r.finished && r.events == 0:
		return crossedDefault
	case r.events > 0:
		return r.stated + r.events*perEvent
	}
	return max(r.stated, int64(got/4)*perEvent)
}

var crossedFramings = []string{"length", "short of its length", "chunks", "chunks, then a close", "chunks, then a reset", "until the close"}

func asChunk(text string) string {
	if text == "" {
		return ""
	}
	return fmt.Sprintf("%x\r\n%s\r\n", len(text), text)
}

// framed returns the end of a header, and the body.
func framed(framing, body string) string {
	switch framing {
	case "length":
		return fmt.Sprintf("Content-Length: %d\r\n\r\n%s", len(body), body)
	case "short of its length":
		return fmt.Sprintf("Content-Length: %d\r\n\r\n%s", len(body)+9, body)
	case "chunks":
		return "Transfer-Encoding: chunked\r\n\r\n" + asChunk(body) + "0\r\n\r\n"
	case "until the close":
		return "\r\n" + body
	}
	return "Transfer-Encoding: chunked\r\n\r\n" + asChunk(body)
}

// crossing is a gateway whose upstream hands each POST to the test.
type crossing struct {
	*apitest.API
	key      string
	requests int
	arrivals chan arrival
}

// arrival is a request at the upstream. Closing done closes conn.
type arrival struct {
	conn   *net.TCPConn
	header http.Header
	body   []byte
	reused bool
	done   chan struct{}
}

// asked reports whether a strict server finds a request for the usage.
func (a arrival) asked() bool {
	var question struct {
		Options map[string]bool `json:"stream_options"`
	}
	kind := a.header.Get("Content-Type")
	readable := a.header.Get("Content-Encoding") == "" && !strings.Contains(kind, "form") && !strings.Contains(kind, "utf-7")
	return readable && json.Unmarshal(a.body, &question) == nil && question.Options["include_usage"]
}

func newCrossing(t *testing.T, perEvent int64) *crossing {
	s := &crossing{arrivals: make(chan arrival, 1)}
	var idle atomic.Value
	up := newScript(t, func(n int64, conn net.Conn, r *bufio.Reader, req *http.Request) bool {
		if req.Method == "GET" {
			idle.Store(conn)
			return good(n, conn, r, req)
		}
		body, _ := io.ReadAll(req.Body)
		a := arrival{conn.(*net.TCPConn), req.Header, body, idle.Load() == conn, make(chan struct{})}
		s.arrivals <- a
		select {
		case <-a.done:
		case <-t.Context().Done():
		}
		return false
	})
	s.API = apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		open := route.Route{Name: "open", PathPrefix: "/open", Upstream: up.url, Timeout: apitest.ServerTimeout, IncludeUsage: true}
		open.Rules = []route.RouteRule{{Methods: []string{"GET", "POST"}, Cost: routeCost}}
		bounded := open
		bounded.Name, bounded.PathPrefix, bounded.MaxAnswerBytes = "bounded", "/bounded", 20
		tokens := apitest.PolicyBy("tokens", apitest.Window(1e9, 3600), policy.ByOrganization)
		tokens.Routes, tokens.Methods = []string{"open", "bounded"}, []string{"POST"}
		tokens.Cost = price.Source{Fields: []string{"n|usage.total_tokens"}, Default: crossedDefault, PerEvent: perEvent}
		c.Routes, c.Limit.Policies, c.Limit.APIKey = []route.Route{open, bounded}, []policy.Policy{tokens}, apitest.Rule(1e9)
	})
	s.key = s.PutKey(nil)
	return s
}

// play returns what one request has paid, and how many bytes of the upstream's content its client got.
func (s *crossing) play(q crossedRequest, r crossedResponse, framing string, reused bool) (paid int64, got int) {
	s.requests++
	id, path, body := fmt.Sprint("crossed-", s.requests), "/open", framed("length", q.body)
	if r.tooLong {
		path = "/bounded"
	}
	if q.chunked {
		body = framed("chunks", q.body)
	}
	if reused {
		s.Want(s.Send("GET", path, s.key, nil), 200, "")
	}
	client, response := dial(s.API, "POST "+path+" HTTP/1.1\r\nHost: a\r\nX-API-Key: "+s.key+"\r\nX-Request-Id: "+id+"\r\n"+q.header+body)
	defer client.Close()
	a := s.awaitArrival(q, reused)
	if q.leaves {
		client.Close()
	}
	a.respond(r, framing)
	if !q.leaves {
		got = s.contentOf(response)
	}
	var records []requestlog.Record
	apitest.Eventually(s.T, "the request's record", func() bool {
		records = s.Server.Edge.RequestLog().Find(requestlog.Filter{Request: id}, "", 1).Records
		return len(records) == 1
	})
	for _, cost := range records[0].Costs {
		if cost.Policy == "tokens" {
			paid = cost.Units
		}
	}
	return paid, got
}

func (s *crossing) awaitArrival(q crossedRequest, reused bool) (a arrival) {
	select {
	case a = <-s.arrivals:
	case <-time.After(apitest.Timeout):
		s.T.Fatalf("%s: the upstream got no request", q.name)
	}
	if a.asked() != q.asked || a.reused != reused {
		s.T.Errorf("%s: asked is %v and reused %v, want %v and %v", q.name, a.asked(), a.reused, q.asked, reused)
	}
	if a.header.Get("Content-Encoding") != "" && string(a.body) != q.body {
		s.T.Errorf("%s: the upstream got %.80q, want the compressed body unchanged", q.name, a.body)
	}
	return a
}

func (a arrival) respond(r crossedResponse, framing string) {
	defer close(a.done)
	message := r.body
	if r.kind != "" {
		header := fmt.Sprintf("HTTP/1.1 %d A\r\nConnection: close\r\nContent-Type: %s\r\n", cmp.Or(r.status, 200), r.kind)
		if a.header.Get("Accept-Encoding") == "gzip" {
			header, message = header+"Content-Encoding: gzip\r\n", string(fasthttp.AppendGzipBytes(nil, []byte(message)))
		}
		message = header + framed(framing, message)
	}
	io.WriteString(a.conn, message)
	if strings.HasSuffix(framing, "reset") {
		a.conn.SetLinger(0)
	}
}

func (s *crossing) contentOf(response *bufio.Reader) int {
	resp, err := http.ReadResponse(response, nil)
	if err != nil {
		s.T.Fatal(err)
	}
	content, _ := io.ReadAll(resp.Body) // many break off
	if resp.Header.Get("Content-Encoding") == "gzip" {
		content, _ = fasthttp.AppendGunzipBytes(nil, content)
	}
	if resp.StatusCode == http.StatusBadGateway {
		return 0
	}
	return len(content)
}

// cross plays the first request in all cases, and one in so many of the other cases.
func cross(t *testing.T, oneIn int) {
	requests := crossedRequests()
	for i, r := range crossedResponses {
		for _, perEvent := range []int64{0, eventCost} {
			t.Run(fmt.Sprint(r.name, "/cost_per_event ", perEvent), func(t *testing.T) {
				t.Parallel()
				s, random := newCrossing(t, perEvent), rand.New(rand.NewPCG(uint64(i), uint64(perEvent)))
				for _, framing := range crossedFramings {
					staying := 0 // the bytes that the first request got
					for n := range 2 * len(requests) {
						q, reused := requests[n/2], n%2 == 1
						if n > 0 && random.IntN(oneIn) > 0 {
							continue
						}
						paid, got := s.play(q, r, framing, reused)
						switch {
						case n == 0:
							staying = got
						case q.leaves: // that must not save anything
							got = staying
						}
						if want := r.price(perEvent, q.asked, got, framing); paid != want {
							t.Errorf("request %q, framing %q, reused %v: paid %d for %d bytes, want %d", q.name, framing, reused, paid, got, want)
						}
					}
				}
			})
		}
	}
}

func TestCrossing(t *testing.T) {
	t.Parallel()
	cross(t, 10)
}

func TestCrossing_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	cross(t, 1)
}
