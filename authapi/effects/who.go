package effects

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"sluice/raftfsm/state"
)

// This file derives the lines about who gets in. Their values describe the admitted callers of a version. Their direction comes from the
// callers whose admission changes, and each of those belongs to one line.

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

// staysUsed reports whether each version admits somebody. Otherwise the places of credentials are no news.
func (s *sampled) staysUsed() bool {
	return slices.ContainsFunc(s.pairs, func(p pair) bool { return p.before.admitted() }) &&
		slices.ContainsFunc(s.pairs, func(p pair) bool { return p.after.admitted() })
}

func (c *comparison) cellOf(p *pair, version int) *cell {
	if version < len(c.versions)-1 {
		return p.before
	}
	return p.after
}

// people returns the callers of a request without their places. Those whose credential no version reads are mere visitors, and left out.
func (c *comparison) people(s *sampled) (list []*person) {
	readBefore, readAfter := c.reads(s.area, 0), c.reads(s.area, len(c.versions)-1)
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
			who.before, who.read[0] = p.before, true
		}
		if after {
			who.after, who.read[1] = p.after, true
		}
	}
	return list
}

func (p *person) alwaysRead() bool { return p.read[0] && p.read[1] }

// admitted is what one version does with the callers of a request.
type admitted struct {
	people []*person
	cell   func(*person) *cell
}

func (c *comparison) admittedBy(version int, people []*person) admitted {
	unread := func(p *person) bool { return !p.read[version] }
	return admitted{slices.DeleteFunc(slices.Clone(people), unread), func(p *person) *cell { return c.cellOf(&p.pair, version) }}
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
			yes = addNew(yes, who)
		} else {
			no = addNew(no, who)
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
	// total means that the value says it all: anybody or nobody gets in.
	total bool
}

// facts returns the who lines of a version. Each version has the same topics in the same order, and topicNeeds is the first.
func (c *comparison) facts(s *sampled, version int, people []*person) []fact {
	a, v := c.admittedBy(version, people), c.versions[version]
	list := []fact{c.needsFact(a), accountsFact(a, v), rolesFact(a), c.balanceFact(a, people)}
	for _, name := range c.issuers() {
		list = append(list, c.issuerFact(a, name))
	}
	places := usualPlaces
	if r := s.area.routes[version]; r != nil {
		places = addNew(placesOf(&v.Routes[r.Index], accountKey), placesOf(&v.Routes[r.Index], accountSession)...)
		slices.Sort(places)
	}
	return append(list, fact{topic: topicPlaces, value: cmp.Or(placesText(places), "nowhere"), usual: slices.Equal(places, usualPlaces), pairs: list[0].pairs})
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
		break
	}
	return f
}

func accountsFact(a admitted, v *version) fact {
	f := fact{topic: topicAccounts, pairs: a.where(func(who *caller, result *cell) bool { return who.kind.ofAccount() && result.admitted() })}
	lacksScope := func(who *caller, result *cell) bool { return who.kind.ofAccount() && result.beyondSelfService() }
	switch {
	case slices.ContainsFunc(f.pairs, func(p *pair) bool { return p.caller.isStranger() }) && !v.Auth.RegistrationClosed:
		f.value = "ANYBODY WHO REGISTERS gets in"
	case f.pairs != nil:
		f.value, f.usual = either(v.Auth.RegistrationClosed, "existing ones get in", "some get in"), true
	case a.where(lacksScope) != nil:
		f.value = "refused, because scopes.self_service lacks the scope"
	default:
		f.value, f.usual = "refused", true
	}
	return f
}

func rolesFact(a admitted) fact {
	yes, no := a.split(func(who *caller) bool { return who.kind.hasSession() }, byRole)
	f := fact{topic: topicRoles, value: either(yes == nil, "none", "all"), usual: yes == nil || len(no) == 0}
	f.pairs = a.where(func(who *caller, result *cell) bool { return who.kind.hasSession() && result.admitted() })
	if !f.usual {
		f.value += " but " + list(valuesOf(no, byRole), "and")
	}
	return f
}

