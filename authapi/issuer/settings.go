package issuer

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"maps"
	"net/netip"
	"net/textproto"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"time"

	"sluice/authapi/web"
)

// Defaults of Settings.
const (
	DefaultRefreshInterval = 5 * time.Minute
	DefaultCacheTime       = 30 * time.Second
)

const (
	maxIssuers = 64
	maxHeaders = 16
)

// Settings describes one issuer. Only Issuer and Audience are required.
type Settings struct {
	Issuer          string         // exactly as in iss
	Audience        []string       // a token must be meant for one of these
	JWKSURL         string         // "": by discovery
	JWKS            string         // the public keys as JSON or PEM, in place of JWKSURL and discovery; see CheckKeySet
	JWKSTokenFile   string         // holds a bearer token for JWKSURL, and is read for each fetch; "": none
	JWKSAllowHTTP   bool           // JWKSURL may have the scheme http on any host
	Algorithms      []string       // empty: all that are supported
	CA              *x509.CertPool // nil: the system's
	RefreshInterval time.Duration  // between two fetches of the keys
	Claims          Claims
	Headers         map[string]string // header name to claim
	Introspection   Introspection
	// Require has the values of which each named claim must have one. A "*" at the end makes a value a prefix. Numbers and truth
	// values are compared as they are written. The value "at+jwt" of "typ" is about the header.
	Require map[string][]string
	// Seller is the id of the organization whose owners Claims.Owner names, or "".
	Seller string
	// Routes has, by audience, the names of the only routes at which tokens are valid; see [All]. An audience that no entry
	// applies to is valid everywhere. Package policy enforces it.
	Routes map[string][]string

	kept []string // see Keeping
}

// Claims names the claims to read. If no claim has exactly that name, dots lead into nested objects.
type Claims struct {
	User         string   // "": sub
	Machine      string   // names the caller if the token names no person; "": such a token is refused
	Audience     string   // "": aud
	Organization string   // "": none
	Scopes       []string // empty: scope and scp
	Plan         string   // "": none
	Owner        string   // "": none
}

// Introspection says where opaque tokens are checked. Without a URL the issuer has only JWTs.
type Introspection struct {
	URL, ClientID, ClientSecret string
	Prefix                      string        // only tokens that begin with it are sent
	CacheTime                   time.Duration // how long an answer is used
	AssumeAccessToken           bool          // the issuer calls only access tokens active, so token_type is not required
}

// defaultScopeClaims say what the user has allowed a client. The claim permissions has all rights of the user, whichever client asks.
var defaultScopeClaims = []string{"scope", "scp"}

func (s Settings) withDefaults() Settings {
	s.Audience, s.Algorithms, s.Claims.Scopes = slices.Clone(s.Audience), slices.Clone(s.Algorithms), slices.Clone(s.Claims.Scopes)
	if len(s.Algorithms) == 0 {
		s.Algorithms = Algorithms()
	}
	if len(s.Claims.Scopes) == 0 {
		s.Claims.Scopes = defaultScopeClaims
	}
	s.Claims.User, s.Claims.Audience = cmp.Or(s.Claims.User, "sub"), cmp.Or(s.Claims.Audience, "aud")
	s.Require = maps.Clone(s.Require)
	for name, values := range s.Require {
		s.Require[name] = slices.Clone(values)
	}
	s.RefreshInterval = cmp.Or(s.RefreshInterval, DefaultRefreshInterval)
	s.Introspection.CacheTime = cmp.Or(s.Introspection.CacheTime, DefaultCacheTime)
	headers := make(map[string]string, len(s.Headers))
	for name, claim := range s.Headers {
		headers[textproto.CanonicalMIMEHeaderKey(name)] = claim
	}
	s.Headers = headers
	return s
}

func (s Settings) equal(other Settings) bool {
	sameCA := s.CA.Equal(other.CA)
	s.CA, other.CA = nil, nil
	s.Routes, other.Routes = nil, nil // no token depends on them
	return sameCA && reflect.DeepEqual(s, other)
}

// sameKeySource reports whether both settings get their keys in the same way.
func (s *Settings) sameKeySource(other *Settings) bool {
	return s.JWKS == other.JWKS && s.JWKSURL == other.JWKSURL && s.JWKSTokenFile == other.JWKSTokenFile &&
		s.RefreshInterval == other.RefreshInterval && s.CA.Equal(other.CA)
}

// keysOptional reports whether the issuer may have only opaque tokens, and so may publish no keys.
func (s *Settings) keysOptional() bool { return s.Introspection.URL != "" && s.JWKSURL == "" }

// Mistake is one wrong setting of an issuer.
type Mistake struct {
	Index   int    // in the list
	Field   string // as in the configuration, such as "jwks_url"
	Problem string
}

func (m Mistake) Error() string { return fmt.Sprintf("issuer %d: %s: %s", m.Index, m.Field, m.Problem) }

const wantURL = "want an https URL without a user name or a fragment; http is allowed only for loopback"

