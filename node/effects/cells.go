package effects

import (
	"cmp"
	"encoding/base64"
	"slices"
	"strings"

	"sluice/authapi/base/distinct"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/limiter"
)

// This file decides the samples under one version of the settings, or under two.

// The indexes of the versions in a comparison, and of the one in a table.
const oldVersion, newVersion, onlyVersion = 0, 1, 0

// version is one version of the settings, ready to decide samples.
type version struct {
	*Settings
	set     *policy.Settings
	sampler *edge.Sampler
	issuers []issuer.Settings
	parents route.Parents
	entries map[holder]lookedUp
	home    map[*route.CompiledRoute]*area // the area that is the route's own place
}

type lookedUp struct {
	entry *credential.Entry
	err   error
}

func compile(s *Settings) (*version, error) {
	set, err := policy.Compile(s.Limits, s.Routes, s.Resources, nil)
	if err != nil {
		return nil, err
	}
	set.UseIssuers(s.Issuers)
	set.UseSelfService(s.SelfService)
	v := &version{Settings: s, set: set, issuers: policy.KeepingClaims(s.Routes, s.Issuers), entries: map[holder]lookedUp{}}
	v.parents, v.home = route.ParentsOf(s.Routes), map[*route.CompiledRoute]*area{}
	v.sampler, err = edge.NewSampler(set, s.Auth, s.HTTP, s.Console)
	return v, err
}

// find returns the first policy that test accepts, or nil.
func (v *version) find(test func(policy.Policy) bool) *policy.Policy {
	if i := slices.IndexFunc(v.Limits.Policies, test); i >= 0 {
		return &v.Limits.Policies[i]
	}
	return nil
}

func (v *version) sells() bool { return v.find(policy.Sells) != nil }

// configured returns the policy with this stored name, or nil.
func (v *version) configured(stored string) *policy.Policy {
	return v.find(func(p policy.Policy) bool { return cmp.Or(p.OriginalName, p.Name) == stored })
}

// named returns the policy with this name, or nil.
func (v *version) named(name string) *policy.Policy {
	return v.find(func(p policy.Policy) bool { return p.Name == name })
}

// comparison is the versions of one run.
type comparison struct {
	before, after *version   // before is nil for a table
	versions      []*version // those that are not nil
	plans         []string   // the stored names of both versions' plans, after ""
	claims        claimSets
	counting      map[string]bool // the stored names of the policies of after that have counted a sample
	// later has what each route of before has become, and earlier is the reverse. They lack removed and new routes.
	later, earlier map[*route.CompiledRoute]*route.CompiledRoute
}

func newComparison(before, after *Settings) (*comparison, error) {
	c := &comparison{plans: []string{""}, claims: claimSets{}, counting: map[string]bool{}}
	for _, s := range []*Settings{before, after} {
		if s == nil {
			continue
		}
		v, err := compile(s)
		if err != nil {
			return nil, err
		}
		c.before, c.after, c.versions = c.after, v, append(c.versions, v)
		for _, plan := range v.set.Plans() {
			c.plans = append(c.plans, v.set.StoredPlan(plan))
		}
	}
	slices.Sort(c.plans)
	c.plans = slices.Compact(c.plans)
	c.matchRoutes()
	return c, nil
}

// cell is what one request of one caller gets.
type cell struct {
	route   *route.CompiledRoute // nil for none
	refusal *web.Problem         // nil if the request is admitted
	limits  []policy.Spending    // balances too
	quotes  map[string][]quote   // by the stored names of the policies that read the response
	// The other fields say what the application gets.
	anonymous bool
	owner     owner
	metadata  bool
	token     bool // the caller's Authorization
}

// owner is whom the application gets as a caller's owner.
type owner int

const (
	noOwner owner = iota
	ownerOfKey
	ownerIsOrganization
)

func (c *cell) admitted() bool { return c != nil && c.refusal == nil }

func (c *cell) refusedWith(code string) bool {
	return c != nil && c.refusal != nil && c.refusal.Code == code
}

func (c *cell) lacksBalance() bool { return c.refusedWith("insufficient_balance") }

