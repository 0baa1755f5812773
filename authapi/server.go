package authapi

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/account"
	"sluice/authapi/account/oauth"
	"sluice/authapi/account/password"
	"sluice/authapi/cluster"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/edge/browser"
	"sluice/authapi/edge/conn"
	"sluice/authapi/edge/idempotency"
	"sluice/authapi/explain"
	"sluice/authapi/gateway"
	"sluice/authapi/internal/mail"
	"sluice/authapi/internal/mailing"
	"sluice/authapi/internal/queue"
	"sluice/authapi/operator"
	"sluice/authapi/organization"
	"sluice/authapi/owner"
	"sluice/authapi/policy"
	"sluice/authapi/prepaid"
	"sluice/authapi/ratelimit"
	"sluice/authapi/requestlog"
	"sluice/authapi/tick"
	"sluice/authapi/usage"
	"sluice/authapi/warning"
	"sluice/authapi/web"
)

// Server serves the public HTTP API of one node. All methods are safe for concurrent use.
type Server struct {
	*operations
	cfg Config

	passwords     *password.Hasher
	warnings      *warning.Recorder
	acceptor      *conn.Acceptor
	shadows       *policy.Shadows
	cluster       *cluster.Client
	incidents     *cluster.Incidents
	credentials   *credential.Store
	browsers      *browser.Rules
	exports       *queue.Semaphore
	edge          *edge.Edge
	sender        *mail.Sender // nil without [mail]
	mail          *mailing.Service
	idempotency   *idempotency.Store
	gateway       *gateway.Gateway
	limits        *ratelimit.Service
	organizations *organization.Service
	usage         *usage.Service
	owners        *owner.Service
	balances      *prepaid.Service
	accounts      *account.Service
	providers     *oauth.Service
	explain       *explain.Service

	http, gubernator *fasthttp.Server
	draining         atomic.Bool        // /readyz fails
	shutDown         atomic.Bool        // Shutdown has been called
	liveMu           sync.Mutex         // held while settings change
	stop             context.CancelFunc // stops the workers
	workers          sync.WaitGroup
}

// operations gives Server the admin methods without an exported field.
type operations = operator.Service

// Sellers returns the admin commands for sellers and their owners.
func (s *Server) Sellers() *operator.Sellers { return operator.NewSellers(s.operations) }

// Repairs returns the admin commands that do what members can do, and that delete accounts.
func (s *Server) Repairs() *operator.Repairs { return operator.NewRepairs(s.operations) }

// Importer returns the service that imports accounts on behalf of an operator.
func (s *Server) Importer(by operator.Operator) operator.Importer {
	return operator.NewImporter(s.operations, by)
}

// Balances returns the admin commands for prepaid balances.
func (s *Server) Balances() *operator.Balances { return operator.NewBalances(s.operations, s.balances) }

