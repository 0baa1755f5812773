package effects

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"sluice/authapi/base/distinct"
	"sluice/authapi/credential"
	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/raftfsm/state"
)

// This file chooses the callers of a request. Their kinds are fixed. Their traits come from the request's own routes, so that they
// do not multiply across routes.

// kind is a kind of caller, as JSON names it.
type kind string

const (
	visitor        kind = "visitor"
	otherService   kind = "other_token" // a Bearer token that is meant for the application
	accountSession kind = "account_session"
	sellerSession  kind = "seller_session"
	accountKey     kind = "account_key"
	customerKey    kind = "customer_key"
	ownerlessKey   kind = "ownerless_key"
	issuerToken    kind = "issuer_token"
)

var keyKinds = []kind{accountKey, customerKey, ownerlessKey}

func (k kind) hasKey() bool     { return slices.Contains(keyKinds, k) }
func (k kind) hasSession() bool { return k == accountSession || k == sellerSession }
func (k kind) ofAccount() bool  { return k == accountSession || k == accountKey }

// trait is a way in which callers of one kind differ.
type trait int

// The traits. The value "" is the plain case: a live key, no plan, no scopes, no claims, an address that no setting names.
const (
	byEnvironment trait = iota
	byRole
	byPlan         // the stored name
	byScopes       // separated by spaces
	byIssuerClaims // a key of claimSets
	byClaims       // the same, for a rule
	byPlace        // where the credential is, as in a route's credentials
	byNetwork
	traits
)

// class is the callers that have one name in a row.
type class struct {
	kind             kind
	issuer, audience string
}

// holder is a caller without what only its request says.
type holder struct {
	class
	traits [traits]string
}

type caller struct {
	class
	traits  [traits]string
	address netip.Addr
}

func (c *caller) holder() holder {
	h := holder{c.class, c.traits}
	h.traits[byPlace], h.traits[byNetwork] = "", ""
	return h
}

// person returns the caller without the place of its credential.
func (c *caller) person() holder {
	h := holder{c.class, c.traits}
	h.traits[byPlace] = ""
	return h
}

// admittedAs returns the caller without the traits that only decide whether it gets in.
func (c *caller) admittedAs() holder {
	h := c.person()
	h.traits[byScopes], h.traits[byIssuerClaims], h.traits[byClaims] = "", "", ""
	return h
}

func (c *comparison) credentialOf(who *caller) *credential.Sample {
	s := &credential.Sample{
		Seller: !who.kind.ofAccount(), Plan: who.traits[byPlan], Role: who.traits[byRole], Scopes: strings.Fields(who.traits[byScopes]),
		Owned: who.kind == customerKey, Test: who.traits[byEnvironment] == state.EnvTest, Issuer: who.issuer, Audience: who.audience,
		Claims: map[string][]string{},
	}
	maps.Copy(s.Claims, c.claims[who.traits[byIssuerClaims]])
	for name, values := range c.claims[who.traits[byClaims]] {
		if c.namesCaller(who.issuer, name) {
			s.Claims[name] = nil // such a claim can have only one value
		}
		s.Claims[name] = slices.Concat(s.Claims[name], values)
	}
	return s
}

// namesCaller reports whether a claim says who the caller of an issuer is.
func (c *comparison) namesCaller(name, claim string) bool {
	return slices.ContainsFunc(c.after.Issuers, func(s issuer.Settings) bool {
		return s.Issuer == name && (claim == cmp.Or(s.Claims.User, "sub") || claim == s.Claims.Owner)
	})
}