// spends reports whether the policy with this stored name counts the request.
func (c *cell) spends(stored string) bool {
	return slices.ContainsFunc(c.limits, func(s policy.Spending) bool { return s.Stored == stored })
}

func isBalance(s policy.Spending) bool { return s.Rule.Algorithm == limiter.Balance }

// counterpart returns the limit that takes the place of s, which is of the other version, or nil. A caller's basic limit has another
// name if its plan comes or goes, and may count by something else. A balance does not take the place of a limit.
func (c *cell) counterpart(s *policy.Spending) *policy.Spending {
	i := slices.IndexFunc(c.limits, func(own policy.Spending) bool {
		return own.Basic == s.Basic && isBalance(own) == isBalance(*s) && (s.Basic || own.Stored == s.Stored)
	})
	if i < 0 {
		return nil
	}
	return &c.limits[i]
}

// countsRouteCost reports whether a limit is neither priced nor sold.
func countsRouteCost(s *policy.Spending) bool { return s.Prices == nil && !s.Sold }

// routeCost returns what the request counts under such limits, or 0 if there are none.
func (c *cell) routeCost() int64 {
	for _, s := range c.limits {
		if countsRouteCost(&s) && s.Rule.Algorithm != limiter.Slots {
			return s.Cost
		}
	}
	return 0
}

// equal reports whether two cells of one request and version are the same.
func (c *cell) equal(other *cell) bool {
	sameLimit := func(a, b policy.Spending) bool {
		return a.Stored == b.Stored && a.Rule == b.Rule && a.Cost == b.Cost && a.Prices == b.Prices && slices.Equal(a.By, b.By)
	}
	sameIdentity := c.anonymous == other.anonymous && c.owner == other.owner && c.metadata == other.metadata && c.token == other.token
	return c.refusal == other.refusal && sameIdentity && slices.EqualFunc(c.limits, other.limits, sameLimit)
}

func (c *cell) pays() bool {
	return slices.ContainsFunc(c.limits, func(s policy.Spending) bool { return s.Sold || (s.Basic && s.Rule.IsQuota(true)) })
}

// sampled is one request with the cells of all its callers.
type sampled struct {
	area   *area
	method string
	pairs  []pair
}

// rule returns the rule of a version for the request. Without one, it returns a rule that asks for nothing.
func (s *sampled) rule(version int) *route.Rule {
	var found *route.Rule
	if r := s.area.routes[version]; r != nil {
		found = r.Requirement([]byte(s.method)).Rule
	}
	return cmp.Or(found, &route.Rule{Cost: 1})
}

// pair is the cells of one caller. before is nil in a table.
type pair struct {
	caller        *caller
	before, after *cell
}

// sample decides one request for each caller.
func (c *comparison) sample(a *area, method string) *sampled {
	s := &sampled{area: a, method: method}
	callers := c.callers(a, method)
	s.pairs = make([]pair, len(callers))
	for _, v := range c.versions {
		quotes := map[quoted][]quote{}
		var distinct []*cell // callers with the same terms share a cell, so that it is compared once
		for i := range callers {
			found := c.decide(v, s, &callers[i], quotes)
			if j := slices.IndexFunc(distinct, found.equal); j >= 0 {
				found = distinct[j]
			} else if found.admitted() {
				distinct = append(distinct, found)
			}
			p := &s.pairs[i]
			p.caller, p.before, p.after = &callers[i], p.after, found
		}
	}
	for _, p := range s.pairs {
		if p.after.admitted() {
			a.used = distinct.Append(a.used, method)
		}
		for _, l := range p.after.limits {
			c.counting[l.Stored] = true
		}
	}
	return s
}

// quoted identifies the callers of one request that pay alike under a policy.
type quoted struct {
	stored  string
	advance int64
}

