package routes_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/limiter/base/longtest"
	"sluice/node/config"
	"sluice/raftfsm/state"
)

// This file compares the search with real requests. Its model knows no patterns: it lists the paths of each route.

var (
	modelHosts   = []string{"a.test", "b.test", "c.test", "elsewhere.example"}
	modelMethods = []string{"GET", "POST"}
	modelPaths   = pathsUpTo(3) // those that are requested
	guardKinds   = []string{"credential", "scopes", "plans", "environments", "networks", "payment"}
	deepPaths    = pathsUpTo(5) // enough to tell all routes apart
)

func pathsUpTo(depth int) []string {
	paths := []string{""}
	for i := 0; strings.Count(paths[i], "/") < depth; i++ {
		paths = append(paths, paths[i]+"/a", paths[i]+"/b", paths[i]+"/z")
	}
	return paths
}

// modelRule has one value for each kind of guard, or "" for none.
type modelRule struct {
	method, scope, plans, environment string
	anonymous, free                   bool
}

// tableRoute has the values in force, and the text that says them.
type tableRoute struct {
	name, host, path string
	exact            bool
	parent           *tableRoute
	upstream         int
	base             string
	strip            int // segments
	rules            []modelRule
	network          string
	quota            string // the policy that names the route, or ""
	text             string

	requests, served map[string]bool // the paths that it covers, and those that it sends to its upstream
}

func (r *tableRoute) covers(path string) bool {
	own, given := strings.Split(r.path, "/"), strings.Split(path, "/")
	if len(given) < len(own) || (r.exact && len(given) > len(own)) {
		return false
	}
	return slices.EqualFunc(own, given[:len(own)], func(a, b string) bool { return a == b || strings.HasPrefix(a, "{") })
}

func (r *tableRoute) serves(host string) bool {
	return r.host == "" || r.host == host || (r.host == "*.test" && strings.HasSuffix(host, ".test"))
}

func (r *tableRoute) rewrite(path string) string {
	return r.base + strings.Join(append([]string{""}, strings.Split(path, "/")[1+r.strip:]...), "/")
}

func (r *tableRoute) listPaths() {
	r.requests, r.served = map[string]bool{}, map[string]bool{}
	for _, path := range deepPaths {
		if !r.covers(path) {
			continue
		}
		r.requests[path] = true
		if sent := r.rewrite(path); strings.Count(sent, "/") <= 3 { // deeper paths would be listed for some routes only
			r.served[sent] = true
		}
	}
}

func (r *tableRoute) sends(path string) bool {
	rest, ok := strings.CutPrefix(path+"/", r.base+"/")
	front := strings.Join(strings.Split(r.path, "/")[:1+r.strip], "/")
	return ok && r.covers(strings.TrimSuffix(front+"/"+rest, "/"))
}

// rule returns the rule for a method, or the first one.
func (r *tableRoute) rule(method string) modelRule {
	i := slices.IndexFunc(r.rules, func(rule modelRule) bool { return rule.method == "*" || rule.method == method })
	return r.rules[max(i, 0)]
}

// quotas returns the policies that cover the route.
func (r *tableRoute) quotas() (names []string) {
	for ; r != nil; r = r.parent {
		if r.quota != "" {
			names = append(names, r.quota)
		}
	}
	return names
}

func subset(a, b map[string]bool) bool {
	for path := range a {
		if !b[path] {
			return false
		}
	}
	return true
}

func narrower(a, b map[string]bool) bool { return len(a) < len(b) && subset(a, b) }

func pick[T any](random *rand.Rand, values ...T) T { return values[random.IntN(len(values))] }

