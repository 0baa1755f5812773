package route

import (
	"bytes"
	"net/http"
	"slices"
	"strings"

	"github.com/valyala/fasthttp"

	"sluice/authapi/base/distinct"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// Request is a request whose rules are looked up, as it came. Its bytes are the request's.
type Request struct {
	Method, Host, Path, Query []byte
	// Told is the forwarded host that the application gets besides Host, or a list of hosts; nil for none.
	Told []byte
	// Client holds the client's headers.
	Client *header.Request
	// Described means that a proxy tells of the request. It shows no body, and may hide a header.
	Described bool
	// Joined means that a proxy has joined the lines of each repeated header in Client, as Envoy does.
	Joined bool
	// Open means that a request that no route covers may pass.
	Open bool
	// NoPreflights means that a preflight must meet the rules like any other request, unless its route says otherwise.
	NoPreflights bool
	// HasBody is true if the request is known to have a body. A browser's preflight has none.
	HasBody bool
	// Own knows the API's paths, which no route may get in any reading. It is nil in a check, which is about an application's
	// paths.
	Own OwnPaths
	// Sites is nil unless a forward-auth proxy asks. Site is then the site that the proxy serves: a host, a name that begins with "*." or
	// ends with ".*", or any other text if the proxy does not say.
	Sites *Sites
	Site  []byte
	// Names are the names of the request's parts in error messages.
	Names *RequestNames
}

// RequestNames says where the parts of a Request came from, for error messages.
type RequestNames struct{ Method, Host, Path string }

// SentNames names the parts of a request that came to this node itself.
var SentNames = &RequestNames{"the method", "Host", "the path"}

// Requirement is what a request has to meet in every form in which an application may understand it.
type Requirement struct {
	Route *CompiledRoute // of the request as it came; nil for none
	// Counted is the route whose policies count the request. It is the most specific route of any reading, so that another
	// spelling cannot get around a limit.
	Counted *CompiledRoute
	Rule    *Rule // nil: none covers it
	// Bad is why the request cannot be understood, nil if it can. Its status is that of a check.
	Bad *web.Problem
	// Safe is true if the method is GET, HEAD or OPTIONS, and nothing overrides it.
	Safe bool
	// Preflight is true if the request has the form of a browser's CORS preflight.
	Preflight bool
	// Waived is true if some reading of the path has [PreflightRule] in place of its route's rules.
	Waived bool
	// Methods are what policies select the request by.
	Methods Methods
	// Chosen has the values that policies count the request by.
	Chosen Chosen
	// NoBasicLimit is true if the routes of all readings have [Route.NoBasicLimit].
	NoBasicLimit bool
	// Access combines the routes of all readings.
	Access Access
}

// Cookies reports whether a session's cookie is a credential for the request. Every route that its path may lead to has to allow that.
func (n *Requirement) Cookies() bool {
	return n.Rule != nil && n.Rule.cookies && (n.Rule.Other == nil || n.Rule.Other.cookies)
}

// OpenRule is for requests that no route covers, if those may pass. The application has guards of its own then, and may take any
// identity as proof. So a credential counts as at a rule without scopes.
var OpenRule = &Rule{Anonymous: true, NeedsAdmission: true, Cost: 1}

// Unclear returns the 403 for a request whose rules cannot be determined.
func Unclear(code, detail string) *web.Problem {
	return web.NewProblem(http.StatusForbidden, code, detail)
}

// anyHost stands for a host that is not known. A route for one host may be meant then.
var anyHost = []byte("*")

// Match finds what a request has to meet.
func (m *Matcher) Match(q *Request) (n Requirement) {
	host := HostOnly(q.Host)
	if m.byHost && !oneHost(q.Host) {
		host = anyHost
	}
	p, ok := m.locate(q, host)
	switch {
	case !ok || p.own:
		n.Bad = AmbiguousPath(q.Names)
		return n
	case p.byHost && string(host) == string(anyHost):
		n.Bad = Unclear("no_route", q.Names.Host+" does not name exactly one host, and the rules differ by host")
		return n
	}
	if m.byHost && len(q.Told) > 0 && !bytes.Equal(q.Told, q.Host) && !m.addTold(&p, q) {
		n.Bad = Unclear("no_route", "X-Forwarded-Host has an entry that is not a host, and the rules differ by host")
		return n
	}
	if p.route == nil && !q.Open {
		if len(p.others)+len(p.rest) > 0 {
			n.Bad = AmbiguousPath(q.Names)
		}
		return n
	}
	if q.Sites != nil {
		n.Bad = q.Sites.enter(q, host, &p)
		if n.Bad != nil {
			return n
		}
	}
	methods, bad := q.methods()
	if bad != "" {
		n.Bad = Unclear("malformed_request", bad)
		return n
	}
	n.Route, n.Counted, n.Methods = p.route, p.route, Methods{q.Method, methods}
	n.Chosen = q.chosen(&p)
	n.Access = p.access()
	n.NoBasicLimit = p.route != nil && p.route.NoBasicLimit
	switch string(q.Method) {
	case http.MethodGet, http.MethodHead, http.MethodOptions:
		n.Safe, n.Preflight = len(methods) == 0, q.preflight(methods)
	}
	n.Rule = OpenRule
	if p.route != nil {
		n.Rule = q.ruleOf(p.route, methods)
		n.Waived = n.Rule == PreflightRule
	}
	if n.Rule == nil && len(q.Method) == 0 {
		n.Bad = Unclear("no_route", q.Names.Method+" is missing, and what the request needs depends on it")
	}
	if len(p.others)+len(p.rest) == 0 || n.Rule == nil {
		return n
	}
	for _, r := range p.others {
		if n.Counted == nil || r.slot < n.Counted.slot {
			n.Counted = r
		}
	}
	var other *Rule
	others := append(p.others, p.rest...)
	for _, r := range others {
		n.NoBasicLimit = n.NoBasicLimit && r.NoBasicLimit
		another := q.ruleOf(r, methods)
		n.Waived = n.Waived || another == PreflightRule
		if another == nil {
			another = &Rule{Never: true, Cost: 1, Setting: r.MethodsSetting()}
		}
		other = other.and(another)
	}
	if other == n.Rule {
		return n
	}
	both := *n.Rule
	both.Cost, both.Other, both.OtherRoutes = max(both.Cost, other.Cost), other, others
	both.Readings = p.others
	if p.route != nil {
		both.Readings = slices.Concat([]*CompiledRoute{p.route}, p.others)
	}
	n.Rule = &both
	return n
}

// addTold adds the routes of the forwarded hosts, because the application may route by those. It reports whether every entry is a host.
func (m *Matcher) addTold(p *place, q *Request) bool {
	// Hosts with the same first route have the same routes. Reading the path once for each entry would take quadratic time.
	var seen []*CompiledRoute
	for name := range bytes.SplitSeq(q.Told, []byte{','}) {
		if name = web.TrimSpace(name); !oneHost(name) {
			return false
		}
		host := HostOnly(name)
		first := m.firstOfHost(host)
		if first == nil || slices.Contains(seen, first) {
			continue
		}
		seen = append(seen, first)
		there, _ := m.locate(q, host)
		for _, r := range append(there.others, there.route) {
			if r != nil && r != p.route && r.host != "" && !slices.Contains(p.others, r) {
				p.others = append(p.others, r)
			}
		}
		p.rest = append(p.rest, slices.DeleteFunc(there.rest, func(r *CompiledRoute) bool { return r.host == "" })...)
	}
	return true
}

// AmbiguousPath returns the 403 for a path that applications may read as that of another route.
func AmbiguousPath(names *RequestNames) *web.Problem {
	return Unclear("invalid_path", names.Path+" can be read as that of another resource, whose rules may differ")
}

// maxOverrides bounds the different methods that a request may name, because each is compared with the others and with the rules.
const maxOverrides = 16

// methods returns the method overrides in the request's headers and query. bad says what is wrong with a method, "" for
// nothing.
func (q *Request) methods() (overrides []string, bad string) {
	if len(q.Method) > 0 && !PlainMethod(q.Method) {
		return nil, q.Names.Method + " is not written in capitals: methods are case-sensitive, and some applications ignore that"
	}
	add := func(value []byte) {
		for text := range strings.SplitSeq(strings.ToUpper(string(value)), ",") {
			text = strings.TrimSpace(text)
			switch {
			case text == "":
			case !PlainMethod([]byte(text)):
				bad = "a header that overrides the method does not name a valid method"
			case slices.Contains(overrides, text):
			case len(overrides) == maxOverrides:
				bad = "the headers that override the method name too many methods"
			default:
				overrides = append(overrides, text)
			}
		}
	}
	for _, value := range q.Client.Values(header.MethodOverride) {
		add(value)
	}
	if string(q.Method) == http.MethodPost {
		queryMethods(q.Query, add)
	}
	return overrides, bad
}

// queryMethods calls found for each parameter of a query that frameworks take for the method of a POST. It allocates only if there is one.
func queryMethods(query []byte, found func(method []byte)) {
	for len(query) > 0 {
		pair := query
		if end := bytes.IndexAny(query, "&;"); end >= 0 { // older parsers split at semicolons too
			pair, query = query[:end], query[end+1:]
		} else {
			query = nil
		}
		if len(pair) < len("_method=") {
			continue
		}
		key, value, _ := bytes.Cut(pair, []byte{'='})
		var room [128]byte
		key = fasthttp.AppendUnquotedArg(room[:0], key)
		trimmed := bytes.TrimLeft(key, " ")
		if !web.SameName(key, "-method") && !web.SameName(trimmed, "-method") && !header.OverridesMethod(trimmed) {
			continue
		}
		// An application may use such a name for something else, so only the name of a method counts.
		if name := bytes.ToUpper(web.TrimSpace(fasthttp.AppendUnquotedArg(nil, value))); slices.Contains(usualMethods, string(name)) {
			found(name)
		}
	}
}

var usualMethods = []string{
	http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete, http.MethodOptions, http.MethodTrace,
}

// PlainMethod reports whether b is a method that no application takes for another one: capitals, with digits, hyphens and
// underscores.
func PlainMethod(b []byte) bool {
	for i, ch := range b {
		if (ch < 'A' || ch > 'Z') && (i == 0 || (ch < '0' || ch > '9') && ch != '-' && ch != '_') {
			return false
		}
	}
	return len(b) > 0
}

// ruleOf is what a route asks of the request, nil if a method that it may have is in no rule.
func (q *Request) ruleOf(r *CompiledRoute, overrides []string) *Rule {
	if len(q.Method) == 0 {
		return r.anyRule()
	}
	if q.preflight(overrides) && r.PreflightsOff(q.NoPreflights) == "" && !r.names(http.MethodOptions) {
		return PreflightRule
	}
	found := r.rule(q.Method)
	for _, name := range overrides {
		another := r.rule([]byte(name))
		if found == nil || another == nil {
			return nil
		}
		if another != found {
			found = found.and(another)
		}
	}
	return found
}

// names reports whether a rule of the route names a method.
func (r *CompiledRoute) names(method string) bool {
	return slices.ContainsFunc(r.rules, func(p Rule) bool { return slices.Contains(p.methods, method) })
}

// anyRule is what each method needs, nil if that differs or a method is in no rule.
func (r *CompiledRoute) anyRule() *Rule {
	first := &r.rules[0]
	for i := range r.rules {
		p := &r.rules[i]
		if !p.same(first) {
			return nil
		}
		if p.all {
			return p
		}
	}
	return nil
}

// and returns a rule that is met by what meets both. r may be nil.
func (r *Rule) and(another *Rule) *Rule {
	if r == nil || r == another {
		return another
	}
	both := &Rule{Anonymous: r.Anonymous && another.Anonymous, Never: r.Never || another.Never, Cost: max(r.Cost, another.Cost)}
	both.cookies, both.Setting = r.cookies && another.cookies, r.Setting.And(another.Setting)
	both.plans, both.environments = common(r.plans, another.plans), common(r.environments, another.environments)
	both.Require, both.NeedsAdmission = slices.Concat(r.Require, another.Require), r.NeedsAdmission || another.NeedsAdmission
	both.Scopes = distinct.Append(slices.Clone(r.Scopes), another.Scopes...)
	both.Text = strings.Join(both.Scopes, " ")
	return both
}

// AdmitsPlan reports whether the plan of a credential meets the rule.
func (r *Rule) AdmitsPlan(plan string) bool { return r.plans == nil || slices.Contains(r.plans, plan) }

// AdmitsEnvironment reports whether a request of an environment, "live" or "test", meets the rule.
func (r *Rule) AdmitsEnvironment(environment string) bool {
	return r.environments == nil || slices.Contains(r.environments, environment)
}

// Plans returns the plans that may pass, sorted, or nil if all may. The caller must not change them.
func (r *Rule) Plans() []string { return r.plans }

// common returns the plans or environments that meet two rules. nil stands for all.
func common(a, b []string) []string {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	}
	return slices.DeleteFunc(slices.Clone(a), func(plan string) bool { return !slices.Contains(b, plan) })
}

// oneHost reports whether b is exactly one host name or address, with a port or without one.
func oneHost(b []byte) bool {
	if len(b) > 0 && b[0] == '[' {
		end := bytes.IndexByte(b, ']')
		return end > 1 && len(bytes.Trim(b[1:end], "0123456789abcdefABCDEF:.")) == 0 && portOrNone(b[end+1:])
	}
	name := b
	if i := bytes.IndexByte(b, ':'); i >= 0 {
		if name = b[:i]; !portOrNone(b[i:]) {
			return false
		}
	}
	if n := len(name); n > 0 && name[n-1] == '.' {
		name = name[:n-1] // the root
	}
	last := byte('.')
	for _, ch := range name {
		if ch == '.' && last == '.' || ch != '.' && !web.IsBase62(ch) && ch != '-' && ch != '_' {
			return false
		}
		last = ch
	}
	return last != '.'
}

func portOrNone(b []byte) bool {
	return len(b) == 0 || b[0] == ':' && len(b) <= 6 && len(bytes.Trim(b[1:], "0123456789")) == 0
}

// OwnPaths knows the paths that the API serves itself.
type OwnPaths interface {
	// Owns reports whether the API has an endpoint at this host and path.
	Owns(host, path []byte) bool
}
