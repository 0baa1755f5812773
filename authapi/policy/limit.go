package policy

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/bits"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/limiter/calendar"
	"sluice/raftfsm/state"
)

// Names of the layers' policies. They are part of every bucket's identity and what RateLimit-Policy shows. The first
// three are also what Policy.Layers names.
const (
	policyAnonymous = route.VisitorsLayer
	policyAPIKey    = "api_key"
	policyUser      = "user"
	policyDocuments = "documents"
	policySignIn    = "sign_in"
	// policyRegistration has a dot, because a configured policy may already be called "registration".
	policyRegistration = policyAnonymous + ".registration"
)

// Dimension is what a policy tells requests apart by. Besides the constants, it can be a value that the caller chooses: a
// [route.Choice].
type Dimension string

// The dimensions.
const (
	ByAddress      Dimension = "address"
	ByKey          Dimension = "key"
	ByUser         Dimension = "user"
	ByOrganization Dimension = "organization"
	ByRoute        Dimension = "route"
	// ByOwner counts by the owner of an API key, within its organization. It does not count keys without an owner. In a
	// self-service organization, it counts all keys and sessions together.
	ByOwner Dimension = "owner"
	// ByCheck counts by the key of a check (POST /api/v1/limits/check) that names the policy, within the caller's organization.
	// It cannot be combined with other dimensions, and the policy counts no requests.
	ByCheck Dimension = "check"
	// ByDescriptor counts by a descriptor of Envoy's rate-limit service, within its domain. It cannot be combined with other
	// dimensions, and the policy counts no requests. LimitConfig.Descriptors selects the descriptors.
	ByDescriptor Dimension = "descriptor"
)

// dimensions has the order in which a subject holds its parts. Buckets are named by their subjects, so it must not change.
// The values that the caller chooses follow, sorted.
var dimensions = []Dimension{ByOrganization, ByOwner, ByKey, ByUser, ByRoute, ByAddress, ByCheck, ByDescriptor}

// PlanNone stands in Policy.Plans for organizations without a plan.
const PlanNone = "none"

// MaxCharges is the most policies that may count one request, including its layer's policy and shadow policies. It bounds the
// size of a Decision and the locks that the limiter takes for it.
const MaxCharges = 8

// Policy is a limit in addition to the layers' limits. It counts a request if all its selectors match and the request has every
// dimension in By. A request without a credential has no key, user, organization or plan. A request that matches no configured
// route has no route, and no value that the caller chooses. Requests to a route that lack such a value share one bucket.
//
// Rule may also have the algorithm limiter.Balance or limiter.Slots, and no window. A balance refuses a request that lacks its dimension.
type Policy struct {
	Name   string // unique; 1 to 63 characters of a–z, 0–9, '_' and '-'
	Rule   limiter.Rule
	By     []Dimension // at least one; together they are the bucket's subject
	Layers []string    // "anonymous", "api_key", "user"; empty for all
	Routes []string    // with their children; empty for all requests, except for most calls that manage (selflimits.go)
	Plans  []string    // names of plans, or PlanNone; empty for all
	// OriginalName is the first name of a renamed policy, or ""; see [Names].
	OriginalName string
	// Environments are "live" and "test"; empty for both. A request without a test key is live.
	Environments []string
	// Methods are in capitals; empty for all. GET includes HEAD. A request whose method is not known is counted.
	Methods []string
	// When has the values that a request must have, all of them. A final "*" makes one a prefix.
	When map[Dimension][]string
	// PlanLimits replace Rule.Limit for some plans. The buckets are the same, so a change of the plan keeps what was spent.
	PlanLimits map[string]int64
	// Refund lists the statuses for which the units are given back, such as "429" or "5xx": an upstream's, and the gateway's 502 and 504.
	Refund []string
	// NotifyAt lists the percentages of a quota at which the event quota.reached is written.
	NotifyAt []int64
	Shadow   bool // evaluated, counted and logged, never enforced
	// Cost makes the policy charge what the answers of its gateway routes state. An advance is paid at admission.
	Cost price.Source
	// Prices replace Cost and Hold for some routes and tags. The first row that matches applies.
	Prices []price.Row
	// Hold is the advance of a policy with a Cost, in units. If it is 0, the advance is the route's cost.
	Hold int64
	// HoldPerKiB is added to the advance for each KiB of the request's body, rounded up.
	HoldPerKiB int64
	// LowAt is the default amount at or below which a new balance is low, or 0 for none.
	LowAt int64
	// Charge says when Envoy sends the hits of a policy for descriptors: ChargeBefore, ChargeAfter, or "" if that is not known.
	Charge string

	parents route.Parents // see WithParents
}

