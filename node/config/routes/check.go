package routes

import (
	"fmt"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/node/base/logging"
	"sluice/node/base/netname"
	"sluice/node/base/tomlfile"
	"sluice/node/secret"
)

// ResourceName matches the part of a scope before the colon.
var ResourceName = regexp.MustCompile(`^[a-z][a-z0-9-]{0,62}$`)

// Checker checks routes against the rest of a configuration.
type Checker struct {
	Routes  []Entry
	Origins *tomlfile.Origins // nil if the configuration was not loaded
	// Kept is set for settings that are already in force. Checks that earlier releases did not have are then skipped.
	Kept bool
	// WithoutFiles means that the files which routes name may be missing.
	WithoutFiles bool
	// Own are the routes of the node's own configuration. Only they can pair upstream_headers with upstreams. Otherwise whoever may
	// change the live settings could make the node send its secrets anywhere.
	Own []Entry

	// The other settings that routes depend on.
	APIHosts       []string
	CookieSessions bool
	HasIssuers     bool
	Resources      []string // that scopes may name
	Plans          []string // sorted names

	// Fail records a mistake. Also names the other half of a conflict. The others call Fail if a value is not allowed.
	Fail    func(key, format string, args ...any)
	Also    func(key string) string
	OneOf   func(key, value string, allowed ...string)
	Between func(key string, value, least, most tomlfile.Duration)
	Count   func(key string, value, least, most int64)
	Words   func(key string, list, known []string)
}

// Check calls Fail for each mistake. It reads the certificates that the routes name.
func (v *Checker) Check() {
	places := map[string]int{}
	orphans := v.links()
	for i := range v.Routes {
		if orphans[i] {
			continue // it lacks its parent's settings, so its other problems may be false
		}
		v.route(i)
		r := &v.Routes[i]
		if route.RoutePathProblem(r.Path) != "" {
			continue
		}
		if j, taken := places[r.place()]; taken {
			v.Fail(Key(i)+".path", "%s is the path of %s as well, for the same host", r.Path, v.Also(Key(j)+".path"))
		}
		places[r.place()] = i
	}
}

const (
	maxTimeout   = tomlfile.Duration(time.Hour)
	maxBodyBytes = 1 << 40
	maxCost      = 1_000_000
	maxAtOnce    = 1 << 20
	maxUpstreams = 64
	maxRetries   = 5
	maxFails     = 1000
)

// gateway checks what a route says of its upstreams.
func (v *Checker) gateway(key string, r *Entry) {
	if !r.gateway() {
		for _, said := range []struct {
			name string
			set  bool
		}{
			{"upstream_ca_file", r.UpstreamCAFile != ""}, {"strip_prefix", r.StripPrefix}, {"preserve_host", r.PreserveHost}, {"max_answer_bytes", r.MaxAnswerBytes > 0},
			{"websocket", r.WebSocket}, {"cors.origins", len(r.CORS.Origins) > 0}, {"include_usage", r.IncludeUsage}, {"sticky", r.Sticky},
			{"cancel_on_disconnect", r.CancelOnDisconnect},
		} {
			if said.set {
				v.Fail(key+"."+said.name, "means nothing without upstream")
			}
		}
	}
	v.upstreams(key, r)
	v.modelSettings(key, r)
	v.Between(key+".connect_timeout", r.ConnectTimeout, tomlfile.Duration(time.Millisecond), maxTimeout)
	v.Between(key+".timeout", r.Timeout, tomlfile.Duration(time.Millisecond), maxTimeout)
	v.Between(key+".idle_timeout", r.IdleTimeout, tomlfile.Duration(time.Millisecond), 24*maxTimeout)
	v.Count(key+".max_body_bytes", r.MaxBodyBytes, 1, maxBodyBytes)
	v.Count(key+".max_answer_bytes", r.MaxAnswerBytes, 0, maxBodyBytes)
	v.Count(key+".max_requests", int64(r.MaxRequests), 1, maxAtOnce)
	v.Count(key+".retries", int64(r.Retries), 0, maxRetries)
	v.Count(key+".max_fails", int64(r.MaxFails), 1, maxFails)
	v.Between(key+".eject_time", r.EjectTime, tomlfile.Duration(time.Millisecond), maxTimeout)
	v.Between(key+".websocket_idle_timeout", r.WebSocketIdle, tomlfile.Duration(time.Second), 24*maxTimeout)
	v.Count(key+".max_websockets", int64(r.MaxWebSockets), 1, maxAtOnce)
	if len(r.CORS.Origins) == 0 && (len(r.CORS.Headers) > 0 || len(r.CORS.Expose) > 0 || r.CORS.Credentials) {
		v.Fail(key+".cors.origins", "is empty, so that the rest of cors means nothing")
	}
	for i, origin := range r.CORS.Origins {
		if problem := netname.OriginProblem(origin); problem != "" {
			v.Fail(fmt.Sprintf("%s.cors.origins[%d]", key, i), "%s", problem)
		}
	}
	for name, list := range map[string][]string{"headers": r.CORS.Headers, "expose": r.CORS.Expose} {
		for i, header := range list {
			if !headerName.MatchString(header) {
				v.Fail(fmt.Sprintf("%s.cors.%s[%d]", key, name, i), "want a header's name, not %s", logging.Quote(header))
			}
		}
	}
	v.Between(key+".cors.max_age", r.CORS.MaxAge, 0, tomlfile.Duration(24*time.Hour))
}

