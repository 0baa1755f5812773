package oauth

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"sluice/authapi/web"
)

// Settings says with which providers users may sign in, and where a sign-in may return to.
type Settings struct {
	// RedirectURIs are compared whole, byte for byte: absolute, without a fragment.
	RedirectURIs []string
	Providers    []Provider
	// Timeout bounds the calls to a provider during a sign-in. Zero means DefaultProviderTimeout.
	Timeout time.Duration
}

// Provider configures one provider. For ProviderGoogle and ProviderGitHub, empty fields get built-in values.
type Provider struct {
	Name         string // in the paths and in audit events; see CheckProviderName
	Kind         string // KindOIDC or KindGitHub; "" for a built-in one
	ClientID     string
	ClientSecret string
	// Issuer is a provider's name for itself. For KindOIDC the URLs that are empty come from its discovery document.
	Issuer string
	// PreviousIssuers are other names of the same issuer: identities that were made under one of them go on working. For
	// KindGitHub they are origins of the API, as https://api.github.com.
	PreviousIssuers []string
	AuthURL         string
	TokenURL        string
	UserInfoURL     string // KindGitHub: the e-mails are at UserInfoURL + "/emails"
	JWKSURL         string
	Scopes          []string // empty: the scopes needed to identify the user
	// TrustEmail treats the provider's e-mail addresses as verified, whatever it says. It is allowed only for KindOIDC, and not
	// for Google.
	TrustEmail bool
	// CA has the authorities of the provider's TLS certificates. nil means those of the system.
	CA *x509.CertPool
}

// Kinds of providers.
const (
	// KindOIDC is OpenID Connect: the ID token says who it is.
	KindOIDC = "oidc"
	// KindGitHub is OAuth with GitHub's API for users.
	KindGitHub = "github"
)

// Names of the built-in providers.
const (
	ProviderGoogle = "google"
	ProviderGitHub = "github"
)

// DefaultProviderTimeout is how long a provider may take in all. It leaves a request time for what comes after.
const DefaultProviderTimeout = 5 * time.Second

const googleIssuer = "https://accounts.google.com"

// builtIn are the providers whose endpoints need no configuration and no discovery, so that a redirect to them needs no network
// call.
var builtIn = map[string]Provider{
	ProviderGoogle: {
		Kind: KindOIDC, Issuer: googleIssuer, AuthURL: "https://accounts.google.com/o/oauth2/v2/auth",
		TokenURL: "https://oauth2.googleapis.com/token", UserInfoURL: "https://openidconnect.googleapis.com/v1/userinfo",
		JWKSURL: "https://www.googleapis.com/oauth2/v3/certs",
	},
	ProviderGitHub: {
		Kind: KindGitHub, Issuer: "https://github.com/login/oauth", AuthURL: "https://github.com/login/oauth/authorize",
		TokenURL: "https://github.com/login/oauth/access_token", UserInfoURL: "https://api.github.com/user",
	},
}

// complete fills in what is built in.
func (p Provider) complete() Provider {
	own, ok := builtIn[p.Name]
	if ok {
		p.Kind = own.Kind
	}
	switch {
	case !ok:
	case p.Kind == KindOIDC && p.Issuer != "" && p.Issuer != own.Issuer:
		// A different issuer: the built-in values do not apply.
	default:
		if p.Issuer == "" && (p.Kind == KindOIDC || p.AuthURL == "") {
			p.Issuer = own.Issuer
		}
		web.SetDefault(&p.AuthURL, own.AuthURL)
		web.SetDefault(&p.TokenURL, own.TokenURL)
		web.SetDefault(&p.UserInfoURL, own.UserInfoURL)
		web.SetDefault(&p.JWKSURL, own.JWKSURL)
	}
	p.Scopes, p.PreviousIssuers = slices.Clone(p.Scopes), slices.Clone(p.PreviousIssuers)
	switch {
	case p.Kind == KindGitHub && len(p.Scopes) == 0:
		p.Scopes = []string{"user:email"}
	case p.Kind == KindOIDC && len(p.Scopes) == 0:
		p.Scopes = []string{"openid", "email", "profile"}
	case p.Kind == KindOIDC && !slices.Contains(p.Scopes, "openid"):
		p.Scopes = append([]string{"openid"}, p.Scopes...)
	}
	return p
}

