package edge_test

import (
	"context"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/coder/websocket"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
)

// accessServer is a gateway before an application with WebSockets and event streams.
type accessServer struct {
	*apitest.API
	live    authapi.LiveConfig
	service string // a key that may verify every credential
}

func startAccess(t *testing.T, change func(*authapi.Config)) *accessServer {
	var cfg *authapi.Config
	e := apitest.StartGateway(t, serveStreams, func(c *authapi.Config, _ *route.Route) {
		apitest.TrustLoopback(c)
		c.Limit.Anonymous, c.Limit.APIKey, c.Limit.User = apitest.Rule(1e6), apitest.Rule(1e6), apitest.Rule(1e6)
		cfg, c.RoutesDefaultAllow, c.Auth.Introspectors = c, true, []string{"org_1"}
		change(c)
	})
	return &accessServer{API: e, live: cfg.Live(), service: e.PutKey(nil, "*")}
}

func serveStreams(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.Header.Get("Upgrade") != "":
		if conn, err := websocket.Accept(w, r, nil); err == nil {
			<-conn.CloseRead(r.Context()).Done()
		}
	case r.Header.Get("Accept") == "text/event-stream":
		w.Header().Set("Content-Type", "text/event-stream")
		io.WriteString(w, "data: 1\n\n")
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	}
}

// apply puts s.live into force, with a route for each entry of rules. A route's name is its path.
func (s *accessServer) apply(rules map[string][]route.RouteRule) {
	s.live.Routes = s.live.Routes[:1:1]
	for name, list := range rules {
		r := s.live.Routes[0]
		r.Name, r.PathPrefix, r.Rules, r.WebSocket = name, "/"+name, list, true
		s.live.Routes = append(s.live.Routes, r)
	}
	s.setLive(s.live)
}

func (s *accessServer) setLive(live authapi.LiveConfig) {
	if err := s.Server.SetLive(live); err != nil {
		s.T.Fatal(err)
	}
}

// awaitStreamCheck returns when the gateway has checked its open connections again. It sees that by a stream whose route it removes.
func (s *accessServer) awaitStreamCheck() {
	open, without := s.mustDial(eventStream, s.live.Routes[0].PathPrefix, s.service), s.live
	without.Routes = without.Routes[1:]
	s.setLive(without)
	s.wantClosed("a stream without its route", open)
	s.setLive(s.live)
}

// The kinds of connections.
const (
	webSocket      = "WebSocket"
	eventStream    = "GET"
	streamedResult = "POST"
)

type connection struct {
	kind  string
	ended <-chan struct{}
	close func()
}

// dial opens a connection. The status is 200 if it is open.
func (s *accessServer) dial(kind, path, secret string) (open connection, status int) {
	ctx, cancel := context.WithCancel(s.T.Context())
	s.T.Cleanup(cancel)
	defer time.AfterFunc(apitest.Timeout, cancel).Stop()
	header := http.Header{"Authorization": {"Bearer " + secret}, "Accept": {"text/event-stream"}}
	if kind == webSocket {
		conn, response, err := websocket.Dial(ctx, "ws://"+s.Addr+path, &websocket.DialOptions{HTTPHeader: header})
		switch {
		case err == nil:
			return connection{kind, conn.CloseRead(ctx).Done(), cancel}, http.StatusOK
		case response != nil:
			return open, response.StatusCode
		}
		s.T.Fatal(err)
	}
	request, _ := http.NewRequestWithContext(ctx, kind, "http://"+s.Addr+path, nil)
	request.Header, request.Close = header, true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		s.T.Fatal(err)
	}
	go func() {
		defer cancel()
		io.Copy(io.Discard, response.Body)
	}()
	return connection{kind, ctx.Done(), cancel}, response.StatusCode
}

func (s *accessServer) mustDial(kind, path, secret string) connection {
	s.T.Helper()
	open, status := s.dial(kind, path, secret)
	if status != http.StatusOK {
		s.T.Fatalf("%s %s: got %d, want an open connection", kind, path, status)
	}
	return open
}

func (s *accessServer) wantClosed(what string, c connection) {
	s.T.Helper()
	select {
	case <-c.ended:
	case <-time.After(apitest.Timeout):
		s.T.Fatalf("%s: got an open connection, want it closed", what)
	}
}

func (s *accessServer) wantOpen(what string, c connection) {
	s.T.Helper()
	select {
	case <-c.ended:
		s.T.Errorf("%s: got a closed connection, want it open", what)
	default:
	}
}
