package config

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"sluice/authapi/apiconfig"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/limiter/calendar"
	"sluice/node/base/logging"
	"sluice/node/base/netname"
	"sluice/node/base/tomlfile"
	"sluice/node/cluster/timeouts"
	"sluice/node/config/routes"
)

// LimitsConfig holds the policies by layer and the settings of the ledger and of quotas.
type LimitsConfig struct {
	Anonymous    RuleConfig         `toml:"anonymous"`
	APIKey       RuleConfig         `toml:"api_key"`
	User         RuleConfig         `toml:"user"`
	Documents    RuleConfig         `toml:"documents"`
	SignIn       RuleConfig         `toml:"sign_in"` // left out: 100 a minute, or Anonymous if that lets more through
	Policies     []PolicyConfig     `toml:"policies"`
	Descriptors  []DescriptorConfig `toml:"descriptors"`
	KeyCeiling   KeyCeilingConfig   `toml:"key_ceiling"`
	OnIsolation  string             `toml:"on_isolation"` // "strict" (default) or "available"
	MaxClockSkew tomlfile.Duration  `toml:"max_clock_skew"`
	Lease        tomlfile.Duration  `toml:"lease"`      // how far ahead of the leader's clock the horizon is set
	DeadAfter    tomlfile.Duration  `toml:"dead_after"` // a node silent for so long loses its share
	MaxBuckets   int                `toml:"max_buckets"`
	DebugHeader  bool               `toml:"debug_header"` // responses say whether their decision waited for a message

	// ExemptNetworks are addresses and CIDR prefixes that spend no limit by address at routes.
	ExemptNetworks []string `toml:"exempt_networks"`
	// Registration is zero if registrations spend Anonymous.
	Registration RuleConfig `toml:"registration"`
	// IPv6Prefix is the length of the IPv6 networks that count as one address. A program may leave it 0 for the default.
	IPv6Prefix int `toml:"ipv6_prefix"`

	DrawWait      tomlfile.Duration `toml:"draw_wait"`      // how long a request waits for other nodes to return units of a quota
	Allowance     float64           `toml:"allowance"`      // the largest part of a quota that one node draws ahead
	MaxAllowances int               `toml:"max_allowances"` // for each node
	MaxQuotas     int               `toml:"max_quotas"`     // records for each account or seller
}

// RuleConfig is one limit.
type RuleConfig struct {
	Limit     int64             `toml:"limit"`
	Window    tomlfile.Duration `toml:"window"`
	Algorithm string            `toml:"algorithm"`  // "sliding_window", "fixed_window" or "token_bucket"; in a policy also "balance" or "slots"
	Burst     int64             `toml:"burst"`      // capacity, for token buckets only; 0: Limit
	TimeZone  string            `toml:"time_zone"`  // of a calendar window; "": UTC
	AnchorDay int64             `toml:"anchor_day"` // on which a week or month begins; 0: the first
	// OriginalName is the first name of a renamed plan or policy, or "".
	OriginalName string `toml:"original_name"`
}

func defaultLimits() LimitsConfig {
	perMinute := func(limit int64) RuleConfig {
		return RuleConfig{Limit: limit, Window: tomlfile.Duration(time.Minute), Algorithm: "sliding_window"}
	}
	return LimitsConfig{
		Anonymous:    perMinute(policy.DefaultAnonymousPerMinute),
		APIKey:       perMinute(policy.DefaultPerMinute),
		User:         perMinute(policy.DefaultPerMinute),
		Documents:    perMinute(policy.DefaultDocumentsPerMinute),
		SignIn:       perMinute(policy.DefaultPerMinute),
		Policies:     []PolicyConfig{},
		Descriptors:  []DescriptorConfig{},
		KeyCeiling:   KeyCeilingConfig{ExemptEnvironments: []string{}, ExemptOrganizations: []string{}},
		OnIsolation:  "strict",
		MaxClockSkew: tomlfile.Duration(limiter.DefaultMaxClockSkew),
		Lease:        tomlfile.Duration(timeouts.Lease),
		DeadAfter:    tomlfile.Duration(15 * time.Second),
		MaxBuckets:   defaultMaxBuckets,

		ExemptNetworks: []string{},
		IPv6Prefix:     web.DefaultIPv6Prefix,

		DrawWait:      tomlfile.Duration(250 * time.Millisecond),
		Allowance:     0.01,
		MaxAllowances: defaultMaxAllowances,
		MaxQuotas:     5_000_000,
	}
}

