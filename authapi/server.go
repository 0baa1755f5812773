package authapi

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"hash/maphash"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valyala/fasthttp"
)

// Server answers the public HTTP API of one node. All methods are safe for concurrent use.
type Server struct {
	cfg     Config
	state   State
	cluster Cluster
	limits  Limits
	sealer  Sealer
	clock   Clock
	log     *slog.Logger

	// handlerTimeout bounds what one request may wait for in all.
	handlerTimeout time.Duration

	tokens      *tokens
	passwords   *passwords
	accounts    *accounts
	live        atomic.Pointer[live]
	liveMu      sync.Mutex // of whoever changes it
	redirects   atomic.Pointer[map[string]struct{}]
	shadows     *shadows
	credentials *credentialCache
	// importedPrefixes is how imported keys of other forms begin.
	importedPrefixes [][]byte
	router           *node
	identity         identityNames
	admission        *admission
	hangups          hangups
	tunnels          tunnels
	nat64            []netip.Prefix // see untranslated
	malformed        malformed
	strangers        strangers
	http             *fasthttp.Server
	cors             *cors
	cookies          *cookieNames
	oauth            atomic.Pointer[oauthClients]
	origin           string // of PublicURL, "" without one
	https            bool
	draining         atomic.Bool
	catchUps         atomic.Int64
	requests         *requestStats
	// Turned away since too many waited for this node to catch up, or since every upstream had too many requests, or its route WebSockets.
	catchUpsRejected, upstreamsBusy, webSocketsBusy atomic.Uint64
	resets                                          resetBudget
	unmatched                                       unmatched
	refused                                         refusedRequests
	gubernator                                      *fasthttp.Server
}

// New makes a Server; nothing runs before Serve, but for the workers that hash passwords and those of shadow policies, which Shutdown stops. The
// error names what is missing or impossible in cfg.
func New(cfg Config) (*Server, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("configure api: %w", err)
	}
	lv, err := newLive(cfg.Live(), nil)
	if err != nil {
		return nil, fmt.Errorf("configure api: %w", err)
	}
	identity, err := newIdentityNames(cfg.Identity)
	if err != nil {
		return nil, fmt.Errorf("configure api: %w", err)
	}
	s := &Server{
		cfg: cfg, state: cfg.State, cluster: cfg.Cluster, limits: cfg.Limits, sealer: cfg.Sealer, clock: cfg.Clock, log: cfg.Logger,
		handlerTimeout: handlerTimeout,
		credentials:    newCredentialCache(cacheSets),
		nat64:          nat64Prefixes(cfg.NAT64),
		identity:       identity,
		requests:       newRequestStats(),
		origin:         originOf(cfg.PublicURL),
		https:          strings.HasPrefix(strings.ToLower(cfg.PublicURL), "https://"),
	}
	s.refused.seed = maphash.MakeSeed()
	s.requests.configured(lv.matcher)
	s.live.Store(lv)
	s.tunnels.srv = s
	for _, prefix := range cfg.Auth.ImportedKeyPrefixes {
		s.importedPrefixes = append(s.importedPrefixes, []byte(prefix))
	}
	if err := s.SetOAuth(cfg.OAuth); err != nil {
		return nil, fmt.Errorf("configure api: %w", err)
	}
	s.cors = newCORS(cfg.CORS, cfg.Auth.CookieSessions)
	s.cookies = newCookieNames(cfg.Auth.CookieSessions, s.https)
	if s.tokens, err = newTokens(s); err != nil {
		return nil, fmt.Errorf("configure api: %w", err)
	}
	s.shadows = newShadows(s.limits, s.log)
	s.shadows.start(lv.shadows)
	s.passwords = newPasswords(s)
	s.router = buildRouter(s.requests.table(s.routeTable()))
	s.admission = newAdmission(s)
	s.http = s.newHTTP()
	s.gubernator = s.newGubernator()
	s.startAccounts()
	return s, nil
}

// Serve answers requests from ln until Shutdown, which makes it return nil, even where it came first.
func (s *Server) Serve(ln net.Listener) error {
	ln = s.admission.listen(ln)
	if s.cfg.TLS != nil {
		ln = tls.NewListener(ln, s.cfg.TLS) // the handshake is the connection's own goroutine's, at its first read
	}
	if err := s.http.Serve(ln); err != nil {
		return fmt.Errorf("serve http: %w", err)
	}
	return nil
}

// Shutdown closes the listener, idle connections and WebSockets, waits for the requests in flight until ctx ends, and stops the
// workers. It is safe to call more than once.
func (s *Server) Shutdown(ctx context.Context) error {
	s.SetDraining()
	err := errors.Join(s.admission.stop(), s.tunnels.close(ctx), s.http.ShutdownWithContext(ctx), s.gubernator.ShutdownWithContext(ctx))
	s.closeAccounts()
	s.oauth.Load().close()
	s.liveMu.Lock() // a change that comes later finds the server draining
	defer s.liveMu.Unlock()
	s.shadows.close()
	s.live.Load().matcher.close()
	if err != nil {
		return fmt.Errorf("shut down http: %w", err)
	}
	return nil
}

// Handler is what Serve runs for each request, for tests and for servers of the caller's own.
func (s *Server) Handler() fasthttp.RequestHandler { return s.handle }

// accounts is what the handlers of accounts, sessions and keys keep on this node.
type accounts struct {
	refresh   refreshKeyHolder
	guard     signInGuard
	incidents *incidents
	uses      *keyUses
	inFlight  inFlight
	upkeep    upkeep
	resealing resealing
	exports   exports

	stop     context.CancelFunc
	flushers sync.WaitGroup
}

func newAccounts(s *Server) *accounts {
	return &accounts{
		refresh:   refreshKeyHolder{srv: s},
		guard:     newSignInGuard(s.limits),
		incidents: newIncidents(),
		uses:      newKeyUses(),
		exports:   exports{parts: parts{places: maxExports, most: maxExportsOf}},
		inFlight:  inFlight{scopes: map[[32]byte]struct{}{}},
	}
}

// startAccounts starts the goroutines of this half: two propose, in batches, which keys were used and which credentials
// failed, and one looks at the hashes of passwords. closeAccounts ends them.
func (s *Server) startAccounts() {
	s.accounts = newAccounts(s)
	ctx, cancel := context.WithCancel(context.Background())
	s.accounts.stop = cancel
	s.accounts.flushers.Go(func() { flushLoop(ctx, useTick, s.flushKeyUses) })
	s.accounts.flushers.Go(func() { flushLoop(ctx, incidentTick, s.flushIncidents) })
	s.accounts.flushers.Go(func() { s.surveyHashes(ctx) })
}

// closeAccounts ends them, after a last attempt to propose what is pending. It may be called more than once.
func (s *Server) closeAccounts() {
	s.accounts.stop()
	s.accounts.flushers.Wait()
}

// flushLoop proposes what this node gathered, every now and then until ctx ends, and then once more all of it.
func flushLoop(ctx context.Context, every time.Duration, flush func(ctx context.Context, all bool)) {
	const bound, last = 10 * time.Second, 2 * time.Second
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			final, cancel := context.WithTimeout(context.Background(), last)
			defer cancel()
			flush(final, true)
			return
		case <-tick.C:
			round, cancel := context.WithTimeout(ctx, bound)
			flush(round, false)
			cancel()
		}
	}
}
