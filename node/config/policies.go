package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"sluice/authapi/policy"
	"sluice/node/base/logging"
	"sluice/node/base/tomlfile"
	"sluice/node/config/routes"
)

// PolicyConfig is one [[limits.policies]] entry: a limit on top of the layers' own.
type PolicyConfig struct {
	Name         string   `toml:"name"`
	By           []string `toml:"by"`           // "address", "key", "user", "organization", "route" and so on; see policyDimensions
	Layers       []string `toml:"layers"`       // "anonymous", "api_key", "user"; empty: all
	Routes       []string `toml:"routes"`       // names of [[routes]]; empty: all requests
	Plans        []string `toml:"plans"`        // names of [plans], or "none"; empty: all
	Environments []string `toml:"environments"` // "live", "test"; empty: both
	Methods      []string `toml:"methods"`      // in capitals; empty: all
	// When has the values that a request must have, by a choice such as "json:params.name".
	When map[string]tomlfile.Scalars `toml:"when" level:"16"`
	RuleConfig
	PlanLimits map[string]int64 `toml:"plan_limits"` // in place of Limit, by the name of the plan
	Refund     []string         `toml:"refund"`      // statuses of the upstream or the gateway, such as "5xx"
	NotifyAt   []int64          `toml:"notify_at"`   // percentages of a quota
	LowAt      int64            `toml:"low_at"`      // the default of new balances; 0: none
	Shadow     bool             `toml:"shadow"`      // evaluated, counted and logged, never enforced

	TokenPrices *TokenPrices `toml:"token_prices"` // nil: none
	// Where the answers of the routes state what a request has cost, and the cost of an answer that does not.
	CostHeader  string   `toml:"cost_header"`
	CostFields  []string `toml:"cost_fields"`
	CostDefault int64    `toml:"cost_default"`
	// CostPerMillion has a price for each of CostFields.
	CostPerMillion []int64 `toml:"cost_per_million"`
	CostPerEvent   int64   `toml:"cost_per_event"` // in a stream without a final cost; 0: none
	Hold           int64   `toml:"hold"`           // the advance on such a cost; 0: the route's cost
	HoldPerKiB     int64   `toml:"hold_per_kib"`   // added to the advance for each KiB of the body
	Charge         string  `toml:"charge"`         // when Envoy sends a descriptor's hits: "before", "after", or "" if that is not known

	Prices []PriceConfig `toml:"prices"` // by route and tag; the first row that matches applies
}

// namedPolicy is a limit of the configuration, with its key.
type namedPolicy struct {
	key    string
	title  string // for people, and unique: it has the name if the key lacks it
	rule   RuleConfig
	shadow bool
	// inherited is true for a route's limit that uses the counter of the route's parent.
	inherited bool
	// account is true if the limit counts by key, owner, user or organization, and by nothing that strangers choose.
	account bool
}

// policies lists the limits by layer, the plans by name, and then the policies on top of them. It leaves out balances and slots.
func (c *Config) policies() []namedPolicy {
	l := c.Limits
	var list []namedPolicy
	add := func(key string, rule RuleConfig, account bool) {
		list = append(list, namedPolicy{key: key, title: key, rule: rule, account: account})
	}
	add("limits.anonymous", l.Anonymous, false)
	add("limits.api_key", l.APIKey, true)
	add("limits.user", l.User, true)
	add("limits.documents", l.Documents, false)
	add("limits.sign_in", l.SignIn, false)
	if l.countsRegistrations() {
		add("limits.registration", l.Registration, false)
	}
	for _, name := range slices.Sorted(maps.Keys(c.Plans)) {
		add("plans."+name, c.Plans[name], true)
	}
	for i, r := range routes.API(c.Routes) {
		if own := c.Routes[i].AnonymousLimit; own.IsSet() {
			rule := RuleConfig{Limit: own.Limit, Window: own.Window, Algorithm: "sliding_window"}
			if own.Window.IsPeriod() {
				rule.Algorithm = "fixed_window"
			}
			key := routes.Key(i) + ".anonymous_limit"
			list = append(list, namedPolicy{key: key, title: c.anonymousLimitTitle(i), rule: rule, inherited: r.Inherited.AnonymousLimit})
		}
	}
	for i, p := range l.Policies {
		if p.windowless() {
			continue
		}
		key := fmt.Sprintf("limits.policies[%d]", i)
		by := func(dimensions ...string) bool {
			return slices.ContainsFunc(p.By, func(d string) bool { return slices.Contains(dimensions, d) })
		}
		account := by("key", "owner", "user", "organization") && !by("address") && !p.byChoice()
		list = append(list, namedPolicy{key: key, title: fmt.Sprintf("%s (%s)", key, p.Name), rule: p.RuleConfig, shadow: p.Shadow, account: account})
	}
	return list
}