// countsRegistrations reports whether registrations have their own limit.
func (c LimitsConfig) countsRegistrations() bool { return c.Registration != RuleConfig{} }

// fillRegistration gives the fields that limits.registration leaves out the defaults of limits.anonymous, if the section is there.
func (c *Config) fillRegistration() {
	const key = "limits.registration"
	if !c.origins.HasPrefix(key) {
		return
	}
	r, defaults := &c.Limits.Registration, defaultLimits().Anonymous
	if c.origins.Omitted(key + ".limit") {
		r.Limit = defaults.Limit
	}
	if c.origins.Omitted(key + ".window") {
		r.Window = defaults.Window
	}
	if c.origins.Omitted(key + ".algorithm") {
		r.Algorithm = defaults.Algorithm
	}
	c.fillRule(key, r)
}

const (
	maxLimit  = policy.MaxLimit
	maxWindow = tomlfile.Duration(time.Duration(policy.MaxWindow) * time.Second)
)

var planName = regexp.MustCompile(`^[a-z0-9][a-z0-9_-]{0,62}$`)

func (v *validator) limits() {
	l := v.c.Limits
	for _, p := range v.c.policies() {
		v.rule(p.key, p.rule)
	}
	for name := range v.c.Plans {
		if !planName.MatchString(name) {
			v.fail("plans."+name, "want a name of up to 63 lower-case letters, digits, dashes and underscores")
		}
		if name == policy.PlanNone {
			v.fail("plans."+name, "%s stands for organizations without a plan in limits.policies", logging.Quote(name))
		}
	}
	v.policies()
	v.exemptNetworks()
	if _, written := v.c.origins.Exactly("limits.ipv6_prefix"); written || l.IPv6Prefix != 0 {
		v.count("limits.ipv6_prefix", int64(l.IPv6Prefix), web.MinIPv6Prefix, web.MaxIPv6Prefix)
	}
	v.words("limits.key_ceiling.exempt_environments", l.KeyCeiling.ExemptEnvironments, []string{"live", "test"})
	v.organizations("limits.key_ceiling.exempt_organizations", l.KeyCeiling.ExemptOrganizations)
	v.oneOf("limits.on_isolation", l.OnIsolation, "strict", "available")
	v.between("limits.max_clock_skew", l.MaxClockSkew, tomlfile.Duration(10*time.Millisecond), tomlfile.Duration(time.Minute))
	v.between("limits.lease", l.Lease, tomlfile.Duration(2*time.Second), tomlfile.Duration(time.Minute))
	if l.Lease < 2*l.MaxClockSkew {
		v.fail("limits.lease", "%s is less than twice %s, which is %s: clocks that are allowed to differ would make nodes refuse",
			l.Lease, v.also("limits.max_clock_skew"), l.MaxClockSkew)
	}
	failover := v.c.Raft.HeartbeatTimeout + v.c.Raft.ElectionTimeout
	if l.Lease < failover {
		v.fail("limits.lease", "%s is shorter than a failover, for which %s and %s allow %s: every failover would make nodes refuse",
			l.Lease, v.also("raft.heartbeat_timeout"), v.also("raft.election_timeout"), failover)
	}
	v.between("limits.dead_after", l.DeadAfter, tomlfile.Duration(2*time.Second), tomlfile.Duration(time.Hour))
	v.count("limits.max_buckets", int64(l.MaxBuckets), 1024, 1<<26)
	v.quotas(l)
}

