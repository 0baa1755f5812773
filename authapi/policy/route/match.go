package route

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"sluice/authapi/base/distinct"
	"sluice/authapi/policy/price"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// Matcher finds what a request to a configured route needs. It is immutable.
type Matcher struct {
	// routes are in the order of trying: by hostRank, and then narrower paths first.
	routes []*CompiledRoute
	named  map[string]*CompiledRoute
	// byHost: there is a route for one host alone.
	byHost bool
	// depth is the most segments that a route's path has.
	depth int
}

// CompiledRoute is a Route, checked and prepared.
type CompiledRoute struct {
	Name     string
	Index    int    // in the list that NewMatcher got
	host     string // lower case; "" for any
	hostRank int    // see rankOfHost
	pattern
	Path  string // as configured, without a trailing slash
	Place string // see [Place]
	shape shape
	// Parent is nil, and Inherited is zero, unless the Route has a parent.
	Parent    *CompiledRoute
	Inherited Inherited
	bypasses  []string
	// AnonymousLimit is that of the Route.
	AnonymousLimit *limiter.Rule
	NoBasicLimit   bool // as in Route
	// forwardPreflights is that of the Route.
	forwardPreflights *bool
	// caseSensitive: the application tells paths apart by their case.
	caseSensitive bool
	rules         []Rule
	head          *Rule // see combinedHead
	slot          int   // from 1, in the order of trying
	scriptAt      int   // see hiddenScriptAt
	// Places says where requests have their credential.
	Places      *Places
	credentials web.Setting
	// access applies to every method.
	access Access
	// Only gateway routes have the fields below.
	Upstreams []Upstream    // nil: the route serves only the forward-auth check
	Settings  Route         // with all defaults filled in; Retries is 0 for never
	CORS      *web.CORS     // nil: the upstream answers for itself
	Tagger    *price.Tagger // nil: answers have no tag
}

// Host returns the route's host in lower case, or "" if it applies to all; see [HostCovers].
func (r *CompiledRoute) Host() string { return r.host }

// Scopes returns the scopes that any rule of the route needs, sorted.
func (r *CompiledRoute) Scopes() (scopes []string) {
	for i := range r.rules {
		scopes = append(scopes, r.rules[i].Scopes...)
	}
	slices.Sort(scopes)
	return slices.Compact(scopes)
}

// CredentialHeaders returns the names of the headers in which the route takes credentials.
func (r *CompiledRoute) CredentialHeaders() []string {
	names := r.Places.AllHeaders()
	if r.rules[0].cookies { // all rules of a route agree
		names = append(names, "Cookie")
	}
	return names
}

// Slot returns the position of the route in [Matcher.Routes], counted from 1. It returns 0 if r is nil.
func (r *CompiledRoute) Slot() int {
	if r == nil {
		return 0
	}
	return r.slot
}

// Rule is a RouteRule, prepared.
type Rule struct {
	methods   []string
	all       bool
	Scopes    []string
	Text      string // scopes, joined
	Anonymous bool
	Cost      int64 // 0 if the rule is free
	Never     bool  // nothing meets it
	cookies   bool  // a session's cookie is a credential
	// NeedsAdmission means that the rule needs a credential, and names neither scopes nor plans. Every account owns an organization, so
	// such a rule takes only the organizations that an operator has admitted: sellers, and those with a plan.
	NeedsAdmission bool
	// plans are those that may pass, sorted. nil admits every plan; an empty list admits no plan.
	plans []string
	// environments are those that may pass, like plans.
	environments []string
	// Require has the require of each configured rule that this one stands for. A credential has to meet all of them.
	Require []Require
	// Other is a rule that the request must also meet, because of another reading of its path; nil for none.
	Other *Rule
	// OtherRoutes are the routes that Other comes from.
	OtherRoutes []*CompiledRoute
	// Readings are the routes of all readings of the path, if Other is set. It lacks those that only a broken character leads to.
	Readings []*CompiledRoute
	// Barriers are those that stand in this request's way.
	Barriers []*Barrier
	// Setting is the rule as it was configured, for the requests that it refuses.
	Setting web.Setting
}

// CheckEnvironments returns an error if a rule's or a policy's list has anything but "live" and "test".
func CheckEnvironments(list []string) error {
	for _, name := range list {
		if name != state.EnvLive && name != state.EnvTest {
			return fmt.Errorf(`environments: want "live" or "test", not %q`, name)
		}
	}
	return nil
}