// discovers reports whether a completed provider needs its discovery document.
func (p Provider) discovers() bool {
	return p.Kind == KindOIDC && (p.AuthURL == "" || p.TokenURL == "" || p.JWKSURL == "")
}

// check returns what is missing of a completed provider.
func (p Provider) check() error {
	if err := CheckProviderName(p.Name); err != nil {
		return err
	}
	switch {
	case p.Kind != KindOIDC && p.Kind != KindGitHub:
		return fmt.Errorf("kind %q is neither %s nor %s", p.Kind, KindOIDC, KindGitHub)
	case p.ClientID == "":
		return errors.New("the client id is missing")
	case p.Kind == KindOIDC && p.Issuer == "":
		return errors.New("the issuer is missing")
	case p.Kind == KindGitHub && (p.AuthURL == "" || p.TokenURL == "" || p.UserInfoURL == ""):
		return errors.New("an endpoint is missing")
	case p.TrustEmail && (p.Kind == KindGitHub || p.Issuer == googleIssuer):
		return fmt.Errorf("trust in addresses %w", ErrTrustEmail)
	}
	return nil
}

// ErrTrustEmail means that Provider.TrustEmail is set for a provider that says which addresses it has verified.
var ErrTrustEmail = errors.New("is for providers that do not say which addresses they have verified, and Google and GitHub do")

var providerName = regexp.MustCompile(`^[a-z][a-z0-9_-]{0,31}$`)

// reservedNames are the words that stand below /api/v1/auth already. A test of package authapi compares them with the route table.
// The list must not grow: a new endpoint there has edge.Endpoint.Yields, so that a provider keeps its name.
var reservedNames = []string{"verify", "register", "login", "refresh", "logout", "logout-all", "me", "password", "sessions", "exchange", "identities"}

const authPath = "/api/v1/auth"

// CheckProviderName returns an error if name is malformed or reserved.
func CheckProviderName(name string) error {
	if !providerName.MatchString(name) {
		return errors.New("want a name of up to 32 lower-case letters, digits, dashes and underscores that begins with a letter")
	}
	if slices.Contains(reservedNames, name) {
		return fmt.Errorf("%s/%s is another endpoint", authPath, name)
	}
	return nil
}

// CheckRedirectURI returns an error if a sign-in cannot return to uri. If secure is true, http is allowed only for loopback
// hosts.
func CheckRedirectURI(uri string, secure bool) error {
	const longest = 1024 // it travels in a cookie
	u, err := url.Parse(uri)
	switch {
	case err != nil || u.Scheme == "" || u.Opaque == "" && u.Host == "" && !strings.Contains(u.Scheme, "."):
		return errors.New("want an absolute URI")
	case strings.Contains(uri, "#"):
		return errors.New("want a URI without a fragment, because the response is put there")
	case len(uri) > longest:
		return fmt.Errorf("want at most %d bytes", longest)
	case u.User != nil:
		return errors.New("must not hold a user name or password")
	case u.Scheme == "https" && u.Host != "":
		return nil
	case u.Scheme == "http" && u.Host != "":
		if secure && !web.LoopbackHost(u.Hostname()) {
			return errors.New("want https: tokens would cross the network in the clear")
		}
		return nil
	case strings.Contains(u.Scheme, "."):
		return nil // an application's own (RFC 8252, section 7.1)
	}
	return errors.New("want https, or the scheme of an application as in com.example.app:/signed-in")
}

// clients holds the providers of one configuration. Only their discovered endpoints change.
type clients struct {
	providers map[string]*provider

	stop       context.CancelFunc
	wg         sync.WaitGroup // discoveries
	transports []*http.Transport
}