func (c *comparison) balanceFact(a admitted, people []*person) fact {
	f := fact{topic: topicNoBalance, value: "no caller", pairs: a.where(func(_ *caller, result *cell) bool { return result.lacksBalance() })}
	if f.usual = f.pairs == nil; f.usual {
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

// whoLines returns the lines about admission.
func (c *comparison) whoLines(s *sampled, people []*person) (list findings) {
	if c.before == nil {
		if !s.area.undescribed() {
			list.addCard(c.facts(s, 0, people), line{rank: rankCard, kind: Admits})
		}
		return list
	}
	var gained, lost []*pair
	for _, p := range people {
		switch was, is := p.before.admitted(), p.after.admitted(); {
		case !p.alwaysRead():
		case is && !was:
			gained = append(gained, &p.pair)
		case was && !is:
			lost = append(lost, &p.pair)
		case !is && p.refusalDiffers():
			l := line{rank: rankChanges, kind: Changes, section: sectionWho, topic: topicOthers, hidden: true}
			l.was, l.now = fmt.Sprint("refused with ", p.before.refusal.Status), fmt.Sprint("refused with ", p.after.refusal.Status)
			list.add(l, "", &p.pair).named = true
		}
	}
	misplaced := c.misplaced(s)
	registration := c.before.Auth.RegistrationClosed != c.after.Auth.RegistrationClosed
	same := gained == nil && lost == nil && list == nil && misplaced == nil
	if same && !registration && !s.area.isNew { // deriving the values takes most of the time
		return list
	}
	old, now := c.facts(s, 0, people), c.facts(s, 1, people)
	list.addPlaces(&old[len(old)-1], &now[len(now)-1], misplaced)
	for _, f := range list {
		f.hidden = f.hidden || (f.kind == Closes && old[0].total && !now[0].total) // a new guard has to read credentials
	}
	c.addAdmissions(&list, s, old, now, gained, lost)
	return list
}

// refusalDiffers reports whether a caller gets another refusal. An invalid token, or a path that leads nowhere, stays what it was.
func (p *pair) refusalDiffers() bool {
	return p.before.refusal.Status != p.after.refusal.Status && p.caller.kind != otherService && (p.before.route != nil || p.after.route != nil)
}

// misplaced returns the callers whose result changes because only one version reads the place of their credential.
func (c *comparison) misplaced(s *sampled) (pairs []*pair) {
	if !s.staysUsed() {
		return nil
	}
	readBefore, readAfter := c.reads(s.area, 0), c.reads(s.area, 1)
	for i := range s.pairs {
		p := &s.pairs[i]
		if readBefore(p.caller) != readAfter(p.caller) && (p.before.admitted() || p.after.admitted() || p.refusalDiffers()) {
			pairs = append(pairs, p)
		}
	}
	return pairs
}

// addCard adds the facts that a card shows. style has their rank and kind.
func (list *findings) addCard(facts []fact, style line) {
	for i, f := range facts {
		impliedByTotal := i > 0 && facts[0].total && f.topic != topicPlaces && f.topic != topicNoBalance
		if !f.usual && !impliedByTotal && facts[0].pairs != nil {
			l := style
			l.section, l.topic, l.detail, l.now = sectionWho, f.topic, f.detail, f.value
			list.add(l, "", either(f.pairs != nil, f.pairs, facts[0].pairs)...)
		}
	}
}

// addPlaces adds the line about where credentials are read. A caller whose credential goes unread escapes its limits.
func (list *findings) addPlaces(old, now *fact, pairs []*pair) {
	l := line{section: sectionWho, topic: topicPlaces, was: old.value, now: now.value}
	var gained, lost, others []*pair
	escapes := false
	for _, p := range pairs {
		switch was, is := p.before.admitted(), p.after.admitted(); {
		case is && (!was || (p.after.anonymous && !p.before.anonymous)):
			gained, escapes = append(gained, p), escapes || was
		case was && (!is || (p.before.anonymous && !p.after.anonymous)):
			lost = append(lost, p)
		default:
			others = append(others, p)
		}
	}
	list.addChange(l, either(escapes, "Callers whose credential is not read count as visitors.", ""), gained, lost)
	if others != nil {
		l.kind, l.rank, l.hidden = Changes, rankChanges, true
		list.add(l, "", others...)
	}
}

// addChange adds a line for the callers that it lets in or refuses. If it does both, the text shows it once.
func (list *findings) addChange(l line, remark string, gained, lost []*pair) rank {
	rated := l.rate(direction{opens: gained != nil, closes: lost != nil}, max(l.rank, rankLetsIn), max(l.rank, rankSwaps), rankRefuses)
	if gained != nil {
		list.add(rated, remark, gained...).named = l.topic == topicOthers
	}
	if lost != nil {
		l.kind, l.rank, l.hidden = Closes, max(min(l.rank, rankRefusesAll), rankRefuses), gained != nil
		list.add(l, remark, lost...).named = l.topic == topicOthers
	}
	return rated.rank
}

// explains reports whether a change of the fact can be why a caller's admission changes.
func (f *fact) explains(p *pair) bool {
	if p.before.lacksBalance() || p.after.lacksBalance() {
		return f.topic == topicNoBalance
	}
	switch f.topic {
	case topicAccounts:
		return p.caller.kind.ofAccount()
	case topicRoles:
		return p.caller.kind.hasSession()
	case topicIssuer:
		return p.caller.issuer == f.detail
	}
	return f.topic == topicNeeds
}

// addAdmissions gives each caller whose admission changes to the most specific line that changes too.
func (c *comparison) addAdmissions(list *findings, s *sampled, old, now []fact, gained, lost []*pair) {
	needsChange, total := old[0].value != now[0].value, old[0].total || now[0].total
	if opens := c.before.Auth.RegistrationClosed; opens != c.after.Auth.RegistrationClosed && !now[0].total {
		changed := either(opens, &gained, &lost)
		*changed = addNew(*changed, slices.DeleteFunc(slices.Clone(now[1].pairs), func(p *pair) bool { return !p.caller.isStranger() })...)
	}
	beside := line{rank: rankNewRoute, kind: Still}
	for i := len(now) - 2; i >= 0; i-- { // the last is about places
		followsNeeds := i > 0 && needsChange && (total || now[i].usual)
		if old[i].value == now[i].value || followsNeeds {
			continue
		}
		explains := func(p *pair) bool { return now[i].explains(p) || (i == 0 && needsChange) }
		l, remark, gains, losses := contrast(&old[i], &now[i]), "", take(&gained, explains), take(&lost, explains)
		if i == 0 && now[0].pairs == nil {
			l.rank, l.gathers = rankRefusesAll, true
		}
		if l.topic == topicNoBalance && losses != nil {
			remark = "A rule with cost = 0 is free."
		}
		if slices.ContainsFunc(gains, func(p *pair) bool { return p.caller.kind == visitor }) {
			l.rank, l.gathers, remark = rankLetsAnybodyIn, true, s.tokenAdvice()
			l.now += either(i == 0, visitorLimitText(gains), "")
		}
		if rated := list.addChange(l, remark, gains, losses); i == 0 && (gains != nil || losses != nil) {
			beside.rank = rated
		}
	}
	list.addChange(line{section: sectionWho, topic: topicOthers, was: "refused", now: "admitted"}, "", gained, nil)
	list.addChange(line{section: sectionWho, topic: topicOthers, was: "admitted", now: "refused"}, "", nil, lost)
	if beside.rank != rankLetsAnybodyIn {
		list.addForgotten(s, old, now, beside)
	}
}

// addForgotten adds the facts without a line that the author of a change may not expect. beside has the rank of the changed needs.
func (list *findings) addForgotten(s *sampled, old, now []fact, beside line) {
	needsChange := beside.rank != rankNewRoute
	if !needsChange && !s.area.isNew {
		beside.rank = rankChanges
	}
	shown := slices.Clone(now)
	for i := range shown {
		f := &shown[i]
		hasLine := slices.ContainsFunc(*list, func(l *finding) bool { return !l.hidden && l.topic == f.topic && (i == 0 || l.detail == f.detail) })
		noEarlierCard := (needsChange && old[0].total && (f.topic != topicIssuer || f.pairs != nil)) || (s.area.isNew && i == 0)
		strangersStay := f.topic == topicAccounts && f.pairs != nil && (needsChange || s.area.isNew)
		stillRefused := f.topic == topicNoBalance && f.value != old[i].value
		f.usual = f.usual || hasLine || !(noEarlierCard || strangersStay || stillRefused)
	}
	list.addCard(shown, beside)
}

// take removes the pairs that match from a list, and returns them.
func take(list *[]*pair, matches func(*pair) bool) (taken []*pair) {
	*list = slices.DeleteFunc(*list, func(p *pair) bool {
		if matches(p) {
			taken = append(taken, p)
		}
		return matches(p)
	})
	if len(*list) == 0 {
		*list = nil
	}
	return taken
}

// contrast returns the line of a changed fact. If only one need changes, it leaves out the others, so that routes merge that differ in those.
func contrast(old, now *fact) line {
	l := line{section: sectionWho, topic: now.topic, detail: now.detail, was: old.value, now: now.value}
	if old.needs == nil || now.needs == nil {
		return l
	}
	var changed []trait
	for t := range traits {
		if old.needs[t] != now.needs[t] {
			changed = append(changed, t)
		}
	}
	scopesSayAll := len(changed) == 1 && changed[0] == byScopes && *now.needs == [traits]string{byScopes: now.needs[byScopes]}
	if len(changed) != 1 || changed[0] == byClaims || scopesSayAll {
		for _, t := range changed {
			if now.needs[t] == "" && *now.needs != ([traits]string{}) && needNames[t] != "" { // words that go are easy to miss
				l.now += ", ANY " + needNames[t]
			}
		}
		return l
	}
	if t := changed[0]; t == byIssuerClaims {
		l.was, l.now = cmp.Or(old.needs[t], old.value), cmp.Or(now.needs[t], now.value)
	} else {
		l.detail, l.was, l.now = needNames[t], cmp.Or(old.needs[t], "any"), cmp.Or(now.needs[t], "any")
	}
	return l
}

// tokenAdvice returns advice if a request that visitors may send is refused with the application's own token, as a webhook's sender has it.
func (s *sampled) tokenAdvice() string {
	refused := func(p pair) bool {
		return p.caller.kind == otherService && !p.after.admitted() && p.after.refusal.Status == http.StatusUnauthorized
	}
	if !slices.ContainsFunc(s.pairs, refused) || s.area.fellToOther() {
		return ""
	}
	return `The application's own Bearer tokens get 401. To pass them on, write credentials = ["x-api-key"].`
}

// isStranger reports whether anybody becomes this caller by registering.
func (c *caller) isStranger() bool {
	return c.kind.ofAccount() && c.traits[byPlan] == "" && cmp.Or(c.traits[byRole], state.RoleOwner) == state.RoleOwner
}