// callers returns the callers of a request.
func (c *comparison) callers(a *area, method string) (all []caller) {
	var rules []*route.Rule
	scopes := []string{""}
	for _, r := range a.routes {
		if r == nil {
			continue
		}
		if rule := r.Requirement([]byte(method)).Rule; rule != nil {
			rules, scopes = append(rules, rule), distinct.Append(scopes, rule.Text)
		}
	}
	if len(scopes) > 2 { // only a caller with the scopes of both rules gets in under both
		scopes = distinct.Append(scopes, strings.Join(distinct.Append(strings.Fields(scopes[1]), strings.Fields(scopes[2])...), " "))
	}
	add := func(who class, values box) { all = append(all, values.callers(who)...) }
	add(class{kind: visitor}, box{})
	add(class{kind: otherService}, box{byPlace: {placeBearer}})
	sessionPlaces, tokenPlaces := c.places(a, accountSession), c.places(a, issuerToken)
	for _, k := range []kind{accountSession, sellerSession} {
		add(class{kind: k}, box{byRole: policy.RolesAll, byPlan: c.plans, byPlace: sessionPlaces})
	}
	for _, k := range keyKinds {
		add(class{kind: k}, box{byEnvironment: {"", state.EnvTest}, byPlan: c.plans, byScopes: scopes, byPlace: c.places(a, k)})
	}
	for _, who := range c.audiences() {
		values := box{byScopes: scopes, byPlace: tokenPlaces, byIssuerClaims: {""}, byClaims: {""}}
		for _, v := range c.versions {
			for _, s := range v.Issuers {
				if s.Issuer == who.issuer {
					values[byIssuerClaims] = distinct.Append(values[byIssuerClaims], c.claims.add(s.Require)...)
				}
				if s.Issuer == who.issuer && (s.Claims.Plan != "" || s.Seller != "") {
					values[byPlan] = c.plans
				}
			}
		}
		for _, rule := range rules {
			for _, table := range slices.Concat(rule.Require...) {
				if table.Covers(who.issuer, who.audience) {
					values[byClaims] = distinct.Append(values[byClaims], c.claims.add(requiredClaims(&table))...)
				}
			}
		}
		add(who, values)
	}
	return c.fromNetworks(a, all)
}

// callers returns a caller for each combination of the box's values.
func (b *box) callers(of class) []caller {
	list := []caller{{class: of}}
	for t, values := range b {
		if values == nil {
			continue
		}
		varied := make([]caller, 0, len(list)*len(values))
		for _, who := range list {
			for _, value := range values {
				who.traits[t] = value
				varied = append(varied, who)
			}
		}
		list = varied
	}
	return list
}

// audiences returns a class for each audience of each issuer.
func (c *comparison) audiences() (list []class) {
	for _, v := range c.versions {
		for _, a := range v.set.Audiences() {
			list = distinct.Append(list, class{issuerToken, a.Issuer, a.Name})
		}
	}
	slices.SortFunc(list, func(a, b class) int {
		return cmp.Or(cmp.Compare(a.issuer, b.issuer), cmp.Compare(a.audience, b.audience))
	})
	return list
}

func (c *comparison) issuers() (names []string) {
	for _, who := range c.audiences() {
		names = distinct.Append(names, who.issuer)
	}
	return names
}

// claimSets has the claims of tokens, by a text that shows them.
type claimSets map[string]map[string][]string

// add returns the keys of tokens that match a table. Each accepted value is in one of them, so that its removal shows.
func (sets claimSets) add(table map[string][]string) (keys []string) {
	names := slices.Sorted(maps.Keys(table))
	token := func(varied, value string) {
		claims := map[string][]string{}
		var texts []string
		for _, name := range names {
			accepted := slices.Min(table[name])
			if name == varied {
				accepted = value
			}
			texts = append(texts, fmt.Sprintf("%s = %q", name, accepted))
			claims[name] = []string{matching(accepted)}
		}
		key := strings.Join(texts, ", ")
		sets[key], keys = claims, distinct.Append(keys, key)
	}
	token("", "")
	for _, name := range names {
		for _, value := range table[name] {
			token(name, value)
		}
	}
	return keys
}

// matching returns a value that a pattern accepts. A pattern may end in "*".
func matching(pattern string) string {
	if prefix, open := strings.CutSuffix(pattern, "*"); open {
		return prefix + "x"
	}
	return pattern
}

func requiredClaims(table *route.ClaimTable) map[string][]string {
	claims := map[string][]string{}
	for _, claim := range table.Others {
		claims[claim.Name] = claim.Values
	}
	return claims
}

const placeKey, placeBearer, placeCookie = "x-api-key", "scheme:Bearer", "cookie"

