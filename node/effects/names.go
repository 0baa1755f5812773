package effects

import (
	"cmp"
	"slices"
	"strings"

	"sluice/authapi/base/distinct"
	"sluice/authapi/policy"
	"sluice/raftfsm/state"
)

// This file names the callers of a row. A name such as "keys" is used only if the row holds for every kind of key.

type callerSet map[holder]bool

func (s callerSet) meets(other callerSet) bool {
	for who := range s {
		if other[who] {
			return true
		}
	}
	return false
}

// ofClass returns the traits of the callers of one class.
func (s callerSet) ofClass(c class) (list [][traits]string) {
	for who := range s {
		if who.class == c {
			list = append(list, who.traits)
		}
	}
	return list
}

// box is all callers of a class that have one of the listed values in each trait. A trait without values does not matter.
type box [traits][]string

func (b *box) has(who [traits]string) bool {
	for t, values := range b {
		if values != nil && !slices.Contains(values, who[t]) {
			return false
		}
	}
	return true
}

// boxes returns few boxes that have all of yes and none of no.
func boxes(yes, no [][traits]string) (list []box) {
	var b box
	for t := range traits {
		b[t] = valuesOf(yes, t)
	}
	split := slices.IndexFunc(b[:], func(values []string) bool { return len(values) > 1 })
	if split < 0 || !slices.ContainsFunc(no, b.has) {
		for t := traits - 1; t >= 0; t-- {
			wider := b
			wider[t] = nil
			if !slices.ContainsFunc(no, wider.has) {
				b = wider
			}
		}
		return []box{b}
	}
	for _, value := range b[split] {
		for _, part := range boxes(slices.DeleteFunc(slices.Clone(yes), func(who [traits]string) bool { return who[split] != value }), no) {
			list = addBox(list, part, split)
		}
	}
	return list
}

// addBox adds b to list. If a box differs from b only in one trait, it gets b's values instead.
func addBox(list []box, b box, t int) []box {
	for i := range list {
		other := list[i]
		other[t] = b[t]
		if !slices.EqualFunc(other[:], b[:], slices.Equal) {
			continue
		}
		if list[i][t] == nil || b[t] == nil {
			list[i][t] = nil
		} else {
			list[i][t] = distinct.Append(list[i][t], b[t]...)
		}
		return list
	}
	return append(list, b)
}

func valuesOf(callers [][traits]string, t trait) (values []string) {
	for _, who := range callers {
		values = distinct.Append(values, who[t])
	}
	slices.Sort(values)
	return values
}

// naming is the name of some callers, and the same for JSON.
type naming struct {
	text    string
	callers []Caller
}

const everyCredential = "callers with a credential"

// group is classes that have a name together.
type group struct {
	name    string
	members []class
}

func (c *comparison) groups() []group {
	of := func(kinds ...kind) (list []class) {
		for _, k := range kinds {
			list = append(list, class{kind: k})
		}
		return list
	}
	tokens, sells := c.audiences(), slices.ContainsFunc(c.versions, (*version).sells)
	credentials := slices.Concat(of(accountSession, sellerSession), of(keyKinds...), tokens)
	groups := []group{
		{"visitors", of(visitor)}, {"requests with the application's own Bearer token", of(otherService)},
		{"signed-in ordinary accounts", of(accountSession)}, {"your signed-in staff", of(sellerSession)},
		{"ordinary accounts' keys", of(accountKey)}, {either(sells, "customers' keys", "keys with an owner"), of(customerKey)}, {"keys without an owner", of(ownerlessKey)},
	}
	for _, who := range tokens {
		name := "tokens of " + who.issuer
		if slices.ContainsFunc(tokens, func(other class) bool { return other.issuer == who.issuer && other != who }) {
			name += " for " + who.audience
		}
		groups = append(groups, group{name, []class{who}})
	}
	return append(groups, group{"ordinary accounts", of(accountSession, accountKey)}, group{"signed-in users", of(accountSession, sellerSession)},
		group{either(sells, "a seller's keys", "your own keys"), of(customerKey, ownerlessKey)},
		group{"keys", of(keyKinds...)}, group{"other issuers' tokens", tokens},
		group{everyCredential, credentials}, group{"everybody", append(credentials, class{kind: visitor})})
}

