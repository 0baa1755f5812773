// Package routes defines the [[routes]] entries as operators write them, checks them, and translates them for package authapi.
//
// Start with [Entry]. [Inherit] and [Entry.Fill] add what it omits, [Checker.Check] finds the mistakes, and [Load] translates the entries.
// [Values] lists the settings for comparing two versions, and [Notes] lists what is valid but may surprise.
//
// The package does not match requests against routes.
package routes

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/node/base/tomlfile"
	"sluice/node/secret"
)

// Entry is one [[routes]] entry. The fields after Upstreams apply only to routes with upstreams.
type Entry struct {
	Name    string `toml:"name"`
	Host    string `toml:"host"`
	Path    string `toml:"path"`  // prefix, by whole segments
	Exact   bool   `toml:"exact"` // nothing below Path
	literal bool   // see KeepLiteral
	// Parent names the route from which this one takes the settings that it omits; see [Inherit].
	Parent    string `toml:"parent"`
	resolved  bool   // Inherit has done that
	inherited route.Inherited
	// Bypasses names the routes whose guards this one may lack.
	Bypasses []string `toml:"bypasses"`
	// CaseSensitive says that the application tells paths apart by their case.
	CaseSensitive bool `toml:"case_sensitive"`

	Rules          []Rule         `toml:"rules"`
	AnonymousLimit AnonymousLimit `toml:"anonymous_limit"`
	// BasicLimit is false if the route's policies take the place of the basic limit. nil means true.
	BasicLimit *bool `toml:"basic_limit"`
	// ForwardPreflights overrides cors.forward_preflights, unless it is nil.
	ForwardPreflights *bool `toml:"forward_preflights"`
	// ForwardToken gives the application another issuer's verified token.
	ForwardToken bool `toml:"forward_token"`
	// AllowedNetworks is nil for all addresses. It is a pointer, because an empty list is an error and must not be shown.
	AllowedNetworks *[]string `toml:"allowed_networks"`
	// Credentials are the places in which Sluice looks for a credential; see [route.Route].
	Credentials        []string `toml:"credentials"`
	wroteNoCredentials bool     // the route has `credentials = []`
	Cookies            bool     `toml:"cookies"` // a session's cookie is a credential too
	Upstream           string   `toml:"upstream"`
	Upstreams          []string `toml:"upstreams"` // several in place of one, in turn

	Sticky         bool              `toml:"sticky"`           // each caller stays with one of Upstreams
	UpstreamCAFile string            `toml:"upstream_ca_file"` // PEM; "": the system's
	StripPrefix    bool              `toml:"strip_prefix"`
	PreserveHost   bool              `toml:"preserve_host"` // the client's Host goes to upstreams
	ConnectTimeout tomlfile.Duration `toml:"connect_timeout"`
	Timeout        tomlfile.Duration `toml:"timeout"`      // until the answer's header
	IdleTimeout    tomlfile.Duration `toml:"idle_timeout"` // 0: timeout
	MaxBodyBytes   int64             `toml:"max_body_bytes"`
	MaxAnswerBytes int64             `toml:"max_answer_bytes"` // 0: any
	MaxRequests    int               `toml:"max_requests"`     // at once, to each upstream
	Retries        int               `toml:"retries"`
	MaxFails       int               `toml:"max_fails"` // in a row, until an upstream is left out
	EjectTime      tomlfile.Duration `toml:"eject_time"`
	WebSocket      bool              `toml:"websocket"`
	WebSocketIdle  tomlfile.Duration `toml:"websocket_idle_timeout"`
	MaxWebSockets  int               `toml:"max_websockets"`
	CORS           CORS              `toml:"cors"`

	UpstreamHeaders string `toml:"upstream_headers"` // the path of a file; an Entry never holds the secret
	Errors          string `toml:"errors"`
	TagHeader       string `toml:"tag_header"`
	TagField        string `toml:"tag_field"`
	IncludeUsage    bool   `toml:"include_usage"`
	wroteNoUsage    bool   // the route has `include_usage = false`

	CancelOnDisconnect bool `toml:"cancel_on_disconnect"`
}