// maxExemptNetworks bounds what the address of a request is compared with.
const maxExemptNetworks = 1000

func (v *validator) exemptNetworks() {
	networks := v.c.Limits.ExemptNetworks
	if len(networks) > maxExemptNetworks {
		v.fail("limits.exempt_networks", "has %d entries and may have %d", len(networks), maxExemptNetworks)
	}
	for i, text := range networks {
		if _, err := netname.ParsePrefix(text); err != nil {
			v.fail(fmt.Sprintf("limits.exempt_networks[%d]", i), "want an address or a prefix, as in 203.0.113.0/24, not %s", logging.Quote(text))
		}
	}
}

func (v *validator) quotas(l LimitsConfig) {
	if l.DrawWait == 0 && l.Allowance == 0 && l.MaxAllowances == 0 && l.MaxQuotas == 0 {
		return // programs that do not know these settings get the defaults
	}
	v.between("limits.draw_wait", l.DrawWait, tomlfile.Duration(10*time.Millisecond), tomlfile.Duration(timeouts.Draw))
	if valid := l.Allowance >= 0.000001 && l.Allowance <= 0.1; !valid { // NaN is not valid either
		v.fail("limits.allowance", "want 0.000001 to 0.1, not %v", l.Allowance)
	}
	v.count("limits.max_allowances", int64(l.MaxAllowances), 1024, 1<<26)
	v.count("limits.max_quotas", int64(l.MaxQuotas), 1, 1<<30)
}

func (v *validator) rule(key string, r RuleConfig) {
	v.count(key+".limit", r.Limit, 0, maxLimit)
	switch {
	case r.Window.IsPeriod() || r.TimeZone != "" || r.AnchorDay != 0:
		v.calendar(key, r)
	case r.Window < tomlfile.Duration(time.Second) || r.Window > maxWindow:
		v.fail(key+".window", "want 1s to %s, not %s", maxWindow, r.Window)
	case r.Window%tomlfile.Duration(time.Second) != 0:
		v.fail(key+".window", "want whole seconds, not %s", r.Window)
	}
	algorithms := []string{"sliding_window", "fixed_window", "token_bucket"}
	if strings.HasPrefix(key, "limits.policies[") {
		algorithms = append(algorithms, "balance", "slots") // for the message
	}
	v.oneOf(key+".algorithm", r.Algorithm, algorithms...)
	switch {
	case r.Algorithm == "token_bucket":
		v.count(key+".burst", r.Burst, 1, maxLimit)
	case r.Burst != 0:
		v.fail(key+".burst", "is for token buckets, and %s is %s", v.also(key+".algorithm"), logging.Quote(r.Algorithm))
	}
}

// Limiter translates the section for package limiter. The caller adds the parts of the running node.
func (c LimitsConfig) Limiter() limiter.Config {
	out := limiter.Config{
		Isolation: limiter.Strict, MaxClockSkew: c.MaxClockSkew.D(), MaxBuckets: c.MaxBuckets,
		DrawWait: c.DrawWait.D(), Allowance: c.Allowance, MaxAllowances: c.MaxAllowances, MaxQuotas: c.MaxQuotas,
		SlotLease: min(c.Lease.D(), c.DeadAfter.D()*2/3), // a node must give up its slots well before the leader frees them
	}
	if c.OnIsolation == "available" {
		out.Isolation = limiter.Available
	}
	return out
}

