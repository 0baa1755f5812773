package oauth

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"sluice/authapi/base/tick"
	"sluice/authapi/issuer"
	"sluice/authapi/replica"
	"sluice/authapi/web"
)

const (
	// maxProviderBody bounds what a provider may answer, in bytes.
	maxProviderBody = 1 << 20
	// Discovery repeats every discoverEvery. After failures the pause doubles from discoverFirst to maxDiscoverPause.
	discoverEvery    = time.Hour
	discoverFirst    = time.Second
	maxDiscoverPause = time.Minute
)

// provider is one provider as this node knows it.
type provider struct {
	Provider
	clock     replica.Clock
	log       *slog.Logger
	transport http.RoundTripper
	client    *http.Client
	timeout   time.Duration
	found     atomic.Pointer[endpoints]
}

// endpoints is where a provider is and how it wants to be talked to: built in, configured or discovered. Immutable.
type endpoints struct {
	oauth2.Endpoint
	userInfo   string
	jwks       string
	keys       *keySource
	algorithms []string // of ID tokens
	// sendsIssuer: every answer of the provider names its issuer (RFC 9207), so one that does not is not the provider's.
	sendsIssuer bool
}

// newProviderTransport returns the transport for providers: TLS 1.2 or newer, with bounded waits and headers. It uses HTTP/1.1,
// where a timeout ends the connection. With HTTP/2, later requests would take the same dead one.
func newProviderTransport(timeout time.Duration) *http.Transport {
	return &http.Transport{
		Proxy:                  http.ProxyFromEnvironment,
		DialContext:            (&net.Dialer{Timeout: timeout}).DialContext,
		TLSClientConfig:        &tls.Config{MinVersion: tls.VersionTLS12},
		TLSHandshakeTimeout:    timeout,
		ResponseHeaderTimeout:  timeout,
		MaxResponseHeaderBytes: 64 << 10,
		MaxIdleConnsPerHost:    4,
		IdleConnTimeout:        30 * time.Second,
	}
}