// Configure replaces the providers and the redirect URIs while the server runs. Sign-ins in progress continue with the new
// settings. If it returns an error, nothing has changed.
func (s *Service) Configure(cfg Settings) error {
	redirects, err := NewRedirects(cfg.RedirectURIs)
	if err != nil {
		return fmt.Errorf("configure providers: %w", err)
	}
	next, err := s.newOAuthClients(cfg)
	if err != nil {
		return fmt.Errorf("configure providers: %w", err)
	}
	s.SetRedirects(redirects)
	s.cfg.Browsers.SetProviders(len(next.providers) > 0)
	if old := s.clients.Swap(next); old != nil {
		old.close()
	}
	s.warnOfIssuers(next)
	return nil
}

// samePlace reports whether two providers are equal apart from client credentials, scopes and previous issuers.
func samePlace(a, b Provider) bool {
	a.ClientID, a.ClientSecret, a.Scopes, a.PreviousIssuers = b.ClientID, b.ClientSecret, nil, nil
	b.Scopes, b.PreviousIssuers = nil, nil
	sameCA := a.CA.Equal(b.CA) // DeepEqual cannot compare pools
	a.CA, b.CA = nil, nil
	return sameCA && reflect.DeepEqual(a, b)
}

func (s *Service) newOAuthClients(cfg Settings) (*clients, error) {
	web.SetDefault(&cfg.Timeout, DefaultProviderTimeout)
	x := &clients{providers: map[string]*provider{}}
	var problems []error
	for _, p := range cfg.Providers {
		p = p.complete()
		err := p.check()
		if x.providers[p.Name] != nil {
			err = errors.New("is configured twice")
		}
		if err != nil {
			problems = append(problems, fmt.Errorf("provider %q: %w", p.Name, err))
			continue
		}
		x.providers[p.Name] = &provider{Provider: p, clock: s.cfg.Clock, log: s.cfg.Logger.With("provider", p.Name)}
	}
	if err := errors.Join(problems...); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	x.stop = cancel
	last := s.clients.Load()
	for _, p := range x.providers {
		transport := newProviderTransport(cfg.Timeout)
		transport.TLSClientConfig.RootCAs = p.CA
		x.transports = append(x.transports, transport)
		p.open(transport, cfg.Timeout)
		if last != nil {
			// What was found out stays known: a reload makes no provider unavailable.
			if old := last.providers[p.Name]; old != nil && samePlace(old.Provider, p.Provider) {
				p.found.Store(old.found.Load())
			}
		}
		if p.discovers() {
			x.wg.Go(func() { p.discover(ctx) })
		}
	}
	return x, nil
}

// close ends what runs in the background. Requests that hold x may go on with it.
func (x *clients) close() {
	x.stop()
	x.wg.Wait()
	for _, transport := range x.transports {
		transport.CloseIdleConnections()
	}
}

func errNoProvider() *web.Problem {
	return web.NewProblem(http.StatusNotFound, "provider_not_configured", "sign-in with this provider is not configured")
}

// provider returns the provider with this name, or a 404.
func (x *clients) provider(name string) (*provider, error) {
	if p := x.providers[name]; p != nil {
		return p, nil
	}
	return nil, errNoProvider()
}

// NewRedirects checks the targets that sign-ins may return to.
func NewRedirects(uris []string) (Redirects, error) {
	out := make(Redirects, len(uris))
	var problems []error
	for _, uri := range uris {
		if err := CheckRedirectURI(uri, false); err != nil {
			problems = append(problems, fmt.Errorf("redirect URI %q: %w", uri, err))
		}
		out[uri] = struct{}{}
	}
	return out, errors.Join(problems...)
}

// mayReturnTo reports whether a sign-in may return to uri.
func (s *Service) mayReturnTo(uri string) bool {
	_, ok := (*s.redirects.Load())[uri]
	return ok
}

// errRedirectURI returns the refusal of a URI that mayReturnTo does not allow.
func (s *Service) errRedirectURI() *web.Problem {
	return web.InvalidRedirectURI().CausedBy(web.NewSetting("oauth.redirect_uris", slices.Sorted(maps.Keys(*s.redirects.Load()))))
}