// Limit is a rule under its name, with the parts of the headers that never change.
type Limit struct {
	Name   string
	Rule   limiter.Rule
	item   []byte // of RateLimit-Policy: "name";q=…;w=…; without the last value for a calendar window
	head   []byte // the start of RateLimit: "name";r=
	limit  []byte // of X-RateLimit-Limit
	window []byte // nil for a calendar window, whose length changes

	// index is the position in policies.names, and selects the metrics. Plans and keys' own limits share the index of their
	// layer.
	index int
	// Stored is the name under which records refer to the policy; see [Names].
	Stored string
	// Space is the namespace of the policy's buckets. For a layer's policy it is the name.
	Space string
	// Only configured policies have the fields below.
	by            []Dimension // in the order of dimensions
	byChoice      bool        // the caller chooses one of by
	when          []route.Condition
	whenText      string
	readsBody     bool // for by or when
	layers        []string
	routes        []string
	parents       route.Parents
	plans         []string
	environments  []string
	methods       []string
	refund        statuses
	byPlan        map[string]*Limit // see Policy.PlanLimits
	quota         *limiter.QuotaPolicy
	Shadow        bool         // see Policy.Shadow
	Charge        string       // see Policy.Charge
	prices        *price.Table // nil if every request pays its route's cost
	advance       int64        // see Policy.Hold
	advancePerKiB int64        // see Policy.HoldPerKiB
	LowAt         int64        // see Policy.LowAt
}

// packedLimit is a Limit with room for its texts. So a request can make a Limit without allocating.
type packedLimit struct {
	room [192]byte // enough for the longest name, with MaxLimit and a burst
	Limit
}

// newLimit returns a limit that has only a name and a rule. index selects its metrics.
func newLimit(name string, index int, rule limiter.Rule) *Limit {
	return new(packedLimit).set(name, index, rule)
}

// set overwrites the limit and returns it. It allocates only if the texts do not fit.
func (l *packedLimit) set(name string, index int, rule limiter.Rule) *Limit {
	l.Limit = Limit{Name: name, Stored: name, index: index, Space: name, Rule: rule}
	return l.writeTexts()
}

// vary overwrites the limit with a copy of p that has another rule, and returns it.
func (l *packedLimit) vary(p *Limit, rule limiter.Rule) *Limit {
	l.Limit = *p
	l.Rule = rule
	l.window = nil
	return l.writeTexts()
}

// writeTexts writes the parts of the headers into l.room, and returns the limit.
func (l *packedLimit) writeTexts() *Limit {
	p, name, rule := &l.Limit, l.Name, l.Rule
	b := l.room[:0]
	// The texts lie side by side. Each is clipped, so that an append to one cannot overwrite the next.
	since := func(start int) []byte { return slices.Clip(b[start:]) }
	b = append(append(append(b, '"'), name...), `";q=`...)
	start := len(b)
	b = strconv.AppendInt(b, rule.Limit, 10)
	p.limit = since(start)
	if p.isSlots() {
		b = append(b, `;qu="concurrent-requests"`...)
	} else if _, ok := rule.Calendar(); ok {
		b = append(b, ";w="...) // appendItem adds the length of the present window
	} else {
		b = append(b, ";w="...)
		start = len(b)
		b = strconv.AppendInt(b, rule.Window, 10)
		p.window = since(start)
	}
	if rule.Algorithm == limiter.TokenBucket {
		// Parameters that the draft does not know begin with their maker's name.
		b = strconv.AppendInt(append(b, ";sluice-burst="...), rule.Burst, 10)
	}
	p.item = since(0)
	b = append(append(append(b, '"'), name...), `";r=`...)
	p.head = since(len(p.item))
	return p
}

