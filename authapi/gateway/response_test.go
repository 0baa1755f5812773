package gateway

import (
	"bufio"
	"bytes"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/net/http/httpguts"
)

// responseHeaders says for each header of a response whether the gateway accepts it.
var responseHeaders = map[string]bool{
	"HTTP/1.1 200 OK\r\ncontent-length: 2\r\nSet-Cookie: a=1\r\nSET-COOKIE:b=2 \r\nX-Empty:\r\n\r\nok": true,
	"HTTP/1.1 200\nContent-Length: 2\n\nok":                                                 true,
	"HTTP/1.1  999 Why not\r\nX-A: b\r\n\t c\r\nX-B: \xe4\r\n\r\n":                          true,
	"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nContent-Length: 2\r\n\r\n":                     true,
	"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nTransfer-Encoding: Chunked\r\n\r\n":            true,
	"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: a\r\nConnection: b, Close\r\n\r\n": true,
	"HTTP/1.0 200 OK\r\nContent-Length: 2\r\nConnection: Keep-Alive\r\n\r\n":                true,
	"HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\n":                                          true,
	"HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n":                                 true,
	"HTTP/1.1 304 Not Modified\r\nContent-Length: 9\r\n\r\n":                                true,
	"HTTP/1.1 204 No Content\r\nTransfer-Encoding: chunked\r\n\r\n":                         true,
	"HTTP/1.1 200 OK\r\nContent-Length:\r\n 2\r\n\r\n":                                      true,
	"HTTP/1.1 200 OK\r\nX-A : 1\r\nx-a\t: 2\r\n\r\n":                                        true,
	"HTTP/1.1 103 Early Hints\r\n\r\n":                                                      true,

	"\r\nHTTP/1.1 200 OK\r\n\r\n":                                                         false,
	"HTTP/1.1 200 OK\r\nTransfer-Encoding : chunked\r\n\r\n":                              false,
	"HTTP/1.1 099 OK\r\n\r\n":                                                             false,
	"HTTP/1.1 +20 OK\r\n\r\n":                                                             false,
	"HTTP/1.1 200 OK\r\n X-A: b\r\n\r\n":                                                  false,
	"HTTP/1.1 200 OK\r\nX-A\r\n\r\n":                                                      false,
	"HTTP/1.1 200 OK\r\n: b\r\n\r\n":                                                      false,
	"HTTP/1.1 200 OK\r\nX-A: b\r\r\n\r\n":                                                 false,
	"HTTP/1.1 200 OK\r\nX-A: b\r\n":                                                       false,
	"HTTP/1.1 200 OK\r\nContent-Length : 2\r\n\r\n":                                       false,
	"HTTP/1.1 200 OK\r\nContent-Length:\r\n\r\n":                                          false,
	"HTTP/1.1 200 OK\r\nContent-Length: +2\r\n\r\n":                                       false,
	"HTTP/1.1 200 OK\r\nContent-Length: 2, 2\r\n\r\n":                                     false,
	"HTTP/1.1 200 OK\r\nContent-Length: 9223372036854775808\r\n\r\n":                      false,
	"HTTP/1.1 200 OK\r\nTransfer-Encoding: gzip, chunked\r\n\r\n":                         false,
	"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n\r\n": false,
	"HTTP/1.1 200 OK\r\nX-A: \x7f\r\n\r\n":                                                false,
}

func TestResponse_ReadHeader(t *testing.T) {
	t.Parallel()
	for text, valid := range responseHeaders {
		var a response
		if err := a.readHeader(bufio.NewReader(strings.NewReader(text)), false); (err == nil) != valid {
			t.Errorf("%q: error %v, want valid %v", text, err, valid)
		}
	}
}

// FuzzResponse checks that net/http reads each header that the gateway accepts in the same way.
func FuzzResponse(f *testing.F) {
	for text := range responseHeaders {
		f.Add(text, false)
		f.Add(text, true)
	}
	spacedName := regexp.MustCompile(`(\n[^\s:]+)[ \t]+:`) // net/http does not remove these spaces
	f.Fuzz(func(t *testing.T, text string, head bool) {
		ours := bufio.NewReaderSize(strings.NewReader(text), len(text))
		var a response
		if a.readHeader(ours, head) != nil || a.header.get("Trailer") != nil { // the gateway drops Trailer unread
			return
		}
		end := len(text) - ours.Buffered()
		theirs := bufio.NewReaderSize(strings.NewReader(spacedName.ReplaceAllString(text[:end], "$1:")+text[end:]), len(text))
		req := &http.Request{Method: http.MethodGet}
		if head {
			req.Method = http.MethodHead
		}
		want, err := http.ReadResponse(theirs, req)
		if err != nil {
			t.Fatalf("net/http refuses %q: %v", text, err)
		}
		// The gateway may close a connection that net/http would keep, but not the reverse.
		switch {
		case a.status != want.StatusCode:
			t.Fatalf("%q: status is %v, want %v", text, a.status, want.StatusCode)
		case a.http11 != want.ProtoAtLeast(1, 1):
			t.Fatalf("%q: http11 is %v, want %v", text, a.http11, want.ProtoAtLeast(1, 1))
		case a.length != want.ContentLength:
			t.Fatalf("%q: length is %v, want %v", text, a.length, want.ContentLength)
		case a.hasBody != (want.Body != http.NoBody):
			t.Fatalf("%q: hasBody is %v, want %v", text, a.hasBody, want.Body != http.NoBody)
		case a.chunked != (want.TransferEncoding != nil):
			t.Fatalf("%q: chunked is %v, want %v", text, a.chunked, want.TransferEncoding != nil)
		case want.Close && !a.last:
			t.Fatalf("%q: the gateway keeps the connection, want it closed", text)
		case ours.Buffered() != theirs.Buffered():
			t.Fatalf("%q: number of unread bytes is %v, want %v", text, ours.Buffered(), theirs.Buffered())
		}
		words := func(values []string) string { return strings.Join(strings.Fields(strings.Join(values, " , ")), " ") }
		for name, values := range a.header.clone() {
			if !hopHeader([]byte(name)) && words(values) != words(want.Header[name]) {
				t.Errorf("%q: %s is %q, want %q", text, name, values, want.Header[name])
			}
		}
	})
}

// Every byte is tried at every place, beside neighbours from which a subtraction could borrow.
func TestPlainValue_AgreesWithHTTP(t *testing.T) {
	for _, neighbour := range []byte{'\t', ' ', '~', 0x80, 0xff} {
		for at := range 19 {
			for c := range 256 {
				value := bytes.Repeat([]byte{neighbour}, 19)
				value[at] = byte(c)
				if got := plainValue(value); got != httpguts.ValidHeaderFieldValue(string(value)) {
					t.Fatalf("plainValue(%q) = %v", value, got)
				}
			}
		}
	}
}