// apiLimits maps the policies.
func (c *Config) apiLimits() (policy.LimitConfig, error) {
	limit := policy.LimitConfig{Plans: make(map[string]limiter.Rule, len(c.Plans)), DebugHeader: c.Limits.DebugHeader}
	limit.OriginalPlanNames = map[string]string{}
	limit.KeyCeiling = policy.KeyCeiling(c.Limits.KeyCeiling)
	limit.IPv6Prefix = c.Limits.IPv6Prefix
	var err error
	if limit.ExemptNetworks, err = netname.Prefixes(c.Limits.ExemptNetworks); err != nil {
		return limit, fmt.Errorf("limits.exempt_networks: %w", err)
	}
	for _, r := range []struct {
		key  string
		from RuleConfig
		to   *limiter.Rule
	}{
		{"limits.anonymous", c.Limits.Anonymous, &limit.Anonymous},
		{"limits.api_key", c.Limits.APIKey, &limit.APIKey},
		{"limits.user", c.Limits.User, &limit.User},
		{"limits.documents", c.Limits.Documents, &limit.Documents},
		{"limits.sign_in", c.Limits.SignIn, &limit.SignIn},
	} {
		if *r.to, err = r.from.rule(); err != nil {
			return limit, fmt.Errorf("%s: %w", r.key, err)
		}
	}
	if c.Limits.countsRegistrations() {
		if limit.Registration, err = c.Limits.Registration.rule(); err != nil {
			return limit, fmt.Errorf("limits.registration: %w", err)
		}
	}
	for name, plan := range c.Plans {
		if limit.Plans[name], err = plan.rule(); err != nil {
			return limit, fmt.Errorf("plans.%s: %w", name, err)
		}
		if plan.OriginalName != "" {
			limit.OriginalPlanNames[name] = plan.OriginalName
		}
	}
	for i, p := range c.Limits.Policies {
		converted := policy.Policy{
			Name: p.Name, Layers: slices.Clone(p.Layers), Routes: slices.Clone(p.Routes), Plans: slices.Clone(p.Plans), Shadow: p.Shadow,
			Environments: append([]string(nil), p.Environments...), Hold: p.Hold, HoldPerKiB: p.HoldPerKiB, LowAt: p.LowAt,
			Methods: c.withMeantMethods(p.Methods), PlanLimits: maps.Clone(p.PlanLimits), Refund: slices.Clone(p.Refund), NotifyAt: slices.Clone(p.NotifyAt),
			Charge: p.Charge, Prices: apiPrices(p.Prices),
			Cost: price.Source{
				Header: p.CostHeader, Fields: slices.Clone(p.CostFields), PerMillion: slices.Clone(p.CostPerMillion),
				Tokens: p.TokenPrices.sheet(), Default: p.CostDefault, PerEvent: p.CostPerEvent,
			},
		}
		converted.OriginalName = p.OriginalName
		converted.When = p.conditions()
		for _, by := range p.By {
			converted.By = append(converted.By, policy.Dimension(by))
		}
		if converted.Rule, err = p.rule(); err != nil {
			return limit, fmt.Errorf("limits.policies[%d]: %w", i, err)
		}
		limit.Policies = append(limit.Policies, converted)
	}
	for _, d := range c.Limits.Descriptors {
		rule := policy.DescriptorRule{Domain: d.Domain, Policy: d.Policy, Unlimited: d.Unlimited}
		for _, e := range d.Entries {
			rule.Entries = append(rule.Entries, policy.DescriptorEntry(e))
		}
		limit.Descriptors = append(limit.Descriptors, rule)
	}
	limit.Policies = policy.WithParents(limit.Policies, routes.API(c.Routes))
	return limit, nil
}

// rule maps a limit.
func (r RuleConfig) rule() (limiter.Rule, error) {
	rule := limiter.Rule{Limit: r.Limit, Window: int64(time.Duration(r.Window) / time.Second), Burst: r.Burst}
	if r.Window.IsPeriod() {
		w, err := r.calendar()
		if err != nil {
			return rule, err
		}
		rule.Window = int64(w)
	}
	switch r.Algorithm {
	case "fixed_window":
		rule.Algorithm = limiter.FixedWindow
	case "sliding_window":
		rule.Algorithm = limiter.SlidingWindow
	case "token_bucket":
		rule.Algorithm = limiter.TokenBucket
	case "balance":
		rule.Algorithm = limiter.Balance
	case "slots":
		rule.Algorithm = limiter.Slots
	default:
		return rule, fmt.Errorf("algorithm %q is not one of fixed_window, sliding_window, token_bucket", r.Algorithm)
	}
	return rule, nil
}