// Check returns all mistakes in a list of issuers. It does not check the names of headers.
func Check(list []Settings) (mistakes []Mistake) {
	for i, s := range list {
		fail := func(field, format string, args ...any) {
			mistakes = append(mistakes, Mistake{i, field, fmt.Sprintf(format, args...)})
		}
		switch {
		case i == maxIssuers:
			fail("issuer", "there can be at most %d issuers", maxIssuers)
		case s.Issuer == "":
			fail("issuer", "is missing: copy the iss claim of a token")
		case !PlainName(s.Issuer):
			fail("issuer", "want up to %d bytes without control characters", MaxName)
		case strings.Contains(s.Issuer, "/.well-known/"):
			fail("issuer", "want the iss claim of a token, not the URL of a document")
		case s.JWKSURL == "" && s.JWKS == "" && !secureURL(s.Issuer):
			fail("issuer", "%s; for any other issuer, set jwks_url or jwks", wantURL)
		case slices.ContainsFunc(list[:i], func(o Settings) bool { return o.Issuer == s.Issuer }):
			fail("issuer", "%q is configured twice: use one entry with a list of audiences", s.Issuer)
		}
		if len(s.Audience) == 0 || slices.Contains(s.Audience, "") {
			fail("audience", "is missing or empty: name your API as in the aud claim; if the issuer serves others too, also set require")
		}
		s.checkKeySet(fail)
		s.checkSeller(fail)
		s.checkRoutes(fail)
		if err := CheckRequire(s.Require); err != nil {
			fail("require", "%v", err)
		}
		for _, name := range s.Algorithms {
			if methods[name] == nil {
				fail("algorithms", "want some of %s, not %q", strings.Join(Algorithms(), ", "), name)
			}
		}
		if d := s.RefreshInterval; d != 0 && (d < time.Second || d > 24*time.Hour) {
			fail("refresh_interval", "want 1s to 24h, not %s", d)
		}
		if len(s.Headers) > maxHeaders {
			fail("headers", "want at most %d headers", maxHeaders)
		}
		in := s.Introspection
		switch {
		case in.URL == "" && in.ClientID == "" && in.ClientSecret == "" && in.Prefix == "" && !in.AssumeAccessToken:
		case !secureURL(in.URL):
			fail("introspection.url", wantURL)
		case in.ClientID == "":
			fail("introspection.client_id", "is missing: name the client that may introspect tokens")
		case in.CacheTime != 0 && (in.CacheTime < time.Second || in.CacheTime > time.Hour):
			fail("introspection.cache_time", "want 1s to 1h, not %s", in.CacheTime)
		case slices.ContainsFunc(list[:i], func(o Settings) bool { return o.Introspection.URL != "" && o.Introspection.Prefix == in.Prefix }):
			fail("introspection.prefix", "another issuer has the same: give each its own, so that no token is sent to the wrong issuer")
		}
	}
	return mistakes
}

// checkKeySet checks the settings that say where the keys are.
func (s *Settings) checkKeySet(fail func(field, format string, args ...any)) {
	if err := CheckKeySet(s.JWKS); err != nil {
		fail("jwks", "%v", err)
	}
	rest, plain := strings.CutPrefix(s.JWKSURL, "http:")
	switch {
	case s.JWKS != "" && s.JWKSURL != "":
		fail("jwks", "takes the place of jwks_url: remove one of the two")
	case s.JWKSURL == "" && s.JWKSTokenFile != "":
		fail("jwks_token_file", "needs jwks_url, so that the token is sent to no other address")
	case s.JWKSURL == "" && s.JWKSAllowHTTP:
		fail("jwks_allow_http", "needs jwks_url: discovery always uses https")
	case s.JWKSURL == "", secureURL(s.JWKSURL):
	case !s.JWKSAllowHTTP, !plain, !secureURL("https:" + rest):
		fail("jwks_url", "%s, or with jwks_allow_http = true", wantURL)
	case s.JWKSTokenFile != "":
		fail("jwks_token_file", "needs a jwks_url with https, so that the token is not sent unencrypted")
	}
}

// checkSeller checks the settings that make tokens count for a seller's owners.
func (s *Settings) checkSeller(fail func(field, format string, args ...any)) {
	switch {
	case s.Seller == "" && s.Claims.Owner == "":
	case !strings.HasPrefix(s.Seller, web.IDOrganization+"_") || !web.PlainID(s.Seller):
		fail("seller", "want the id (org_…) of the organization whose owners claims.owner names; `sluice org list` shows it")
	case s.Claims.Owner == "":
		fail("seller", "needs claims.owner: name the claim that holds the customer's id")
	case s.Claims.Plan != "":
		fail("claims.plan", "cannot be used with claims.owner: remove it, and give the owner its plan with `sluice owner set`")
	case s.Claims.Organization != "":
		fail("claims.organization", "cannot be used with claims.owner: remove it, because the organization is the seller")
	}
}

func secureURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || u.User != nil || u.Fragment != "" {
		return false
	}
	ip, _ := netip.ParseAddr(u.Hostname()) // the zero address is not loopback
	return u.Scheme == "https" || u.Scheme == "http" && (ip.IsLoopback() || u.Hostname() == "localhost")
}

// mayLead reports whether an answer from one URL may send this node to another. https never leads to http.
func mayLead(from, to string) bool {
	return secureURL(to) && (strings.HasPrefix(to, "https:") || strings.HasPrefix(from, "http:"))
}
