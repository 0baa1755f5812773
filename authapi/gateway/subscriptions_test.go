package gateway_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
)

const (
	listenHeader    = "Mcp-Method: subscriptions/listen"
	acknowledgement = `{"jsonrpc":"2.0","method":"notifications/subscriptions/acknowledged","params":{}}`
	confirmation    = "data: " + acknowledgement + "\n\n"
)

// listen returns the stream of MCP's subscription after its first event.
func (f *feed) listen(path, key, first string) *listener {
	f.T.Helper()
	l := f.ask("POST "+path+" HTTP/1.1\r\n"+listenHeader, key, "{}")
	l.next <- first
	l.readHeader()
	if _, err := io.ReadFull(l.events, make([]byte, len("data: "+first+"\n\n"))); err != nil {
		f.T.Fatal(err)
	}
	return l
}

func TestSubscriptions_EndLikeAGet(t *testing.T) {
	t.Parallel()
	for name, event := range map[string]func(f *feed, revokeKey func()){
		"a revocation": func(_ *feed, revokeKey func()) { revokeKey() },
		"a new rule": func(f *feed, _ func()) {
			for i := range f.live.Routes {
				f.live.Routes[i].Rules = []route.RouteRule{{Methods: []string{"*"}, Scopes: []string{"events:write"}}}
			}
			if err := f.Server.SetLive(f.live); err != nil {
				f.T.Fatal(err)
			}
		},
		"a stop": func(f *feed, _ func()) {
			ctx, cancel := context.WithTimeout(context.Background(), apitest.Timeout)
			stopped := make(chan error, 1)
			go func() { stopped <- f.Server.Shutdown(ctx) }()
			f.T.Cleanup(func() {
				defer cancel()
				if err := <-stopped; err != nil {
					f.T.Errorf("Shutdown returned %v, want nil", err)
				}
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFeed(t, nil)
			key, change := f.newKey()
			free, paid := f.listen("/x", key, "{}"), f.listen("/paid", key, acknowledgement)
			model := f.listen("/paid", key, `{"echo":`+acknowledgement+"}")
			late := f.ask("POST /paid HTTP/1.1\r\n"+listenHeader, key, "{}")

			event(f, func() { change(revoke) })
			free.wantEnd("at a free route", nil)
			paid.wantEnd("at a paid route", nil)
			late.next <- acknowledgement
			late.wantEnd("with a late confirmation", nil)
			model.wantOpen("without a confirmation")
			close(model.next)
			model.wantEnd("at its own end", nil)
		})
	}
}

func TestSubscriptions_MakeRoom(t *testing.T) {
	t.Parallel()
	f := newFeed(t, func(_ *authapi.Config, r *route.Route) { r.MaxRequests = 2 })
	greedy := f.PutKey(nil)
	model, subscription := f.listen("/paid", greedy, "{}"), f.listen("/paid", greedy, acknowledgement)
	f.open("GET", "/paid", f.PutKey(nil))
	subscription.wantEnd("after another caller's request", nil)
	model.wantOpen("without a confirmation")
}

// beginListening returns the connection of a request with MCP's header, after so many bytes of its response's body.
func (s *billingFixture) beginListening(n int) net.Conn {
	conn := s.begin("POST", "/llm", listenHeader+"\r\n"+withBody)
	if _, err := io.ReadFull(s.response(conn, "POST").Body, make([]byte, n)); err != nil {
		s.T.Fatal(err)
	}
	return conn
}

// leavesSubscription makes the client leave after these events. The upstream would never end the stream.
func leavesSubscription(text string) func(*billingFixture) {
	return func(s *billingFixture) {
		s.upstream(events(text), s.awaitClose)
		s.beginListening(len(text)).Close()
		s.wantClose()
	}
}

func (s *billingFixture) leaveBeforeConfirmation() {
	s.upstream(events(": open\n\n"), s.pause, events(confirmation), s.awaitClose)
	s.beginListening(1).Close()
	s.resume()
	s.wantClose()
}

func (s *billingFixture) leaveCompressedSubscription() {
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	io.WriteString(z, confirmation)
	z.Flush()
	s.upstream(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Content-Encoding", "gzip") }, events(packed.String()), s.awaitClose)
	s.beginListening(packed.Len()).Close()
	s.wantClose()
}

func (s *billingFixture) leaveSubscriptionPricedByTag() {
	s.changeRoute(func(r *route.Route) { r.TagField = "model" })
	s.changePolicies(func(p *policy.Policy) { p.Prices = []price.Row{{Tags: []string{"a"}, Cost: new(int64(1))}} })
	leavesSubscription(confirmation)(s)
}

// A client sends the header to a model, makes it repeat the acknowledgement, and hangs up before the usage.
func TestSubscriptions_HeaderLowersNoBill(t *testing.T) {
	t.Parallel()
	for name, first := range map[string]string{
		"text":   fmt.Sprintf(`{"text":%q}`, acknowledgement),
		"nested": `{"metadata":` + acknowledgement + "}",
		"name":   `{"model":"notifications/subscriptions/acknowledged"}`,
		"second": "{}\n\ndata: " + acknowledgement,
	} {
		for usage, want := range map[string]int64{closing: statedCost, "": defaultCost} {
			for _, header := range []string{"", listenHeader + "\r\n"} {
				t.Run(fmt.Sprint(name, "/", want, "/", header != ""), func(t *testing.T) {
					t.Parallel()
					s, event := newBillingFixture(t), "data: "+first+"\n\n"
					s.upstream(events(event), s.pause, events(strings.Repeat(output, 5000)+usage))
					conn := s.begin("POST", "/llm", header+withBody)
					if _, err := io.ReadFull(s.response(conn, "POST").Body, make([]byte, len(event))); err != nil {
						t.Fatal(err)
					}
					conn.Close()
					s.resume()
					apitest.WaitFor(t, func() error { return s.check("admitted", served(want)) })
				})
			}
		}
	}
}