func randomRule(random *rand.Rand, method string) (modelRule, string) {
	rule := modelRule{method: method, anonymous: random.IntN(5) == 0, free: random.IntN(8) == 0}
	text := fmt.Sprintf("{ methods = [%q], anonymous = %v", method, rule.anonymous)
	if rule.free {
		text += ", cost = 0"
	}
	if rule.anonymous {
		return rule, text + " }"
	}
	rule.scope, rule.plans = pick(random, "", "", "", "s:a", "s:b"), pick(random, "", "", "", "", "'p1'", "'p1', 'p2'")
	rule.environment = pick(random, "", "", "", "", "live")
	if rule.scope != "" {
		text += fmt.Sprintf(", scopes = [%q]", rule.scope)
	}
	if rule.environment != "" {
		text += fmt.Sprintf(", environments = [%q]", rule.environment)
	}
	return rule, text + ", plans = [" + rule.plans + "] }"
}

// randomRoute returns a route that can be added to a table, or nil. upstreams are the applications' URLs.
func randomRoute(random *rand.Rand, table []*tableRoute, upstreams []string) *tableRoute {
	own := tableRoute{name: fmt.Sprint("r", len(table)), exact: random.IntN(5) == 0, quota: pick(random, "", "", "", "q1", "q2")}
	for i := range pick(random, 0, 1, 1, 2, 2) {
		own.path += "/" + pick(random, "a", "a", "b", fmt.Sprintf("{s%d}", i))
	}
	own.listPaths()
	r := &own
	text := fmt.Sprintf("name = %q, path = %q, exact = %v", r.name, cmp.Or(r.path, "/"), r.exact)
	broader := slices.DeleteFunc(slices.Clone(table), func(other *tableRoute) bool { return !narrower(r.requests, other.requests) })
	if len(broader) > 0 && random.IntN(2) == 0 {
		r = new(*pick(random, broader...))
		r.parent = table[slices.IndexFunc(table, func(other *tableRoute) bool { return other.name == r.name })]
		r.name, r.path, r.exact, r.quota = own.name, own.path, own.exact, own.quota
		text += fmt.Sprintf(", parent = %q", r.parent.name)
	}
	writes := func(oneIn int) bool { return r.parent == nil || random.IntN(oneIn) == 0 }
	if writes(6) {
		r.host = pick(random, "", "", "", "a.test", "b.test", "*.test")
		text += fmt.Sprintf(", host = %q", r.host)
	}
	if writes(6) {
		r.upstream, r.base = pick(random, 0, 0, 0, 1), pick(random, "", "", "", "", "", "", "/a")
		text += fmt.Sprintf(", upstream = %q", upstreams[r.upstream]+r.base)
	}
	if writes(6) {
		r.strip = pick(random, 0, 0, 0, 0, 0, strings.Count(r.path, "/"))
		text += fmt.Sprintf(", strip_prefix = %v", r.strip > 0)
	}
	if random.IntN(6) == 0 {
		r.network = pick(random, "10.1.0.0/16", "10.0.0.0/8")
		text += fmt.Sprintf(", allowed_networks = [%q]", r.network)
	}
	if writes(2) {
		r.rules = nil
		var texts []string
		for _, method := range pick(random, []string{"*"}, []string{"*"}, []string{"GET"}, []string{"POST"}, []string{"GET", "*"}) {
			rule, text := randomRule(random, method)
			r.rules, texts = append(r.rules, rule), append(texts, text)
		}
		text += ", rules = [" + strings.Join(texts, ", ") + "]"
	}
	if slices.ContainsFunc(table, func(other *tableRoute) bool {
		return other.host == r.host && other.path == r.path && other.exact == r.exact
	}) {
		return nil
	}
	r.text = text
	r.listPaths()
	return r
}

func modelText(table []*tableRoute) string {
	var entries []string
	named := map[string][]string{}
	for _, r := range table {
		entries, named[r.quota] = append(entries, r.text), append(named[r.quota], strconv.Quote(r.name))
	}
	text := "limits.anonymous.limit = 1000000\nlimits.api_key.limit = 1000000\nscopes.self_service = ['s:a', 's:b']\n" + twoPlans + routeList(entries...)
	if named["q1"] != nil {
		text += monthly("q1", "routes = ["+strings.Join(named["q1"], ", ")+"]")
	}
	if named["q2"] != nil {
		text += monthly("q2", "plans = ['p1']\nroutes = ["+strings.Join(named["q2"], ", ")+"]")
	}
	return text
}

