package effects

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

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
			list[i][t] = addNew(list[i][t], b[t]...)
		}
		return list
	}
	return append(list, b)
}

func valuesOf(callers [][traits]string, t trait) (values []string) {
	for _, who := range callers {
		values = addNew(values, who[t])
	}
	slices.Sort(values)
	return values
}

// naming is the name of a row's callers, and the same for JSON.
type naming struct {
	text    string
	parts   int // how many groups the text names
	callers []Caller
}

// sentence returns the name before a change's text.
func (n *naming) sentence(text string) string {
	if strings.HasPrefix(text, "the route is") || strings.HasPrefix(text, "requests now") {
		return text // it is the same for every caller that gets in
	}
	verbs := strings.NewReplacer("{s}", "", "{es}", "", "{are}", "are")
	if (strings.HasPrefix(n.text, "everybody") && n.parts == 1) || n.text == anybodyWhoRegisters {
		verbs = strings.NewReplacer("{s}", "s", "{es}", "es", "{are}", "is")
	}
	return n.text + " " + verbs.Replace(text)
}

const anybodyWhoRegisters, everyCredential = "anybody who registers", "everybody with a credential"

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
	tokens := c.audiences()
	credentials := slices.Concat(of(accountSession, sellerSession), of(keyKinds...), tokens)
	groups := []group{
		{"visitors", of(visitor)}, {"requests with the application's own Bearer token", of(otherService)},
		{"signed-in ordinary accounts", of(accountSession)}, {"a seller's signed-in staff", of(sellerSession)},
		{"ordinary accounts' keys", of(accountKey)}, {"customers' keys", of(customerKey)}, {"a seller's keys without an owner", of(ownerlessKey)},
	}
	for _, who := range tokens {
		name := "tokens of " + who.issuer
		if slices.ContainsFunc(tokens, func(other class) bool { return other.issuer == who.issuer && other != who }) {
			name += " for " + strconv.Quote(who.audience)
		}
		groups = append(groups, group{name, []class{who}})
	}
	return append(groups, group{"ordinary accounts", of(accountSession, accountKey)}, group{"signed-in users", of(accountSession, sellerSession)},
		group{"a seller's keys", of(customerKey, ownerlessKey)}, group{"keys", of(keyKinds...)}, group{"other issuers' tokens", tokens},
		group{everyCredential, credentials}, group{"everybody", append(credentials, class{kind: visitor})})
}

// name names the callers of a row.
func (c *comparison) name(r *row) (n naming) {
	groups := c.groups()
	var conditions []condition
	classes := map[condition][]class{}
	for _, who := range append(groups[len(groups)-1].members, class{kind: otherService}) {
		yes, no := r.yes.ofClass(who), r.no.ofClass(who)
		if yes == nil {
			continue
		}
		for _, b := range boxes(yes, no) {
			n.callers = append(n.callers, c.expand(who, &b)...)
			if who.kind == otherService && r.yes.ofClass(class{kind: visitor}) != nil {
				continue // the route has not read that token
			}
			cond := c.conditionOf(&b, no)
			conditions, classes[cond] = addNew(conditions, cond), append(classes[cond], who)
		}
	}
	var names []string
	for _, cond := range conditions {
		var parts []string
		for _, name := range cover(groups, classes[cond]) {
			parts = append(parts, cond.qualify(name))
		}
		// "Ordinary accounts and customers' keys" would read as two kinds of keys.
		slices.SortStableFunc(parts, func(a, b string) int { return strings.Count(b, "keys") - strings.Count(a, "keys") })
		if len(parts) > 1 && cond.text != "" {
			cond.text = " (each" + cond.text + ")"
		}
		names, n.parts = append(names, list(parts, "and")+cond.text), n.parts+len(parts)
	}
	n.text = c.withStrangers(r, strings.Join(names, ", and "))
	return n
}

// withStrangers says in a name that anybody can become one of the callers, if the row lets such a caller in.
func (c *comparison) withStrangers(r *row, name string) string {
	stranger, others := false, false
	for who := range r.yes {
		stranger = stranger || (who.kind.ofAccount() && who.traits[byPlan] == "")
		others = others || !who.kind.ofAccount() || who.traits[byNetwork] != ""
	}
	getsIn := strings.HasPrefix(r.text, "get{s} in") || strings.HasPrefix(r.text, "now get{s} in")
	switch {
	case !stranger || !getsIn || c.after.Auth.RegistrationClosed || r.yes.ofClass(class{kind: visitor}) != nil:
		return name
	case others:
		return name + " (which includes " + anybodyWhoRegisters + ")"
	}
	return anybodyWhoRegisters
}