// AppendItem appends the policy's item of RateLimit-Policy at a Unix time.
func (p *Limit) AppendItem(b []byte, now int64) []byte { return p.appendItem(b, "", now) }

// appendItem is AppendItem for an owner with this billing day.
func (p *Limit) appendItem(b []byte, billing calendar.Billing, now int64) []byte {
	b = append(b, p.item...)
	if p.window == nil && !p.isSlots() { // a calendar window, whose length is not in p.item
		return p.appendWindow(b, billing, now)
	}
	return b
}

// appendWindow appends the length of the present window in seconds.
func (p *Limit) appendWindow(b []byte, billing calendar.Billing, now int64) []byte {
	switch {
	case p.window != nil:
		return append(b, p.window...)
	case billing != "":
		return strconv.AppendInt(b, billing.Cycle(p.Stored, calendar.Window(p.Rule.Window)).Seconds(now), 10)
	}
	return strconv.AppendInt(b, p.Rule.Seconds(now), 10)
}

// newConfigured prepares a configured policy.
func newConfigured(from Policy, index int) *Limit {
	p := newLimit(from.Name, index, from.Rule)
	p.Stored = cmp.Or(from.OriginalName, from.Name)
	p.layers = from.Layers
	p.routes = from.Routes
	p.parents = from.parents
	p.plans = from.Plans
	p.environments = from.Environments
	p.methods = from.Methods
	p.when, p.whenText = from.conditions(), from.whenText()
	p.readsBody = slices.ContainsFunc(from.Choices(), func(d Dimension) bool { return route.Choice(d).InBody() })
	p.Shadow = from.Shadow
	p.Charge = from.Charge
	p.advance = from.Hold
	p.advancePerKiB = from.HoldPerKiB
	p.LowAt = from.LowAt
	p.refund = parseStatuses(from.Refund)
	p.quota = &limiter.QuotaPolicy{Name: p.Stored}
	if !p.Shadow { // nobody is notified of a quota that is not enforced
		p.quota.NotifyAt = slices.Sorted(slices.Values(from.NotifyAt))
	}
	p.prices = PriceTable(&from) // newPolicies reports mistakes
	// The dimensions are part of the identity, so a policy whose dimensions change gets fresh buckets.
	p.Space = "policy/" + p.Stored
	for _, d := range dimensions {
		if slices.Contains(from.By, d) {
			p.by = append(p.by, d)
			p.Space += "/" + string(d)
		}
	}
	for _, d := range from.chosenDimensions() {
		p.by = append(p.by, d)
		p.Space += "/" + string(d)
		p.byChoice = true
	}
	if len(from.PlanLimits) > 0 {
		p.byPlan = map[string]*Limit{}
	}
	for plan, limit := range from.PlanLimits {
		p.byPlan[plan] = new(packedLimit).vary(p, withLimit(p.Rule, limit))
	}
	return p
}

// emptyOrHas reports whether a list of the settings selects a name. An empty list selects all names.
func emptyOrHas(list []string, name string) bool {
	return len(list) == 0 || slices.Contains(list, name)
}