// places returns where a kind of caller sends its credential: in one place that the routes of all versions read, and in each place that
// only one of them reads. If they read none, it is the usual place.
func (c *comparison) places(a *area, k kind) (list []string) {
	var read [][]string
	for i, r := range a.routes {
		if r != nil {
			read = append(read, placesOf(&c.versions[i].Routes[r.Index], k))
		}
	}
	hasCommon := false
	for _, place := range slices.Concat(read...) {
		common := !slices.ContainsFunc(read, func(places []string) bool { return !slices.Contains(places, place) })
		if !common || !hasCommon {
			list = distinct.Append(list, place)
		}
		hasCommon = hasCommon || common
	}
	switch {
	case list != nil:
		return list
	case k.hasKey():
		return []string{placeKey}
	}
	return []string{placeBearer}
}

// placesOf returns the places in which a route reads the credential of a kind of caller. Equal places have equal names.
func placesOf(r *route.Route, k kind) (places []string) {
	listed := r.Credentials
	if len(listed) == 0 && !r.NoCredentials {
		listed = route.DefaultPlaces()
	}
	for _, place := range listed {
		switch lower := strings.ToLower(place); {
		case lower == "authorization", lower == "header:authorization", lower == "scheme:bearer":
			places = distinct.Append(places, placeBearer)
		case k.hasKey() || place != placeKey:
			places = distinct.Append(places, place)
		}
	}
	if r.Cookies && k.hasSession() {
		places = append(places, placeCookie)
	}
	return places
}

// fromNetworks returns each caller from an address of each kind that the area's networks and the exempt ones tell apart.
func (c *comparison) fromNetworks(a *area, callers []caller) (all []caller) {
	var lists [][]netip.Prefix
	for i, v := range c.versions {
		if r := a.routes[i]; r != nil {
			lists = append(lists, v.Routes[r.Index].AllowedNetworks)
		}
	}
	for _, v := range c.versions {
		lists = append(lists, v.Limits.ExemptNetworks)
	}
	for _, from := range distinctAddresses(slices.Concat(lists...), lists) {
		for _, who := range callers {
			who.address, who.traits[byNetwork] = from.address, from.name
			all = append(all, who)
		}
	}
	return all
}

// origin is an address, and the networks that it stands for. name is "" for an address that is in none.
type origin struct {
	address netip.Addr
	name    string
}

// outsiders are addresses for documentation. One of them is usually in no list.
var outsiders = []netip.Addr{netip.MustParseAddr("203.0.113.77"), netip.MustParseAddr("192.0.2.77"), netip.MustParseAddr("2001:db8:ffff::77")}

// distinctAddresses returns an outsider, and addresses from the named networks. No two of them are in the same lists.
func distinctAddresses(named []netip.Prefix, lists [][]netip.Prefix) []origin {
	membership := func(address netip.Addr) (bits uint) {
		for i, list := range lists {
			if slices.ContainsFunc(list, func(p netip.Prefix) bool { return p.Contains(address) }) {
				bits |= 1 << i
			}
		}
		return bits
	}
	outsider := slices.MinFunc(outsiders, func(a, b netip.Addr) int { return cmp.Compare(membership(a), membership(b)) })
	found, members, networks := []origin{{address: outsider}}, []uint{membership(outsider)}, [][]string{nil}
	slices.SortStableFunc(named, func(a, b netip.Prefix) int { return b.Bits() - a.Bits() })
	for _, p := range named {
		for _, address := range []netip.Addr{p.Masked().Addr(), lastAddress(p)} {
			i := slices.Index(members, membership(address))
			switch {
			case address.IsUnspecified():
			case i < 0:
				found, members, networks = append(found, origin{address: address}), append(members, membership(address)), append(networks, []string{networkText(p)})
			case i > 0 && !slices.ContainsFunc(named, func(inner netip.Prefix) bool { return inner.Bits() > p.Bits() && inner.Contains(address) }):
				networks[i] = distinct.Append(networks[i], networkText(p))
			}
		}
	}
	for i := range found {
		found[i].name = strings.Join(networks[i], ", ")
	}
	return found
}

func lastAddress(p netip.Prefix) netip.Addr {
	bytes := p.Addr().AsSlice()
	for bit := p.Bits(); bit < 8*len(bytes); bit++ {
		bytes[bit/8] |= 0x80 >> (bit % 8)
	}
	address, _ := netip.AddrFromSlice(bytes)
	return address
}

func networkText(p netip.Prefix) string {
	if p.IsSingleIP() {
		return p.Addr().String()
	}
	return p.String()
}