// cover returns few names for some classes.
func cover(groups []group, classes []class) (names []string) {
	for left := slices.Clone(classes); len(left) > 0; {
		var best *group
		most := 0
		for i := range groups {
			g := &groups[i]
			covered := len(slices.DeleteFunc(slices.Clone(left), func(c class) bool { return !slices.Contains(g.members, c) }))
			disagrees := slices.ContainsFunc(g.members, func(c class) bool { return !slices.Contains(classes, c) })
			if covered > most && !disagrees {
				best, most = g, covered
			}
		}
		names, left = append(names, best.name), slices.DeleteFunc(left, func(c class) bool { return slices.Contains(best.members, c) })
	}
	return names
}

// condition is a box in words.
type condition struct {
	environment string // "" for both
	text        string
}

// qualify returns a name in the form that goes before the condition's text.
func (c condition) qualify(name string) string {
	if name == everyCredential && c.text != "" {
		return "authenticated callers"
	}
	return strings.Replace(name, "keys", strings.TrimSpace(c.environment+" keys"), 1)
}

// conditionOf words a box. no are the callers of its class that disagree.
func (c *comparison) conditionOf(b *box, no [][traits]string) (cond condition) {
	var parts []string
	for t := range traits {
		values := b[t]
		if values == nil {
			continue
		}
		// If the plain case is among the values, the box is named by what it lacks.
		wider := *b
		wider[t] = nil
		word, others := "with", valuesOf(slices.DeleteFunc(slices.Clone(no), func(who [traits]string) bool { return !wider.has(who) }), t)
		if slices.Contains(values, "") {
			word, values, others = "without", others, nil
		}
		switch t {
		case byEnvironment:
			cond.environment = cmp.Or(b[t][0], state.EnvLive)
		case byRole:
			parts = append(parts, "with the role "+list(values, "or"))
		case byPlan:
			parts = append(parts, word+" "+c.plansText(values))
		case byScopes:
			parts = append(parts, word+" "+scopesText(values, others))
		case byIssuerClaims, byClaims:
			parts = append(parts, word+" the claims "+strings.Join(values, " or "))
		case byPlace:
			parts = append(parts, "using "+placesText(values))
		case byNetwork:
			parts = append(parts, map[string]string{"with": "from ", "without": "from outside "}[word]+strings.Join(values, ", "))
		}
	}
	for i, part := range parts {
		if i > 0 && strings.HasPrefix(part, "with") {
			cond.text += " and"
		}
		cond.text += " " + part
	}
	return cond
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
			names = append(names, strings.Join(quoteAll(strings.Fields(set)), " plus "))
		}
	}
	return text + list(names, "or")
}

func quoteAll(values []string) (quoted []string) {
	for _, value := range values {
		quoted = append(quoted, strconv.Quote(value))
	}
	return quoted
}

func (c *comparison) plansText(stored []string) string {
	var names []string
	for _, plan := range stored {
		names = append(names, c.planName(plan))
	}
	switch {
	case len(stored) == 1 && c.isNewPlan(stored[0]):
		return "the new plan " + strconv.Quote(names[0])
	case len(stored) > 1 && len(stored) == len(c.plans)-1:
		return "a plan"
	}
	return "the plan " + list(quoteAll(names), "or")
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
			"header": "the header " + name, "query": fmt.Sprintf("the query parameter %s", name),
		}
		names = append(names, words[kind])
	}
	return list(names, "or")
}

// expand returns the callers of a box for JSON.
func (c *comparison) expand(who class, b *box) []Caller {
	callers := []Caller{{Kind: string(who.kind), Issuer: who.issuer, Audience: who.audience}}
	setters := map[trait]func(to *Caller, value string){
		byEnvironment: func(to *Caller, value string) { to.Environment = cmp.Or(value, state.EnvLive) },
		byRole:        func(to *Caller, value string) { to.Role = value },
		byPlan:        func(to *Caller, value string) { to.Plan = c.planName(value) },
		byScopes:      func(to *Caller, value string) { to.Scopes = append([]string{}, strings.Fields(value)...) },
		byPlace:       func(to *Caller, value string) { to.SentIn = value },
		byNetwork:     func(to *Caller, value string) { to.From = cmp.Or(value, "other") },
		byClaims: func(to *Caller, value string) {
			to.Claims = slices.DeleteFunc(append(append([]string{}, to.Claims...), value), func(text string) bool { return text == "" })
		},
	}
	setters[byIssuerClaims] = setters[byClaims]
	for _, t := range slices.Sorted(maps.Keys(setters)) {
		if b[t] == nil {
			continue
		}
		var varied []Caller
		for _, to := range callers {
			for _, value := range b[t] {
				copied := to
				setters[t](&copied, value)
				varied = append(varied, copied)
			}
		}
		callers = varied
	}
	return callers
}