type modelCaller struct {
	scopes, plan, environment, address string
	key                                string // "" for none
}

// response is what a request has shown. route is nil unless an application got it.
type response struct {
	route  *tableRoute
	path   string // as the application got it
	quotas string // the header that names them
}

// missing reports whether a caller who got a response lacks a kind of guard of g.
func (c *modelCaller) missing(kind string, g *tableRoute, method string, got response, narrow bool) bool {
	rule := g.rule(method)
	if kind == "networks" {
		return g.network != "" && !strings.HasPrefix(c.address, map[string]string{"10.1.0.0/16": "10.1.", "10.0.0.0/8": "10."}[g.network])
	}
	switch {
	case rule.anonymous:
		return false
	case kind == "credential":
		return c.key == ""
	case kind == "scopes":
		return !strings.Contains(c.scopes, rule.scope)
	case kind == "plans":
		return rule.plans != "" && (c.plan == "" || !strings.Contains(rule.plans, c.plan))
	case kind == "environments":
		return rule.environment != "" && c.environment != rule.environment
	}
	// Below a route, each of its quotas is wanted. Elsewhere, any quota will do, for the callers whom the route admits.
	owed := slices.DeleteFunc(g.quotas(), func(name string) bool { return c.key == "" || (name == "q2" && c.plan != "p1") })
	if rule.free || len(owed) == 0 {
		return false
	}
	if narrow {
		return slices.ContainsFunc(owed, func(name string) bool { return !strings.Contains(got.quotas, name) })
	}
	admitted := !c.missing("plans", g, method, got, narrow) && !c.missing("environments", g, method, got, narrow)
	return admitted && !strings.Contains(got.quotas, `"q`)
}

// world is a gateway in front of two applications that ignore Host.
type world struct {
	*apitest.API
	node      config.Config
	upstreams []string
	callers   []*modelCaller // the first passes every guard
	table     []*tableRoute
}

func newWorld(t *testing.T) *world {
	w := &world{node: plainNode(t)}
	for range 2 {
		application := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
			fmt.Fprint(out, r.Header.Get("X-Route"), " ", strings.TrimSuffix(r.URL.Path, "/"))
		}))
		t.Cleanup(application.Close)
		w.upstreams = append(w.upstreams, application.URL)
	}
	w.API = apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		apitest.UseLog(t, c)
	})
	for _, plan := range []string{"p1", "p2", ""} {
		w.Cluster.PutOrganization(state.Organization{ID: "org_" + plan, Plan: plan, Seller: plan == "", CreatedAt: 1})
	}
	const both, inside = "s:a s:b", "10.1.0.1"
	for _, c := range []modelCaller{
		{both, "p1", "live", inside, ""}, {"", "p1", "live", inside, ""}, {"s:a", "p1", "live", inside, ""}, {"s:b", "p1", "live", inside, ""},
		{both, "p2", "live", inside, ""}, {both, "", "live", inside, ""}, {both, "p1", "test", inside, ""},
		{both, "p1", "live", "10.2.0.1", ""}, {both, "p1", "live", "192.0.2.1", ""},
	} {
		c.key = w.PutKey(func(k *state.APIKey) { k.OrganizationID, k.Environment = "org_"+c.plan, c.environment }, strings.Fields(c.scopes)...)
		w.callers = append(w.callers, &c)
	}
	w.callers = append(w.callers, &modelCaller{environment: "live", address: inside})
	return w
}