// anonymousLimitTitle names the anonymous_limit of the route i. A name that comes from the path can be empty, or that of several routes.
func (c *Config) anonymousLimitTitle(i int) string {
	r := &c.Routes[i]
	same := func(other routes.Entry) bool { return other.Name == r.Name }
	if r.Name == "" || slices.ContainsFunc(c.Routes[:i], same) || slices.ContainsFunc(c.Routes[i+1:], same) {
		return fmt.Sprintf("%s.anonymous_limit (%s%s)", routes.Key(i), r.Host, r.Path)
	}
	return "routes." + r.Name + ".anonymous_limit"
}

var policyName = regexp.MustCompile(`^[a-z0-9_-]{1,63}$`)

const guardPrefix = "sign_in"

// maxPolicies bounds what each request and each credential is compared with.
const maxPolicies = 64

// What a policy may count by and which layers it may name, in the words of the configuration.
var (
	policyDimensions = []string{"address", "key", "owner", "user", "organization", "route", "host", "header:NAME", "path:NAME", "query:NAME", "json:PATH", "check", "descriptor"}
	policyLayers     = []string{"anonymous", "api_key", "user"}
	// policyNames are reserved for built-in policies. Names that begin with guardPrefix are reserved for sign-ins.
	policyNames = []string{"anonymous", "api_key", "user", "documents", "check", "descriptor", "gubernator"}
)

// policies checks limits.policies except for the rules themselves.
func (v *validator) policies() {
	all := v.c.Limits.Policies
	if len(all) > maxPolicies {
		v.fail("limits.policies", "has %d entries and may have %d", len(all), maxPolicies)
		return
	}
	before := len(v.problems)
	for i := range all {
		v.policy(i)
	}
	v.descriptors()
	if len(v.problems) > before {
		return
	}
	limits, err := v.c.apiLimits()
	if err != nil {
		return // the invalid rule is reported separately
	}
	v.originalNames(limits)
	list := routes.API(v.c.Routes)
	v.chosen(limits.Policies, list)
	for i, p := range limits.Policies {
		for _, wrong := range p.Mistakes(limits.Plans) {
			v.fail(fmt.Sprintf("limits.policies[%d].%s", i, wrong.Field), "%s", wrong.Detail)
		}
		if err := p.CheckCharge(list); err != nil {
			v.fail(fmt.Sprintf("limits.policies[%d]", i), "%v", err)
		}
	}
	if tooMany, ok := errors.AsType[*policy.TooManyPoliciesError](policy.CheckPolicies(limits, list)); ok {
		last := tooMany.Policies[policy.MaxCharges-1] // the first that is one too many
		i := slices.IndexFunc(all, func(p PolicyConfig) bool { return p.Name == last })
		v.fail(fmt.Sprintf("limits.policies[%d]", i), "%v", tooMany)
	}
}

func (v *validator) policy(i int) {
	p, key := v.c.Limits.Policies[i], fmt.Sprintf("limits.policies[%d]", i)
	switch {
	case p.Name == "":
		v.fail(key+".name", "is missing")
	case !policyName.MatchString(p.Name):
		v.fail(key+".name", "want up to 63 lower-case letters, digits, dashes and underscores, not %s", logging.Quote(p.Name))
	case slices.Contains(policyNames, p.Name) || strings.HasPrefix(p.Name, guardPrefix):
		v.fail(key+".name", "%s is the name of a policy that is always there", logging.Quote(p.Name))
	}
	if j := slices.IndexFunc(v.c.Limits.Policies[:i], func(other PolicyConfig) bool { return other.Name == p.Name }); j >= 0 && p.Name != "" {
		v.fail(key+".name", "%s is the name of %s as well", logging.Quote(p.Name), v.also(fmt.Sprintf("limits.policies[%d].name", j)))
	}
	if p.windowless() {
		v.windowless(key, p.RuleConfig)
	}
	if p.Limit == 0 && p.Algorithm != "balance" && v.c.origins.Omitted(key+".limit") {
		v.fail(key+".limit", "is missing")
	}
	if len(p.By) == 0 {
		v.fail(key+".by", "is missing: want one or more of %s", strings.Join(policyDimensions, ", "))
	}
	v.dimensions(key+".by", &p)
	v.words(key+".layers", p.Layers, policyLayers)
	v.words(key+".plans", p.Plans, append(slices.Sorted(maps.Keys(v.c.Plans)), policy.PlanNone))
	v.words(key+".environments", p.Environments, []string{"live", "test"})
	var routes []string
	for _, r := range v.c.Routes {
		routes = append(routes, cmp.Or(r.Name, r.Path)) // as authapi names it
	}
	v.words(key+".routes", p.Routes, routes)
	for j, row := range p.Prices {
		v.words(fmt.Sprintf("%s.prices[%d].routes", key, j), row.Routes, routes)
	}
	v.tokenPrices(key, &p)
	v.policyReach(key, p, len(routes) > 0)
}

