package issuer

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"sluice/raftfsm/base/textfile"
)

const (
	fetchTimeout = 10 * time.Second
	// demandPause is the shortest time between two fetches that tokens cause. Anybody can make up key ids.
	demandPause = 5 * time.Second
	// The pause after a failed fetch doubles from retryFirst to maxRetryPause.
	retryFirst    = time.Second
	maxRetryPause = 30 * time.Second
	maxAnswer     = 1 << 20 // bytes
	maxWaiting    = 1024    // requests that wait for one issuer
)

// keySet keeps the keys of one issuer current. Only run fetches, and only follow asks peers.
type keySet struct {
	issuer    string
	discover  bool
	static    bool   // the keys are in the settings, and are never fetched
	url       string // of the JWKS; owned by run
	tokenFile string // "": the JWKS is public
	interval  time.Duration
	source    string // see record.Source; "" if static
	store     *store // nil if static
	client    *http.Client
	log       *slog.Logger
	stop      context.CancelFunc

	keys                    atomic.Pointer[Keys]
	skipped                 atomic.Pointer[map[string]string] // see readKeys
	held                    atomic.Pointer[record]            // the set in force; nil if there is none
	searched                atomic.Bool                       // neither the issuer nor any peer has given a set
	waiting                 atomic.Int64
	fetches, introspections outcomes
	optional                atomic.Bool // see Settings.keysOptional
	trouble                 trouble

	failed       chan struct{} // tells follow that a fetch has failed
	failingSince time.Time     // zero unless the latest fetch has failed; guarded by store.mu

	wake     chan struct{} // tells run that a token has set fetching
	mu       sync.Mutex
	fetching chan struct{} // closed when the current fetch ends; nil if there is none
	began    time.Time     // when fetching was set
	demanded time.Time     // when a token last caused a fetch, by the callers' clock
}

// outcomes counts one kind of request to an issuer.
type outcomes struct {
	total, failed atomic.Uint64
	failing       atomic.Bool
}

// note counts a request, and logs only when requests begin or cease to fail.
func (o *outcomes) note(log *slog.Logger, request string, err error) {
	switch failed := o.failing.Swap(err != nil); {
	case err != nil && !failed:
		log.Warn("request to an issuer failed", "request", request, "error", err)
	case err == nil && failed:
		log.Info("issuer answers again", "request", request)
	}
	if o.total.Add(1); err != nil {
		o.failed.Add(1)
	}
}

// newKeySet begins with the set in st, if that is of the same source. st is nil for pasted keys.
func newKeySet(s *Settings, st *store, cfg Config, stop context.CancelFunc) *keySet {
	ks := &keySet{
		issuer: s.Issuer, discover: s.JWKSURL == "", url: s.JWKSURL, tokenFile: s.JWKSTokenFile, interval: s.RefreshInterval, client: newClient(s),
		log: cfg.Logger.With("issuer", s.Issuer), stop: stop, wake: make(chan struct{}, 1), failed: make(chan struct{}, 1),
	}
	if cfg.transport != nil {
		ks.client.Transport = cfg.transport
	}
	ks.trouble.warnings = cfg.Warnings
	ks.optional.Store(s.keysOptional())
	ks.keys.Store(new(Keys))
	ks.skipped.Store(new(map[string]string))
	if s.JWKS != "" {
		set, _ := readStaticKeys(s.JWKS) // Check has refused a wrong set, which has no keys
		ks.static = true
		ks.keys.Store(&set.keys)
		ks.skipped.Store(&set.skipped)
		return ks
	}
	ks.beginLocked()
	ks.source, ks.store = digest(s.Issuer+"\n"+s.JWKSURL), st
	st.convert(ks.source)
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.record.Source != ks.source {
		return ks
	}
	if err := ks.use(st.record); err != nil {
		ks.log.Warn("saved keys of an issuer cannot be read", "error", err)
		st.record = record{}
	}
	return ks
}

// signer returns the key that made a signature. If ask is set, it may fetch the keys first.
func (ks *keySet) signer(s *signed, now time.Time, ask bool) (*key, error) {
	if ks.static {
		return ks.staticSigner(s)
	}
	k, err := ks.keys.Load().try(s, maxTries)
	if !ask || !errors.Is(err, ErrMustAsk) {
		return k, err
	}
	asked, answered := ks.demand(now)
	switch k, err = ks.keys.Load().try(s, maxTries); {
	case !errors.Is(err, ErrMustAsk):
		return k, err
	case !answered:
		return nil, ErrUnavailable
	}
	refusal := ks.unknownKey(s)
	if !asked {
		refusal.Unasked = true
		refusal.Detail += "; the issuer's keys were fetched up to 5 seconds ago, so retry if the key is newer"
	}
	return nil, refusal
}

