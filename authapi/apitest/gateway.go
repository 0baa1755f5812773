package apitest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"testing"

	"github.com/coder/websocket"

	"sluice/authapi"
	"sluice/authapi/policy/route"
)

// StartGateway is [StartRealTime] with the route /api/v1/events to an upstream that runs handler.
func StartGateway(t *testing.T, handler http.HandlerFunc, change func(*authapi.Config, *route.Route)) *API {
	t.Helper()
	upstream := StartUpstream(t, handler)
	return StartRealTime(t, func(c *authapi.Config) {
		c.Limit.Anonymous, c.Limit.APIKey = Rule(1000), Rule(1000)
		r := route.Route{
			Name: "events", PathPrefix: "/api/v1/events", Upstream: upstream + "/base", Timeout: ServerTimeout, MaxBodyBytes: 64 << 20,
			Rules: []route.RouteRule{
				{Methods: []string{"GET"}, Scopes: []string{"events:read"}, Anonymous: true},
				{Methods: []string{"POST", "PUT"}, Scopes: []string{"events:write"}, Cost: 5},
			},
		}
		if change != nil {
			change(c, &r)
		}
		c.Routes = append(c.Routes, r)
	})
}

// RawUpstream starts an upstream that answers each connection's first request with these bytes and then closes it. It returns
// the URL.
func RawUpstream(t *testing.T, response string) string {
	t.Helper()
	ln := Listen(t)
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				if _, err := http.ReadRequest(bufio.NewReader(conn)); err == nil {
					io.WriteString(conn, response)
				}
			}()
		}
	}()
	return "http://" + ln.Addr().String()
}

// CookieEcho starts an upstream that answers with the cookies that it got, and returns its URL.
func CookieEcho(t *testing.T) string {
	t.Helper()
	return StartUpstream(t, func(w http.ResponseWriter, r *http.Request) { w.Write([]byte(r.Header.Get("Cookie"))) })
}

// StartSocketGateway is [StartGateway] with an upstream that echoes WebSocket messages. The channel gets the headers of each
// handshake.
func StartSocketGateway(t *testing.T, change func(*authapi.Config, *route.Route)) (*API, chan http.Header) {
	t.Helper()
	handshakes := make(chan http.Header, 16)
	e := StartGateway(t, func(w http.ResponseWriter, r *http.Request) {
		handshakes <- r.Header.Clone()
		conn, err := websocket.Accept(w, r, &websocket.AcceptOptions{Subprotocols: []string{"echo"}, InsecureSkipVerify: true})
		if err != nil {
			return
		}
		defer conn.CloseNow()
		conn.SetReadLimit(1 << 20)
		for {
			kind, data, err := conn.Read(r.Context())
			if err != nil || conn.Write(r.Context(), kind, data) != nil {
				return
			}
		}
	}, func(c *authapi.Config, r *route.Route) {
		r.WebSocket = true
		r.Rules = []route.RouteRule{{Methods: []string{"GET"}, Scopes: []string{"events:read"}, Cost: 5}}
		if change != nil {
			change(c, r)
		}
	})
	return e, handshakes
}

// Socket opens a WebSocket with a key, or without one if key is empty. If the server refuses, Socket returns the response.
func (e *API) Socket(key string) (*websocket.Conn, *http.Response, error) {
	e.T.Helper()
	header := http.Header{"X-Auth-User": {"root"}, "X-Forwarded-For": {"6.6.6.6"}}
	if key != "" {
		header.Set("X-API-Key", key)
	}
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	conn, resp, err := websocket.Dial(ctx, "ws://"+e.Addr+"/api/v1/events/live?q=%2F", &websocket.DialOptions{
		HTTPClient: e.Client, HTTPHeader: header, Subprotocols: []string{"echo"},
	})
	if conn != nil {
		conn.SetReadLimit(1 << 20)
		e.T.Cleanup(func() { conn.CloseNow() })
	}
	return conn, resp, err
}

// MustSocket is [API.Socket] that requires success.
func (e *API) MustSocket(key string) *websocket.Conn {
	e.T.Helper()
	e.Client.Timeout = 0
	conn, _, err := e.Socket(key)
	if err != nil {
		e.T.Fatal(err)
	}
	return conn
}

// Echo sends a message. It returns an error unless the same message comes back.
func Echo(t *testing.T, conn *websocket.Conn, message string) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	if err := conn.Write(ctx, websocket.MessageText, []byte(message)); err != nil {
		return err
	}
	_, got, err := conn.Read(ctx)
	if err == nil && string(got) != message {
		err = fmt.Errorf("%d bytes came back of %d", len(got), len(message))
	}
	return err
}

// WantEnd waits until the server closes a WebSocket.
func WantEnd(t *testing.T, conn *websocket.Conn, why string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	if _, _, err := conn.Read(ctx); err == nil || errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("%s: the socket is open still: %v", why, err)
	}
}