// New returns a Server and starts its background workers, which Shutdown stops. The error names what is missing or invalid in
// cfg.
func New(cfg Config) (*Server, error) {
	s, err := build(cfg)
	if err != nil {
		return nil, fmt.Errorf("configure api: %w", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	s.stop = cancel
	s.workers.Go(func() { flushLoop(ctx, cluster.IncidentTick, s.incidents.Flush) })
	s.workers.Go(func() { s.cluster.ReleaseAbandoned(ctx) })
	s.workers.Go(func() { s.passwords.Survey(ctx) })
	return s, nil
}

// Serve handles requests from ln until Shutdown, and then returns nil. If Shutdown was called before, Serve returns nil
// immediately. While /readyz?noleader&fresh fails, it ends connections between their requests, so that clients reach another node.
func (s *Server) Serve(ln net.Listener) error {
	ln = s.acceptor.Listen(ln)
	if s.cfg.TLS != nil {
		ln = tls.NewListener(ln, s.acceptor.WatchTLS(s.cfg.TLS)) // the handshake runs in the connection's first read, within the read timeout
	}
	var reviewer sync.WaitGroup
	defer reviewer.Wait()
	done := make(chan struct{})
	defer close(done)
	reviewer.Go(func() { s.review(done) })
	reviewer.Go(func() { s.edge.WatchPauses(done) })
	if err := s.http.Serve(ln); err != nil {
		return fmt.Errorf("serve http: %w", err)
	}
	return nil
}

// BeginStop notes which requests are running, for EarlierRequests and KeepServing. It changes no response.
func (s *Server) BeginStop() { s.edge.MarkRequests() }

// EarlierRequests returns how many of the requests that were running at BeginStop (or at Shutdown, once it is called) still run.
func (s *Server) EarlierRequests() int { return s.edge.EarlierRequests() }

// KeepServing undoes SetDraining, for a node that is stopping and that no other can replace. It ends the WebSockets and subscriptions
// among the earlier requests, as Shutdown does, because they would never end. After Shutdown, the server stays unready.
func (s *Server) KeepServing() {
	s.gateway.EndEarlierSubscriptions()
	s.draining.Store(false)
}

// Shutdown closes the listener and the idle connections. It ends WebSockets, and the event streams of GET requests whose cost is
// not read from the response. It waits for the other requests until ctx ends, and stops the workers. It is safe to call more than once.
func (s *Server) Shutdown(ctx context.Context) error {
	s.shutDown.Store(true)
	err := s.acceptor.Stop()
	s.edge.MarkRequests()
	s.edge.GoAway() // first, so that the client of a subscription reconnects elsewhere
	s.gateway.EndSubscriptions()
	err = errors.Join(err, s.http.ShutdownWithContext(ctx), s.gubernator.ShutdownWithContext(ctx))
	if err == nil {
		err = s.awaitHijacked(ctx)
	}
	if err != nil {
		s.edge.Stop() // fasthttp continues to serve the connections that it has not closed in time
	}
	s.gateway.CutRequests()
	s.accounts.Wait()
	if s.sender != nil {
		s.sender.Shutdown(ctx)
	}
	s.stop()
	s.workers.Wait()
	s.providers.Close()
	s.credentials.Issuers().Close()
	s.liveMu.Lock() // a change that comes later finds the server shut down
	defer s.liveMu.Unlock()
	s.shadows.Close()
	s.gateway.Close()
	if err != nil {
		return fmt.Errorf("shut down http: %w", err)
	}
	return nil
}

// awaitHijacked waits for the connections hijacked from fasthttp. They carry streamed responses to HTTP/1.0 clients, and nginx is
// such a client by default.
func (s *Server) awaitHijacked(ctx context.Context) error {
	const poll = 10 * time.Millisecond
	for s.edge.MarkRequests(); s.edge.EarlierRequests() > 0; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(poll):
		}
	}
	return nil
}

// LongestRunningTimeout returns the longest timeout of the gateway routes that have requests in flight, or 0.
func (s *Server) LongestRunningTimeout() time.Duration { return s.gateway.LongestRunningTimeout() }

// Handler returns the handler that Serve runs, for tests and for callers that bring their own server. It reads the headers as
// the client sent them, so it ignores changes that a caller makes to the headers of a parsed request.
func (s *Server) Handler() fasthttp.RequestHandler { return s.http.Handler }

// RequestLog returns this node's log of recent requests.
func (s *Server) RequestLog() *requestlog.Log { return s.edge.RequestLog() }

// Mail returns what sends this node's mail, or nil if no mail server is configured.
func (s *Server) Mail() *mail.Sender { return s.sender }

// MailBuckets returns the limits on the mail that a user gets, or that a client's address causes.
func (s *Server) MailBuckets(subject policy.Subject) ([]policy.SubjectBucket, error) {
	return s.mail.Buckets(s.edge.Live(), subject)
}

// GuardBuckets calls [explain.Service.Guards].
func (s *Server) GuardBuckets(ctx context.Context, subject policy.Subject) []policy.SubjectBucket {
	return s.explain.Guards(ctx, subject)
}

// Usage returns the service that stores and reports usage over time.
func (s *Server) Usage() *usage.Service { return s.usage }

// flushLoop calls flush at every interval. When ctx ends, it flushes all that is left.
func flushLoop(ctx context.Context, every time.Duration, flush func(ctx context.Context, all bool)) {
	const bound, last = 10 * time.Second, 2 * time.Second
	for {
		select {
		case <-ctx.Done():
			final, cancel := context.WithTimeout(context.Background(), last)
			defer cancel()
			flush(final, true)
			return
		case <-tick.Next(every):
			round, cancel := context.WithTimeout(ctx, bound)
			flush(round, false)
			cancel()
		}
	}
}

// CheckInside is [conn.Acceptor.CheckInside].
func (s *Server) CheckInside(peer net.Addr, cure string) *web.Problem {
	return s.acceptor.CheckInside(peer, cure)
}

// ServeGubernator serves Gubernator's HTTP API on ln without authentication. Only trusted services must be able to reach ln. It
// returns nil once ln is closed. Shutdown closes ln.
func (s *Server) ServeGubernator(ln net.Listener) error {
	if err := s.gubernator.Serve(conn.WithLinger(ln)); err != nil {
		return fmt.Errorf("serve gubernator's api: %w", err)
	}
	return nil
}
