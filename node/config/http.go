package config

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"sluice/authapi"
	"sluice/authapi/apiconfig"
	"sluice/authapi/web"
	"sluice/authapi/web/identity"
	"sluice/node/base/finding"
	"sluice/node/base/logging"
	"sluice/node/base/netname"
	"sluice/node/base/tomlfile"
	"sluice/node/config/routes"
)

// HTTPConfig is the public listener.
type HTTPConfig struct {
	Listen        string            `toml:"listen"`
	ReadTimeout   tomlfile.Duration `toml:"read_timeout"`
	WriteTimeout  tomlfile.Duration `toml:"write_timeout"`
	IdleTimeout   tomlfile.Duration `toml:"idle_timeout"`
	MaxConns      int               `toml:"max_connections"`
	MaxConnsPerIP int               `toml:"max_connections_per_address"`
	MaxHeader     int               `toml:"max_header_bytes"` // of a request's first line and headers
	ProxyProtocol *bool             `toml:"proxy_protocol"`   // connections of trusted proxies begin with a PROXY header; see passesTCP for nil
	TLSCert       string            `toml:"tls_cert"`         // PEM, with the chain; "" without ACME.Domains: plain HTTP
	TLSKey        string            `toml:"tls_key"`          // PEM
	HTTP2         bool              `toml:"http2"`            // HTTPS clients may use HTTP/2
	DrainDelay    tomlfile.Duration `toml:"drain_delay"`      // between "not ready" and refusing new connections
	DrainTimeout  tomlfile.Duration `toml:"drain_timeout"`    // for requests in flight
	ACME          ACMEConfig        `toml:"acme"`
}

// Secure reports whether the listener serves HTTPS.
func (c HTTPConfig) Secure() bool { return c.TLSCert != "" || len(c.ACME.Names()) > 0 }

var defaultHTTP = HTTPConfig{
	Listen:        ":8080",
	ReadTimeout:   tomlfile.Duration(apiconfig.DefaultReadTimeout),
	WriteTimeout:  tomlfile.Duration(apiconfig.DefaultWriteTimeout),
	IdleTimeout:   tomlfile.Duration(apiconfig.DefaultIdleTimeout),
	MaxConns:      apiconfig.DefaultMaxConns,
	MaxConnsPerIP: apiconfig.DefaultMaxConnsPerIP,
	MaxHeader:     apiconfig.DefaultMaxHeader,
	DrainDelay:    tomlfile.Duration(2 * time.Second),
	DrainTimeout:  tomlfile.Duration(15 * time.Second),
	ACME:          ACMEConfig{Domains: &[]string{}, Directory: letsEncrypt},
}

func (v *validator) http() {
	h := v.c.HTTP
	if h.speaksProxyProtocol() && len(v.c.TrustedProxies) == 0 {
		v.fail("http.proxy_protocol", "applies only to trusted proxies, and %s is empty", v.also("trusted_proxies"))
	}
	v.between("http.read_timeout", h.ReadTimeout, tomlfile.Duration(100*time.Millisecond), tomlfile.Duration(time.Hour))
	v.between("http.write_timeout", h.WriteTimeout, tomlfile.Duration(100*time.Millisecond), tomlfile.Duration(time.Hour))
	v.between("http.idle_timeout", h.IdleTimeout, tomlfile.Duration(100*time.Millisecond), tomlfile.Duration(time.Hour))
	v.between("http.drain_delay", h.DrainDelay, 0, tomlfile.Duration(5*time.Minute))
	v.between("http.drain_timeout", h.DrainTimeout, 0, tomlfile.Duration(time.Hour))
	v.count("http.max_connections", int64(h.MaxConns), 1, 1<<20)
	v.certificate("http", h.TLSCert, h.TLSKey)
	v.acme()
	v.count("http.max_header_bytes", int64(h.MaxHeader), 4<<10, 1<<20)
	v.count("http.max_connections_per_address", int64(h.MaxConnsPerIP), 1, 1<<20)
}

// DrainFollowsRoutes reports whether a stop waits beyond http.drain_timeout for requests whose routes have a longer timeout. It does
// if the setting is left out, and no program has changed it after loading.
func (c *Config) DrainFollowsRoutes() bool {
	return c.origins.Omitted("http.drain_timeout") && c.HTTP.DrainTimeout == defaultHTTP.DrainTimeout
}

