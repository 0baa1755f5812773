package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"

	"github.com/valyala/fasthttp"

	"sluice/bench/local"
)

const (
	kib = 1 << 10

	binaryType = "Content-Type: application/octet-stream\r\n"
	eventsType = "Content-Type: text/event-stream\r\nX-Accel-Buffering: no\r\n" // otherwise nginx holds events back
)

// transfer is a request through a proxy, with the application's response.
type transfer struct {
	upload, download int      // bytes in the two bodies
	closes           bool     // the client asks the proxy to close the connection
	http2            bool     // the client speaks HTTP/2
	writes           [][]byte // the response, as the application writes it
}

func download(size int) transfer {
	response := fmt.Appendf(nil, "HTTP/1.1 200 OK\r\n%sContent-Length: %d\r\n\r\n%s", binaryType, size, strings.Repeat("x", size))
	return transfer{download: size, writes: [][]byte{response}}
}

// chunked returns a transfer whose response has these headers, and count chunks. Each chunk is a valid event of this size.
func chunked(headers string, count, size int) transfer {
	writes := [][]byte{[]byte("HTTP/1.1 200 OK\r\n" + headers + "Transfer-Encoding: chunked\r\n\r\n")}
	chunk := fmt.Appendf(nil, "%x\r\ndata: %s\n\n\r\n", size, strings.Repeat("x", size-len("data: \n\n")))
	for range count {
		writes = append(writes, chunk)
	}
	return transfer{download: count * size, writes: append(writes, []byte("0\r\n\r\n"))}
}

func (t transfer) request(key string) []byte {
	head := " /orders HTTP/1.1\r\nHost: " + certifiedHost + "\r\nX-API-Key: " + key + "\r\n"
	if t.closes {
		head += "Connection: close\r\n"
	}
	if t.upload == 0 {
		return []byte("GET" + head + "\r\n")
	}
	return fmt.Appendf(nil, "POST%s%sContent-Length: %d\r\n\r\n%s", head, binaryType, t.upload, strings.Repeat("x", t.upload))
}

// startApplication serves the transfer in this process. It writes prepared bytes, to leave the cores to the proxy.
func (t transfer) startApplication() (address string, stop func(), err error) {
	listener, err := net.Listen("tcp", local.Address(0))
	if err != nil {
		return "", nil, fmt.Errorf("start the application: %w", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return // the load reports an application that does not respond
			}
			running.Go(func() { t.serve(ctx, conn) })
		}
	})
	return listener.Addr().String(), func() {
		listener.Close()
		cancel()
		running.Wait()
	}, nil
}

func (t transfer) serve(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	reader := bufio.NewReaderSize(conn, 64*kib)
	var header fasthttp.RequestHeader
	for header.Read(reader) == nil {
		received, err := reader.Discard(max(header.ContentLength(), 0))
		if err != nil || received != t.upload {
			io.WriteString(conn, "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Length: 12\r\n\r\nwrong upload")
			return
		}
		for _, part := range t.writes {
			if _, err := conn.Write(part); err != nil {
				return
			}
		}
	}
}
