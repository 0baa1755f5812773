package local

import (
	"fmt"
	"net"

	"github.com/valyala/fasthttp"
)

// StartUpstream serves a JSON body at every path, in this process.
func StartUpstream(body string) (address string, stop func(), err error) {
	listener, err := net.Listen("tcp", Address(0))
	if err != nil {
		return "", nil, fmt.Errorf("start the upstream: %w", err)
	}
	server := &fasthttp.Server{Handler: func(c *fasthttp.RequestCtx) {
		c.SetContentType("application/json")
		c.SetBodyString(body)
	}}
	served := make(chan struct{})
	go func() {
		defer close(served)
		_ = server.Serve(listener) // the loads report an upstream that does not answer
	}()
	return listener.Addr().String(), func() {
		listener.Close() // connections end when their clients do
		<-served
	}, nil
}