// NewMatcher checks and prepares routes.
func NewMatcher(routes []Route) (*Matcher, error) {
	m := &Matcher{named: map[string]*CompiledRoute{}}
	var problems []error
	for i, r := range routes {
		c, err := prepareRoute(r)
		if err != nil {
			name := cmp.Or(r.Name, strconv.Itoa(i+1))
			problems = append(problems, &RouteError{Index: i, Name: name, Err: err})
			continue
		}
		c.Index = i
		m.routes = append(m.routes, c)
		if !c.exact || m.named[c.Name] == nil { // by default, an exact route has the same name as the prefix with its path
			m.named[c.Name] = c
		}
	}
	if len(problems) == 0 {
		problems = m.linkParents(routes)
	}
	slices.SortStableFunc(m.routes, inOrderOfTrying)
	for i := range m.routes {
		m.routes[i].slot = i + 1
		if len(problems) == 0 { // otherwise a parent may be missing
			m.routes[i].scriptAt = m.routes[i].hiddenScriptAt()
		}
		m.byHost = m.byHost || m.routes[i].host != ""
		m.depth = max(m.depth, m.routes[i].depth)
		for _, earlier := range m.routes[:i] {
			if earlier.SamePlace(m.routes[i]) {
				problems = append(problems, fmt.Errorf("routes %s and %s have the same host and path", earlier.Name, m.routes[i].Name))
			}
		}
	}
	return m, errors.Join(problems...)
}

func inOrderOfTrying(a, b *CompiledRoute) int {
	switch {
	case a.before(b):
		return -1
	case b.before(a):
		return 1
	}
	return 0
}

// Routes returns the routes in the order in which they are tried. The caller must not change them.
func (m *Matcher) Routes() []*CompiledRoute { return m.routes }