// staticSigner is signer for the keys in the settings. It tries all that fit, because the operator has chosen their number, and
// keys in PEM fit every kid.
func (ks *keySet) staticSigner(s *signed) (*key, error) {
	keys := *ks.keys.Load()
	k, err := keys.try(s, len(keys))
	if !errors.Is(err, ErrMustAsk) {
		return k, err
	}
	refusal := ks.unknownKey(s)
	refusal.Detail += " (the keys are those in the setting jwks)"
	return nil, refusal
}

// unknownKey returns the refusal of a token that names no usable key of the set.
func (ks *keySet) unknownKey(s *signed) *Refusal {
	refusal := refuse("the token's key %.100q is not among the signature keys of its issuer", s.keyID)
	if s.keyID == "" {
		refusal = refuse("the token names no key (kid), and its signature matches no key of its issuer")
	} else if slices.ContainsFunc(*ks.keys.Load(), func(k *key) bool { return k.id == "" }) {
		refusal.Detail += ", and no key without a kid matches its signature"
	}
	if flaw := (*ks.skipped.Load())[s.keyID]; flaw != "" {
		refusal = refuse("the issuer lists the key %.100q, but it cannot be used: %s", s.keyID, flaw)
	}
	return refusal
}

// demand joins the current fetch, or starts one if the pause is over. It reports whether it did either, and whether the latest fetch
// succeeded.
func (ks *keySet) demand(now time.Time) (asked, answered bool) {
	ks.mu.Lock()
	if ks.fetching == nil && now.Sub(ks.demanded).Abs() >= demandPause {
		ks.demanded = now
		ks.beginLocked()
		ks.wake <- struct{}{} // has room: run empties it before each fetch
	}
	done, left := ks.fetching, waitTimeout-time.Since(ks.began)
	ks.mu.Unlock()
	return done != nil, (done == nil || ks.await(done, left)) && !ks.fetches.failing.Load()
}

// await reports whether done was closed in time. It does not wait if the time is up, or too many requests wait for this issuer already.
func (ks *keySet) await(done <-chan struct{}, most time.Duration) bool {
	defer ks.waiting.Add(-1)
	if ks.waiting.Add(1) > maxWaiting || most <= 0 {
		return false
	}
	select {
	case <-done:
		return true
	case <-time.After(most):
		return false
	}
}

func (ks *keySet) beginLocked() {
	if ks.fetching == nil {
		ks.fetching, ks.began = make(chan struct{}), time.Now()
	}
}

// run fetches at once, then by schedule and on demand, until ctx ends.
func (ks *keySet) run(ctx context.Context) {
	defer ks.client.CloseIdleConnections()
	if ks.static {
		<-ctx.Done() // introspection uses the client until then
		return
	}
	defer ks.trouble.set(ks.issuer, nil, 0)
	var discovered time.Time
	for retry := retryFirst; ; {
		rediscover := ks.discover && (time.Since(discovered) >= ks.interval || ks.fetches.failing.Load())
		if rediscover {
			discovered = time.Now()
		}
		err := ks.fetch(ctx, rediscover)
		if err != nil {
			ks.noteFailure()
		}
		ks.mu.Lock()
		if ctx.Err() == nil {
			ks.fetches.note(ks.log, "keys", err)
			ks.trouble.set(ks.issuer, ks.troubleAfter(err), len(*ks.keys.Load()))
		}
		close(ks.fetching)
		ks.fetching = nil
		ks.mu.Unlock()

		pause := ks.interval
		if err != nil {
			pause, retry = min(retry, pause), min(2*retry, maxRetryPause)
		} else {
			retry = retryFirst
		}
		select {
		case <-ctx.Done():
			return
		case <-ks.wake:
		case <-time.After(pause):
		}
		ks.mu.Lock()
		ks.beginLocked()
		if len(ks.wake) > 0 {
			<-ks.wake
		}
		ks.mu.Unlock()
	}
}

func (ks *keySet) fetch(ctx context.Context, rediscover bool) error {
	if rediscover {
		if found, err := ks.findURL(ctx); err == nil {
			ks.url = found
		} else if ks.url == "" {
			return err
		}
	}
	began := time.Now()
	document, err := ks.get(ctx, ks.url)
	if err != nil {
		return err
	}
	defer ks.store.save()
	ks.store.mu.Lock()
	defer ks.store.mu.Unlock()
	if ctx.Err() != nil { // the store has passed to a successor
		return ctx.Err()
	}
	set := record{Source: ks.source, Document: document, Fetched: began, Received: time.Now(), from: FromIssuer, reliable: ks.failingSince.IsZero()}
	if err := ks.takeLocked(set); err != nil {
		return err
	}
	ks.failingSince = time.Time{}
	return nil
}