// counts reports whether p counts the requests of a layer, environment, plan ("" for none) and route (nil for none).
func (p *Limit) counts(layer, environment, plan string, route *route.CompiledRoute) bool {
	if !emptyOrHas(p.layers, layer) || !emptyOrHas(p.environments, environment) || (p.when != nil && route == nil) {
		return false
	}
	if len(p.routes) > 0 {
		if route == nil || !p.hasRoute(route.Name) {
			return false
		}
	}
	if len(p.plans) > 0 {
		// An anonymous request has no organization, so not even PlanNone selects it.
		if layer == policyAnonymous || !slices.Contains(p.plans, cmp.Or(plan, PlanNone)) {
			return false
		}
	}
	for _, d := range p.by {
		switch {
		case d == ByCheck, d == ByDescriptor:
			return false
		case p.IsBalance():
			// A balance counts a request that lacks its dimension, and refuses it. Otherwise that request would be free.
		case !hasDimension(d, layer, route):
			return false
		}
	}
	return true
}

// countsOwnedSession reports whether p counts a session that has an owner. A policy by owner counts it as it counts the owner's keys.
func (p *Limit) countsOwnedSession(plan string, r *route.CompiledRoute) bool {
	likeKeys := slices.Contains(p.by, ByOwner) && !slices.Contains(p.by, ByKey) && emptyOrHas(p.layers, policyUser)
	return p.counts(policyUser, state.EnvLive, plan, r) || (likeKeys && p.counts(policyAPIKey, state.EnvLive, plan, r))
}

// hasDimension reports whether the requests of a layer and a route (nil for none) can be counted by d.
func hasDimension(d Dimension, layer string, r *route.CompiledRoute) bool {
	switch d {
	case ByKey, ByOwner:
		return layer == policyAPIKey
	case ByUser:
		return layer == policyUser
	case ByOrganization:
		return layer != policyAnonymous
	case ByAddress:
		return true
	default: // the route, or a value that the caller chooses
		return r != nil
	}
}

// subjectParts is what a bucket's subject is made of.
type subjectParts struct {
	address                        []byte
	claimed                        bool // as Decision.Claimed
	key, user, organization        string
	self                           string // as in Payer
	owner, route                   string
	at                             *route.CompiledRoute // the route itself; only chosen needs it
	paidAt                         *route.CompiledRoute // as in policySet
	chosen                         *route.Chosen
	userTenant, organizationTenant limiter.Tenant   // as in Payer
	billing                        calendar.Billing // of the owner
	plan, organizationPlan         string           // as in terms, but as records name them
	buf                            []byte           // the subject is built here
}

// charge returns p's charge for a subject. A subject of several parts has each part's length before it.
func (p *Limit) charge(limits Limits, s *subjectParts, cost int64) limiter.Charge {
	if p.IsBalance() {
		return BalanceCharge(p.balanceOf(s), s.organizationTenant, cost)
	}
	b := s.buf[:0]
	terms := limiter.Terms{Policy: p.quota}
	severalParts := len(p.by) > 1
	for _, d := range p.by {
		lengthAt := len(b)
		if severalParts {
			b = append(b, 0, 0)
		}
		partAt := len(b)
		switch d {
		case ByAddress:
			if s.claimed && p.ofNoAccount() { // see Request.Claimed
				b = append(b, s.organization...)
			}
			b = append(b, s.address...)
		case ByKey:
			b = append(b, s.key...)
			terms.Key = s.key
		case ByUser:
			b = append(b, s.user...)
			terms.User = s.user
		case ByOrganization:
			b = append(b, s.organization...)
		case ByOwner:
			// Two organizations may use the same name for an owner, and one must not spend the other's quota.
			b = append(append(append(b, s.organization...), 0), s.owner...)
			terms.Owner = s.owner
			terms.Billing = s.billing
		case ByRoute:
			terms.Route = p.counterOf(s)
			b = append(b, terms.Route...)
		case ByCheck, ByDescriptor: // such a policy counts no requests
		default:
			b = s.chosen.Append(b, route.Choice(d), s.at)
		}
		if severalParts {
			length := len(b) - partAt
			b[lengthAt] = byte(length >> 8)
			b[lengthAt+1] = byte(length)
		}
	}
	s.buf = b

	tenant := p.tenant(s)
	c := NewCharge(limits, p.Space, p.Rule, b, tenant, cost)
	customersQuota := tenant.Account && !c.Quota.IsZero() && !p.isSlots() // a charge for slots has a Quota too
	if customersQuota {
		c.Terms = terms
		if p.ofOrganization() {
			c.Terms.Organization = s.organization
			c.Terms.Plan = s.organizationPlan
		}
		if p.ofOwner() { // an owner's plan decides only the limits that no other owner shares
			c.Terms.Plan = s.plan
		}
	}
	return c
}