// CORS lists the web pages that may call a gateway route. Without origins, the upstreams handle CORS themselves.
type CORS struct {
	Origins     []string          `toml:"origins"`
	Headers     []string          `toml:"headers"` // of requests, besides those that the API takes
	Expose      []string          `toml:"expose"`  // of answers, besides those that Sluice sets
	Credentials bool              `toml:"credentials"`
	MaxAge      tomlfile.Duration `toml:"max_age"`
}

// apiName returns the name by which other settings refer to the route.
func (r *Entry) apiName() string { return cmp.Or(r.Name, r.Path) }

// gateway reports whether requests go on to upstreams.
func (r *Entry) gateway() bool { return r.Upstream != "" || len(r.Upstreams) > 0 }

// Rule says what requests of some methods need.
type Rule struct {
	Methods      []string `toml:"methods"`
	Scopes       []string `toml:"scopes"`
	Plans        []string `toml:"plans"`        // names of [plans], or "none"; empty: all
	Environments []string `toml:"environments"` // "live", "test"; empty: both
	Anonymous    bool     `toml:"anonymous"`
	Cost         int64    `toml:"cost"`
	// Require is nil if the rule takes every issuer's credentials. An empty list is a mistake.
	Require *tomlfile.Tables `toml:"require"`
}

// Writes reports whether the rule covers a method that changes something.
func (r Rule) Writes() bool {
	return slices.ContainsFunc(r.Methods, func(method string) bool { return method != "GET" && method != "HEAD" && method != "OPTIONS" })
}

// Defaults of an entry.
const (
	defaultConnectTimeout = tomlfile.Duration(route.DefaultRouteConnectTimeout)
	defaultTimeout        = tomlfile.Duration(route.DefaultRouteTimeout)
	defaultMaxBodyBytes   = route.DefaultRouteMaxBody
	defaultMaxRequests    = route.DefaultRouteMaxRequests
	defaultRetries        = route.DefaultRouteRetries
	defaultMaxFails       = route.DefaultRouteMaxFails
	defaultEjectTime      = tomlfile.Duration(route.DefaultRouteEjectTime)
	defaultWebSocketIdle  = tomlfile.Duration(route.DefaultRouteWebSocketIdle)
	defaultMaxWebSockets  = route.DefaultRouteMaxWebSockets
	defaultCost           = 1
)

// Key returns the key of the route with index i in a configuration.
func Key(i int) string { return fmt.Sprintf("routes[%d]", i) }

// FillTimeouts is Fill for the timeouts, which depend on whether a policy reads costs at the route. Live settings can change that
// for a route of the node's file, so it replaces an earlier default.
func (r *Entry) FillTimeouts(key string, origins *tomlfile.Origins, readsCosts bool) {
	if r.Timeout == 0 || origins.Omitted(key+".timeout") {
		r.Timeout = defaultTimeout
		if readsCosts {
			r.Timeout = tomlfile.Duration(ShippedTimeout)
		}
	}
	if r.IdleTimeout == 0 || origins.Omitted(key+".idle_timeout") {
		r.IdleTimeout = r.Timeout
	}
}