// name names the callers in yes, as opposed to those in no. A caller that is in both counts as one of yes.
func (c *comparison) name(yes, no callerSet) (n naming) {
	groups, opposed := c.groups(), map[class][][traits]string{}
	for who := range no {
		if !yes[who] {
			opposed[who.class] = append(opposed[who.class], who.traits)
		}
	}
	// alike is the classes that meet one condition.
	type alike struct {
		box
		needs   [traits]string
		classes []class
	}
	var conditions []alike
	// Often only the ordinary accounts with a plan get in. They come last, so that they can share the condition of the other callers.
	lacksPlan := func(who [traits]string) bool { return who[byPlan] == "" }
	planned := func(who class) bool { return who.kind.ofAccount() && !slices.ContainsFunc(yes.ofClass(who), lacksPlan) }
	classes := slices.Concat(groups[len(groups)-1].members, []class{{kind: otherService}})
	slices.SortStableFunc(classes, func(a, b class) int { return either(planned(a), 1, 0) - either(planned(b), 1, 0) })
	for _, who := range classes {
		members := yes.ofClass(who)
		if members == nil {
			continue
		}
		fitting := slices.IndexFunc(conditions, func(cond alike) bool {
			outside := func(member [traits]string) bool { return !cond.has(member) }
			return planned(who) && !slices.ContainsFunc(members, outside) && !slices.ContainsFunc(opposed[who], cond.has)
		})
		if fitting >= 0 {
			n.callers = append(n.callers, c.expand(who, &conditions[fitting].box)...)
			conditions[fitting].classes = append(conditions[fitting].classes, who)
			continue
		}
		for _, b := range boxes(members, opposed[who]) {
			n.callers = append(n.callers, c.expand(who, &b)...)
			needs := c.needsOf(&b, opposed[who])
			i := slices.IndexFunc(conditions, func(other alike) bool { return other.needs == needs })
			if i < 0 {
				i, conditions = len(conditions), append(conditions, alike{box: b, needs: needs})
			}
			conditions[i].classes = append(conditions[i].classes, who)
		}
	}
	var names []string
	for _, cond := range conditions {
		fits := func(who class) bool {
			return slices.Contains(cond.classes, who) || !slices.ContainsFunc(opposed[who], cond.has)
		}
		names = append(names, callersText(cover(groups, cond.classes, fits), cond.needs))
	}
	n.text = strings.Join(names, ", and ")
	return n
}

// cover returns few names for some classes. A name may include other classes that fit.
func cover(groups []group, classes []class, fits func(class) bool) (names []string) {
	for left := slices.Clone(classes); len(left) > 0; {
		var best *group
		most := 0
		for i := range groups {
			g := &groups[i]
			covered := len(slices.DeleteFunc(slices.Clone(left), func(c class) bool { return !slices.Contains(g.members, c) }))
			if covered > most && !slices.ContainsFunc(g.members, func(c class) bool { return !fits(c) }) {
				best, most = g, covered
			}
		}
		names, left = append(names, best.name), slices.DeleteFunc(left, func(c class) bool { return slices.Contains(best.members, c) })
	}
	return names
}

// callersText returns the names of groups with their needs.
func callersText(names []string, needs [traits]string) string {
	condition := conditionText(needs)
	switch {
	case condition == "":
	case len(names) > 1:
		return list(names, "and") + " (each" + condition + ")"
	case names[0] == everyCredential:
		return "callers" + condition
	}
	return list(names, "and") + condition
}

// needsOf words each trait of a box. no are the callers of its class that disagree.
func (c *comparison) needsOf(b *box, no [][traits]string) (needs [traits]string) {
	for t := range traits {
		values := b[t]
		if values == nil {
			continue
		}
		// If the plain case is among the values, the box is named by what it lacks.
		wider := *b
		wider[t] = nil
		lacks, others := slices.Contains(values, ""), valuesOf(slices.DeleteFunc(slices.Clone(no), func(who [traits]string) bool { return !wider.has(who) }), t)
		if lacks {
			values, others = others, nil
		}
		switch word := either(lacks, "without ", "with "); t {
		case byEnvironment:
			needs[t] = "in the " + cmp.Or(b[t][0], state.EnvLive) + " environment"
		case byRole:
			needs[t] = "with the role " + list(values, "or")
		case byPlan:
			needs[t] = word + c.plansText(values)
		case byScopes:
			needs[t] = word + scopesText(values, others)
		case byIssuerClaims, byClaims:
			needs[t] = word + "the claims " + list(values, "or")
		case byPlace:
			needs[t] = "using " + placesText(values)
		case byNetwork:
			needs[t] = either(lacks, "from outside ", "from ") + strings.Join(values, ", ")
		}
	}
	return needs
}

