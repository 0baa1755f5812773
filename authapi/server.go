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
	"sluice/authapi/account/mailing"
	"sluice/authapi/account/oauth"
	"sluice/authapi/account/organization"
	"sluice/authapi/base/queue"
	"sluice/authapi/base/smtp"
	"sluice/authapi/base/tick"
	"sluice/authapi/billing/owner"
	"sluice/authapi/billing/prepaid"
	"sluice/authapi/billing/usage"
	"sluice/authapi/check/grpcapi"
	"sluice/authapi/check/ratelimit"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/edge/browser"
	"sluice/authapi/edge/conn"
	"sluice/authapi/edge/idempotency"
	"sluice/authapi/gateway"
	"sluice/authapi/operator"
	"sluice/authapi/operator/explain"
	"sluice/authapi/password"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/traffic/warning"
)

// Server serves the public HTTP API of one node. Its exported fields are its parts, which [New] sets. Give a caller the part that it
// uses. All methods are safe for concurrent use.
type Server struct {
	Acceptor    *conn.Acceptor
	Edge        *edge.Edge
	Browsers    *browser.Rules
	Credentials *credential.Store
	Passwords   *password.Hasher
	Shadows     *policy.Shadows
	Gateway     *gateway.Gateway
	Checks      *ratelimit.Service
	Accounts    *account.Service
	Mail        *smtp.Sender     // nil without [mail]
	Exports     *queue.Semaphore // of audit logs on their way to clients
	Usage       *usage.Service
	Warnings    *warning.Recorder
	Incidents   *replica.Incidents
	Operator    *operator.Service
	Balances    *operator.Balances
	Explain     *explain.Service

	cfg           Config
	cluster       *replica.Client
	mailing       *mailing.Service
	idempotency   *idempotency.Store
	organizations *organization.Service
	owners        *owner.Service
	prepaid       *prepaid.Service
	providers     *oauth.Service

	http, gubernator *fasthttp.Server
	draining         atomic.Bool        // /readyz fails
	shutDown         atomic.Bool        // Shutdown has been called
	liveMu           sync.Mutex         // held while settings change
	stop             context.CancelFunc // stops the workers
	workers          sync.WaitGroup
}

// New returns a Server and starts its background workers, which Shutdown stops. The error names what is missing or invalid in
// cfg.
func New(cfg Config) (*Server, error) {
	s, err := build(cfg)
	if err != nil {
		return nil, fmt.Errorf("configure api: %w", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	s.stop = cancel
	s.workers.Go(func() { flushLoop(ctx, replica.IncidentTick, s.Incidents.Flush) })
	s.workers.Go(func() { s.cluster.ReleaseAbandoned(ctx) })
	s.workers.Go(func() { s.Passwords.Survey(ctx) })
	return s, nil
}

// Serve handles requests from ln until Shutdown, and then returns nil. If Shutdown was called before, Serve returns nil
// immediately. While /readyz?noleader&fresh fails, it ends connections between their requests, so that clients reach another node.
func (s *Server) Serve(ln net.Listener) error {
	ln = s.Acceptor.Listen(ln)
	if s.cfg.TLS != nil {
		ln = tls.NewListener(ln, s.Acceptor.WatchTLS(s.cfg.TLS)) // the handshake runs in the connection's first read, within the read timeout
	}
	var reviewer sync.WaitGroup
	defer reviewer.Wait()
	done := make(chan struct{})
	defer close(done)
	reviewer.Go(func() { s.review(done) })
	reviewer.Go(func() { s.Edge.WatchPauses(done) })
	if err := s.http.Serve(ln); err != nil {
		return fmt.Errorf("serve http: %w", err)
	}
	return nil
}

// KeepServing undoes SetDraining, for a node that is stopping and that no other can replace. It ends the WebSockets and subscriptions
// among the earlier requests, as Shutdown does, because they would never end. After Shutdown, the server stays unready.
func (s *Server) KeepServing() {
	s.Gateway.EndEarlierSubscriptions()
	s.draining.Store(false)
}

// Shutdown closes the listener and the idle connections. It ends WebSockets, and the event streams of GET requests whose cost is
// not read from the response. It waits for the other requests until ctx ends, and stops the workers. It is safe to call more than once.
func (s *Server) Shutdown(ctx context.Context) error {
	s.shutDown.Store(true)
	err := s.Acceptor.Stop()
	s.Edge.MarkRequests()
	s.Edge.GoAway() // first, so that the client of a subscription reconnects elsewhere
	s.Gateway.EndSubscriptions()
	err = errors.Join(err, s.http.ShutdownWithContext(ctx), s.gubernator.ShutdownWithContext(ctx))
	if err == nil {
		err = s.awaitHijacked(ctx)
	}
	if err != nil {
		s.Edge.Stop() // fasthttp continues to serve the connections that it has not closed in time
	}
	s.Gateway.CutRequests()
	s.Accounts.Wait()
	if s.Mail != nil {
		s.Mail.Shutdown(ctx)
	}
	s.stop()
	s.workers.Wait()
	s.providers.Close()
	s.Credentials.Issuers().Close()
	s.liveMu.Lock() // a change that comes later finds the server shut down
	defer s.liveMu.Unlock()
	s.Shadows.Close()
	s.Gateway.Close()
	if err != nil {
		return fmt.Errorf("shut down http: %w", err)
	}
	return nil
}

// awaitHijacked waits for the connections hijacked from fasthttp. They carry streamed responses to HTTP/1.0 clients, and nginx is
// such a client by default.
func (s *Server) awaitHijacked(ctx context.Context) error {
	const poll = 10 * time.Millisecond
	for s.Edge.MarkRequests(); s.Edge.EarlierRequests() > 0; {
		if !tick.Pause(ctx, poll) {
			return ctx.Err()
		}
	}
	return nil
}

// Handler returns the handler that Serve runs, for tests and for callers that bring their own server. It reads the headers as
// the client sent them, so it ignores changes that a caller makes to the headers of a parsed request.
func (s *Server) Handler() fasthttp.RequestHandler { return s.http.Handler }

// MailBuckets returns the limits on the mail that a user gets, or that a client's address causes.
func (s *Server) MailBuckets(subject policy.Subject) ([]policy.SubjectBucket, error) {
	return s.mailing.Buckets(s.Edge.Live(), subject)
}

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

// GRPC returns c with the parts of this server that answer calls over gRPC.
func (s *Server) GRPC(c grpcapi.Config) grpcapi.Config {
	c.Acceptor, c.Edge, c.Browsers, c.Checks, c.Serves = s.Acceptor, s.Edge, s.Browsers, s.Checks, s.Serves
	return c
}

// ServeGubernator serves Gubernator's HTTP API on ln without authentication. Only trusted services must be able to reach ln. It
// returns nil once ln is closed. Shutdown closes ln.
func (s *Server) ServeGubernator(ln net.Listener) error {
	if err := s.gubernator.Serve(conn.WithLinger(ln)); err != nil {
		return fmt.Errorf("serve gubernator's api: %w", err)
	}
	return nil
}