// counterOf returns the name of the route in whose bucket p counts a subject.
func (p *Limit) counterOf(s *subjectParts) string {
	if s.paidAt != nil && !p.hasRoute(s.route) {
		return p.counterAt(s.paidAt.Name)
	}
	return p.counterAt(s.route)
}

// policySet is what counts the requests of one layer, plan and route beside the layer's own policy.
type policySet struct {
	enforced, shadow []*Limit
	byChoice         []*Limit // those of enforced that count or select by a value that the caller chooses
	// paidAt is the route of another reading of one request's path, whose quotas and balances were added; nil for none.
	paidAt *route.CompiledRoute
}

// policyGroup holds the sets of one layer and plan.
type policyGroup struct {
	plan   string       // "" for none
	routes []*policySet // by route.CompiledRoute.Slot; the first is that of requests without a route
	// managing is the part of routes[0] that counts managing calls.
	managing *policySet
	owned    *policyGroup // in a group for keys or users: the group of the credentials that count for an owner
	test     *policyGroup // in a plan's group for keys: the group of its test keys
}

// policies has all limits of Settings, and the groups that say which of them count a request.
type policies struct {
	anonymous, apiKey, user, documents, signIn, console *Limit
	addresses                                           []addressLimits // by route.CompiledRoute.Slot
	exemptNetworks                                      []netip.Prefix
	unknown                                             *Limit // see policyUnknown
	consoleFiles                                        *Limit // see policyConsoleFiles
	registration                                        *Limit // anonymous, unless LimitConfig.Registration is set
	ipv6Prefix                                          int
	freeRoutes                                          bool     // a route has NoBasicLimit
	preflights                                          []*Limit // by route.CompiledRoute.Slot
	// check counts the checks that bring their own limit. checks has the policies that a check can name, by both
	// their present and their original names.
	check  *Limit
	checks map[string]*Limit
	// descriptor counts the descriptors that bring their own limit. gubernator counts the requests of Gubernator's API.
	descriptor, gubernator *Limit
	domains                Domains
	descriptors            map[string]*Limit // the policies that the rules in domains may name

	keyPlans, userPlans map[string]*Limit // the basic limits, by the plan's present name
	keyCeiling          KeyCeiling
	// names of all policies by index, in an order that is the same for the same configuration: those that are always there
	// and then the configured ones.
	names      []string
	configured []*Limit
	chosen     []Dimension // the values that callers choose, of all configured policies

	// failed counts requests with an invalid credential, or without a required one. It has only policies by address. open
	// counts anonymous requests that may pass.
	failed, open *policyGroup
	keys, users  map[string]*policyGroup // by plan, "" for none
}

// builtInNames are the names of the policies that are always there, by index.
var builtInNames = []string{
	policyAnonymous, policyAPIKey, policyUser, policyDocuments, policyCheck, policyDescriptor, NameGubernator, policySignIn, policyConsole,
	policyUnknown, policyPreflights, policyRegistration, policyConsoleFiles,
}

