// Package issuer checks the access tokens of other issuers: JWTs by their published keys, and opaque tokens by
// introspection (RFC 7662).
//
// Start with [Registry.Configure] and [Registry.Verify]. Verify never waits. If only the issuer can tell, the caller
// decides whether the client may cause a request, and calls [Registry.Ask].
//
// A token chooses only among the configured issuers and among their keys. It cannot bring a key or a URL, and the type
// of the key limits the algorithm. No algorithm with a shared secret is accepted.
//
// Each issuer has its own connections, goroutine and limits, so a slow issuer delays only its own new tokens. Keys are
// kept on disk, and stay valid until the issuer publishes a set without them. The JWKS clients of libraries do neither,
// so go-jose only decodes keys here, and golang-jwt checks signatures. object.go reads the claims, because
// encoding/json accepts repeated names and would add a large part of the signature's cost.
//
// A node that cannot fetch takes its peers' keys: see peers.go. The node drives that through [Exchange].
//
// The package enforces no revocations, limits or routes. Packages credential and policy add those.
package issuer

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/traffic/warning"
)

var (
	// ErrNotForeign means that the text is not a token of another issuer. It may be one of this cluster.
	ErrNotForeign = errors.New("not a token of another issuer")
	// ErrMustAsk means that only the issuer can tell whether the token is valid. Call Registry.Ask.
	ErrMustAsk = errors.New("the issuer has to be asked")
	// ErrMustRenew is ErrMustAsk for an opaque token that was valid when the issuer was last asked.
	ErrMustRenew = fmt.Errorf("%w again", ErrMustAsk)
	// ErrUnavailable means that the issuer gave no usable answer in time. A retry is safe.
	ErrUnavailable = errors.New("the token's issuer does not respond")
	// ErrDeclined is ErrUnavailable for a new opaque token whose issuer is up, but has answered with an error such as a 400.
	ErrDeclined = fmt.Errorf("%w about this token", ErrUnavailable)
)

// Refusal says why a token is not valid. Its text is meant for the client.
type Refusal struct {
	Detail  string
	Expired bool
	// Inactive means that introspection has said no more than that. The token may have expired.
	Inactive bool
	Unasked  bool // the issuer's keys were fetched too recently to ask again, so the token may be valid
}

func (r *Refusal) Error() string { return r.Detail }

func refuse(format string, args ...any) *Refusal {
	return &Refusal{Detail: fmt.Sprintf(format, args...)}
}

const (
	// MaxToken is the length of the longest token, in bytes.
	MaxToken = 32 << 10
	// waitTimeout is how long a request waits for an issuer. Proxies give up on a node after two seconds.
	waitTimeout = 1500 * time.Millisecond
	// verifiedSlots is how many checked signatures are remembered.
	verifiedSlots = 1 << 16
)

// Config is what New needs.
type Config struct {
	Own      string            // the iss of this cluster's tokens
	Dir      string            // where keys are kept across restarts; "": nowhere
	Peers    AskPeers          // nil: there are none, and [Exchange.Start] need not be called
	Logger   *slog.Logger      // nil: discards
	Warnings *warning.Recorder // may be nil
	NoCache  bool              // check every signature every time

	transport http.RoundTripper // replaces the network in tests
}

// Registry holds the issuers in force. It is safe for concurrent use.
type Registry struct {
	cfg Config
	now atomic.Pointer[inForce]

	mu      sync.Mutex // held while the issuers change, and while a worker is started
	ctx     context.Context
	stop    context.CancelFunc
	workers sync.WaitGroup
	stores  map[string]*store // by the digest of the issuer
	history History
	started chan struct{} // closed by Exchange.Start
}

// inForce is one version of the issuers. Only the slots of seen change.
type inForce struct {
	entries []*entry
	headers []HeaderName
	// seen saves the signature check after an unrelated change has emptied the caller's cache. It is nil without issuers.
	seen *[verifiedSlots]atomic.Pointer[Token]
}

// entry is one issuer with one version of its settings.
type entry struct {
	Settings
	keys     *keySet
	opaque   *introspector // nil without introspection
	replaced atomic.Bool
}

// HeaderName is the canonical name of a header that carries a claim.
type HeaderName struct {
	Text  string
	Bytes []byte
}

