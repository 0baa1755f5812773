package effects

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/limiter"
)

// This file decides the samples under one version of the settings, or under two.

// version is one version of the settings, ready to decide samples.
type version struct {
	*Settings
	set     *policy.Set
	sampler *edge.Sampler
	issuers []issuer.Settings
	sells   bool
	entries map[holder]lookedUp
}

type lookedUp struct {
	entry *credential.Entry
	err   error
}

func newVersion(s *Settings) (*version, error) {
	set, err := policy.Compile(s.Limits, s.Routes, s.Resources, nil)
	if err != nil {
		return nil, err
	}
	set.UseIssuers(s.Issuers)
	set.UseSelfService(s.SelfService)
	v := &version{Settings: s, set: set, issuers: policy.KeepingClaims(s.Routes, s.Issuers), sells: policy.Sells(set), entries: map[holder]lookedUp{}}
	v.sampler, err = edge.NewSampler(set, s.Auth, s.HTTP, s.Console)
	return v, err
}

// configured returns the policy with this stored name, or nil.
func (v *version) configured(stored string) *policy.Policy {
	i := slices.IndexFunc(v.Limits.Policies, func(p policy.Policy) bool { return cmp.Or(p.OriginalName, p.Name) == stored })
	if i < 0 {
		return nil
	}
	return &v.Limits.Policies[i]
}

// comparison is the versions of one run.
type comparison struct {
	before, after *version   // before is nil for a table
	versions      []*version // those that are not nil
	plans         []string   // the stored names of both versions' plans, after ""
	claims        claimSets
	counting      map[string]bool // the stored names of the policies of after that have counted a sample
}

func newComparison(before, after *Settings) (*comparison, error) {
	c := &comparison{plans: []string{""}, claims: claimSets{}, counting: map[string]bool{}}
	for _, s := range []*Settings{before, after} {
		if s == nil {
			continue
		}
		v, err := newVersion(s)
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
	owner     string
	metadata  bool
}

// The values of cell.owner, besides "".
const ownerOfKey, ownerIsOrganization = "the key's owner", "the organization"

func (c *cell) admitted() bool { return c != nil && c.refusal == nil }

// spends returns the limit with this stored name, or nil.
func (c *cell) spends(stored string) *policy.Spending {
	i := slices.IndexFunc(c.limits, func(s policy.Spending) bool { return s.Stored == stored })
	if i < 0 {
		return nil
	}
	return &c.limits[i]
}

// counterpart returns the limit that takes the place of s, which is of the other version, or nil. A caller's basic limit has another
// name if its plan comes or goes.
func (c *cell) counterpart(s *policy.Spending) *policy.Spending {
	if same := c.spends(s.Stored); same != nil || !s.Basic || len(c.limits) == 0 {
		return same
	}
	if basic := &c.limits[0]; basic.Basic && basic.By[0] == s.By[0] {
		return basic
	}
	return nil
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
		for i := range callers {
			p := &s.pairs[i]
			p.caller, p.before, p.after = &callers[i], p.after, c.decide(v, s, &callers[i], quotes)
		}
	}
	for _, p := range s.pairs {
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
	var r edge.SampleRequest
	r.SampleMessage = edge.SampleMessage{Method: s.method, Host: s.area.SampleHost, Target: s.area.SamplePath, Proxied: s.area.proxied, Client: who.address}
	c.identify(&r, v, who)
	out := new(cell)
	v.sampler.Decide(&r, func(d *edge.Sampled) {
		*out = cell{route: d.Route, refusal: d.Refusal, limits: d.Spending, anonymous: d.Anonymous, metadata: d.Metadata != ""}
		switch d.Owner {
		case "":
		case credential.SampleOwner:
			out.owner = ownerOfKey
		default:
			out.owner = ownerIsOrganization
		}
		for _, l := range d.Spending {
			if !l.ReadsResponse {
				continue
			}
			id := quoted{l.Stored, l.Cost}
			if known[id] == nil {
				known[id] = c.quote(d, s, &l)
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
	r := &Result{Admitted: c.admitted(), Owner: c.owner, Metadata: c.metadata}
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
		case s.Rule.Algorithm != limiter.Balance:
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

// remarks returns the rows that are about no request. All requests must have been sampled.
func (c *comparison) remarks() (rows []Effect) {
	add := func(kind, text string) {
		rows = append(rows, Effect{Kind: kind, Text: text, Requests: []Request{}, Callers: []Caller{}})
	}
	for _, p := range c.after.Limits.Policies {
		stored, name := cmp.Or(p.OriginalName, p.Name), fmt.Sprintf("the policy %q", p.Name)
		forChecks := slices.Contains(p.By, policy.ByCheck) || slices.Contains(p.By, policy.ByDescriptor)
		switch {
		case c.counting[stored], forChecks, c.before != nil && c.before.configured(stored) != nil:
		case p.Shadow:
			add(Still, name+" is a shadow policy, so it refuses nobody")
		default:
			add(Still, name+" counts NOBODY: no request that gets in has all that its by, routes, methods and plans ask for")
		}
	}
	return rows
}