// noteFailure makes follow ask the peers.
func (ks *keySet) noteFailure() {
	ks.store.mu.Lock()
	defer ks.store.mu.Unlock()
	if ks.failingSince.IsZero() {
		ks.failingSince = time.Now()
	}
	if len(ks.failed) == 0 {
		ks.failed <- struct{}{}
	}
}

// findURL reads the jwks_uri by OpenID Connect Discovery, or otherwise by RFC 8414.
func (ks *keySet) findURL(ctx context.Context) (string, error) {
	base := strings.TrimSuffix(ks.issuer, "/")
	document, err := ks.get(ctx, base+"/.well-known/openid-configuration")
	if u, bad := url.Parse(base); bad == nil && errors.As(err, new(statusError)) {
		u.Path = "/.well-known/oauth-authorization-server" + u.Path
		if other, failed := ks.get(ctx, u.String()); failed == nil {
			document, err = other, nil
		}
	}
	if err != nil {
		return "", err
	}
	var found struct {
		Issuer string `json:"issuer"`
		URL    string `json:"jwks_uri"`
	}
	switch err := json.Unmarshal(document, &found); {
	case err != nil:
		return "", fmt.Errorf("decode discovery document: %w", err)
	case found.Issuer != ks.issuer:
		return "", fmt.Errorf("the discovery document is for the issuer %.200q: correct issuer, or set jwks_url", found.Issuer)
	case !mayLead(ks.issuer, found.URL):
		return "", fmt.Errorf("the discovery document's jwks_uri %.200q is not an https URL", found.URL)
	}
	return found.URL, nil
}

func (ks *keySet) get(ctx context.Context, from string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, from, nil)
	if err != nil {
		return nil, err
	}
	if ks.tokenFile != "" { // Check has made sure that there is no discovery
		token, err := ReadToken(ks.tokenFile)
		if err != nil {
			return nil, err
		}
		req.Header.Set("Authorization", "Bearer "+token)
	}
	return ks.send(req)
}

// ReadToken returns the bearer token in a file. Its errors do not show the file's contents.
func ReadToken(file string) (string, error) {
	data, err := textfile.ReadFile(file)
	if err != nil {
		return "", err
	}
	token := bytes.TrimSpace(data)
	if len(token) == 0 || len(token) > MaxToken || !visible(token) {
		return "", fmt.Errorf("%s: want one token of up to 32 KiB, without spaces", file)
	}
	return string(token), nil
}

// statusError is a status other than 200.
type statusError int

func (s statusError) Error() string { return fmt.Sprintf("unexpected status %d", int(s)) }

// send returns the body of a 200. It ignores the content type, which providers often get wrong.
func (ks *keySet) send(req *http.Request) ([]byte, error) {
	req.Header.Set("Accept", "application/json, */*;q=0.5")
	req.Header.Set("User-Agent", "sluice")
	resp, err := ks.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer+1))
	switch {
	case resp.StatusCode != http.StatusOK:
		return nil, fmt.Errorf("%s: %w", req.URL, statusError(resp.StatusCode))
	case err != nil:
		return nil, fmt.Errorf("read %s: %w", req.URL, err)
	case len(body) > maxAnswer:
		return nil, fmt.Errorf("%s: the response is longer than %d bytes", req.URL, maxAnswer)
	}
	return bytes.TrimPrefix(body, []byte("\ufeff")), nil
}

// takeLocked puts a new set into force, and makes it the store's record. The caller holds store.mu, and saves the store afterwards.
func (ks *keySet) takeLocked(set record) error {
	if len(set.Document) > maxAnswer {
		return fmt.Errorf("the key set is longer than %d bytes", maxAnswer)
	}
	if err := ks.use(set); err != nil {
		return err
	}
	set.Version = ks.store.span.Last
	ks.store.record = set
	return nil
}

// use puts the keys of a set into force.
func (ks *keySet) use(set record) error {
	next, skipped, err := readKeys(set.Document)
	if err != nil {
		return err
	}
	ks.replaceKeys(next, skipped)
	ks.held.Store(&set)
	return nil
}

// replaceKeys puts the results of readKeys into force. Cached tokens of the keys that remain stay valid.
func (ks *keySet) replaceKeys(next Keys, skipped map[string]string) {
	last := *ks.keys.Load()
	known, kept := map[[3]string]*key{}, map[*key]bool{}
	for _, k := range last {
		known[k.identity()] = k
	}
	for i, k := range next {
		if old := known[k.identity()]; old != nil {
			next[i], kept[old] = old, true
		}
	}
	ks.skipped.Store(&skipped)
	ks.keys.Store(&next)
	for _, k := range last {
		k.gone.Store(!kept[k])
	}
}