func (c *Config) timeoutFindings() []Finding {
	drain := &c.HTTP.DrainTimeout
	if c.DrainFollowsRoutes() {
		drain = nil
	}
	return routes.TimeoutFindings(c.Routes, drain)
}

func (c *Config) http2Findings() []Finding {
	if !c.HTTP.HTTP2 || c.HTTP.Secure() {
		return nil
	}
	return []Finding{finding.New("http.http2", "http.http2 has no effect, because this node serves no HTTPS",
		"set http.acme.domains or http.tls_cert (docs/operate/https.md), or remove the setting")}
}

// applyTo sets the fields of the API's configuration that this section determines.
func (c HTTPConfig) applyTo(api *authapi.Config) {
	api.ReadTimeout, api.WriteTimeout, api.IdleTimeout = c.ReadTimeout.D(), c.WriteTimeout.D(), c.IdleTimeout.D()
	api.MaxConns, api.MaxConnsPerIP, api.MaxHeader = c.MaxConns, c.MaxConnsPerIP, c.MaxHeader
	api.ProxyProtocol, api.PassesTCP = c.speaksProxyProtocol(), c.passesTCP()
}

func (c HTTPConfig) speaksProxyProtocol() bool { return c.ProxyProtocol != nil && *c.ProxyProtocol }

// passesTCP reports whether trusted proxies are taken for balancers that pass TCP on, as http.acme needs them to. Only a written
// `proxy_protocol = false` says that they write the forwarding headers themselves.
func (c HTTPConfig) passesTCP() bool {
	return len(c.ACME.Names()) > 0 && (c.ProxyProtocol == nil || *c.ProxyProtocol)
}

// CORSConfig says which web pages may call the API from a browser.
type CORSConfig struct {
	Origins []string          `toml:"origins"` // "https://app.example.com", compared whole
	MaxAge  tomlfile.Duration `toml:"max_age"`
	// ForwardPreflights controls whether preflights reach the routes' applications without a credential.
	ForwardPreflights bool `toml:"forward_preflights"`
}

func defaultCORS() CORSConfig {
	return CORSConfig{Origins: []string{}, MaxAge: tomlfile.Duration(web.DefaultCORSMaxAge)}
}

func (v *validator) cors() {
	for i, origin := range v.c.CORS.Origins {
		key := fmt.Sprintf("cors.origins[%d]", i)
		if problem := netname.OriginProblem(origin); problem != "" {
			v.fail(key, "%s", problem)
		}
	}
	v.between("cors.max_age", v.c.CORS.MaxAge, 0, day)
}

func (c CORSConfig) api() web.CORSConfig {
	return web.CORSConfig{Origins: slices.Clone(c.Origins), MaxAge: c.MaxAge.D()}
}

// servedAPIHosts returns api_hosts, with this node's address if a peer's is listed. A new node gets a copy of another node's file,
// and proxies call it as they call the others.
func (c *Config) servedAPIHosts() []string {
	hostOf := func(address string) string {
		host, _, _ := net.SplitHostPort(address)
		return netname.HTTPHost(strings.ToLower(host))
	}
	hosts, own := netname.HTTPHosts(c.APIHosts), hostOf(c.Peer.Advertise)
	listed := func(peer string) bool { return slices.Contains(hosts, hostOf(peer)) }
	if own != "" && !listed(c.Peer.Advertise) && slices.ContainsFunc(slices.Concat(c.InitialMembers, c.Join), listed) {
		return append(hosts, own)
	}
	return hosts
}

// IdentityHeadersConfig names the identity headers of the forward-auth check and of gateway routes. Fields that are set override
// the preset.
type IdentityHeadersConfig struct {
	Preset       string `toml:"preset"` // "x-auth" (default), "x-auth-request" or "remote"
	Method       string `toml:"method"`
	User         string `toml:"user"`
	Organization string `toml:"organization"`
	Key          string `toml:"key"`
	Scopes       string `toml:"scopes"`
	Issuer       string `toml:"issuer"`
	Owner        string `toml:"owner"`
	Metadata     string `toml:"metadata"`
	Environment  string `toml:"environment"`
	Plan         string `toml:"plan"`
	Username     string `toml:"username"` // "": not sent
	Email        string `toml:"email"`    // "": not sent
	Role         string `toml:"role"`     // "": not sent
}