// Fill gives the other settings that the entry omits their defaults. key is the entry's place in the configuration.
func (r *Entry) Fill(key string, origins *tomlfile.Origins) {
	web.SetDefault(&r.ConnectTimeout, defaultConnectTimeout)
	web.SetDefault(&r.MaxBodyBytes, defaultMaxBodyBytes)
	web.SetDefault(&r.MaxRequests, defaultMaxRequests)
	web.SetDefault(&r.MaxFails, defaultMaxFails)
	web.SetDefault(&r.EjectTime, defaultEjectTime)
	web.SetDefault(&r.WebSocketIdle, defaultWebSocketIdle)
	web.SetDefault(&r.MaxWebSockets, defaultMaxWebSockets)
	web.SetDefault(&r.CORS.MaxAge, tomlfile.Duration(web.DefaultCORSMaxAge))
	r.fillName()
	if at := key + ".anonymous_limit"; (r.AnonymousLimit.Limit != 0 || origins.Named(at+".limit")) && !origins.Named(at+".window") {
		web.SetDefault(&r.AnonymousLimit.Window, tomlfile.Duration(time.Minute))
	}
	if r.Retries == 0 && !origins.Named(key+".retries") {
		r.Retries = defaultRetries
	}
	for _, list := range []*[]string{&r.Bypasses, &r.Credentials, &r.Upstreams, &r.CORS.Origins, &r.CORS.Headers, &r.CORS.Expose} {
		*list = append([]string{}, *list...)
	}
	wrote := func(name string) bool { return origins != nil && !origins.Omitted(key+"."+name) }
	r.wroteNoCredentials = len(r.Credentials) == 0 && wrote("credentials")
	r.wroteNoUsage = r.gateway() && !r.IncludeUsage && wrote("include_usage")
	if r.Rules == nil {
		r.Rules = []Rule{}
	}
	for j := range r.Rules {
		rule := &r.Rules[j]
		if rule.Cost == 0 && (origins == nil || origins.Omitted(fmt.Sprintf("%s.rules[%d].cost", key, j))) {
			rule.Cost = defaultCost
		}
		rule.Scopes = append([]string{}, rule.Scopes...)
		rule.Environments = append([]string(nil), rule.Environments...) // empty is nil
		rule.Plans = append([]string{}, rule.Plans...)
		rule.Methods = append([]string{}, rule.Methods...)
	}
}

// API translates the routes for package authapi without reading their files.
func API(list []Entry) []route.Route {
	routes := make([]route.Route, 0, len(list))
	for _, r := range list {
		entry := route.Route{
			Name: r.Name, Host: r.Host, PathPrefix: r.Path, CaseSensitive: r.CaseSensitive, Upstream: r.Upstream, Upstreams: slices.Clone(r.Upstreams), StripPrefix: r.StripPrefix,
			Credentials: slices.Clone(r.Credentials), NoCredentials: r.readsNoCredential(), Cookies: r.Cookies, PreserveHost: r.PreserveHost, Sticky: r.Sticky,
			ConnectTimeout: time.Duration(r.ConnectTimeout), Timeout: time.Duration(r.Timeout), IdleTimeout: time.Duration(r.IdleTimeout),
			MaxBodyBytes: r.MaxBodyBytes, MaxAnswerBytes: r.MaxAnswerBytes, MaxRequests: r.MaxRequests, Retries: r.Retries,
			MaxFails: r.MaxFails, EjectTime: time.Duration(r.EjectTime),
			WebSocket: r.WebSocket, WebSocketIdleTimeout: time.Duration(r.WebSocketIdle), MaxWebSockets: r.MaxWebSockets,
			Errors: r.Errors, TagHeader: r.TagHeader, TagField: r.TagField, IncludeUsage: r.IncludeUsage, CancelOnDisconnect: r.CancelOnDisconnect,
			Exact: r.Exact, Template: r.IsTemplate(), AnonymousLimit: r.AnonymousLimit.rule(),
			NoBasicLimit: r.BasicLimit != nil && !*r.BasicLimit,
			Parent:       r.Parent, Inherited: r.inherited, Bypasses: append([]string(nil), r.Bypasses...),

			IncludeUsageByPath: r.asksByPath(),
		}
		if r.ForwardPreflights != nil {
			entry.ForwardPreflights = new(*r.ForwardPreflights)
		}
		if r.Retries == 0 {
			entry.Retries = -1
		}
		r.translateAccess(&entry)
		if len(r.CORS.Origins) > 0 {
			entry.CORS = &route.RouteCORS{
				CORSConfig: web.CORSConfig{Origins: slices.Clone(r.CORS.Origins), MaxAge: time.Duration(r.CORS.MaxAge)},
				Headers:    slices.Clone(r.CORS.Headers), Expose: slices.Clone(r.CORS.Expose), Credentials: r.CORS.Credentials,
			}
		}
		for _, rule := range r.Rules {
			entry.Rules = append(entry.Rules, route.RouteRule{
				Methods: slices.Clone(rule.Methods), Scopes: slices.Clone(rule.Scopes), Anonymous: rule.Anonymous, Cost: rule.Cost, Free: rule.Cost == 0,
				Plans: append([]string(nil), rule.Plans...), Environments: append([]string(nil), rule.Environments...), Require: rule.RequireTables(),
			})
		}
		routes = append(routes, entry)
	}
	return routes
}

