package authapi_test

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	commonv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	authv3 "github.com/envoyproxy/go-control-plane/envoy/service/auth/v3"
	ratelimitv3 "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"sluice/authapi/apitest"
	"sluice/authapi/check/grpcapi"
)

// This file has the clients and the upstream of linear_test.go. Their time counts with the server's, so they parse as little as they can.

func withBody(head, body string) string {
	return fmt.Sprintf("%sContent-Length: %d\r\n\r\n%s", head, len(body), body)
}

// skipMessage reads a request or a response. It returns the second word of its first line, and whether the connection ends after it.
func skipMessage(r *bufio.Reader) (word string, last bool, err error) {
	line, err := r.ReadSlice('\n')
	_, line, _ = bytes.Cut(line, []byte(" "))
	line, _, _ = bytes.Cut(line, []byte(" "))
	word = string(line)
	length, chunked := 0, false
	skipLines := func() {
		for err == nil {
			line, err = r.ReadSlice('\n')
			if len(line) <= len("\r\n") {
				return
			}
			if text, found := bytes.CutPrefix(line, []byte("Content-Length:")); found {
				length, _ = strconv.Atoi(string(bytes.TrimSpace(text)))
			}
			chunked = chunked || string(line) == "Transfer-Encoding: chunked\r\n"
			last = last || string(line) == "Connection: close\r\n"
		}
	}
	skipLines()
	switch {
	case err != nil:
	case chunked:
		_, err = io.Copy(io.Discard, httputil.NewChunkedReader(r))
		skipLines()
	default:
		_, err = r.Discard(length)
	}
	return word, last, err
}

const longestLine = 128 << 10

// rawClient sends requests as they are, on one connection for as long as the server keeps it.
type rawClient struct {
	t       *testing.T
	address string
	conn    net.Conn
	reader  *bufio.Reader
}

func newRawClient(t *testing.T, address string) *rawClient {
	c := &rawClient{t: t, address: address, reader: bufio.NewReaderSize(nil, longestLine)}
	t.Cleanup(c.close)
	return c
}

func (c *rawClient) close() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
}

func (c *rawClient) prepare(request string) func() int {
	return func() int {
		code, err := c.send(request)
		if err != nil {
			c.t.Errorf("%.200q: %v", request, err)
		}
		return code
	}
}

func (c *rawClient) send(request string) (code int, err error) {
	if c.conn == nil {
		if c.conn, err = net.Dial("tcp", c.address); err != nil {
			return 0, err
		}
		c.reader.Reset(c.conn)
	}
	c.conn.SetDeadline(time.Now().Add(apitest.Timeout))
	io.WriteString(c.conn, request) // the read reports a failure
	word, last, err := skipMessage(c.reader)
	if last || err != nil {
		c.close()
	}
	code, _ = strconv.Atoi(word)
	return code, err
}

// cannedUpstream sends the same response to every request.
type cannedUpstream struct {
	url      string
	response atomic.Pointer[string]
}

func startCannedUpstream(t *testing.T) *cannedUpstream {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	up := &cannedUpstream{url: "http://" + listener.Addr().String()}
	up.response.Store(new(withBody("HTTP/1.1 200 OK\r\n", "{}")))
	var serving sync.WaitGroup
	serving.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			context.AfterFunc(t.Context(), func() { conn.Close() })
			serving.Go(func() { up.serve(conn) })
		}
	})
	t.Cleanup(func() {
		listener.Close()
		serving.Wait()
	})
	return up
}

func (up *cannedUpstream) serve(conn net.Conn) {
	defer conn.Close()
	for r := bufio.NewReaderSize(conn, longestLine); ; {
		if _, _, err := skipMessage(r); err != nil {
			return
		}
		io.WriteString(conn, *up.response.Load())
	}
}

// responding returns a function that calls send while the upstream has this response.
func (up *cannedUpstream) responding(response string, send func() int) func() int {
	return func() int {
		defer up.response.Store(up.response.Swap(&response))
		return send()
	}
}

// envoy calls a server's gRPC services.
type envoy struct {
	t    *testing.T
	conn *grpc.ClientConn
}

func startEnvoy(t *testing.T, e *apitest.API) *envoy {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	conn, err := grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	server := grpcapi.New(e.Server.GRPC(grpcapi.Config{}))
	var serving sync.WaitGroup
	serving.Go(func() { server.Serve(listener) })
	t.Cleanup(func() {
		conn.Close()
		ctx, cancel := context.WithTimeout(context.Background(), apitest.Timeout)
		defer cancel()
		server.Shutdown(ctx)
		serving.Wait()
	})
	return &envoy{t, conn}
}

// call returns the HTTP status that corresponds to a call's result.
func (e *envoy) call(do func(context.Context) (denied bool, err error)) int {
	ctx, cancel := context.WithTimeout(e.t.Context(), apitest.Timeout)
	defer cancel()
	switch denied, err := do(ctx); {
	case denied, status.Code(err) == codes.InvalidArgument:
		return http.StatusBadRequest
	case err != nil:
		return http.StatusInternalServerError
	}
	return http.StatusOK
}

// prepareCheck takes the text of an HTTP request.
func (e *envoy) prepareCheck(request string) func() int {
	lines := strings.Split(strings.TrimSpace(request), "\r\n")
	first := strings.Fields(lines[0])
	described := &authv3.AttributeContext_HttpRequest{
		Method: first[0], Path: first[1], Host: strings.TrimPrefix(lines[1], "Host: "), HeaderMap: new(corev3.HeaderMap),
	}
	for _, line := range lines[2:] {
		name, value, _ := strings.Cut(line, ":")
		header := &corev3.HeaderValue{Key: strings.ToLower(name), RawValue: []byte(strings.TrimSpace(value))}
		described.HeaderMap.Headers = append(described.HeaderMap.Headers, header)
	}
	req := &authv3.CheckRequest{Attributes: &authv3.AttributeContext{Request: &authv3.AttributeContext_Request{Http: described}}}
	return func() int {
		return e.call(func(ctx context.Context) (bool, error) {
			resp, err := authv3.NewAuthorizationClient(e.conn).Check(ctx, req)
			return resp.GetDeniedResponse() != nil, err
		})
	}
}

// prepareDescriptors takes a line for each descriptor, with entries as in "key=value key=value".
func (e *envoy) prepareDescriptors(text string) func() int {
	req := &ratelimitv3.RateLimitRequest{Domain: "edge"}
	for line := range strings.Lines(text) {
		d := new(commonv3.RateLimitDescriptor)
		for _, entry := range strings.Fields(line) {
			key, value, _ := strings.Cut(entry, "=")
			d.Entries = append(d.Entries, &commonv3.RateLimitDescriptor_Entry{Key: key, Value: value})
		}
		req.Descriptors = append(req.Descriptors, d)
	}
	return func() int {
		return e.call(func(ctx context.Context) (bool, error) {
			resp, err := ratelimitv3.NewRateLimitServiceClient(e.conn).ShouldRateLimit(ctx, req)
			return resp.GetOverallCode() == ratelimitv3.RateLimitResponse_OVER_LIMIT, err
		})
	}
}
