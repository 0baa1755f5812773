package effects

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"sluice/authapi/base/distinct"
	"sluice/authapi/policy/route"
	"sluice/raftfsm/state"
)

// This file describes the callers that one version admits at a request.

// person is a caller, wherever it sends its credential. Each of its cells is from a place that the version reads, if there is one.
type person struct {
	pair
	read [2]bool // by the index of a version
}

// reads returns whether a version reads a caller's credential in an area. Without a route, it has no say.
func (c *comparison) reads(a *area, version int) func(*caller) bool {
	if other := len(a.routes) - 1 - version; a.routes[version] == nil && a.routes[other] != nil {
		version = other
	}
	r, places := a.routes[version], map[kind][]string{visitor: {""}}
	return func(who *caller) bool {
		if _, known := places[who.kind]; !known && r != nil {
			places[who.kind] = placesOf(&c.versions[version].Routes[r.Index], who.kind)
		}
		return r == nil || slices.Contains(places[who.kind], who.traits[byPlace])
	}
}

// staysUsed reports whether each version admits somebody. Otherwise it does not matter where credentials are read.
func (s *sampled) staysUsed() bool {
	return slices.ContainsFunc(s.pairs, func(p pair) bool { return p.before.admitted() }) &&
		slices.ContainsFunc(s.pairs, func(p pair) bool { return p.after.admitted() })
}

// people returns the callers of a request without their places. Those whose credential no version reads are mere visitors, and left out.
func (c *comparison) people(s *sampled) (list []*person) {
	readBefore, readAfter := c.reads(s.area, oldVersion), c.reads(s.area, len(c.versions)-1)
	known, unused := map[holder]*person{}, !s.staysUsed()
	for _, p := range s.pairs {
		before, after := readBefore(p.caller), readAfter(p.caller)
		if !before && !after {
			continue
		}
		who := known[p.caller.person()]
		if who == nil {
			who = &person{pair: p, read: [2]bool{unused, unused}}
			known[p.caller.person()], list = who, append(list, who)
		}
		if before {
			who.before, who.read[oldVersion] = p.before, true
		}
		if after {
			who.after, who.read[newVersion] = p.after, true
		}
	}
	return list
}

func (p *person) alwaysRead() bool { return p.read[oldVersion] && p.read[newVersion] }

// admitted is what one version does with the callers of a request.
type admitted struct {
	people []*person
	cell   func(*person) *cell
}

func (c *comparison) admittedBy(version int, people []*person) admitted {
	unread := func(p *person) bool { return !p.read[version] }
	cellOf := func(p *person) *cell { return either(c.versions[version] == c.after, p.after, p.before) }
	return admitted{slices.DeleteFunc(slices.Clone(people), unread), cellOf}
}

// split returns the traits of the selected callers that meet the route's needs, and of those that do not. It keeps only the listed traits.
// A caller without a balance meets the needs, because another line names it.
func (a admitted) split(selects func(*caller) bool, kept ...trait) (yes, no [][traits]string) {
	for _, p := range a.people {
		if !selects(p.caller) {
			continue
		}
		var who [traits]string
		for _, t := range kept {
			who[t] = p.caller.traits[t]
		}
		if result := a.cell(p); result.admitted() || result.lacksBalance() {
			yes = distinct.Append(yes, who)
		} else {
			no = distinct.Append(no, who)
		}
	}
	return yes, slices.DeleteFunc(no, func(who [traits]string) bool { return slices.Contains(yes, who) })
}

// where returns the callers with a result that test accepts.
func (a admitted) where(test func(*caller, *cell) bool) (pairs []*pair) {
	for _, p := range a.people {
		if test(p.caller, a.cell(p)) {
			pairs = append(pairs, &p.pair)
		}
	}
	return pairs
}

// fact is the value of a line in one version.
type fact struct {
	topic  topic
	detail string
	value  string
	usual  bool    // a card leaves it out
	pairs  []*pair // the callers that it is about
	// needs has the parts of the value that can change alone. It is nil if the value has alternatives.
	needs *[traits]string
	// total means that anybody or nobody gets in, so the other facts add nothing.
	total bool
	// anyCredential means that the value asks for nothing but a credential.
	anyCredential bool
}

// access is the facts of one version. Each version has the same details in the same order, from the broadest to the most specific.
type access struct {
	needs   fact
	details []fact
	places  fact
}

// access returns the who lines of a version.
func (c *comparison) access(s *sampled, version int, people []*person) *access {
	a, v := c.admittedBy(version, people), c.versions[version]
	found := &access{needs: c.needsFact(a), details: []fact{accountsFact(a, v, s.rule(version)), c.rolesFact(a), c.balanceFact(a, people)}}
	for _, name := range c.issuers() {
		found.details = append(found.details, c.issuerFact(a, name))
	}
	places := usualPlaces
	if r := s.area.routes[version]; r != nil {
		places = distinct.Append(placesOf(&v.Routes[r.Index], accountKey), placesOf(&v.Routes[r.Index], accountSession)...)
		slices.Sort(places)
	}
	found.places = fact{topic: topicPlaces, value: cmp.Or(placesText(places), "nowhere"), usual: slices.Equal(places, usualPlaces), pairs: found.needs.pairs}
	return found
}

var usualPlaces = []string{placeBearer, placeKey}

