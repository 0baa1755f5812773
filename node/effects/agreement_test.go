package effects_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	routing "sluice/authapi/policy/route"
	"sluice/limiter/base/longtest"
	"sluice/node/config"
	"sluice/node/effects"
)

// dice make the choices of generated settings. Each choice has a name, so that a change can throw some of them again.
type dice struct {
	thrown  map[string]int
	random  *rand.Rand
	choices []string
}

func newDice(seed uint64) *dice {
	return &dice{thrown: map[string]int{}, random: rand.New(rand.NewPCG(seed, 0))}
}

func (d *dice) pick(name string, values ...string) string {
	if _, known := d.thrown[name]; !known {
		d.thrown[name], d.choices = d.random.IntN(1<<20), append(d.choices, name)
	}
	return values[d.thrown[name]%len(values)]
}

// change throws one to three choices again. Some changes also add a route or a plan, which would otherwise be rare.
func (d *dice) change() {
	if d.random.IntN(3) == 0 {
		added := d.random.IntN(4)
		d.thrown[[]string{"team", "r1", "r2", "r3"}[added]] = 1 // the value that has it
	}
	for range 1 + d.random.IntN(3) {
		d.thrown[d.choices[d.random.IntN(len(d.choices))]] = d.random.IntN(1 << 20)
	}
}

const (
	generatedOwn = "auth.cookie_sessions = true\n"
	staff        = "https://staff.example"
	partner      = "https://partner.example"
)