func (c *comparison) decide(v *version, s *sampled, who *caller, known map[quoted][]quote) *cell {
	at := s.area.Area
	if v == c.before && s.area.origin != nil {
		at = s.area.origin
	}
	r := edge.SampleRequest{SampleMessage: edge.SampleMessage{Method: s.method, Host: at.SampleHost, Target: at.SamplePath, Proxied: s.area.proxied, Client: who.address}}
	c.identify(&r, v, who)
	out := new(cell)
	v.sampler.Decide(&r, func(d *edge.Sampled) {
		*out = cell{route: d.Route, refusal: d.Refusal, limits: d.Spending, anonymous: d.Anonymous, metadata: d.Metadata != "", token: d.Token}
		if d.Owner != "" {
			out.owner = either(d.Owner == credential.SampleOwner, ownerOfKey, ownerIsOrganization)
		}
		for _, l := range d.Spending {
			if !l.ReadsResponse {
				continue
			}
			id := quoted{l.Stored, l.Cost}
			if known[id] == nil {
				known[id] = c.quote(d, s, v.configured(l.Stored))
			}
			if out.quotes == nil {
				out.quotes = map[string][]quote{}
			}
			out.quotes[l.Stored] = known[id]
		}
	})
	return out
}

// The credentials of samples only have the right form. What they stand for is given beside them.
const sampleKey, sampleToken = "sample-key-that-is-long-enough-to-be-one", "eyJ.sample.token"

var errOtherService = credential.Invalid("the token is not valid")

// identify gives a request the credential of a caller.
func (c *comparison) identify(r *edge.SampleRequest, v *version, who *caller) {
	text := sampleToken
	switch who.kind {
	case visitor:
		return
	case otherService:
		r.Failure = errOtherService
	default:
		id := who.holder()
		found, known := v.entries[id]
		if !known {
			found.entry, found.err = credential.SampleEntry(v.set, v.Auth, v.issuers, c.credentialOf(who), edge.SampleTime)
			// Nobody had a new plan before. Its limits are compared with those that an admitted organization would have had.
			if found.err == nil && c.isNewPlan(who.traits[byPlan]) {
				found.entry.Payer.AssumeAdmitted()
			}
			v.entries[id] = found
		}
		r.Credential, r.Failure = found.entry, found.err
		if who.kind.hasKey() {
			text = sampleKey
		}
	}
	switch kind, name, _ := strings.Cut(who.traits[byPlace], ":"); kind {
	case "x-api-key":
		r.Header = web.HeaderPair{Name: "X-API-Key", Value: text}
	case "scheme":
		r.Header = web.HeaderPair{Name: "Authorization", Value: name + " " + text}
	case "basic":
		r.Header = web.HeaderPair{Name: "Authorization", Value: "Basic " + base64.StdEncoding.EncodeToString([]byte(":"+text))}
	case "header":
		r.Header = web.HeaderPair{Name: name, Value: text}
	case "query":
		r.Target += "?" + name + "=" + text
	case placeCookie:
		r.Cookie = text
	}
}

// result returns the cell for JSON. c may be nil.
func (c *cell) result() *Result {
	if c == nil {
		return nil
	}
	r := &Result{Admitted: c.admitted(), Owner: ownerWords[c.owner], Metadata: c.metadata}
	if c.route != nil {
		r.Route, r.Upstreams = c.route.Name, upstreamsOf(c.route)
	}
	if !r.Admitted {
		r.Status, r.Code = c.refusal.Status, c.refusal.Code
		return r
	}
	r.Limits, r.Pays = []Limit{}, []Payment{}
	for _, s := range c.limits {
		l := Limit{Policy: s.Policy, Limit: s.Rule.Limit, Window: windowOf(s.Rule), Burst: s.Rule.Burst, Cost: s.Cost}
		for _, d := range s.By {
			l.By = append(l.By, string(d))
		}
		for _, q := range c.quotes[s.Stored] {
			l.Cost = 0
			r.Pays = append(r.Pays, Payment{Policy: s.Policy, Sample: q.name(), Units: q.units, Basis: q.basis})
		}
		switch {
		case !isBalance(s):
			r.Limits = append(r.Limits, l)
		case !s.ReadsResponse:
			r.Pays = append(r.Pays, Payment{Policy: s.Policy, Units: s.Cost, Basis: "fixed"})
		}
	}
	return r
}

func upstreamsOf(r *route.CompiledRoute) (urls []string) {
	for _, u := range r.Upstreams {
		urls = append(urls, u.URL)
	}
	return urls
}
