package http2

import (
	"errors"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/edge/conn"
)

// Send writes the response to a request of HTTP/2, and returns its stream. A handler calls it if it must know the result. Later calls write
// nothing. timeout applies unless the handler has set a deadline. For other requests, Send returns nil.
func Send(ctx *fasthttp.RequestCtx, timeout time.Duration) *conn.Stream {
	stream, _ := ctx.Conn().(*conn.Stream)
	if stream == nil || stream.Tried {
		return stream
	}
	stream.Tried = true
	if !ctx.Response.IsBodyStream() {
		stream.DiscardBody() // the handler is done with the request's body, and a slow client may delay the response
	}
	stream.DefaultWriteDeadline(time.Now().Add(timeout))
	stream.Whole = writeResponse(stream, &ctx.Response, stream.IsHead()) == nil
	return stream
}

// writeResponse sends a response as fasthttp would. It leaves nothing for net/http to flush, which would wait for the client after
// the stream has ceased to count.
func writeResponse(to *conn.Stream, response *fasthttp.Response, toHead bool) error {
	status := response.StatusCode()
	hasBody := !toHead && !response.SkipBody && status != http.StatusNoContent && status != http.StatusNotModified
	if !response.IsBodyStream() && (hasBody || len(response.Body()) > 0) {
		response.Header.SetContentLength(len(response.Body()))
	}
	response.Header.SetNoDefaultContentType(true) // a handler may have reset the response
	to.Respond(status, func(h http.Header) { copyHeader(h, &response.Header) })
	length := int64(response.Header.ContentLength())
	if !hasBody || length == 0 || response.IsBodyStream() {
		err := to.Flush()
		if toHead && !errors.Is(err, os.ErrDeadlineExceeded) {
			return nil // the header ends the stream, which net/http may report as an error
		}
		if err != nil || !hasBody {
			return err
		}
	}
	if err := response.BodyWriteTo(to); err != nil {
		return err
	}
	if to.Written() < length {
		return io.ErrUnexpectedEOF
	}
	return nil
}

// copyHeader copies the lines that an HTTP/1.1 client would get, except those about its connection. net/http would turn
// "Connection: close" into GOAWAY, so that one caller's refusal would send all others away.
func copyHeader(to http.Header, from *fasthttp.ResponseHeader) {
	to["Content-Type"] = nil // otherwise net/http guesses one
	_, lines, _ := strings.Cut(string(from.Header()), "\r\n")
	values := make([]string, 0, strings.Count(lines, "\n")) // one allocation for all
	for line := range strings.SplitSeq(lines, "\r\n") {
		switch name, value, _ := strings.Cut(line, ": "); {
		case name == "", name == "Connection", name == "Transfer-Encoding":
		case to[name] != nil:
			to[name] = append(to[name], value)
		default:
			values = append(values, value)
			to[name] = values[len(values)-1 : len(values) : len(values)]
		}
	}
}