// settings returns live settings, which may be invalid.
func (d *dice) settings() string {
	var text strings.Builder
	add := func(name string, values ...string) { text.WriteString(d.pick(name, values...) + "\n") }
	text.WriteString("scopes.resources = ['a', 'b']\n")
	add("self_service", "", "scopes.self_service = ['a:read']", "scopes.self_service = ['*']")
	add("anonymous", "limits.anonymous.limit = 50000", "limits.anonymous.limit = 60000")
	add("key", "", "limits.api_key.limit = 200")
	add("exempt", "", "limits.exempt_networks = ['10.1.0.0/16']")
	add("pro", "plans.pro.limit = 500", "plans.pro = { limit = 700, window = 'day' }")
	add("team", "", "plans.team.limit = 900")
	add("registration", "auth.registration = 'open'", "auth.registration = 'closed'")
	var names, gateways []string
	root := d.pick("r0name", "r0", "r0", "r0b")
	for i, paths := range [][]string{{"/", "/a"}, {"/a/{id}/x", "/a/b"}, {"/a/v1", "/v1/chat/completions"}, {"/a/b/c", "/{tenant}/v1"}} {
		name := fmt.Sprint("r", i)
		if i > 0 && d.pick(name, "yes", "yes", "no") == "no" {
			continue
		}
		written := d.pick(name+"name", name, name, name+"b")
		fmt.Fprintf(&text, "[[routes]]\nname = '%s'\npath = %q\n", written, d.pick(name+"path", paths...))
		add(name+"exact", "", "", "", "exact = true")
		source := d.pick(name+"source", "upstream = 'http://one'", "upstream = 'http://two'", "parent = '"+root+"'", "parent = '"+root+"'", "")
		if i == 0 {
			source = "upstream = 'http://one'"
		}
		text.WriteString(source + "\n")
		names = append(names, written)
		if source != "" {
			gateways = append(gateways, written)
			add(name+"tag", "", "tag_field = 'model'", "include_usage = true")
		}
		add(name+"more", "", "", "", "host = 'a.example'", "host = '*.example'", "basic_limit = false", "anonymous_limit.limit = 70000",
			"allowed_networks = ['10.0.0.0/8']", "allowed_networks = ['10.1.2.0/24']", "credentials = ['x-api-key']\ncookies = true",
			"credentials = ['basic', 'query:key']", "forward_token = true", "credentials = ['header:Token', 'scheme:Bearer']")
		rule := func(id string) string {
			return d.pick(id, "", ", anonymous = true", ", scopes = ['a:read']", ", scopes = ['b:write']", ", plans = ['pro']", ", environments = ['live']",
				", environments = ['test']", ", require = { iss = 'sluice' }", ", require = { iss = '"+staff+"', groups = ['sre', 'ops'] }",
				", require = { iss = '"+staff+"', groups = 'sre' }") + d.pick(id+"cost", "", "", ", cost = 0", ", cost = 3")
		}
		add(name+"rules", "rules = [{ methods = ['*']"+rule(name+"all")+" }]", "rules = [{ methods = ['POST']"+rule(name+"post")+" }]",
			"rules = [{ methods = ['GET', 'PUT']"+rule(name+"get")+" }, { methods = ['*']"+rule(name+"all")+" }]")
	}
	text.WriteString("[[auth.issuers]]\nissuer = '" + staff + "'\naudience = 'api'\nclaims.plan = 'plan'\n")
	add("staff", "", "require.tenant = 'ours'", "routes = ['"+root+"']")
	add("partner", "", "[[auth.issuers]]\nissuer = '"+partner+"'\naudience = 'api'\nseller = 'org_partner'\nclaims.owner = 'customer'")
	for i := range 3 {
		name := fmt.Sprint("p", i)
		rate := func(by ...string) string {
			return fmt.Sprintf("by = [%s]\nlimit = %s\n", d.pick(name+"by", by...), d.pick(name+"limit", "900000000", "800000000"))
		}
		kind := d.pick(name, "", "window = '1m'\n"+rate("'key'", "'user'", "'address'", "'route'", "'owner', 'route'"),
			"window = 'month'\n"+rate("'owner'", "'organization'", "'key'")+d.pick(name+"plan_limits", "", "plan_limits.pro = 700000000"),
			"algorithm = 'balance'\nby = ["+d.pick(name+"balance", "'owner'", "'key'")+"]")
		if kind == "" {
			continue
		}
		fmt.Fprintf(&text, "[[limits.policies]]\nname = '%s'\n%s\n", name, kind)
		add(name+"selects", "", "", "methods = ['POST']", "plans = ['pro']", "environments = ['live']", "shadow = true")
		add(name+"refund", "", "", "refund = ['5xx']", "refund = ['502', '503']", "refund = ['4xx', '503']", "refund = ['5xx', '502']")
		priced := "routes = ['" + d.pick(name+"priced", gateways...) + "']\n" + d.pick(name+"default", "cost_default = 4000\n", "cost_default = 6000\n", "") +
			d.pick(name+"hold", "", "hold = 300\n", "hold = 9000\n")
		add(name+"price", "", "routes = ['"+d.pick(name+"routes", names...)+"']", "prices = [{ routes = ['"+root+"'], cost = 7 }]",
			priced+"cost_header = 'X-Cost'", priced+"cost_fields = ['usage.total_tokens']\ncost_per_event = 2",
			priced+"token_prices = { input = 1000000, cached_input = 100000, output = "+d.pick(name+"output", "2000000", "5000000")+" }\n"+
				"prices = [{ tags = ['small-*'], token_prices = { input = 500000, output = 700000 } }]",
			priced+"cost_fields = ['usage.prompt_tokens', 'usage.completion_tokens']\ncost_per_million = [1000000, "+d.pick(name+"output", "2000000", "5000000")+
				"]\nprices = [{ tags = ['small-*'], cost = "+d.pick(name+"small", "11", "13")+" }]")
	}
	return text.String()
}

// valid returns generated settings for the sampler, or nil if they are invalid.
func valid(t *testing.T, own *config.Config, text string) *effects.Settings {
	live, err := own.WithSettings("generated", text)
	if err != nil {
		return nil
	}
	return sampled(t, &live.Config)
}

func sampled(t *testing.T, c *config.Config) *effects.Settings {
	t.Helper()
	settings, err := config.Sampled(c)
	if err != nil {
		t.Fatal(err)
	}
	return settings
}