var defaultIdentityHeaders = IdentityHeadersConfig{Preset: "x-auth"}

// names returns the header names in effect. The preset must be valid.
func (c IdentityHeadersConfig) names() identity.Headers {
	h, _ := identity.Preset(c.Preset)
	h.Method, h.User = cmp.Or(c.Method, h.Method), cmp.Or(c.User, h.User)
	h.Organization, h.Key, h.Scopes = cmp.Or(c.Organization, h.Organization), cmp.Or(c.Key, h.Key), cmp.Or(c.Scopes, h.Scopes)
	h.Issuer, h.Username, h.Email, h.Role = cmp.Or(c.Issuer, h.Issuer), c.Username, c.Email, c.Role
	// Files from before these four headers may use their default names for something else.
	unlessTaken := func(name string) string {
		for _, other := range []string{h.Method, h.User, h.Organization, h.Key, h.Scopes, h.Issuer, h.Username, h.Email, c.Owner, c.Metadata} {
			if strings.EqualFold(name, other) {
				return ""
			}
		}
		return name
	}
	h.Owner, h.Metadata = cmp.Or(c.Owner, unlessTaken(h.Owner)), cmp.Or(c.Metadata, unlessTaken(h.Metadata))
	h.Environment, h.Plan = cmp.Or(c.Environment, unlessTaken(h.Environment)), cmp.Or(c.Plan, unlessTaken(h.Plan))
	return h
}

// identityHeaders checks the names in effect, because a configured name may collide with one from the preset.
func (v *validator) identityHeaders() {
	c := v.c.IdentityHeaders
	v.oneOf("identity_headers.preset", c.Preset, "x-auth", "x-auth-request", "remote")
	if _, ok := identity.Preset(c.Preset); !ok {
		return
	}
	h := c.names()
	seen := make(map[string]string)
	for _, name := range []struct{ key, value string }{
		{"method", h.Method}, {"user", h.User}, {"organization", h.Organization}, {"key", h.Key}, {"scopes", h.Scopes}, {"username", h.Username}, {"email", h.Email},
		{"issuer", h.Issuer}, {"owner", h.Owner}, {"metadata", h.Metadata}, {"environment", h.Environment}, {"plan", h.Plan}, {"role", h.Role},
	} {
		if name.value == "" {
			continue // only those without a default can be
		}
		key, lower := "identity_headers."+name.key, strings.ToLower(name.value)
		if problem := identity.NameProblem(name.value); problem != "" {
			v.fail(key, "%s, not %s", problem, logging.Quote(name.value))
		} else if first, twice := seen[lower]; twice {
			v.fail(key, "%s is the name of %s as well", name.value, v.also(first))
		}
		seen[lower] = key
	}
}

// ConsoleConfig says where users get the console. Operators always get it on their own listener.
type ConsoleConfig struct {
	Public bool   `toml:"public"`
	Host   string `toml:"host"`
}

var defaultConsole = ConsoleConfig{Public: true}

func (c ConsoleConfig) api() authapi.ConsoleConfig {
	return authapi.ConsoleConfig{Off: !c.Public, Host: c.Host}
}

func (v *validator) console() {
	host := v.c.Console.Host
	if host == "" {
		return
	}
	if !netname.IsHost(host) {
		v.fail("console.host", "want a host name in lower case without a port, not %s%s", logging.Quote(host), netname.Spelling(host))
	}
	for i, r := range v.c.Routes {
		if r.Host == host {
			v.fail(fmt.Sprintf("routes[%d].host", i), "is also %s: the console needs a host name of its own", v.also("console.host"))
		}
	}
}

// consoleFindings says where the routes turn the console off.
func (c *Config) consoleFindings() []Finding {
	if c.Cluster == "dev" {
		return nil // the upstream of `sluice dev` serves no pages, which its configuration does not say
	}
	return routes.ConsoleFindings(c.Routes, c.APIHosts, c.Console.api())
}