var (
	headerName = regexp.MustCompile(`^[A-Za-z0-9!#$%&'*+.^_|~-]{1,128}$`)
	actionName = regexp.MustCompile(`^[a-z][a-z0-9_-]{0,62}$`)
	methodName = regexp.MustCompile(`^[A-Z][A-Z-]{0,31}$`)
)

// upstreams checks where a route's requests go.
func (v *Checker) upstreams(key string, r *Entry) {
	if r.Upstream != "" && len(r.Upstreams) > 0 {
		v.Fail(key+".upstreams", "is set, and %s as well: put them all into upstreams", v.Also(key+".upstream"))
	}
	v.Count(key+".upstreams", int64(len(r.Upstreams)), 0, maxUpstreams)
	secure := false
	one := func(at, text string) {
		problem := netname.URLProblem(text, false)
		if u, err := url.Parse(text); err == nil {
			secure = secure || u.Scheme == "https"
			if p := strings.TrimSuffix(u.EscapedPath(), "/"); problem == "" && p != "" && (path.Clean(p) != p || strings.ContainsAny(p, "%;\\")) {
				problem = fmt.Sprintf("want a plain path or none in %s", logging.Quote(text))
			}
		}
		if problem != "" {
			v.Fail(at, "%s", problem)
		}
	}
	if r.Upstream != "" {
		one(key+".upstream", r.Upstream)
	}
	for i, text := range r.Upstreams {
		at := fmt.Sprintf("%s.upstreams[%d]", key, i)
		one(at, text)
		if slices.Index(r.Upstreams, text) < i {
			v.Fail(at, "%s is in the list twice", logging.Quote(text))
		}
	}
	if r.UpstreamCAFile == "" {
		return
	}
	if _, err := secret.LoadPool(r.UpstreamCAFile); err != nil && !v.WithoutFiles {
		v.Fail(key+".upstream_ca_file", "%v", err)
	} else if r.gateway() && !secure {
		v.Fail(key+".upstream_ca_file", "means nothing without an https upstream")
	}
}