// Rules returns the enforced limits of a valid configuration by their names for people. It lists a counter that routes share once.
func (c *Config) Rules() map[string]limiter.Rule {
	rules := map[string]limiter.Rule{}
	for _, p := range c.policies() {
		rule, err := p.rule.rule()
		if err == nil && !p.shadow && !p.inherited {
			rules[p.title] = rule
		}
	}
	return rules
}

// Rates is like Rules, but leaves out the quotas.
func (c *Config) Rates() map[string]limiter.Rule {
	rules := c.Rules()
	for _, p := range c.policies() {
		if rules[p.title].IsQuota(p.account) {
			delete(rules, p.title)
		}
	}
	return rules
}

func (r RuleConfig) calendar() (calendar.Window, *calendar.Error) {
	return calendar.New(r.Window.String(), r.TimeZone, r.AnchorDay)
}

// windowName tells windows apart as buckets do.
func (r RuleConfig) windowName() string {
	if w, err := r.calendar(); err == nil {
		return w.String()
	}
	return r.Window.String()
}

// seconds returns the length by which to compare windows.
func (r RuleConfig) seconds() float64 {
	if w, err := r.calendar(); err == nil {
		return float64(w.Seconds())
	}
	return r.Window.D().Seconds()
}

// fillRule gives the rule at key the defaults that depend on its other settings.
func (c *Config) fillRule(key string, r *RuleConfig) {
	if r.Window.IsPeriod() && (c.origins == nil || !c.origins.Named(key+".algorithm")) {
		r.Algorithm = "fixed_window"
	}
	r.fillBurst()
}

func (v *validator) calendar(key string, r RuleConfig) {
	switch _, err := r.calendar(); {
	case err != nil && err.Field == "window":
		v.fail(key+".window", "%s if time_zone or anchor_day is set, not %s", err.Problem, r.Window)
	case err != nil:
		v.fail(key+"."+err.Field, "%s", err.Problem)
	case r.Algorithm != "fixed_window":
		v.fail(key+".algorithm", `want "fixed_window" for a calendar window, not %s`, logging.Quote(r.Algorithm))
	}
}

// Advice implements tomlfile.Adviser.
func (RuleConfig) Advice(key string) string {
	if key == "window_seconds" {
		return `write the window with its unit, as in window = "60s"`
	}
	return ""
}

const (
	defaultMaxAllowances = 2_000_000
	defaultMaxBuckets    = 1 << 22
)

// These sizes are bytes of heap.
const (
	// baseMemory is what a busy node needs for its database, its log and its connections.
	baseMemory  = 128 << 20
	quotaBytes  = 2000
	bucketBytes = 64
)

// FitMemory lowers the bounds of quotas, buckets and cached credentials, so that together they fit into a process with limit
// bytes. It changes only the settings that have their default values, and reports whether it has lowered any.
func (c *Config) FitMemory(limit int64) (lowered bool) {
	fifth := max(limit-baseMemory, limit/2, 20<<20) / 5
	fit := func(value, usual, most int64) int64 {
		if value != usual || value <= most {
			return value
		}
		lowered = true
		return most
	}
	l := &c.Limits
	l.MaxAllowances = int(fit(int64(l.MaxAllowances), defaultMaxAllowances, 2*fifth/quotaBytes))
	l.MaxBuckets = int(fit(int64(l.MaxBuckets), defaultMaxBuckets, 2*fifth/bucketBytes))
	c.Auth.CredentialCacheBytes = fit(c.Auth.CredentialCacheBytes, apiconfig.DefaultCredentialCacheBytes, fifth)
	return lowered
}