// generate returns the first valid settings of a seed.
func generate(t *testing.T, seed uint64) (d *dice, own *config.Config, settings *effects.Settings) {
	own = load(t, generatedOwn, "")
	for attempt := uint64(0); settings == nil; attempt++ {
		d = newDice(seed<<16 + attempt)
		settings = valid(t, own, d.settings())
	}
	return d, own, settings
}

// changeValidly changes the dice until their settings are valid and different, and returns those.
func (d *dice) changeValidly(t *testing.T, own *config.Config) (after *effects.Settings) {
	for was, thrown := d.settings(), d.thrown; after == nil || d.settings() == was; {
		d.thrown = maps.Clone(thrown)
		d.change()
		after = valid(t, own, d.settings())
	}
	return after
}

// eachSeed runs a test for some seeds.
func eachSeed(t *testing.T, from, to uint64, test func(t *testing.T, seed uint64)) {
	t.Parallel()
	for seed := from; seed < to; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			test(t, seed)
		})
	}
}

func TestCells_AgreeWithAServer(t *testing.T) { eachSeed(t, 0, 2, generatedCellsAgree) }

func TestCells_AgreeWithAServer_Long(t *testing.T) {
	longtest.Skip(t)
	eachSeed(t, 2, 20, generatedCellsAgree)
}

func generatedCellsAgree(t *testing.T, seed uint64) {
	d, _, settings := generate(t, seed)
	t.Logf("the settings are:\n%s", d.settings())
	cellsAgree(t, settings)
}

var exampleBlock = regexp.MustCompile("(?s)```toml\n# (?:Add to )?(settings.toml|Example: [a-z-]+)\n(.*?)```")

// The blocks that a page adds to the reader's file go together. Each example with a name stands alone.
func TestCells_OfTheManualAgreeWithAServer_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	pages, _ := filepath.Glob("../../docs/*/*.md")
	examples := map[string]string{}
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, block := range exampleBlock.FindAllStringSubmatch(string(text), -1) {
			examples[filepath.Base(page)+" "+block[1]] += block[2]
		}
	}
	if len(examples) < 15 {
		t.Fatalf("got %d examples, want at least 15", len(examples))
	}
	for name, text := range examples {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if !strings.Contains(text, `name = "app"`) {
				text += app + "credentials = ['x-api-key', 'scheme:Bearer']"
			}
			cellsAgree(t, sampled(t, load(t, text, ""))) // only the node's own file can name secrets
		})
	}
}

// cellsAgree sends each sample of the table to a real server. Of the callers who pay alike, only the first gets every response.
func cellsAgree(t *testing.T, settings *effects.Settings) {
	s, priced, cells := startServer(t, settings), map[string]bool{}, 0
	err := effects.EachCell(t.Context(), settings, func(c *effects.Cell) {
		if c.Path == edge.CheckPath && c.Kind == "visitor" && c.Result.Code == "insufficient_balance" {
			return // this sample only shows the basic limits: a real check refuses a visitor, and no other endpoint spends a balance
		}
		own := c.Path == edge.CheckPath || strings.HasPrefix(c.Path, "/.well-known/oauth-protected-resource")
		check := !own && c.Result.Upstreams == nil && (c.Result.Route != "" || !c.Proxied)
		responses := c.Responses
		if id := fmt.Sprint(c.Method, c.Host, c.Path, c.Result.Pays); responses == nil {
			responses = []effects.Response{{Path: c.Path}}
		} else if priced[id] {
			responses = responses[cells%len(responses):][:1]
		} else {
			priced[id] = true
		}
		cells++
		for _, r := range responses {
			s.respond.Store(nil)
			request, body := *c, ""
			if r.Write != nil {
				s.respond.Store(&r.Write)
				request.Path, body = r.Path, `{"stream":true}`
			}
			if r.AsksUsage {
				body = `{"stream":true,"stream_options":{"include_usage":true}}`
			}
			if c.Method != "POST" {
				body = ""
			}
			if slices.ContainsFunc(c.Result.Limits, func(l effects.Limit) bool { return l.Limit < 1000 && !slices.ContainsFunc(l.By, isOwn) }) {
				s.Clock.Advance(3 * time.Hour) // the next caller would find this limit spent
			}
			got := s.send(&request, check, body)
			if diff := cmp.Diff(expected(c, r.Name, &got), got); diff != "" && !got.needsSite() && !t.Failed() {
				t.Errorf("%s %s%s by %s %+v in %q from %v, response %q (-cell +server):\n%s", c.Method, c.Host, r.Path, c.Kind, c.Credential, c.SentIn, c.From, r.Name, diff)
			}
		}
	})
	if err != nil || cells == 0 {
		t.Fatalf("got %d cells and %v", cells, err)
	}
	t.Logf("%d cells", cells)
}