func providerClient(transport http.RoundTripper, timeout time.Duration) *http.Client {
	return &http.Client{
		Transport: transport, Timeout: timeout,
		// The code, the client's secret and the token are for the endpoint that is configured and for no other.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// open prepares the provider's client, and its endpoints unless they need discovery.
func (p *provider) open(transport http.RoundTripper, timeout time.Duration) {
	p.transport = bounded{transport}
	p.client, p.timeout = providerClient(p.transport, timeout), timeout
	if p.discovers() {
		return
	}
	e := &endpoints{
		Endpoint: oauth2.Endpoint{AuthURL: p.AuthURL, TokenURL: p.TokenURL, AuthStyle: p.authStyle(nil)},
		userInfo: p.UserInfoURL, jwks: p.JWKSURL, algorithms: issuer.Algorithms(),
	}
	if p.Issuer == googleIssuer {
		e.algorithms = []string{oidc.RS256}
	}
	if p.Kind == KindOIDC {
		e.keys = p.keySet(e.jwks)
	}
	p.found.Store(e)
}

// authStyle returns how the client's secret goes to the token endpoint, given the methods that discovery lists (nil for none).
// It is never tried out: that could send a code twice.
func (p *provider) authStyle(methods []string) oauth2.AuthStyle {
	_, own := builtIn[p.Name]
	switch {
	case slices.Contains(methods, "client_secret_post") && (own || !slices.Contains(methods, "client_secret_basic")):
		return oauth2.AuthStyleInParams
	case methods == nil && (own || p.Kind == KindGitHub):
		return oauth2.AuthStyleInParams
	}
	return oauth2.AuthStyleInHeader // the specification's default
}

func (p *provider) keySet(jwks string) *keySource {
	return &keySource{url: jwks, client: p.client, clock: p.clock, turn: make(chan struct{}, 1)}
}

// endpoints returns the provider's endpoints. Until discovery has succeeded, it returns a 503 without waiting.
func (p *provider) endpoints() (*endpoints, error) {
	if e := p.found.Load(); e != nil {
		return e, nil
	}
	pr := web.NewProblem(http.StatusServiceUnavailable, "provider_unavailable", "this node has not discovered the provider's endpoints yet; try again soon")
	pr.RetryAfter = web.RetryUnavailable
	return nil, pr
}

// discover finds out where the provider is, until ctx ends.
func (p *provider) discover(ctx context.Context) {
	pause := discoverFirst
	for {
		wait := discoverEvery
		if err := p.discoverOnce(ctx); err != nil && ctx.Err() == nil {
			p.log.Warn("discovery of a provider failed", "issuer", p.Issuer, "error", err, "known", p.found.Load() != nil)
			wait, pause = pause, min(2*pause, maxDiscoverPause)
		} else {
			pause = discoverFirst
		}
		if !tick.Pause(ctx, wait) {
			return
		}
	}
}

// discovered are the parts of a discovery document that go-oidc does not keep.
type discovered struct {
	Keys        string   `json:"jwks_uri"`
	AuthMethods []string `json:"token_endpoint_auth_methods_supported"`
	Algorithms  []string `json:"id_token_signing_alg_values_supported"`
	SendsIssuer bool     `json:"authorization_response_iss_parameter_supported"`
}

func (p *provider) discoverOnce(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	document, err := oidc.NewProvider(oidc.ClientContext(ctx, p.client), p.Issuer)
	if err != nil {
		return fmt.Errorf("read discovery document: %w", err)
	}
	var more discovered
	if err := document.Claims(&more); err != nil {
		return fmt.Errorf("read discovery document: %w", err)
	}
	endpoint := document.Endpoint()
	e := &endpoints{
		Endpoint: oauth2.Endpoint{AuthURL: endpoint.AuthURL, TokenURL: endpoint.TokenURL, AuthStyle: p.authStyle(more.AuthMethods)},
		userInfo: document.UserInfoEndpoint(), jwks: more.Keys, sendsIssuer: more.SendsIssuer,
	}
	for _, a := range issuer.Algorithms() { // all are asymmetric, so that no secret of ours can make an ID token
		if issuer.HasAlgorithm(more.Algorithms, a) {
			e.algorithms = append(e.algorithms, a)
		}
	}
	if len(more.Algorithms) == 0 {
		e.algorithms = []string{oidc.RS256} // which every provider has
	}
	if len(e.algorithms) == 0 {
		return errors.New("the provider signs with no algorithm that is accepted")
	}
	for _, u := range []struct {
		name, configured string
		url              *string
	}{
		{"authorization_endpoint", p.AuthURL, &e.AuthURL}, {"token_endpoint", p.TokenURL, &e.TokenURL},
		{"jwks_uri", p.JWKSURL, &e.jwks}, {"userinfo_endpoint", p.UserInfoURL, &e.userInfo},
	} {
		if u.configured != "" {
			*u.url = u.configured
			continue
		}
		if *u.url == "" && u.name == "userinfo_endpoint" {
			continue
		}
		if err := checkEndpoint(*u.url, p.Issuer); err != nil {
			return fmt.Errorf("%s: %w", u.name, err)
		}
	}
	// The keys that are known already stay known.
	if old := p.found.Load(); old != nil && old.jwks == e.jwks {
		e.keys = old.keys
	} else {
		e.keys = p.keySet(e.jwks)
	}
	p.found.Store(e)
	return nil
}

// checkEndpoint accepts https. It accepts http only for a loopback host, and only if the configured issuer uses http too.
func checkEndpoint(endpoint, issuerURL string) error {
	u, err := url.Parse(endpoint)
	if err != nil || u.Host == "" || u.User != nil || u.Fragment != "" {
		return errors.New("is not a valid endpoint URL")
	}
	own, err := url.Parse(issuerURL)
	if u.Scheme != "https" && (u.Scheme != "http" || err != nil || own.Scheme != "http" || !web.LoopbackHost(u.Hostname())) {
		return errors.New("is not https")
	}
	return nil
}

// config returns the OAuth client configuration for the provider.
func (p *provider) config(e *endpoints, callback string) *oauth2.Config {
	return &oauth2.Config{ClientID: p.ClientID, ClientSecret: p.ClientSecret, Endpoint: e.Endpoint, RedirectURL: callback, Scopes: p.Scopes}
}

// authorizationURL returns where the browser goes.
func (p *provider) authorizationURL(e *endpoints, st *signIn, state string, hints url.Values) string {
	options := []oauth2.AuthCodeOption{oauth2.S256ChallengeOption(st.Verifier)}
	if p.Kind == KindOIDC {
		options = append(options, oidc.Nonce(st.Nonce))
	}
	for name := range hints {
		options = append(options, oauth2.SetAuthURLParam(name, hints.Get(name)))
	}
	if p.Kind == KindGitHub && hints.Has("login_hint") { // GitHub has its own name for it
		options = append(options, oauth2.SetAuthURLParam("login", hints.Get("login_hint")))
	}
	return p.config(e, st.Callback).AuthCodeURL(state, options...)
}

// providerError is what went wrong at a provider: what the client is told, what the audit log says, and what the node's
// log may know beside it. None of them holds anything secret.
type providerError struct {
	problem *web.Problem
	reason  string
	cause   error
}

func (e *providerError) Error() string {
	if e.cause == nil {
		return e.reason
	}
	return e.reason + ": " + e.cause.Error()
}

func (e *providerError) Unwrap() []error { return []error{e.problem, e.cause} }

// failedAt makes the error of a step.
func failedAt(reason string, cause error) *providerError {
	if netErr, ok := errors.AsType[net.Error](cause); errors.Is(cause, context.DeadlineExceeded) || ok && netErr.Timeout() {
		return &providerError{web.NewProblem(http.StatusGatewayTimeout, "provider_timeout", "the provider did not respond in time"), reason, cause}
	}
	return &providerError{web.NewProblem(http.StatusBadGateway, "provider_error", "the provider failed, or its response cannot be trusted"), reason, cause}
}

// identify spends the code and finds out whose it is.
func (p *provider) identify(ctx context.Context, e *endpoints, st *signIn, code string) (*person, error) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	ctx = oidc.ClientContext(ctx, p.client)
	token, err := p.config(e, st.Callback).Exchange(ctx, code, oauth2.VerifierOption(st.Verifier))
	if err != nil {
		return nil, exchangeError(err, e.AuthStyle)
	}
	if p.Kind == KindGitHub {
		return p.githubPerson(ctx, e, token)
	}
	return p.oidcPerson(ctx, e, token, st.Nonce)
}

func exchangeError(err error, style oauth2.AuthStyle) error {
	var refused *oauth2.RetrieveError
	if !errors.As(err, &refused) {
		return failedAt("token_request", err)
	}
	hint := ""
	switch refused.ErrorCode {
	case "invalid_grant", "bad_verification_code":
		return &providerError{errInvalidCode(), "invalid_code", nil}
	case "unverified_user_email": // GitHub's, as the next two are
		return &providerError{errEmailNotVerified(), "email_not_verified", nil}
	case "incorrect_client_credentials", "invalid_client", "unauthorized_client":
		method := "client_secret_basic"
		if style == oauth2.AuthStyleInParams {
			method = "client_secret_post"
		}
		hint = ": the provider refused the client: client_id or client_secret may be wrong, or the client may not be registered there for " + method
	case "redirect_uri_mismatch":
		hint = ": the callback that is registered at the provider does not match public_url"
	}
	status := 0
	if refused.Response != nil {
		status = refused.Response.StatusCode
	}
	// Not the error itself: it would hold whatever the provider wrote.
	return failedAt("token_request", fmt.Errorf("status %d, error %q%s", status, plainCode(refused.ErrorCode), hint))
}

// plainCode returns a provider's error code, or "" if the text does not look like a code (RFC 6749, section 5.2).
func plainCode(code string) string {
	if len(code) > 64 {
		return ""
	}
	for _, ch := range []byte(code) {
		if !web.IsBase62(ch) && ch != '_' && ch != '-' && ch != '.' {
			return ""
		}
	}
	return code
}

// get reads JSON that the token gives access to.
func (p *provider) get(ctx context.Context, address string, token *oauth2.Token, v any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return fmt.Errorf("make request: %w", err)
	}
	req.Header.Set("Authorization", "Bearer "+token.AccessToken)
	req.Header.Set("User-Agent", "sluice")
	req.Header.Set("Accept", "application/json")
	if p.Kind == KindGitHub {
		// Without X-GitHub-Api-Version: GitHub takes a version that it supports, and the users are the same in all.
		req.Header.Set("Accept", "application/vnd.github+json")
	}
	res, err := p.client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return statusError(res.StatusCode)
	}
	body, err := io.ReadAll(res.Body)
	if err != nil {
		return fmt.Errorf("read response: %w", err)
	}
	if err := json.Unmarshal(body, v); err != nil {
		return errors.New("the response is not the expected JSON")
	}
	return nil
}

// statusError is an answer's status that is not 200.
type statusError int

func (e statusError) Error() string { return fmt.Sprintf("status %d", int(e)) }

// bounded cuts answers that are too long.
type bounded struct{ next http.RoundTripper }

func (b bounded) RoundTrip(req *http.Request) (*http.Response, error) {
	res, err := b.next.RoundTrip(req)
	if err == nil {
		res.Body = &boundedBody{ReadCloser: res.Body, left: maxProviderBody}
	}
	return res, err
}

type boundedBody struct {
	io.ReadCloser
	left int
}

var errLongAnswer = errors.New("the provider's response is too long")

func (b *boundedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if b.left -= n; b.left < 0 {
		return 0, errLongAnswer
	}
	return n, err
}