// windowless reports whether r is a balance or slots.
func (r RuleConfig) windowless() bool { return r.Algorithm == "balance" || r.Algorithm == "slots" }

// windowless checks the rule of a balance or slots.
func (v *validator) windowless(key string, r RuleConfig) {
	v.count(key+".limit", r.Limit, 0, maxLimit)
	why := "slots limit the requests that run at the same time"
	if r.Algorithm == "balance" {
		why = "a balance admits what has been granted, and each balance has its own refill"
	}
	for _, setting := range []struct {
		name string
		set  bool
	}{
		{"limit", r.Algorithm == "balance" && r.Limit != 0}, {"window", r.Window != 0}, {"burst", r.Burst != 0},
		{"time_zone", r.TimeZone != ""}, {"anchor_day", r.AnchorDay != 0},
	} {
		if setting.set {
			v.fail(key+"."+setting.name, "must be left out: %s", why)
		}
	}
}

// words checks a list whose elements are some of known, each once.
func (v *validator) words(key string, list, known []string) {
	for i, word := range list {
		at := fmt.Sprintf("%s[%d]", key, i)
		switch {
		case len(known) == 0:
			v.fail(at, "%s does not exist, and nothing is configured that could be listed here", logging.Quote(word))
		case !slices.Contains(known, word):
			v.fail(at, "want one of %s, not %s%s", strings.Join(known[:min(len(known), 10)], ", "), logging.Quote(word), tomlfile.Suggest(word, known))
		case slices.Index(list, word) < i:
			v.fail(at, "%s is in the list twice", word)
		}
	}
}

// policyReach finds what keeps a policy, or one of the layers that it names, from ever counting a request.
func (v *validator) policyReach(key string, p PolicyConfig, routes bool) {
	by := func(d string) bool { return slices.Contains(p.By, d) }
	if by("check") || by("descriptor") {
		what := "checks"
		switch {
		case by("check") && len(p.By) > 1:
			v.fail(key+".by", "check stands alone: a check has only its own key, and no other property of a request")
		case by("descriptor") && len(p.By) > 1:
			v.fail(key+".by", "descriptor stands alone: its entries are all that a descriptor has")
		case by("check") && p.Shadow:
			v.fail(key+".shadow", "means nothing to a policy for checks")
		}
		if by("descriptor") {
			what = "descriptors"
		}
		for _, list := range []struct {
			name string
			set  bool
		}{{"layers", len(p.Layers) > 0}, {"routes", len(p.Routes) > 0}, {"plans", len(p.Plans) > 0}, {"environments", len(p.Environments) > 0}} {
			if list.set {
				v.fail(key+"."+list.name, "means nothing to a policy for %s, which counts no requests", what)
			}
		}
		return
	}
	testOnly := slices.Equal(p.Environments, []string{"test"})
	switch {
	case testOnly && by("user"):
		v.fail(key+".by", "counts nothing: no request has both a test key and a user")
	case (by("key") || by("owner")) && by("user"):
		v.fail(key+".by", "counts nothing: no request has both a key and a user")
	case by("route") && !routes:
		v.fail(key+".by", "counts nothing: there are no [[routes]]")
	}
	for i, layer := range p.Layers {
		at, lacks := fmt.Sprintf("%s.layers[%d]", key, i), ""
		switch {
		case (by("key") || by("owner") || testOnly) && layer != "api_key":
			lacks = "key"
		case by("user") && layer != "user":
			lacks = "user"
		case by("organization") && layer == "anonymous":
			lacks = "organization"
		case len(p.Plans) > 0 && layer == "anonymous":
			lacks = "plan"
		}
		if lacks != "" {
			v.fail(at, "%s counts nothing: its requests have no %s", logging.Quote(layer), lacks)
		}
	}
}

// originalNames checks the setting original_name.
func (v *validator) originalNames(limits policy.LimitConfig) {
	for _, p := range v.c.policies() {
		if p.rule.OriginalName != "" && !strings.HasPrefix(p.key, "plans.") && !strings.HasPrefix(p.key, "limits.policies[") {
			v.fail(p.key+".original_name", "must be left out: only plans and limits.policies can be renamed")
		}
	}
	_, err := policy.NewNames(limits)
	if wrong, ok := errors.AsType[*policy.NameError](err); ok {
		key := "plans." + wrong.Plan
		if i := slices.IndexFunc(limits.Policies, func(p policy.Policy) bool { return p.Name == wrong.Policy }); i >= 0 {
			key = fmt.Sprintf("limits.policies[%d]", i)
		}
		v.fail(key+".original_name", "%s", wrong.Detail)
	}
}