// serve puts a table into force. The applications learn the name of each request's route.
// Unless closed is set, the ways stay open.
func (w *world) serve(table []*tableRoute, live *config.LiveSettings, closed bool) {
	api, err := live.Config.APILive()
	if !closed {
		api.Barriers = nil
	}
	if err == nil {
		for i := range api.Routes {
			api.Routes[i].UpstreamHeaders = map[string]string{"X-Route": api.Routes[i].Name}
		}
		err = w.Server.SetLive(api)
	}
	if err != nil {
		w.T.Fatal(err)
	}
	w.table = table
}

func (w *world) named(name string) *tableRoute {
	return w.table[slices.IndexFunc(w.table, func(r *tableRoute) bool { return r.name == name })]
}

func (w *world) send(c *modelCaller, method, host, path string) response {
	headers := []string{"Host", host, "X-Forwarded-For", c.address}
	if c.key != "" {
		headers = append(headers, "X-API-Key", c.key)
	}
	a := w.Do(method, cmp.Or(path, "/"), "", headers...)
	if a.Status != http.StatusOK {
		if !slices.Contains([]int{401, 403, 404, 405}, a.Status) {
			w.T.Fatalf("%s %s%s: %d %s", method, host, path, a.Status, a.Body)
		}
		return response{}
	}
	name, sent, _ := strings.Cut(a.Body, " ")
	return response{w.named(name), sent, a.Header.Get("RateLimit-Policy")}
}

// relation says whether a request that r has served is one for g's paths. narrow means that r has only a part of them.
type relation struct{ reaches, narrow bool }

// relations returns how r reaches g with a request: by what the application got, and by taking it from g.
func relations(r, g *tableRoute, host, path, sent string) (byApplication, byRequest relation) {
	byApplication = relation{r.upstream == g.upstream && g.sends(sent), narrower(r.served, g.served)}
	if r.base == g.base && r.strip+g.strip == 0 {
		byApplication.narrow = narrower(r.requests, g.requests)
	}
	return byApplication, relation{g.serves(host) && g.covers(path) && narrower(r.requests, g.requests), true}
}

var findingParts = regexp.MustCompile(`^bypass "(\w+)" "(\w+)" (\w+) (\w+) ([^/]*)(\S+) reaches`)

// wantShown checks that some caller gets around the guard with the finding's request.
func (w *world) wantShown(f config.Finding) {
	m := findingParts.FindStringSubmatch(f.Subject + " " + f.Cause)
	r, g, kind, method, host, path := w.named(m[1]), w.named(m[2]), m[3], m[4], cmp.Or(m[5], "any.example"), strings.TrimSuffix(m[6], "/")
	for _, c := range w.callers {
		got := w.send(c, method, host, path)
		if got.route != r {
			continue
		}
		byApplication, byRequest := relations(r, g, host, path, got.path)
		for _, way := range []relation{byApplication, byRequest} {
			// A route that takes requests without a key shows each guard that needs one.
			keyless := c.key == "" && kind != "networks" && !g.rule(method).anonymous
			if way.reaches && (keyless || c.missing(kind, g, method, got, way.narrow)) {
				return
			}
		}
	}
	w.T.Errorf("no caller shows %q in\n%s", f, modelText(w.table))
}

// replaced reports whether a nearer route than g decides about a request. That route is checked against g with its own requests.
func (w *world) replaced(r, g *tableRoute, host, sent string, narrow bool) bool {
	return slices.ContainsFunc(w.table, func(m *tableRoute) bool {
		if m == r || m == g {
			return false
		}
		belowGuard := m.host == g.host && m.upstream == g.upstream && m.sends(sent) && narrower(m.requests, g.requests)
		inGuard := subset(m.requests, g.requests) || (m.upstream == g.upstream && subset(m.served, g.served))
		hidden := g.serves(host) && g.host != m.host && (m.host == "" || g.host == host)
		between := narrow && m.serves(host) && narrower(r.requests, m.requests) && inGuard
		return belowGuard || (between && !(hidden && subset(r.requests, g.requests)))
	})
}

