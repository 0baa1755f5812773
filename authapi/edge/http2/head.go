package http2

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/valyala/fasthttp"
	"golang.org/x/net/http/httpguts"

	"sluice/authapi/web"
)

// head holds the buffers in which a request's first line and headers become HTTP/1.1 text.
type head struct {
	names  []string
	text   []byte
	source bytes.Reader
	reader *bufio.Reader // as large as that of an HTTP/1.1 connection, which is how fasthttp bounds a head
}

// readRequest fills to with the request r, whose body comes from body. The error is a *web.Problem or a *fasthttp.ErrSmallBuffer.
func (s *Server) readRequest(to *fasthttp.Request, r *http.Request, body io.Reader) error {
	h, _ := s.heads.Get().(*head)
	if h == nil {
		h = &head{reader: bufio.NewReaderSize(nil, s.HTTP.MaxHeader)}
	}
	defer s.heads.Put(h)
	if most := s.HTTP.MaxHeader / bytesPerField; countFields(r.Header) > most {
		return web.NewProblem(http.StatusRequestHeaderFieldsTooLarge, "headers_too_large", fmt.Sprintf("the request has more than %d headers", most)).
			CausedBy(web.NewSetting("http.max_header_bytes", s.HTTP.MaxHeader))
	}
	if err := h.write(r); err != nil {
		return err
	}
	h.source.Reset(h.text)
	h.reader.Reset(&h.source)
	err := to.Header.Read(h.reader)
	if _, tooLong := errors.AsType[*fasthttp.ErrSmallBuffer](err); tooLong {
		return err
	}
	if err != nil || to.URI().Parse(to.Header.Host(), to.Header.RequestURI()) != nil {
		return malformed("the request is not well-formed")
	}
	const unstated = -2
	switch length := to.Header.ContentLength(); {
	case length == unstated && (to.Header.IsGet() || to.Header.IsHead()):
	case length == unstated:
		to.Header.SetContentLength(0) // as fasthttp does
	case int64(length) != r.ContentLength:
		return malformed("the request has a Content-Length, but no body")
	default:
		to.SetBodyStream(struct{ io.Reader }{body}, length) // fasthttp would call a Close
	}
	return nil
}

// bytesPerField turns http.max_header_bytes into a number of fields. A repeated field costs its sender one byte, and the node hundreds.
const bytesPerField = 16

func countFields(h http.Header) (n int) {
	for _, values := range h {
		n += len(values)
	}
	return n
}

// write sets h.text. It checks each field itself, because what net/http lets pass differs between versions.
func (h *head) write(r *http.Request) error {
	switch {
	case !httpguts.ValidHeaderFieldName(r.Method):
		return malformed("the method is not a token")
	case !validTarget(r.RequestURI):
		return malformed("the request's target is not a path, or has a space or a control character")
	case !httpguts.ValidHostHeader(r.Host):
		return malformed("the host is not a name or an address")
	}
	h.text = appendAll(h.text[:0], r.Method, " ", r.RequestURI, " HTTP/1.1\r\nHost: ", r.Host, "\r\n")
	h.names = slices.AppendSeq(h.names[:0], maps.Keys(r.Header))
	defer clear(h.names)
	slices.Sort(h.names) // net/http has lost their order, and a random one would reach the upstream
	for _, name := range h.names {
		values := r.Header[name]
		switch name {
		case "Host":
			if len(values) != 1 || !strings.EqualFold(values[0], r.Host) {
				return malformed("the request's Host header differs from its :authority")
			}
			continue
		case "Connection", "Transfer-Encoding", "Upgrade":
			return malformed("HTTP/2 has no header " + name)
		}
		for _, value := range values {
			if !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
				return malformed("a header has a control character, or no valid name")
			}
			h.text = appendAll(h.text, name, ": ", value, "\r\n")
		}
	}
	if r.ContentLength < 0 {
		h.text = append(h.text, "Transfer-Encoding: chunked\r\n"...)
	}
	h.text = append(h.text, "\r\n"...)
	return nil
}

// validTarget reports whether :path has a form that RFC 9113 allows, and is one word of a request's first line.
func validTarget(target string) bool {
	isPath := target == "*" || strings.HasPrefix(target, "/")
	return isPath && !strings.ContainsFunc(target, func(c rune) bool { return c <= ' ' || c == 0x7f })
}

func appendAll(to []byte, parts ...string) []byte {
	for _, part := range parts {
		to = append(to, part...)
	}
	return to
}

func malformed(detail string) error {
	return web.NewProblem(http.StatusBadRequest, "malformed_request", detail)
}

// isGRPC reports whether r is a call of native gRPC. gRPC-Web needs no trailers, and works.
func isGRPC(r *http.Request) bool {
	format, found := strings.CutPrefix(r.Header.Get("Content-Type"), "application/grpc")
	return found && (format == "" || format[0] == '+')
}