// isOwn reports whether each caller of the tests has its own value of a dimension.
func isOwn(by string) bool { return by == "key" || by == "user" }

// expected returns the outcome that a cell predicts for a response. It copies from got what no cell says.
func expected(c *effects.Cell, response string, got *outcome) outcome {
	r := c.Result
	if !r.Admitted {
		return outcome{Status: r.Status, Code: r.Code}
	}
	want := outcome{Limits: map[string]string{}, Costs: map[string]int64{}, Got: got.Got}
	if upstream, _, ok := strings.Cut(got.Got, " "); ok {
		want.Got = fmt.Sprintf("%s owner=%t token=%t", upstream, r.Owner != "", c.Token)
	}
	for name, q := range got.Limits {
		if got.Costs[name] == 0 { // the headers also show a limit that the request does not spend
			want.Limits[name] = q
		}
	}
	for _, l := range r.Limits {
		want.Limits[l.Policy] = fmt.Sprint(l.Limit)
		if l.Cost > 0 && l.Window != "" { // slots are not spent
			want.Costs[l.Policy] = l.Cost
		}
	}
	for _, p := range r.Pays {
		_, named := want.Costs[p.Policy]
		switch {
		case p.Sample == "" || p.Sample == response:
			want.Costs[p.Policy] = p.Units
		case !named && got.Costs[p.Policy] > 0: // the response was made up for another policy
			want.Costs[p.Policy] = got.Costs[p.Policy]
		}
	}
	for name, units := range want.Costs {
		if units == 0 {
			delete(want.Costs, name)
		}
	}
	return want
}

func TestRows_CoverEveryChange(t *testing.T) { eachSeed(t, 0, 8, rowsCover) }

func TestRows_CoverEveryChange_Long(t *testing.T) {
	longtest.Skip(t)
	eachSeed(t, 8, 100, rowsCover)
}