// New returns a Registry without issuers. Close it if Configure was called.
func New(cfg Config) *Registry {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	r := &Registry{cfg: cfg, stores: readStores(cfg), started: make(chan struct{})}
	if cfg.Peers == nil {
		close(r.started)
	}
	r.ctx, r.stop = context.WithCancel(context.Background())
	r.now.Store(&inForce{})
	return r
}

// Configure puts issuers into force, and fetches the keys of new ones in the background. The list must have passed [Check].
// history is a [History] that ends with these settings.
func (r *Registry) Configure(list []Settings, history ...Version) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history = history
	last, next := r.now.Load(), &inForce{}
	for _, s := range list {
		e := r.entryLocked(s.withDefaults(), last.find(s.Issuer))
		next.entries = append(next.entries, e)
		for name := range e.Headers {
			if !slices.ContainsFunc(next.headers, func(h HeaderName) bool { return h.Text == name }) {
				next.headers = append(next.headers, HeaderName{name, []byte(name)})
			}
		}
	}
	if next.seen = last.seen; next.seen == nil && len(list) > 0 && !r.cfg.NoCache {
		next.seen = new([verifiedSlots]atomic.Pointer[Token])
	}
	r.now.Store(next)
	for _, old := range last.entries {
		e := next.find(old.Issuer)
		old.replaced.Store(e != old)
		if e == nil {
			old.keys.stop()
		}
		// Removing an entry and pasting keys are how operators get rid of a key.
		ended := e == nil || e.keys.static
		if ended && !old.keys.static && r.caughtUp() {
			old.keys.store.void()
		}
	}
	for _, st := range r.stores {
		r.spawnLocked(func() { st.save() })
	}
}

// caughtUp reports whether the settings in force are the cluster's current ones. See [Exchange.Start].
func (r *Registry) caughtUp() bool {
	select {
	case <-r.started:
		return true
	default:
		return false
	}
}

// entryLocked returns the entry for s. It reuses as much as possible of old, which may be nil.
func (r *Registry) entryLocked(s Settings, old *entry) *entry {
	s.kept = keptAfter(old, s.kept)
	e := &entry{Settings: s, keys: r.keySetLocked(&s, old)}
	if old != nil && old.keys == e.keys && old.equal(s) {
		return old
	}
	e.keys.optional.Store(s.keysOptional())
	if s.Introspection.URL != "" {
		e.opaque = newIntrospector(e, r.spawn)
	}
	return e
}

// keySetLocked returns the key set of old if s can use it. Otherwise it stops that one, and starts a new one.
func (r *Registry) keySetLocked(s *Settings, old *entry) *keySet {
	var st *store
	span := r.history.span(s.Issuer)
	reuse := old != nil && old.sameKeySource(s)
	if name := digest(s.Issuer); s.JWKS == "" {
		if r.stores[name] == nil {
			r.stores[name] = newStore(name, r.cfg)
		}
		st = r.stores[name]
		reuse = reuse && !st.missedBreak(span)
	}
	if old != nil && !reuse {
		old.keys.stop() // first, so that it puts nothing more into the store
	}
	if st != nil {
		st.advance(span, r.caughtUp())
	}
	if reuse {
		return old.keys
	}
	ctx, stop := context.WithCancel(r.ctx)
	ks := newKeySet(s, st, r.cfg, stop)
	r.spawnLocked(func() { ks.run(ctx) })
	if !ks.static && r.cfg.Peers != nil {
		r.spawnLocked(func() { ks.follow(ctx, r.cfg.Peers, r.started) })
	}
	return ks
}

// spawn runs work in a goroutine that Close waits for. It reports false after Close.
func (r *Registry) spawn(work func(context.Context)) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.spawnLocked(func() { work(r.ctx) })
}

func (r *Registry) spawnLocked(work func()) bool {
	if r.ctx.Err() != nil {
		return false
	}
	r.workers.Go(work)
	return true
}

// Close ends all requests to issuers and waits for them. It may be called more than once.
func (r *Registry) Close() {
	r.mu.Lock()
	r.stop()
	r.mu.Unlock()
	r.workers.Wait()
}

func (f *inForce) find(issuer string) *entry {
	for _, e := range f.entries {
		if e.Issuer == issuer {
			return e
		}
	}
	return nil
}

// Has reports whether an issuer is configured.
func (r *Registry) Has(issuer string) bool { return r.now.Load().find(issuer) != nil }

