package apitest

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/web"
)

// Object is a JSON object.
type Object = map[string]any

// Encode returns v as JSON. It panics if v cannot be encoded.
func Encode(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return string(b)
}

// Base64URL returns b in the unpadded base64 that tokens use.
func Base64URL(b []byte) string { return base64.RawURLEncoding.EncodeToString(b) }

// Answer is a response with its whole body.
type Answer struct {
	Status int
	Header http.Header
	Body   string
}

// Object decodes the body as a JSON object.
func (a Answer) Object(t *testing.T) Object {
	t.Helper()
	var o Object
	if err := json.Unmarshal([]byte(a.Body), &o); err != nil {
		t.Fatalf("decode %q: %v", a.Body, err)
	}
	return o
}

// Problem checks the media type, and decodes the body as a problem.
func (a Answer) Problem(t *testing.T) (p struct {
	Status     int
	Code       string
	Detail     string
	RequestID  string `json:"request_id"`
	RetryAfter int64  `json:"retry_after"`
	Violated   []string
	Errors     []web.FieldError
}) {
	t.Helper()
	want := "application/problem+json"
	if strings.Contains(a.Body, `"error_description":`) {
		want = "application/json"
	}
	if ct := a.Header.Get("Content-Type"); ct != want {
		t.Errorf("Content-Type = %q, want %s; body %q", ct, want, a.Body)
	}
	if err := json.Unmarshal([]byte(a.Body), &p); err != nil {
		t.Fatalf("decode problem %q: %v", a.Body, err)
	}
	return p
}

// Do sends a request and reads its answer. The headers are pairs of name and value. With the tag contract, Do checks both
// against the OpenAPI document.
func (e *API) Do(method, path, body string, headers ...string) Answer {
	e.T.Helper()
	req, err := http.NewRequest(method, "http://"+e.Addr+path, strings.NewReader(body))
	if err != nil {
		e.T.Fatalf("request: %v", err)
	}
	for i := 0; i < len(headers); i += 2 {
		if headers[i] == "Host" {
			req.Host = headers[i+1]
			continue
		}
		req.Header.Add(headers[i], headers[i+1])
	}
	resp, err := e.Client.Do(req)
	if err != nil {
		e.T.Fatalf("%s %s: %v", method, path, err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		e.T.Fatalf("%s %s: read body: %v", method, path, err)
	}
	a := Answer{Status: resp.StatusCode, Header: resp.Header, Body: string(b)}
	holdToContract(e.T, req, body, a)
	return a
}

// Send sends body as JSON with a bearer credential. A nil body and an empty credential are left out. Send first advances the
// clock by a millisecond, so that records sort in the order of the requests that created them.
func (e *API) Send(method, path, credential string, body any, headers ...string) Answer {
	e.T.Helper()
	e.Clock.Advance(time.Millisecond)
	text := ""
	if body != nil {
		text = Encode(body)
		headers = append(headers, "Content-Type", "application/json")
	}
	if credential != "" {
		headers = append(headers, "Authorization", "Bearer "+credential)
	}
	return e.Do(method, path, text, headers...)
}

// Form posts a form as [API.Send] sends JSON.
func (e *API) Form(path, credential, body string, headers ...string) Answer {
	e.T.Helper()
	e.Clock.Advance(time.Millisecond)
	headers = append(headers, "Content-Type", "application/x-www-form-urlencoded")
	if credential != "" {
		headers = append(headers, "Authorization", "Bearer "+credential)
	}
	return e.Do("POST", path, body, headers...)
}

// Raw sends bytes as they are on a new connection, and reads one response.
func (e *API) Raw(request string) (Answer, error) {
	e.T.Helper()
	conn, err := Dial(e.Addr)
	if err != nil {
		e.T.Fatalf("dial: %v", err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(Timeout))
	if _, err := io.WriteString(conn, request); err != nil {
		return Answer{}, err
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return Answer{}, err
	}
	defer resp.Body.Close()
	b, _ := io.ReadAll(resp.Body)
	return Answer{Status: resp.StatusCode, Header: resp.Header, Body: string(b)}, nil
}

// Open returns a connection on which the server has answered one request.
func (e *API) Open() (net.Conn, error) {
	conn, err := Dial(e.Addr)
	if err != nil {
		return nil, err
	}
	conn.SetDeadline(time.Now().Add(Timeout))
	io.WriteString(conn, "GET /livez HTTP/1.1\r\nHost: a\r\n\r\n")
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		conn.Close()
		return nil, err
	}
	resp.Body.Close()
	return conn, nil
}

// Hot is one request that a handler answers again and again on the same RequestCtx, without a connection.
type Hot struct {
	Ctx     fasthttp.RequestCtx
	Handler fasthttp.RequestHandler
}

// NewHot parses the text of a request for handler.
func NewHot(tb testing.TB, handler fasthttp.RequestHandler, request string) *Hot {
	tb.Helper()
	h := &Hot{Handler: handler}
	h.Ctx.Init(&fasthttp.Request{}, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}, nil)
	if err := h.Ctx.Request.Read(bufio.NewReaderSize(bytes.NewBufferString(request), len(request))); err != nil {
		tb.Fatalf("read request: %v", err)
	}
	return h
}

// Run calls the handler once and returns the status.
func (h *Hot) Run() int {
	h.Ctx.Response.Reset()
	h.Handler(&h.Ctx)
	return h.Ctx.Response.StatusCode()
}

// Want ends the test unless the answer has this status. If code is not empty, the answer must be a problem with this code.
func (e *API) Want(a Answer, status int, code string) {
	e.T.Helper()
	if a.Status != status {
		e.T.Fatalf("status = %d, want %d; body %s", a.Status, status, a.Body)
	}
	if code != "" {
		if p := a.Problem(e.T); p.Code != code || p.Status != status || p.RequestID != a.Header.Get("X-Request-Id") {
			e.T.Fatalf("problem = %+v, want code %s, status %d and the response's request id", p, code, status)
		}
	}
}

// Fields requires a 422 and returns the names of the fields that it refuses.
func (e *API) Fields(a Answer) map[string]bool {
	e.T.Helper()
	e.Want(a, 422, "invalid_input")
	m := map[string]bool{}
	for _, f := range a.Problem(e.T).Errors {
		m[f.Field] = true
	}
	return m
}

// WantFields checks that the JSON object got has the fields of want. It may have others.
func WantFields(t *testing.T, got any, want Object) {
	t.Helper()
	for name, value := range want {
		if Encode(got.(Object)[name]) != Encode(value) {
			t.Errorf("%s is not %s in %s", name, Encode(value), Encode(got))
		}
	}
}