// rowsCover sends random requests to two real servers, whose settings differ at random.
func rowsCover(t *testing.T, seed uint64) {
	d, own, before := generate(t, seed)
	was := d.settings()
	after := d.changeValidly(t, own)
	rows, err := effects.Compare(t.Context(), before, after)
	if err != nil {
		t.Fatal(err)
	}
	servers, changed := []*server{startServer(t, before), startServer(t, after)}, 0
	for range 200 {
		c := randomRequest(d.random)
		var outcomes []outcome
		routes := []*routing.CompiledRoute{covering(before, c), covering(after, c)}
		proxied := slices.ContainsFunc(routes, func(r *routing.CompiledRoute) bool { return r != nil && r.Upstreams != nil })
		for i, s := range servers {
			check := (routes[i] != nil && routes[i].Upstreams == nil) || (routes[i] == nil && routes[1-i] != nil && !proxied)
			outcomes = append(outcomes, s.send(c, check, ""))
		}
		if outcomes[0].needsSite() || outcomes[1].needsSite() {
			continue
		}
		outcomes[0].Code, outcomes[1].Code = "", ""
		invalid := c.Kind == "other_token"
		// Without a route, the usual places are read, and a token that is not valid there gets a 401.
		invalidWithoutRoute := func(i int) bool {
			return routes[i] == nil && c.Kind != "visitor" && outcomes[i].Status == http.StatusUnauthorized
		}
		unrouted := invalidWithoutRoute(0) || invalidWithoutRoute(1)
		c = asSeen(c, []*effects.Settings{before, after}, routes)
		invalid = c.Kind == "other_token" || (invalid && c.Kind != "visitor")
		// A request that leads nowhere, or has an invalid token, stays what it was.
		staysRefused := outcomes[0].Status != 0 && outcomes[1].Status != 0 && ((routes[0] == nil && routes[1] == nil) || invalid || unrouted)
		_, hadPlan := before.Limits.Plans[c.Credential.Plan]
		impossible := !c.Credential.Seller && c.Credential.Plan != "" && !hadPlan // an organization can get only a plan that exists
		if spent(outcomes[0]) == spent(outcomes[1]) || staysRefused || (impossible && outcomes[0].Status == http.StatusForbidden) {
			continue
		}
		changed++
		areas, err := effects.AreasOf(t.Context(), before, after, func(r effects.Request) bool { return hasPath(r, c) })
		if err != nil {
			t.Fatal(err)
		}
		if !slices.ContainsFunc(rows, func(e effects.Effect) bool { return covers(&e, areas, c) }) {
			t.Fatalf("no row covers %s %s%s by %s %+v in %q from %v\nwas: %+v\nnow: %+v\nrows:\n%s\nsettings (-before +after):\n%s",
				c.Method, c.Host, c.Path, c.Kind, c.Credential, c.SentIn, c.From, outcomes[0], outcomes[1], strings.Join(lines(rows), "\n"), cmp.Diff(was, d.settings()))
		}
	}
	t.Logf("%d requests have another result, and there are %d rows", changed, len(rows))
}

// asSeen returns a request as both versions see it. A credential that neither reads is none, and a token that neither accepts is
// another service's.
func asSeen(c *effects.Cell, versions []*effects.Settings, routes []*routing.CompiledRoute) *effects.Cell {
	read, accepted := false, c.Kind != "issuer_token"
	for i, s := range versions {
		if r := routes[i]; r != nil {
			places := s.Routes[r.Index].Credentials
			read = read || len(places) == 0 || slices.Contains(places, c.SentIn)
		}
		accepted = accepted || slices.ContainsFunc(s.Issuers, func(from issuer.Settings) bool {
			return from.Issuer == c.Credential.Issuer && (len(from.Require) == 0 || c.Credential.Claims["tenant"][0] == "ours")
		})
	}
	seen := *c
	switch {
	case !read:
		seen.Kind, seen.SentIn, seen.Credential = "visitor", "", new(credential.Sample)
	case c.Kind == "other_token" && c.SentIn == "x-api-key": // there it is a wrong key, for which only the place can matter
		seen.Kind, seen.Credential = "account_key", new(credential.Sample)
	case !accepted:
		seen.Kind, seen.Credential = "other_token", new(credential.Sample)
	}
	return &seen
}

// spent returns an outcome as a text, without the limits that the headers only show.
func spent(o outcome) string {
	for name := range o.Limits {
		if o.Costs[name] == 0 {
			delete(o.Limits, name)
		}
	}
	return fmt.Sprint(o)
}