// HasSeller reports whether the tokens of an issuer name owners of this organization.
func (r *Registry) HasSeller(organizationID string) bool {
	return slices.ContainsFunc(r.now.Load().entries, func(e *entry) bool { return e.Seller != "" && e.Seller == organizationID })
}

// Headers returns the headers that any issuer fills from claims. It allocates nothing. The caller must not change the result.
func (r *Registry) Headers() []HeaderName { return r.now.Load().headers }

// Verify checks a token with what this node knows. hash is the SHA-256 of raw. Errors: *Refusal, ErrNotForeign, ErrMustAsk.
func (r *Registry) Verify(raw []byte, hash [32]byte, now time.Time) (*Token, error) {
	return r.verify(raw, hash, now, false)
}

// Ask is Verify, but asks the issuer if necessary, and waits for up to 1.5 s. Errors: *Refusal, ErrNotForeign, ErrUnavailable.
func (r *Registry) Ask(raw []byte, hash [32]byte, now time.Time) (*Token, error) {
	return r.verify(raw, hash, now, true)
}

// AskLater asks the issuer of an opaque token in the background, so that a later Verify has the answer.
// It returns the ValidTo of the latest answer, which may have passed, or 0.
func (r *Registry) AskLater(raw []byte, hash [32]byte, now time.Time) int64 {
	if in := r.now.Load().introspectorOf(raw); in != nil {
		in.begin(raw, hash, now)
		return in.validTo(hash)
	}
	return 0
}

func (r *Registry) verify(raw []byte, hash [32]byte, now time.Time, ask bool) (*Token, error) {
	if len(raw) > MaxToken {
		return nil, ErrNotForeign
	}
	f := r.now.Load()
	var slot *atomic.Pointer[Token]
	if f.seen != nil {
		slot = &f.seen[binary.LittleEndian.Uint64(hash[16:])%verifiedSlots]
		if t := slot.Load(); t != nil && t.hash == hash && !t.Withdrawn() && now.UnixMilli() < t.ValidTo {
			return t, nil
		}
	}
	if in := f.introspectorOf(raw); in != nil {
		return in.verify(raw, hash, now, ask)
	}
	t, err := f.verifyJWT(raw, r.cfg.Own, now, ask)
	if err != nil {
		return nil, err
	}
	if t.hash = hash; slot != nil {
		slot.Store(t)
	}
	return t, nil
}

// Count holds the figures of one issuer on this node.
type Count struct {
	Issuer                                string
	Keys                                  int
	FetchedAt                             int64  // when the keys in force were fetched, here or by a peer, in Unix seconds; 0: never
	From                                  string // where the node has them from: FromIssuer, FromDisk or a peer's id; "" if it has no set, or pasted keys
	Fetches, FetchFailures                uint64
	Introspections, IntrospectionFailures uint64
	KeysFailing                           bool // the last fetch has brought no usable key
}

// Counts returns the figures of all issuers, in the order of the settings.
func (r *Registry) Counts() (list []Count) {
	for _, e := range r.now.Load().entries {
		k := e.keys
		c := Count{
			Issuer: e.Issuer, Keys: len(*k.keys.Load()),
			Fetches: k.fetches.total.Load(), FetchFailures: k.fetches.failed.Load(),
			Introspections: k.introspections.total.Load(), IntrospectionFailures: k.introspections.failed.Load(),
			KeysFailing: k.trouble.on.Load(),
		}
		if set := k.held.Load(); set != nil {
			c.FetchedAt, c.From = max(set.Fetched.Unix(), 0), set.from
		}
		list = append(list, c)
	}
	return list
}

// newClient returns the client for all requests to one issuer.
func newClient(s *Settings) *http.Client {
	return &http.Client{
		Transport: &http.Transport{
			Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: s.CA, MinVersion: tls.VersionTLS12},
			TLSHandshakeTimeout: fetchTimeout, MaxConnsPerHost: 4 * maxQuestions, MaxIdleConnsPerHost: maxQuestions,
			IdleConnTimeout: time.Minute, MaxResponseHeaderBytes: 64 << 10,
		},
		CheckRedirect: func(next *http.Request, via []*http.Request) error {
			// Secrets must reach only the configured URL.
			if via[0].Header.Get("Authorization") != "" || len(via) > 3 || !mayLead(via[0].URL.String(), next.URL.String()) {
				return http.ErrUseLastResponse
			}
			return nil
		},
	}
}