// onlyRepeats reports whether g is a child with just its parent's guards, which it takes requests from. The parent stands for it.
func (w *world) onlyRepeats(g *tableRoute) bool {
	p := g.parent
	if p == nil || !slices.Equal(g.rules, p.rules) || g.network != p.network || (g.quota != "" && !slices.Contains(p.quotas(), g.quota)) {
		return false
	}
	between := func(m *tableRoute) bool {
		return m.host == g.host && narrower(g.requests, m.requests) && narrower(m.requests, p.requests) && !w.onlyRepeats(m)
	}
	return g.host == p.host && g.upstream == p.upstream && g.base == p.base && g.strip == p.strip && !slices.ContainsFunc(w.table, between)
}

// decided reports whether the author of the narrower route r has chosen to differ from g in a kind of guard.
func (w *world) decided(kind string, r, g *tableRoute, method string) bool {
	descends := false
	for above := r.parent; above != nil; above = above.parent {
		descends = descends || above == g
	}
	above := slices.DeleteFunc(slices.Clone(w.table), func(m *tableRoute) bool {
		return m == g || !subset(g.requests, m.requests) || !m.serves(strings.Replace(g.host, "*", "c", 1))
	})
	chosen := func(has func(*tableRoute, modelRule) bool) bool {
		copied := slices.ContainsFunc(above, func(m *tableRoute) bool {
			return slices.ContainsFunc(m.rules, func(rule modelRule) bool { return has(m, rule) })
		})
		return descends || !copied
	}
	own := r.rule(method)
	switch {
	case kind == "networks":
		return r.network != "" && chosen(func(m *tableRoute, _ modelRule) bool { return m.network == r.network })
	case own.anonymous && chosen(func(_ *tableRoute, rule modelRule) bool { return rule.anonymous }):
		return true
	case kind == "scopes":
		return own.scope != "" && chosen(func(_ *tableRoute, rule modelRule) bool { return rule.scope == own.scope })
	case kind == "plans":
		return own.plans != "" && chosen(func(_ *tableRoute, rule modelRule) bool { return rule.plans == own.plans })
	case kind == "payment" && own.free:
		return chosen(func(_ *tableRoute, rule modelRule) bool { return rule.free })
	case kind == "payment":
		for m := r; m != nil && (m == r || (m != g && !slices.Contains(above, m))); m = m.parent {
			if m.quota != "" {
				return true
			}
		}
	}
	return false
}

// wantNoWay sends requests for all hosts and paths, and checks that none passes with less than a guard demands. It returns how many
// requests it has compared with another route's guards.
func (w *world) wantNoWay(barriers bool) (compared int) {
	type terms struct {
		route        *tableRoute
		method, path string
	}
	passed := map[terms][]response{} // for each caller; a route treats all its paths alike, unless it has a barrier
	for _, host := range modelHosts {
		for _, path := range modelPaths {
			for _, method := range modelMethods {
				first := w.send(w.callers[0], method, host, path)
				if first.route == nil {
					continue
				}
				at := terms{route: first.route, method: method}
				if barriers {
					at.path = path
				}
				for _, c := range w.callers[len(passed[at]):] {
					passed[at] = append(passed[at], w.send(c, method, host, path))
				}
				for _, g := range w.table {
					byApplication, byRequest := relations(first.route, g, host, path, first.path)
					for _, way := range []relation{byApplication, byRequest} {
						if g != first.route && way.reaches && !w.onlyRepeats(g) && !w.replaced(first.route, g, host, first.path, way.narrow) {
							w.wantGuards(g, method, host+path, way.narrow, passed[at])
							compared++
						}
					}
				}
			}
		}
	}
	return compared
}