// needsFact says what the route's rule and networks ask for. It looks at the first kind of caller that can meet that.
func (c *comparison) needsFact(a admitted) fact {
	f := fact{topic: topicNeeds, pairs: a.where(func(_ *caller, result *cell) bool { return result.admitted() })}
	if f.pairs == nil {
		f.value, f.total = "nobody"+refusalText(a.cell(a.people[0])), true
		return f
	}
	for _, k := range []kind{visitor, customerKey, issuerToken, sellerSession, ownerlessKey, accountKey, accountSession} {
		yes, no := a.split(func(who *caller) bool { return who.kind == k }, byEnvironment, byPlan, byScopes, byNetwork)
		if yes == nil {
			continue
		}
		var alternatives []string
		for _, b := range boxes(yes, no) {
			needs := c.needsOf(&b, no)
			f.needs, alternatives = &needs, append(alternatives, needsText(k, needs))
		}
		f.value, f.total = strings.Join(alternatives, "; or "), k == visitor
		if len(alternatives) > 1 || k == visitor {
			f.needs = nil
		}
		f.anyCredential = k.hasKey() && len(no) == 0
		break
	}
	return f
}

// accountsFact says whether ordinary accounts get in.
func accountsFact(a admitted, v *version, rule *route.Rule) fact {
	f := fact{topic: topicAccounts, pairs: a.where(func(who *caller, result *cell) bool { return who.kind.ofAccount() && result.admitted() })}
	unlisted := func(scope string) bool {
		return v.SelfService != nil && !v.set.Lists(scope) && !v.set.ForeignScope(scope)
	}
	lacksScope := func(who *caller, result *cell) bool {
		return who.kind.ofAccount() && result.refusedWith("insufficient_scope")
	}
	switch strangers := slices.ContainsFunc(f.pairs, func(p *pair) bool { return p.caller.isStranger() }); {
	case strangers:
		f.value = either(v.Auth.RegistrationClosed, "existing ones get in", "ANYBODY WHO REGISTERS gets in")
	case f.pairs != nil:
		f.value, f.usual = "those with a plan get in", len(rule.Scopes) == 0 // a scope looks like a guard
	case a.where(lacksScope) != nil && slices.ContainsFunc(rule.Scopes, unlisted):
		f.value = "refused, because scopes.self_service lacks the scope"
	default:
		f.value, f.usual = "refused", true
	}
	return f
}

func (c *comparison) rolesFact(a admitted) fact {
	yes, no := a.split(func(who *caller) bool { return who.kind.hasSession() }, byRole)
	f := fact{topic: topicRoles, pairs: a.where(func(who *caller, result *cell) bool { return who.kind.hasSession() && result.admitted() })}
	none := yes == nil || (f.pairs == nil && c.before != nil) // in a change, it is news if they get past a balance
	f.value, f.usual = either(none, "none", "all"), none || len(no) == 0
	if !f.usual {
		f.value += " but " + list(valuesOf(no, byRole), "and")
	}
	return f
}

func (c *comparison) balanceFact(a admitted, people []*person) fact {
	f := fact{topic: topicNoBalance, value: "no caller", pairs: a.where(func(_ *caller, result *cell) bool { return result.lacksBalance() })}
	f.usual = f.pairs == nil
	if f.usual {
		return f
	}
	yes, no := callerSet{}, callerSet{}
	for _, p := range people {
		if result := a.cell(p); result.lacksBalance() {
			yes[p.caller.admittedAs()] = true
		} else if result.admitted() {
			no[p.caller.admittedAs()] = true
		}
	}
	f.value = c.name(yes, no).text
	return f
}

// issuerFact says which tokens of an issuer get in, if they have what the rule needs besides claims.
func (c *comparison) issuerFact(a admitted, issuer string) fact {
	f := fact{topic: topicIssuer, detail: issuer, value: "refused", needs: new([traits]string)}
	f.pairs = a.where(func(who *caller, result *cell) bool { return who.issuer == issuer && result.admitted() })
	var accepted, audiences []string
	for _, of := range c.audiences() {
		yes, _ := a.split(func(who *caller) bool { return who.class == of && who.issuer == issuer }, byIssuerClaims, byClaims)
		if yes == nil {
			continue
		}
		audiences = append(audiences, of.audience+prefixed(", with ", c.claims.text(valuesOf(yes, byIssuerClaims))))
		f.needs[byClaims] = prefixed(", and with ", c.claims.text(valuesOf(yes, byClaims)))
		accepted = append(accepted, audiences[len(audiences)-1]+f.needs[byClaims])
	}
	if accepted != nil {
		const accepts = "accepted for the audience "
		f.value, f.needs[byIssuerClaims] = accepts+strings.Join(accepted, "; or "), accepts+strings.Join(audiences, "; or ")
	}
	return f
}

// text names the claims of some tokens. It leaves out a token that has more than another.
func (sets claimSets) text(keys []string) string {
	hasMore := func(key string) bool {
		return slices.ContainsFunc(keys, func(other string) bool {
			common := maps.Clone(sets[key])
			maps.DeleteFunc(common, func(name string, _ []string) bool { return sets[other][name] == nil })
			return other != key && maps.EqualFunc(common, sets[other], slices.Equal)
		})
	}
	return list(slices.DeleteFunc(slices.Clone(keys), hasMore), "or")
}

// isStranger reports whether anybody becomes this caller by registering.
func (c *caller) isStranger() bool {
	return c.kind.ofAccount() && c.traits[byPlan] == "" && cmp.Or(c.traits[byRole], state.RoleOwner) == state.RoleOwner
}