func (v *Checker) route(i int) {
	r := v.Routes[i]
	key := Key(i)
	problem, template := route.RoutePathProblem(r.Path), route.TemplateProblem(r.Path)
	switch {
	case r.Path == "":
		v.Fail(key+".path", "is missing")
	case template != "" && (problem != "" || !v.Kept):
		v.Fail(key+".path", "%s, not %s", template, logging.Quote(r.Path))
	case problem != "":
		v.Fail(key+".path", "%s, not %s", problem, logging.Quote(r.Path))
	case r.gateway():
		if own := route.OwnPrefix(r.Path); own != "" && ownHost(v.APIHosts, r.Host, r.Path) {
			v.Fail(key+".path", "%s belongs to the API itself (%s): the route would never be reached; with api_hosts the API is served only on the listed hosts",
				r.Path, own)
		}
	}
	switch domain, _ := route.CutWildcard(r.Host); {
	case r.Host == "", netname.IsHost(domain):
	case strings.Contains(domain, "*"), domain == "":
		v.Fail(key+".host", `want * only as the whole first label, as in "*.example.com", not %s; for every host, leave the setting out`, logging.Quote(r.Host))
	default:
		v.Fail(key+".host", "want a host name in lower case without a port, not %s%s", logging.Quote(r.Host), netname.Spelling(r.Host))
	}
	for j, other := range v.Routes[:i] {
		if other.Name == r.Name && r.Name != "" && v.Origins != nil && v.Origins.Named(key+".name") {
			v.Fail(key+".name", "%s is the name of %s as well", logging.Quote(r.Name), v.Also(fmt.Sprintf("routes[%d].name", j)))
		}
	}
	for j, name := range r.Credentials {
		at := fmt.Sprintf("%s.credentials[%d]", key, j)
		if !strings.Contains(name, ":") {
			v.OneOf(at, name, "x-api-key", "authorization", "basic", "scheme:NAME", "header:NAME", "query:NAME")
		} else if _, err := route.NewPlaces([]string{name}); err != nil {
			v.Fail(at, "%v", err)
		}
	}
	v.access(key, &r)
	if r.Cookies && !v.CookieSessions && !v.Kept {
		v.Fail(key+".cookies", "needs auth.cookie_sessions = true on every node")
	}
	if at := key + ".anonymous_limit.limit"; r.AnonymousLimit.IsSet() && r.AnonymousLimit.Limit == 0 && v.Origins.Omitted(at) {
		v.Fail(at, "is missing")
	}
	v.gateway(key, &r)
	if len(r.Rules) == 0 {
		v.Fail(key+".rules", "is empty: no method could pass")
	}
	taken := make(map[string]string) // method -> key of its rule
	for j, rule := range r.Rules {
		v.routeRule(fmt.Sprintf("%s.rules[%d]", key, j), rule, taken)
	}
}

func (v *Checker) routeRule(key string, rule Rule, taken map[string]string) {
	if len(rule.Methods) == 0 {
		v.Fail(key+".methods", `is empty: name the methods, or "*" for all`)
	}
	if first, ok := taken["*"]; ok {
		v.Fail(key+".methods", `is never reached: %s has "*"`, v.Also(first))
	}
	for n, method := range rule.Methods {
		at := fmt.Sprintf("%s.methods[%d]", key, n)
		if method != "*" && !methodName.MatchString(method) {
			v.Fail(at, `want a method in capitals or "*", not %s`, logging.Quote(method))
			continue
		}
		if first, ok := taken[method]; ok {
			v.Fail(at, "%s is in %s already", method, v.Also(first))
			continue
		}
		taken[method] = key + ".methods"
	}
	for n, scope := range rule.Scopes {
		at := fmt.Sprintf("%s.scopes[%d]", key, n)
		if scope == "*" || v.HasIssuers && web.ScopeToken(scope) { // other issuers have their own forms
			continue
		}
		resource, action, ok := strings.Cut(scope, ":")
		switch {
		case v.HasIssuers && scope != "":
			v.Fail(at, "want a scope without spaces, quotes or characters beyond ASCII; for an issuer's group of this name, write %s",
				logging.Quote(issuer.ScopeOf(scope)))
		case !ok || action != "*" && !actionName.MatchString(action):
			v.Fail(at, `want a scope as in "triggers:read", not %s`, logging.Quote(scope))
		case !ResourceName.MatchString(resource):
			v.Fail(at, "want lower-case letters, digits and dashes before the colon, not %s", logging.Quote(resource))
		case !slices.Contains(v.Resources, resource):
			v.Fail(at, "%s is not in scopes.resources%s", logging.Quote(resource), tomlfile.Suggest(resource, v.Resources))
		}
	}
	v.Words(key+".plans", rule.Plans, append(slices.Clone(v.Plans), policy.PlanNone))
	if rule.Anonymous && len(rule.Plans) > 0 {
		v.Fail(key+".plans", "has no effect while %s is true, because callers can leave out their credential: remove one of the two", v.Also(key+".anonymous"))
	}
	v.Words(key+".environments", rule.Environments, []string{"live", "test"})
	if rule.Anonymous && slices.Equal(rule.Environments, []string{"test"}) {
		v.Fail(key+".environments", "admits only test keys, but %s admits requests without a key: remove one of the two", v.Also(key+".anonymous"))
	}
	v.Count(key+".cost", rule.Cost, 0, maxCost)
}
