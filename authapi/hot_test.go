package authapi_test

import (
	"bufio"
	"bytes"
	"net"
	"testing"

	"github.com/valyala/fasthttp"
)

// hot is one request, run again and again on the same RequestCtx.
type hot struct {
	ctx     fasthttp.RequestCtx
	handler fasthttp.RequestHandler
}

func newHot(tb testing.TB, handler fasthttp.RequestHandler, request string) *hot {
	tb.Helper()
	h := &hot{handler: handler}
	h.ctx.Init(&fasthttp.Request{}, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}, nil)
	if err := h.ctx.Request.Read(bufio.NewReader(bytes.NewBufferString(request))); err != nil {
		tb.Fatalf("read request: %v", err)
	}
	return h
}

func (h *hot) run() int {
	h.ctx.Response.Reset()
	h.handler(&h.ctx)
	return h.ctx.Response.StatusCode()
}
