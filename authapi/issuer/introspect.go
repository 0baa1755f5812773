package issuer

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"
)

// Bounds for each issuer.
const (
	maxQuestions = 64 // requests at once about new tokens; known tokens have as many again
	maxActive    = 1 << 16
	maxRefused   = 1 << 12
	refusalTime  = 10 * time.Second // how long a refusal is remembered
)

// introspector asks one issuer about opaque tokens. Requests reach it only if the caller's cache does not have the token.
type introspector struct {
	entry *entry
	spawn func(func(context.Context)) bool

	mu sync.Mutex
	// Refusals have a separate map, so that made-up tokens cannot evict valid ones.
	active    map[[32]byte]*Token
	refused   map[[32]byte]refusedUntil
	questions map[[32]byte]*question
}

type refusedUntil struct {
	err   error
	until time.Time
}

// question is one request to the issuer. Read its result after done is closed.
type question struct {
	done  chan struct{}
	token *Token
	err   error
}

func newIntrospector(e *entry, spawn func(func(context.Context)) bool) *introspector {
	return &introspector{
		entry: e, spawn: spawn, active: map[[32]byte]*Token{}, refused: map[[32]byte]refusedUntil{}, questions: map[[32]byte]*question{},
	}
}

// introspectorOf returns the one issuer that may see an opaque token: the one with the longest fitting prefix. It is nil for a JWT.
func (f *inForce) introspectorOf(raw []byte) (found *introspector) {
	longest := -1
	for _, e := range f.entries {
		if prefix := e.Introspection.Prefix; e.opaque != nil && len(prefix) > longest && bytes.HasPrefix(raw, []byte(prefix)) {
			found, longest = e.opaque, len(prefix)
		}
	}
	if found == nil || isJWT(raw) || !visible(raw) {
		return nil
	}
	return found
}

// Introspects reports whether an issuer would be asked about a text, if that came as a bearer token.
func (r *Registry) Introspects(raw []byte) bool { return r.now.Load().introspectorOf(raw) != nil }

// visible reports whether text has only visible ASCII characters.
func visible(text []byte) bool {
	return !bytes.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' })
}

func (in *introspector) verify(raw []byte, hash [32]byte, now time.Time, ask bool) (*Token, error) {
	if !ask {
		in.mu.Lock()
		defer in.mu.Unlock()
		return in.knownLocked(hash, now)
	}
	q := in.begin(raw, hash, now)
	if q.done != nil && !in.entry.keys.await(q.done, waitTimeout) { // the question goes on, so a retry may find the answer
		in.mu.Lock()
		defer in.mu.Unlock()
		return in.prolongLocked(hash, now)
	}
	return q.token, q.err
}

func (in *introspector) knownLocked(hash [32]byte, now time.Time) (*Token, error) {
	switch t, r := in.active[hash], in.refused[hash]; {
	case t != nil && now.UnixMilli() < t.ValidTo:
		return t, nil
	case t != nil:
		return nil, ErrMustRenew
	case now.Before(r.until):
		return nil, r.err
	}
	return nil, ErrMustAsk
}

// begin starts or joins the question about a token. If the result is known at once, done is nil.
func (in *introspector) begin(raw []byte, hash [32]byte, now time.Time) *question {
	in.mu.Lock()
	defer in.mu.Unlock()
	if t, err := in.knownLocked(hash, now); !errors.Is(err, ErrMustAsk) {
		return &question{token: t, err: err}
	}
	if q := in.questions[hash]; q != nil {
		return q
	}
	q, text := &question{done: make(chan struct{})}, string(raw)
	full := len(in.questions) >= 2*maxQuestions || len(in.questions) >= maxQuestions && in.active[hash] == nil
	if full || !in.spawn(func(ctx context.Context) { in.answer(ctx, q, text, hash, now) }) {
		t, err := in.prolongLocked(hash, now)
		return &question{token: t, err: err}
	}
	in.questions[hash] = q
	return q
}

