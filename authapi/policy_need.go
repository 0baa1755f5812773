package authapi

import (
	"bytes"
	"net/http"
	"slices"
	"strings"

	"github.com/valyala/fasthttp"

	"sluice/authapi/web"
)

// question is a request whose rules are looked up, as it came. Its bytes are the request's.
type question struct {
	method, host, path, query []byte
	// told is another host or a list of them that the application is told of; nil for none.
	told []byte
	// client has what the client sent besides.
	client *fasthttp.RequestHeader
	// open: a request that no route covers may pass.
	open bool
	// own is the server whose own paths are not the routes'; nil in a check, which is about the paths of an application.
	own ownPaths
	// names are how problems call the parts.
	names *questionNames
}

// questionNames are what a question's parts are read from.
type questionNames struct{ method, host, path string }

var sentNames = &questionNames{"the method", "Host", "the path"}

// need is what a request has to meet in every form in which an application may understand it.
type need struct {
	route *configured // of the request as it came; nil for none
	// counted is the route whose policies count the request: the most specific one that it may be for.
	counted *configured
	rule    *rule // nil: none covers it
	// bad is why the request cannot be understood, nil if it can. Its status is that of a check.
	bad *Problem
}

// preflightRule is for a browser's question whether a page may send a request. It comes without a credential (Fetch standard, section 4.8),
// and the application answers it.
var preflightRule = &rule{anonymous: true, cost: 1}

// openRule is for requests that no route covers, if those may pass.
var openRule = &rule{anonymous: true, cost: 1}

// neverRule is met by nothing.
var neverRule = &rule{never: true, cost: 1}

func errUnclear(code, detail string) *Problem {
	return web.NewProblem(http.StatusForbidden, code, detail)
}

// anyHost stands for a host that is not known. A route for one host may be meant then.
var anyHost = []byte("*")

// need finds what a request has to meet.
func (m *matcher) need(q *question) (n need) {
	host := hostOnly(q.host)
	if m.byHost && !oneHost(q.host) {
		host = anyHost
	}
	p, ok := m.locate(q, host)
	switch {
	case !ok || p.own:
		n.bad = errPath(q.names)
		return n
	case p.byHost && string(host) == string(anyHost):
		n.bad = errUnclear("no_route", q.names.host+" does not name exactly one host, and the rules differ by host")
		return n
	}
	if m.byHost && len(q.told) > 0 && !bytes.Equal(q.told, q.host) {
		m.addTold(&p, q)
	}
	if p.route == nil && !q.open {
		if len(p.others) > 0 {
			n.bad = errPath(q.names)
		}
		return n
	}
	methods, bad := q.methods()
	if bad != "" {
		n.bad = errUnclear("malformed_request", bad)
		return n
	}
	n.route, n.counted = p.route, p.route
	if n.rule = openRule; p.route != nil {
		n.rule = q.ruleOf(p.route, methods)
	}
	if n.rule == nil && len(q.method) == 0 {
		n.bad = errUnclear("no_route", q.names.method+" is missing, and what the request needs depends on it")
	}
	if len(p.others) == 0 || n.rule == nil {
		return n
	}
	var other *rule
	for _, r := range p.others {
		if n.counted == nil || r.slot < n.counted.slot {
			n.counted = r
		}
		another := q.ruleOf(r, methods)
		if another == nil {
			another = neverRule
		}
		other = other.and(another)
	}
	if other == n.rule {
		return n
	}
	both := *n.rule
	both.cost, both.other = max(both.cost, other.cost), other
	n.rule = &both
	return n
}

// addTold takes up the routes of the hosts that the application is told of, which may be the ones that it goes by.
func (m *matcher) addTold(p *place, q *question) {
	for name := range bytes.SplitSeq(q.told, []byte{','}) {
		there, _ := m.locate(q, hostOnly(web.TrimSpace(name)))
		for _, r := range append(there.others, there.route) {
			if r != nil && r != p.route && r.host != "" && !slices.Contains(p.others, r) {
				p.others = append(p.others, r)
			}
		}
	}
}

func errPath(names *questionNames) *Problem {
	return errUnclear("invalid_path", names.path+" can be read as that of another resource, whose rules may differ")
}