// Load is API with the headers and the authorities that are in files.
func Load(list []Entry) ([]route.Route, error) {
	routes := API(list)
	for i, r := range list {
		var err error
		if routes[i].UpstreamHeaders, err = r.readUpstreamHeaders(); err != nil {
			return nil, fmt.Errorf("routes[%d].upstream_headers: %w", i, err)
		}
		if r.UpstreamCAFile == "" {
			continue
		}
		pool, err := secret.LoadPool(r.UpstreamCAFile)
		if err != nil {
			return nil, fmt.Errorf("routes[%d].upstream_ca_file: %w", i, err)
		}
		routes[i].UpstreamCA = pool
	}
	return routes, nil
}

// ValueNames returns the names under which [Values] lists the routes. A repeated name gets a number.
func ValueNames(list []Entry) (names []string) {
	named := map[string]int{}
	for _, r := range list {
		name := r.apiName()
		named[name]++
		if named[name] > 1 {
			name += fmt.Sprintf("#%d", named[name])
		}
		names = append(names, name)
	}
	return names
}

// Values lists the settings of the routes, each below "routes." and its name.
func Values(list []Entry) (values []tomlfile.Value) {
	for i, name := range ValueNames(list) {
		r := list[i]
		l := tomlfile.NewListing("routes."+name+".", r.withPlaces())
		l.Skip("name")
		l.Always("path", "credentials")
		l.If(r.AnonymousLimit.IsSet(), "anonymous_limit.limit", "anonymous_limit.window")
		l.IfSet("exact", "parent", "bypasses", "case_sensitive", "host", "upstream", "upstream_ca_file", "upstream_headers", "errors", "tag_header", "tag_field",
			"include_usage", "cancel_on_disconnect", "cookies", "preserve_host", "sticky", "upstreams")
		l.If(r.gateway(), "strip_prefix", "timeout", "max_body_bytes", "max_answer_bytes", "connect_timeout", "idle_timeout",
			"max_requests", "retries", "max_fails", "eject_time")
		l.If(r.WebSocket, "websocket", "websocket_idle_timeout", "max_websockets")
		l.If(len(r.CORS.Origins) > 0, "cors.origins", "cors.headers", "cors.expose", "cors.credentials", "cors.max_age")
		values = append(values, l.Values()...)
		for _, field := range r.inheritedNames() { // so that writing the same value shows as a change
			values = append(values, tomlfile.Value{Key: "routes." + name + "." + field + " (from the parent)", Text: "true"})
		}
		if r.literal { // so that applying the same text again shows as a change
			values = append(values, tomlfile.Value{Key: "routes." + name + ".path (braces match only themselves)", Text: "true"})
		}
		for i, rule := range r.Rules {
			l := tomlfile.NewListing(fmt.Sprintf("routes.%s.rules[%d].", name, i), rule)
			l.IfSet("methods", "scopes", "plans", "environments", "require")
			l.Always("anonymous", "cost")
			values = append(values, l.Values()...)
		}
	}
	return values
}