// newPolicies compiles the limits. The error joins all problems that it has found.
func newPolicies(cfg LimitConfig, m *route.Matcher) (policies, error) {
	p := policies{
		anonymous: newLimit(policyAnonymous, 0, cfg.Anonymous),
		apiKey:    newLimit(policyAPIKey, 1, cfg.APIKey),
		user:      newLimit(policyUser, 2, cfg.User),
		documents: newLimit(policyDocuments, 3, cfg.Documents),
		check:     newLimit(policyCheck, 4, limiter.Rule{}),
		checks:    map[string]*Limit{},

		descriptor: newLimit(policyDescriptor, 5, limiter.Rule{}),
		gubernator: newLimit(NameGubernator, 6, limiter.Rule{}),
		signIn:     newLimit(policySignIn, 7, cfg.SignIn),
		console:    newLimit(policyConsole, 8, consoleRule),
		unknown:    newLimit(policyUnknown, 9, unknownRule),

		domains:     Domains{},
		descriptors: map[string]*Limit{},

		keyCeiling: cfg.KeyCeiling,
		keyPlans:   map[string]*Limit{},
		userPlans:  map[string]*Limit{},
		names:      slices.Clone(builtInNames),
		keys:       map[string]*policyGroup{},
		users:      map[string]*policyGroup{},
	}
	p.addresses = newAddressLimits(p.anonymous, m.Routes())
	p.consoleFiles = newConsoleFilesLimit(cfg.Documents)
	p.exemptNetworks = cfg.ExemptNetworks
	p.ipv6Prefix = cmp.Or(cfg.IPv6Prefix, web.DefaultIPv6Prefix)
	p.registration = p.anonymous
	if cfg.Registration != (limiter.Rule{}) {
		p.registration = newLimit(policyRegistration, slices.Index(builtInNames, policyRegistration), cfg.Registration)
	}
	for name, rule := range cfg.Plans {
		p.keyPlans[name] = newLimit(policyAPIKey, p.apiKey.index, rule)
		p.userPlans[name] = newLimit(policyUser, p.user.index, rule)
	}
	var problems []error
	for _, from := range cfg.Policies {
		if err := checkPolicy(from, p.names); err != nil {
			problems = append(problems, fmt.Errorf("policy %s: %w", from.Name, err))
		}
		for _, wrong := range from.Mistakes(cfg.Plans) {
			problems = append(problems, fmt.Errorf("policy %s: %s: %s", from.Name, wrong.Field, wrong.Detail))
		}
		for _, d := range from.Choices() {
			if err := from.CheckChosen(d, m.Routes()); err != nil {
				problems = append(problems, fmt.Errorf("policy %s: %.80s: %w", from.Name, d, err))
			}
			p.chosen = append(p.chosen, d)
		}
		made := newConfigured(from, len(p.names))
		if slices.Contains(from.By, ByCheck) {
			p.checks[made.Name] = made
			p.checks[made.Stored] = made // clients may still send the name from before a rename
		}
		if slices.Contains(from.By, ByDescriptor) {
			p.descriptors[from.Name] = made
		}
		p.configured = append(p.configured, made)
		p.names = append(p.names, from.Name)
	}
	p.preflights = p.newPreflightLimits(m.Routes())
	p.freeRoutes = slices.ContainsFunc(m.Routes(), func(r *route.CompiledRoute) bool { return r.NoBasicLimit })
	if err := p.addDescriptors(cfg.Descriptors); err != nil {
		problems = append(problems, err)
	}

	groups := newGrouper(p.configured, m.Routes())
	// group builds a group from the policies that count its requests and that pass the filter.
	group := func(layer, environment, plan string, filter func(*Limit) bool) *policyGroup {
		g, tooMany := groups.group(func(c *Limit, r *route.CompiledRoute) bool {
			return c.counts(layer, environment, plan, r) && filter(c)
		})
		if tooMany != nil {
			tooMany.Layer = layer
			tooMany.Plan = plan
			problems = append(problems, tooMany)
		}
		g.plan = plan
		return g
	}
	all := func(*Limit) bool { return true }
	byAddress := func(c *Limit) bool { return slices.Contains(c.by, ByAddress) && !c.readsChoice() }
	// A balance by owner refuses a key without an owner, which would otherwise be served for free.
	forOwnerless := func(c *Limit) bool { return c.IsBalance() || !slices.Contains(c.by, ByOwner) }
	keysIn := func(environment, plan string) *policyGroup {
		g := group(policyAPIKey, environment, plan, forOwnerless)
		g.owned = g
		if len(problems) == 0 { // otherwise the same problem would be reported twice
			g.owned = group(policyAPIKey, environment, plan, all)
		}
		return g
	}
	keys := func(plan string) *policyGroup {
		g := keysIn(state.EnvLive, plan)
		g.test = g
		if len(problems) == 0 {
			g.test = keysIn(state.EnvTest, plan)
		}
		return g
	}
	users := func(plan string) *policyGroup {
		g := group(policyUser, state.EnvLive, plan, all)
		// This group may exceed MaxCharges, so that scopes.self_service makes no settings invalid. It is at most two valid groups.
		g.owned, _ = groups.group(func(c *Limit, r *route.CompiledRoute) bool {
			return c.countsOwnedSession(plan, r)
		})
		g.owned.plan = plan
		return g
	}
	p.open = group(policyAnonymous, state.EnvLive, "", all)
	p.failed = group(policyAnonymous, state.EnvLive, "", byAddress)
	p.keys[""] = keys("")
	p.users[""] = users("")
	for _, plan := range slices.Sorted(maps.Keys(cfg.Plans)) {
		if plan == PlanNone {
			problems = append(problems, fmt.Errorf("plan %s: the name stands for organizations without a plan", plan))
		}
		p.keys[plan] = keys(plan)
		p.users[plan] = users(plan)
	}
	return p, errors.Join(problems...)
}