func prepareRoute(r Route) (*CompiledRoute, error) {
	c := &CompiledRoute{
		Name: nameOf(&r), host: strings.ToLower(r.Host), caseSensitive: r.CaseSensitive,
		hostRank: rankOfHost(r.Host), NoBasicLimit: r.NoBasicLimit, forwardPreflights: r.ForwardPreflights,
	}
	if problem := prefixProblem(r.PathPrefix); problem != "" {
		return nil, fmt.Errorf("path %q: %s", r.PathPrefix, problem)
	}
	c.Path = strings.TrimSuffix(r.PathPrefix, "/")
	c.pattern, c.Place, c.AnonymousLimit = newPattern(&r), Place(&r), r.AnonymousLimit
	c.shape, c.bypasses = newShape(&r), r.Bypasses
	var err error
	if c.Places, err = NewPlaces(r.Credentials); err != nil {
		return nil, fmt.Errorf("credentials: %w", err)
	}
	if c.Places == nil && r.NoCredentials {
		c.Places = nowhere
	}
	c.credentials = c.credentialsSetting(r.Credentials)
	if err := c.prepareAccess(&r); err != nil {
		return nil, err
	}
	for _, n := range []int64{
		int64(r.ConnectTimeout), int64(r.Timeout), int64(r.IdleTimeout), r.MaxBodyBytes, r.MaxAnswerBytes, int64(r.MaxRequests),
		int64(r.MaxFails), int64(r.EjectTime), int64(r.WebSocketIdleTimeout), int64(r.MaxWebSockets),
	} {
		if n < 0 {
			return nil, errors.New("timeouts and limits must not be negative")
		}
	}
	rules := r.Rules
	if len(rules) == 0 {
		rules = []RouteRule{{Methods: []string{"*"}}}
	}
	for i, rr := range rules {
		p := Rule{Scopes: rr.Scopes, Text: strings.Join(rr.Scopes, " "), Anonymous: rr.Anonymous, Cost: max(rr.Cost, 1), cookies: r.Cookies}
		p.Setting, p.Require = c.ruleSetting(i, &rr), c.prepareRequire(i, rr.Require)
		if rr.Cost < 0 || rr.Cost > MaxCost {
			return nil, fmt.Errorf("cost %d is not between 1 and %d", rr.Cost, MaxCost)
		}
		if rr.Free {
			p.Cost = 0
		}
		if p.plans = slices.Sorted(slices.Values(rr.Plans)); p.plans != nil && p.Anonymous {
			return nil, errors.New("a rule with plans cannot admit anonymous requests")
		}
		p.NeedsAdmission = !p.Anonymous && len(p.Scopes) == 0 && p.plans == nil
		if err := CheckEnvironments(rr.Environments); err != nil {
			return nil, err
		}
		if p.environments = slices.Sorted(slices.Values(rr.Environments)); p.Anonymous && !p.AdmitsEnvironment(state.EnvLive) {
			return nil, errors.New("a rule for test keys alone cannot admit anonymous requests")
		}
		if len(rr.Methods) == 0 {
			return nil, errors.New("a rule names no methods")
		}
		for _, s := range rr.Scopes {
			if !web.ScopeToken(s) {
				return nil, fmt.Errorf("scope %q is not printable ASCII without spaces, quotes and backslashes", s)
			}
		}
		for _, name := range rr.Methods {
			if name == "*" {
				p.all = true
			} else {
				p.methods = append(p.methods, strings.ToUpper(name))
			}
		}
		c.rules = append(c.rules, p)
	}
	c.head = c.combinedHead()
	if r.Upstream != "" || len(r.Upstreams) > 0 {
		if err := c.prepareGateway(r); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// prepareGateway checks and prepares what only a route with upstreams has.
func (r *CompiledRoute) prepareGateway(from Route) error {
	web.SetDefault(&from.ConnectTimeout, DefaultRouteConnectTimeout)
	web.SetDefault(&from.Timeout, DefaultRouteTimeout)
	web.SetDefault(&from.IdleTimeout, from.Timeout)
	web.SetDefault(&from.MaxBodyBytes, DefaultRouteMaxBody)
	web.SetDefault(&from.MaxFails, DefaultRouteMaxFails)
	web.SetDefault(&from.EjectTime, DefaultRouteEjectTime)
	web.SetDefault(&from.MaxRequests, DefaultRouteMaxRequests)
	web.SetDefault(&from.WebSocketIdleTimeout, DefaultRouteWebSocketIdle)
	web.SetDefault(&from.MaxWebSockets, DefaultRouteMaxWebSockets)
	if !from.WebSocket {
		from.WebSocketIdleTimeout, from.MaxWebSockets = 0, 0
	}
	if from.CORS != nil {
		r.CORS = newRouteCORS(*from.CORS, r)
	}
	switch {
	case from.Retries == 0:
		from.Retries = DefaultRouteRetries
	case from.Retries < 0:
		from.Retries = 0
	case from.Retries > maxRetries:
		return fmt.Errorf("%d retries are more than %d", from.Retries, maxRetries)
	}
	urls := from.Upstreams
	if from.Upstream != "" {
		urls = append([]string{from.Upstream}, urls...)
	}
	if len(urls) > MaxUpstreams {
		return fmt.Errorf("%d upstreams are more than %d", len(urls), MaxUpstreams)
	}
	for _, text := range urls {
		u, err := parseUpstream(text)
		if err != nil {
			return err
		}
		r.Upstreams = append(r.Upstreams, u)
	}
	if from.Errors != "" && from.Errors != ErrorsOpenAI {
		return fmt.Errorf("errors: want %q or nothing, not %q", ErrorsOpenAI, from.Errors)
	}
	var err error
	if r.Tagger, err = price.NewTagger(from.TagHeader, from.TagField); err != nil {
		return fmt.Errorf("tag: %w", err)
	}
	r.Settings = from
	return CheckUpstreamHeaders(from.UpstreamHeaders)
}

// Upstream is the checked URL of an upstream.
type Upstream struct {
	URL    string // as configured, for logs and metrics
	Scheme string
	Host   string // with a port if the URL has one
	Base   string // path before the request's own, without a trailing slash
}

func parseUpstream(text string) (Upstream, error) {
	u, err := url.Parse(text)
	switch {
	case err != nil:
		return Upstream{}, errors.New("an upstream is not a URL") // the parser's error would quote it, with what may be a password
	case u.Scheme != "http" && u.Scheme != "https" || u.Host == "":
		return Upstream{}, fmt.Errorf("upstream %q is not an http or https URL", u.Redacted())
	case u.RawQuery != "" || u.Fragment != "" || u.User != nil:
		return Upstream{}, fmt.Errorf("upstream %q may have a host and a path only", u.Redacted())
	}
	base := strings.TrimSuffix(u.EscapedPath(), "/")
	if base != "" && !web.CanonicalPath([]byte(base)) {
		return Upstream{}, fmt.Errorf("upstream %q has a path that is not in canonical form", text)
	}
	return Upstream{URL: text, Scheme: u.Scheme, Host: u.Host, Base: base}, nil
}

// first returns the first route other than until that covers the reading text. It skips routes that are less specific than
// until, and returns until if it finds nothing. folded is text with its case folded. host is in the form of HostOnly.
func (m *Matcher) first(host, text, folded []byte, how int, until *CompiledRoute) *CompiledRoute {
	for _, r := range m.routes {
		if until != nil && until.before(r) {
			break
		}
		if r == until || !r.serves(host) {
			continue
		}
		how := how
		if r.caseSensitive || until != nil && until.caseSensitive {
			how &^= coverFolded
		}
		if r.covers(text, folded, how) {
			return r
		}
	}
	return until
}

// before reports whether r is more specific than other.
func (r *CompiledRoute) before(other *CompiledRoute) bool {
	if r.hostRank != other.hostRank {
		return r.hostRank > other.hostRank
	}
	return r.narrower(&other.pattern)
}

// Includes reports whether a request is below the route, if its path is read as it was sent. That is not enough to admit it.
func (r *CompiledRoute) Includes(host, path []byte) bool {
	return r.serves(HostOnly(host)) && r.covers(path, nil, 0)
}

// Below returns path without the route's prefix. It counts segments, so escapes in the prefix do not matter.
func (r *CompiledRoute) Below(path []byte) []byte { return afterSegments(path, r.depth) }

// rule finds what a method needs, nil if no rule covers it. HEAD is GET unless an earlier rule names it.
func (r *CompiledRoute) rule(method []byte) *Rule {
	head := string(method) == http.MethodHead
	if head && r.head != nil {
		return r.head
	}
	for i := range r.rules {
		p := &r.rules[i]
		if p.all {
			return p
		}
		for _, name := range p.methods {
			if name == string(method) || head && name == http.MethodGet {
				return p
			}
		}
	}
	return nil
}

// combinedHead returns what HEAD needs if a rule for GET comes before its own: both rules. Otherwise it returns nil.
func (r *CompiledRoute) combinedHead() *Rule {
	first := r.rule([]byte(http.MethodHead))
	own := slices.IndexFunc(r.rules, func(p Rule) bool { return slices.Contains(p.methods, http.MethodHead) })
	if own < 0 || first.all || first == &r.rules[own] {
		return nil
	}
	return first.and(&r.rules[own])
}

// Allow lists the methods that the rules name, for a 405.
func (r *CompiledRoute) Allow() string {
	var names []string
	for _, p := range r.rules {
		for _, name := range p.methods {
			names = distinct.Append(names, name)
			if name == http.MethodGet && !slices.Contains(names, http.MethodHead) {
				names = append(names, http.MethodHead)
			}
		}
	}
	return strings.Join(names, ", ")
}

// HostOnly drops a port and a trailing dot.
func HostOnly(host []byte) []byte {
	if i := bytes.LastIndexByte(host, ':'); i >= 0 && bytes.IndexByte(host[i:], ']') < 0 {
		if bytes.IndexByte(host[:i], ':') < 0 || host[i-1] == ']' {
			host = host[:i]
		}
	}
	if n := len(host); n > 0 && host[n-1] == '.' {
		host = host[:n-1]
	}
	return host
}

// newRouteCORS is for the pages of one route. Without origins none may call it, whatever the upstream says.
func newRouteCORS(cfg RouteCORS, r *CompiledRoute) *web.CORS {
	methods := r.Allow()
	if slices.ContainsFunc(r.rules, func(p Rule) bool { return p.all }) {
		methods = ""
	}
	return web.NewApplicationCORS(cfg.CORSConfig, cfg.Credentials, methods, slices.Concat(cfg.Headers, r.Places.Headers()), cfg.Expose)
}

// SamePlace reports whether both routes have the same host and path.
func (r *CompiledRoute) SamePlace(other *CompiledRoute) bool {
	return r.Place == other.Place
}

// EachRule calls visit with every rule of the route and its methods, in order. If HEAD must meet two rules, it gets them as one.
func (r *CompiledRoute) EachRule(visit func(methods []string, rule *Rule)) {
	for i := range r.rules {
		rule := &r.rules[i]
		head := slices.Index(rule.methods, http.MethodHead)
		if head >= 0 && r.head != nil {
			visit([]string{http.MethodHead}, r.head)
		}
		switch {
		case rule.all:
			visit([]string{"*"}, rule)
		case head < 0 || r.head == nil:
			visit(rule.methods, rule)
		case len(rule.methods) > 1:
			visit(slices.Delete(slices.Clone(rule.methods), head, head+1), rule)
		}
	}
}
