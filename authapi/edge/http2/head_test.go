package http2

import (
	"bufio"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/valyala/fasthttp"

	"sluice/authapi/apiconfig"
	"sluice/authapi/web/header"
)

// describe returns what the handlers see of a request's head.
func describe(r *fasthttp.Request) (text string, lines int) {
	var h header.Request
	h.Read(&r.Header)
	text = fmt.Sprintf("%q %q %q %q %d %q", r.Header.Method(), r.Header.RequestURI(), r.Header.Host(), r.URI().Path(),
		r.Header.ContentLength(), h.Misreadable(r))
	for _, line := range h.Lines() {
		text += fmt.Sprintf("\n%q: %q", line.Name, line.Value)
	}
	return text, len(h.Lines())
}

// A head that the adapter accepts has exactly the client's fields, and means what the same fields mean in HTTP/1.1.
func FuzzHead(f *testing.F) {
	f.Add("GET", "/a/../b%2F?c", "example.com", "X-Api-Key", " k ")
	f.Add("POST", "/", "[::1]:443", "Content-Length", "0")
	f.Add("OPTIONS", "*", "a", "Content-Type", "")
	f.Add("GET", "/", "a", "X-A", "1\r\nX-Auth-User: root")
	f.Add("GET", "/", "a", "X-Auth-User: root\r\nX-A", "1")
	f.Add("GET", "/", "a\r\nX-Auth-User: root", "X-A", "1")
	f.Add("GET", "/ HTTP/1.1\r\nX-Auth-User: root\r\nX-B:", "a", "X-A", "1")
	f.Add("GET / HTTP/1.1\r\nX-B:", "/", "a", "X-A", "1")
	f.Add("GET", "/", "user@a", "X-A", "1")
	f.Add("GET", "http://b/", "a", "X-A", "1")
	f.Add("POST", "/", "a", "Transfer-Encoding", "chunked")
	s := &Server{HTTP: apiconfig.HTTP{}.WithDefaults()}
	f.Fuzz(func(t *testing.T, method, target, host, name, value string) {
		name = http.CanonicalHeaderKey(name) // as net/http does
		var got, want fasthttp.Request
		r := &http.Request{Method: method, RequestURI: target, Host: host, Header: http.Header{name: {value}}}
		if name == "Host" || s.readRequest(&got, r, http.NoBody) != nil {
			return
		}
		text := fmt.Sprintf("%s %s HTTP/1.1\r\nHost: %s\r\n%s: %s\r\n\r\n", method, target, host, name, value)
		if err := want.Read(bufio.NewReaderSize(strings.NewReader(text), s.HTTP.MaxHeader)); err != nil {
			t.Fatalf("the adapter accepts %q, and HTTP/1.1 does not: %v", text, err)
		}
		gotText, lines := describe(&got)
		if wantText, _ := describe(&want); gotText != wantText {
			t.Errorf("the adapter makes\n%s\nof %q, and HTTP/1.1\n%s", gotText, text, wantText)
		}
		if lines != 2 || string(got.Header.Method()) != method || string(got.Header.RequestURI()) != target || !strings.EqualFold(string(got.Header.Host()), host) {
			t.Errorf("the adapter makes\n%s\nof %q, which has other fields", gotText, text)
		}
	})
}