// TooManyPoliciesError says that more than MaxCharges policies would count a request.
type TooManyPoliciesError struct {
	Layer, Plan, Route string   // of the request; Plan and Route are "" for none
	Policies           []string // the configured ones that would count it, in their order; the layer's own comes on top
}

// Error names the kind of request and the policies that would count it.
func (e *TooManyPoliciesError) Error() string {
	where := "of layer " + e.Layer
	if e.Plan != "" {
		where += " with plan " + e.Plan
	}
	if e.Route != "" {
		where += " on route " + e.Route
	}
	return fmt.Sprintf("%d policies would count a request %s, its layer's own among them, and %d may: %s",
		len(e.Policies)+1, where, MaxCharges, strings.Join(e.Policies, ", "))
}

// CheckPolicies returns the error that Compile would return for these limits and routes. It may wrap a *TooManyPoliciesError.
func CheckPolicies(limits LimitConfig, routes []route.Route) error {
	m, err := route.NewMatcher(routes)
	if err != nil {
		return err
	}
	limits.Policies = WithParents(limits.Policies, routes)
	_, err = newPolicies(limits, m)
	return err
}

// CapacityOf returns the most units that a bucket with this rule can have left, and so the highest cost that can pass.
func CapacityOf(r limiter.Rule) int64 {
	if r.Algorithm == limiter.TokenBucket && r.Limit > 0 {
		return r.Burst
	}
	return r.Limit
}

func (p *Limit) capacity() int64 { return CapacityOf(p.Rule) }

// moreGenerous reports whether a admits more than b in the long run. It cross-multiplies in 128 bits.
func moreGenerous(a, b limiter.Rule) bool {
	highA, lowA := bits.Mul64(uint64(a.Limit), uint64(b.Length()))
	highB, lowB := bits.Mul64(uint64(b.Limit), uint64(a.Length()))
	if highA != highB {
		return highA > highB
	}
	return lowA > lowB
}

// policyCheck counts the checks whose limit comes with them.
const policyCheck = "check"

// NameGubernator is the name of the policy that counts the requests of Gubernator's API.
const NameGubernator = "gubernator"