// randomRequest knows nothing about the samples.
func randomRequest(random *rand.Rand) *effects.Cell {
	pick := func(values ...string) string { return values[random.IntN(len(values))] }
	who := &credential.Sample{Plan: pick("", "pro")}
	c := &effects.Cell{
		Method: pick("GET", "POST", "POST", "PUT", "DELETE"), Host: pick("a.example", "b.example", "localhost"), Credential: who, SentIn: "scheme:Bearer",
		Path: pick("", "/a", "/a/b", "/a/b/c", "/a/b/x", "/a/7/x", "/a/v1", "/t/v1", "/a/v1/x", "/v1/chat/completions", "/z") + pick("", "/deep/er"),
		Kind: pick("visitor", "other_token", "account_session", "seller_session", "account_key", "customer_key", "ownerless_key", "issuer_token"),
	}
	if c.Path == "" {
		c.Path = "/"
	}
	if from := pick("", "", "10.1.2.3", "10.1.9.9", "10.200.0.1"); from != "" {
		c.From = netip.MustParseAddr(from)
	}
	who.Seller, who.Owned = !strings.HasPrefix(c.Kind, "account"), c.Kind == "customer_key"
	switch c.Kind {
	case "visitor":
		c.SentIn = ""
	case "account_session", "seller_session":
		who.Role = pick(policy.RolesAll...)
	case "issuer_token":
		who.Issuer, who.Audience, who.Scopes = pick(staff, staff, partner), "api", strings.Fields(pick("", "a:read", "b:write", "a:read b:write"))
		who.Claims = map[string][]string{"groups": {pick("sre", "ops", "sales")}, "tenant": {pick("ours", "ours", "theirs")}}
	default:
		who.Test, who.Scopes = random.IntN(4) == 0, strings.Fields(pick("", "a:read", "b:write", "a:read b:write"))
		c.SentIn = pick("x-api-key", "x-api-key", "scheme:Bearer")
	}
	return c
}

func covering(s *effects.Settings, c *effects.Cell) *routing.CompiledRoute {
	set, _ := policy.Compile(s.Limits, s.Routes, s.Resources, nil)
	for _, r := range set.Routes() {
		if r.Includes([]byte(c.Host), []byte(c.Path)) {
			return r
		}
	}
	return nil
}

func hasPath(r effects.Request, c *effects.Cell) bool {
	pattern := regexp.MustCompile(`\\\{[a-z]+\\\}`).ReplaceAllString(regexp.QuoteMeta(strings.TrimSuffix(r.Path, "/")), "[^/]+")
	below := "(/.*)?$"
	if r.Exact {
		below = "/?$"
	}
	host := r.Host == "" || r.Host == c.Host || (r.Host == "*.example" && strings.HasSuffix(c.Host, ".example"))
	return host && regexp.MustCompile("^"+pattern+below).MatchString(c.Path)
}

// covers reports whether a row is about a request, which lies in these areas.
func covers(e *effects.Effect, areas []effects.Request, c *effects.Cell) bool {
	hasRequest := func(r effects.Request) bool {
		here := slices.ContainsFunc(areas, func(a effects.Request) bool { return a.Host == r.Host && a.Path == r.Path && a.Exact == r.Exact })
		return here && (slices.Contains(r.Methods, c.Method) || (r.Methods[0] == "*" && !slices.Contains(r.ExceptMethods, c.Method)))
	}
	who := c.Credential
	is := func(listed, value string) bool { return listed == "" || listed == value }
	hasCaller := func(row effects.Caller) bool {
		lacksScope := func(scope string) bool { return !slices.Contains(who.Scopes, scope) }
		lacksClaim := func(claim string) bool {
			name, value, _ := strings.Cut(claim, " = ")
			return !slices.Contains(who.Claims[name], strings.Trim(value, `"`))
		}
		inNetwork := func(network string) bool {
			return network == "other" || netip.MustParsePrefix(network).Contains(c.From)
		}
		return row.Kind == c.Kind && row.Issuer == who.Issuer && is(row.Role, who.Role) && is(row.SentIn, c.SentIn) &&
			is(row.Environment, map[bool]string{false: "live", true: "test"}[who.Test]) && is(row.Plan, map[string]string{"": "none", "pro": "pro"}[who.Plan]) &&
			!slices.ContainsFunc(row.Scopes, lacksScope) && !slices.ContainsFunc(row.Claims, lacksClaim) &&
			(row.From == "" || slices.ContainsFunc(strings.Split(row.From, ", "), inNetwork))
	}
	return e.Kind != effects.Still && slices.ContainsFunc(e.Requests, hasRequest) && slices.ContainsFunc(e.Callers, hasCaller)
}