// conditionText returns needs as they follow a name, or "".
func conditionText(needs [traits]string) string {
	return prefixed(" ", strings.Join(slices.DeleteFunc(needs[:], func(need string) bool { return need == "" }), ", "))
}

// needNames are the subjects of the needs that can change alone.
var needNames = [traits]string{byEnvironment: "environment", byPlan: "plan", byScopes: "scope", byNetwork: "network"}

// needsText says who gets in, if k is the first kind of caller that does.
func needsText(k kind, needs [traits]string) string {
	switch condition := conditionText(needs); {
	case k == visitor:
		return "anybody" + condition
	case k == issuerToken:
		return "only an issuer's token" + condition
	case k.hasSession():
		return "only a signed-in user" + condition
	case condition == "":
		return "any credential"
	default:
		return "a credential" + condition
	}
}

// scopesText names sets of scopes. others are those that the row does not hold for.
func scopesText(sets, others []string) string {
	includes := func(more, fewer string) bool {
		lacks := func(scope string) bool { return !slices.Contains(strings.Fields(more), scope) }
		return more != fewer && !slices.ContainsFunc(strings.Fields(fewer), lacks)
	}
	var names []string
	text := "the scope "
	for _, set := range sets {
		if slices.ContainsFunc(others, func(other string) bool { return includes(other, set) }) {
			text = "only the scope "
		}
		if !slices.ContainsFunc(sets, func(other string) bool { return includes(set, other) && !includes(other, set) }) {
			names = append(names, strings.Join(strings.Fields(set), " plus "))
		}
	}
	return text + list(names, "or")
}

func (c *comparison) plansText(stored []string) string {
	var names []string
	for _, plan := range stored {
		names = append(names, c.planName(plan))
	}
	if len(stored) > 1 && len(stored) == len(c.plans)-1 {
		return "a plan"
	}
	return "the plan " + list(names, "or")
}

// planName returns the newest name of a plan.
func (c *comparison) planName(stored string) string {
	for _, v := range slices.Backward(c.versions) {
		if v.set.HasPlan(stored) {
			return v.set.PlanName(stored)
		}
	}
	return policy.PlanNone
}

func placesText(places []string) string {
	var names []string
	for _, place := range places {
		kind, name, _ := strings.Cut(place, ":")
		words := map[string]string{
			placeKey: "X-API-Key", placeCookie: "a cookie", "basic": "HTTP Basic", "scheme": "Authorization: " + name,
			"header": "the header " + name, "query": "the query parameter " + name,
		}
		names = append(names, words[kind])
	}
	return list(names, "or")
}

// expand returns the callers of a box for JSON.
func (c *comparison) expand(of class, b *box) (callers []Caller) {
	for _, who := range b.callers(of) {
		has := who.traits
		to := Caller{Kind: string(of.kind), Issuer: of.issuer, Audience: of.audience, Role: has[byRole], SentIn: has[byPlace]}
		to.Environment = either(b[byEnvironment] != nil, cmp.Or(has[byEnvironment], state.EnvLive), "")
		to.Plan = either(b[byPlan] != nil, c.planName(has[byPlan]), "")
		to.From = either(b[byNetwork] != nil, cmp.Or(has[byNetwork], "other"), "")
		if b[byScopes] != nil {
			to.Scopes = append([]string{}, strings.Fields(has[byScopes])...)
		}
		if b[byIssuerClaims] != nil || b[byClaims] != nil {
			to.Claims = slices.DeleteFunc([]string{has[byIssuerClaims], has[byClaims]}, func(text string) bool { return text == "" })
		}
		callers = append(callers, to)
	}
	return callers
}