func (in *introspector) answer(ctx context.Context, q *question, text string, hash [32]byte, now time.Time) {
	defer close(q.done)
	claims, err := in.post(ctx, text)
	in.entry.keys.introspections.note(in.entry.keys.log, "introspection", err)
	if err == nil {
		q.token, q.err = in.read(claims, hash, now)
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	delete(in.questions, hash)
	switch {
	case err != nil && !outage(err) && in.active[hash] != nil:
		q.err = ErrUnavailable
		delete(in.active, hash)
		putBounded(in.refused, hash, refusedUntil{q.err, now.Add(refusalTime)}, maxRefused) // open connections find it there
	case err != nil && !outage(err):
		q.err = ErrDeclined
	case err != nil:
		q.token, q.err = in.prolongLocked(hash, now)
	case q.err != nil:
		if last := in.active[hash]; last != nil && last.ExpiresAt != 0 && last.ExpiresAt <= now.UnixMilli() {
			q.err = expired(last.ExpiresAt)
		}
		delete(in.active, hash)
		putBounded(in.refused, hash, refusedUntil{q.err, now.Add(refusalTime)}, maxRefused)
	default:
		putBounded(in.active, hash, q.token, maxActive)
	}
}

// outage reports whether the issuer could not answer, rather than would not.
func outage(err error) bool {
	var status statusError
	return !errors.As(err, &status) || status == http.StatusTooManyRequests || status >= http.StatusInternalServerError
}

// validTo returns the ValidTo of the latest answer about a token, or 0.
func (in *introspector) validTo(hash [32]byte) int64 {
	in.mu.Lock()
	defer in.mu.Unlock()
	if t := in.active[hash]; t != nil {
		return t.ValidTo
	}
	return 0
}

// prolongLocked keeps a known token valid while its issuer cannot be asked, but only until the exp that the issuer gave it.
func (in *introspector) prolongLocked(hash [32]byte, now time.Time) (*Token, error) {
	last := in.active[hash]
	if last == nil || last.ExpiresAt <= now.UnixMilli() {
		return nil, ErrUnavailable
	}
	t := *last
	in.limit(&t, now)
	in.active[hash] = &t
	return &t, nil
}

// limit sets when the issuer is asked again.
func (in *introspector) limit(t *Token, now time.Time) {
	if t.ValidTo = now.Add(in.entry.Introspection.CacheTime).UnixMilli(); t.ExpiresAt != 0 {
		t.ValidTo = min(t.ValidTo, t.ExpiresAt)
	}
}

// putBounded evicts a random element if the map is full.
func putBounded[V any](m map[[32]byte]V, hash [32]byte, v V, most int) {
	if delete(m, hash); len(m) >= most {
		for victim := range m {
			delete(m, victim)
			break
		}
	}
	m[hash] = v
}

func (in *introspector) post(ctx context.Context, token string) (object, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	to := &in.entry.Introspection
	form := url.Values{"token": {token}, "token_type_hint": {"access_token"}}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, to.URL, strings.NewReader(form.Encode()))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.Header["Idempotency-Key"] = nil                                              // not sent; lets net/http retry if the issuer has closed an idle connection
	req.SetBasicAuth(url.QueryEscape(to.ClientID), url.QueryEscape(to.ClientSecret)) // RFC 6749, section 2.3.1
	body, err := in.entry.keys.send(req)
	if err != nil {
		return nil, err
	}
	claims, ok := readObject(nil, string(body))
	if !ok || len(body) > MaxToken || claims.get("active") == "" {
		return nil, errors.New("the response is not a JSON object of up to 32 KiB with the member active")
	}
	return claims, nil
}

func (in *introspector) read(claims object, hash [32]byte, now time.Time) (*Token, error) {
	if claims.get("active") != "true" {
		refusal := refuse("the issuer %q says that the token is not active", in.entry.Issuer)
		if claims.get("active") != "false" {
			refusal = refuse("the issuer %q has sent an active that is not a boolean; it must be true without quotes", in.entry.Issuer)
		}
		refusal.Inactive = true
		return nil, refusal
	}
	if name, _ := claims.get("iss").text(); name != in.entry.Issuer && !claims.get("iss").absent() {
		return nil, refuse("the token's issuer is %.200q; expected %q", name, in.entry.Issuer)
	}
	e, kind := in.entry, claims.get("token_type")
	if !kind.absent() && !kind.among("bearer", "access_token") {
		return nil, refuse("the token is not an access token for bearers: its token_type is %.40s", kind)
	}
	// RFC 7662 requires neither sub nor aud. username names the person. client_id names the application, and never its user.
	if claims.get("sub").blank() {
		claims = claims.with("sub", claims.get("username"))
	}
	byClient := e.Claims.Audience == "client_id" || e.Claims.Audience == "azp"
	if client := claims.get("client_id"); claims.get("aud").absent() && e.Claims.Audience == "aud" && e.audiencesIn(client) != nil {
		claims, byClient = claims.with("aud", client), true
	}
	// An issuer may call a refresh token active too, and that has the same client_id.
	typed := !kind.absent() || claims.get("token_use").among("access", "access_token") || e.Introspection.AssumeAccessToken
	if byClient && !typed {
		return nil, refuse("the token has no audience but its client_id, and no token_type, so it may be a refresh token (introspection.assume_access_token)")
	}
	t, err := e.token(claims, typed, now)
	if err != nil {
		return nil, err
	}
	if in.limit(t, now); t.ID == "" {
		t.ID = digestID(hash)
	}
	return t, nil
}