// methods are what an application may take for the request's method: the one that it came with, and those that the client names to take its
// place. bad says what is wrong with them.
func (q *question) methods() (overrides []string, bad string) {
	if len(q.method) > 0 && !plainMethod(q.method) {
		return nil, q.names.method + " is not written in capitals: methods are case-sensitive, and some applications ignore that"
	}
	add := func(value []byte) {
		for text := range strings.SplitSeq(strings.ToUpper(string(value)), ",") {
			text = strings.TrimSpace(text)
			switch {
			case text == "":
			case !plainMethod([]byte(text)):
				bad = "a header that overrides the method names none"
			case !slices.Contains(overrides, text):
				overrides = append(overrides, text)
			}
		}
	}
	raw := q.client.RawHeaders()
	if len(raw) == 0 { // the request did not come over HTTP/1
		for name, value := range q.client.All() {
			if overridesMethod(name) {
				add(value)
			}
		}
	}
	for len(raw) > 0 {
		line := raw
		if i := bytes.IndexByte(raw, '\n'); i >= 0 {
			line, raw = raw[:i], raw[i+1:]
		} else {
			raw = nil
		}
		if i := bytes.IndexByte(line, ':'); i > 0 && overridesMethod(line[:i]) {
			add(web.TrimSpace(bytes.TrimSuffix(line[i+1:], []byte("\r"))))
		}
	}
	if string(q.method) == http.MethodPost && bytes.Contains(q.query, []byte("ethod")) {
		var args fasthttp.Args
		args.ParseBytes(q.query)
		for key, value := range args.All() {
			// Here any other program's parameter may have such a name, so only what is a method counts.
			if name := strings.ToUpper(string(web.TrimSpace(value))); (sameName(key, "-method") || overridesMethod(key)) && slices.Contains(usualMethods, name) {
				add([]byte(name))
			}
		}
	}
	return overrides, bad
}

var usualMethods = []string{
	http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete, http.MethodOptions, http.MethodTrace,
}

// overridesMethod reports whether frameworks take a header's value for the request's method.
func overridesMethod(name []byte) bool {
	switch len(name) {
	case len("x-http-method"):
		return sameName(name, "x-http-method")
	case len("x-method-override"):
		return sameName(name, "x-method-override")
	case len("x-http-method-override"):
		return sameName(name, "x-http-method-override")
	}
	return false
}

// sameName compares a header's name with one in lower case, as CGI does: all that is neither letter nor digit is a hyphen.
func sameName(name []byte, lower string) bool {
	if len(name) != len(lower) {
		return false
	}
	for i, ch := range name {
		switch {
		case !web.IsBase62(ch):
			ch = '-'
		case ch >= 'A' && ch <= 'Z':
			ch |= 0x20
		}
		if ch != lower[i] {
			return false
		}
	}
	return true
}

// plainMethod reports whether b is a method that no application takes for another one: capitals, with digits, hyphens and underscores.
func plainMethod(b []byte) bool {
	for i, ch := range b {
		if (ch < 'A' || ch > 'Z') && (i == 0 || (ch < '0' || ch > '9') && ch != '-' && ch != '_') {
			return false
		}
	}
	return len(b) > 0
}

// ruleOf is what a route asks of the request, nil if a method that it may have is in no rule.
func (q *question) ruleOf(r *configured, overrides []string) *rule {
	if len(q.method) == 0 {
		return r.anyRule()
	}
	if len(overrides) == 0 && q.preflight() && !r.names(http.MethodOptions) {
		return preflightRule
	}
	found := r.rule(q.method)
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

// preflight reports whether the request is a browser's question whether a page may send another one.
func (q *question) preflight() bool {
	return string(q.method) == http.MethodOptions && len(q.client.PeekBytes(web.HeaderOrigin)) > 0 && len(q.client.PeekBytes(web.HeaderRequestMethod)) > 0
}

// names reports whether a rule of the route names a method.
func (r *configured) names(method string) bool {
	return slices.ContainsFunc(r.rules, func(p rule) bool { return slices.Contains(p.methods, method) })
}

// anyRule is what each method needs, nil if that differs or a method is in no rule.
func (r *configured) anyRule() *rule {
	first := &r.rules[0]
	for i := range r.rules {
		p := &r.rules[i]
		if p.text != first.text || p.anonymous != first.anonymous || p.cost != first.cost {
			return nil
		}
		if p.all {
			return p
		}
	}
	return nil
}

// and returns a rule that is met by what meets both. r may be nil.
func (r *rule) and(another *rule) *rule {
	if r == nil || r == another {
		return another
	}
	both := &rule{anonymous: r.anonymous && another.anonymous, never: r.never || another.never, cost: max(r.cost, another.cost)}
	both.scopes = slices.Clone(r.scopes)
	for _, scope := range another.scopes {
		if !slices.Contains(both.scopes, scope) {
			both.scopes = append(both.scopes, scope)
		}
	}
	both.text = strings.Join(both.scopes, " ")
	return both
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

// ownPaths knows the paths that the API serves itself.
type ownPaths interface {
	// Owns reports whether the API has an endpoint at this host and path.
	Owns(host, path []byte) bool
}