func (w *world) wantGuards(g *tableRoute, method, target string, narrow bool, responses []response) {
	for i, got := range responses {
		for _, kind := range guardKinds {
			if got.route == nil || !w.callers[i].missing(kind, g, method, got, narrow) || (narrow && w.decided(kind, got.route, g, method)) {
				continue
			}
			w.T.Fatalf("%s %s of the caller %d passes %s without the %s of %s, and the search finds nothing in\n%s",
				method, target, i, got.route.name, kind, g.name, modelText(w.table))
		}
	}
}

// TestBypass_StoredWaysAreClosed runs tables with all their findings. No request gets around a guard, and each that a barrier refuses
// lacks a guard of a route that it would have reached.
func TestBypass_StoredWaysAreClosed(t *testing.T) {
	t.Parallel()
	seeds := uint64(6)
	if longtest.Enabled() {
		seeds *= 10
	}
	w, refused := newWorld(t), 0
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w.T = t
			random := rand.New(rand.NewPCG(seed, 1))
			var table []*tableRoute
			for len(table) < 5 {
				if r := randomRoute(random, table, w.upstreams); r != nil {
					table = append(table, r)
				}
			}
			live := applied(t, w.node, modelText(table))
			w.serve(table, live, true)
			w.wantNoWay(true)
			refused += w.wantOnlyWaysRefused(random, live)
		})
	}
	if refused == 0 {
		t.Error("no barrier has refused a request")
	}
}

// wantOnlyWaysRefused compares random requests with and without the barriers. It returns how many only the barriers have refused.
func (w *world) wantOnlyWaysRefused(random *rand.Rand, live *config.LiveSettings) (refused int) {
	type request struct {
		caller             *modelCaller
		method, host, path string
	}
	var stopped []request
	for range 600 {
		q := request{pick(random, w.callers...), pick(random, modelMethods...), pick(random, modelHosts...), pick(random, modelPaths...)}
		if w.send(q.caller, q.method, q.host, q.path).route == nil {
			stopped = append(stopped, q)
		}
	}
	w.serve(w.table, live, false)
	for _, q := range stopped {
		got := w.send(q.caller, q.method, q.host, q.path)
		if got.route == nil {
			continue
		}
		refused++
		evaded := func(g *tableRoute) bool {
			byApplication, byRequest := relations(got.route, g, q.host, q.path, got.path)
			return g != got.route && slices.ContainsFunc([]relation{byApplication, byRequest}, func(way relation) bool {
				return way.reaches && slices.ContainsFunc(guardKinds, func(kind string) bool { return q.caller.missing(kind, g, q.method, got, way.narrow) })
			})
		}
		if !slices.ContainsFunc(w.table, evaded) {
			w.T.Fatalf("%s %s%s of %+v evades no guard, and is refused under\n%s", q.method, q.host, q.path, *q.caller, modelText(w.table))
		}
	}
	return refused
}

// TestBypass_AgreesWithRequests grows tables route by route. It keeps a route if the search finds nothing, and otherwise tries the
// request of each finding.
func TestBypass_AgreesWithRequests(t *testing.T) {
	t.Parallel()
	seeds := uint64(8)
	if longtest.Enabled() {
		seeds *= 10
	}
	w, findings, compared := newWorld(t), 0, 0
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w.T = t
			random := rand.New(rand.NewPCG(seed, 0))
			var table []*tableRoute
			for range 25 {
				r := randomRoute(random, table, w.upstreams)
				if r == nil {
					continue
				}
				next := append(slices.Clone(table), r)
				live := applied(t, w.node, modelText(next))
				found := bypasses(live)
				if len(found) == 0 {
					table = next
					continue
				}
				w.serve(next, live, false)
				for _, f := range found {
					w.wantShown(f)
				}
				findings += len(found)
			}
			w.serve(table, applied(t, w.node, modelText(table)), true)
			compared += w.wantNoWay(false)
		})
	}
	t.Logf("%d findings, %d comparisons", findings, compared)
	if findings == 0 || compared == 0 {
		t.Error("the tables do not test both directions")
	}
}
