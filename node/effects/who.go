package effects

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"

	"sluice/authapi/base/distinct"
)

// This file compares who gets in. The values of its lines are those of facts.go. Their direction comes from the callers whose admission
// changes. Each of those belongs to the most specific lines that explain it.

// whoLines returns the lines about admission.
func (c *comparison) whoLines(s *sampled, people []*person) (list findings) {
	if c.before == nil {
		if !s.area.undescribed() {
			list.addCard(c.access(s, onlyVersion, people), line{rank: rankCard, kind: Admits})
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
	old, now := c.access(s, oldVersion, people), c.access(s, newVersion, people)
	list.addPlaces(&old.places, &now.places, misplaced)
	for _, f := range list {
		f.hidden = f.hidden || (f.kind == Closes && old.needs.total && !now.needs.total) // a new guard has to read credentials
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
	readBefore, readAfter := c.reads(s.area, oldVersion), c.reads(s.area, newVersion)
	for i := range s.pairs {
		p := &s.pairs[i]
		if readBefore(p.caller) != readAfter(p.caller) && (p.before.admitted() || p.after.admitted() || p.refusalDiffers()) {
			pairs = append(pairs, p)
		}
	}
	return pairs
}

// addCard adds the facts that a card shows. style has their rank and kind.
func (list *findings) addCard(a *access, style line) {
	for _, f := range slices.Concat([]fact{a.needs}, a.details, []fact{a.places}) {
		impliedByTotal := a.needs.total && f.topic != topicNeeds && f.topic != topicPlaces && f.topic != topicNoBalance
		if !f.usual && !impliedByTotal && a.needs.pairs != nil {
			l := style
			l.section, l.topic, l.detail, l.now = sectionWho, f.topic, f.detail, f.value
			list.add(l, "", either(f.pairs != nil, f.pairs, a.needs.pairs)...)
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
	for _, f := range *list { // a place does not say whose credentials go there
		f.named = f.named || (f.topic == topicPlaces && f.kind == Opens && !escapes)
	}
	if others != nil {
		l.kind, l.rank, l.hidden = Changes, rankChanges, true
		list.add(l, "", others...)
	}
}

// addChange adds a line for the callers that it lets in or refuses, and returns its rank. If it does both, the text shows it once.
// l has a rank already if it is about visitors, or about everybody.
func (list *findings) addChange(l line, remark string, gained, lost []*pair) rank {
	rated := l.rate(direction{opens: gained != nil, closes: lost != nil}, max(l.rank, rankLetsIn), max(l.rank, rankSwaps), rankRefuses)
	if gained != nil {
		list.add(rated, remark, gained...).named = l.topic == topicOthers
	}
	if lost != nil {
		l.kind, l.rank, l.hidden = Closes, either(l.rank == rankRefusesAll, l.rank, rankRefuses), gained != nil
		list.add(l, remark, lost...).named = l.topic == topicOthers
	}
	return rated.rank
}

// explains reports whether the change of a fact can be why a caller's admission changes.
func explains(old, now *fact, p *pair) bool {
	if p.before.lacksBalance() || p.after.lacksBalance() {
		return now.topic == topicNoBalance
	}
	hasRole := func(other *pair) bool { return other.caller.traits[byRole] == p.caller.traits[byRole] }
	switch now.topic {
	case topicAccounts:
		return p.caller.kind.ofAccount()
	case topicRoles:
		return p.caller.kind.hasSession() && slices.ContainsFunc(old.pairs, hasRole) != slices.ContainsFunc(now.pairs, hasRole)
	case topicIssuer:
		return p.caller.issuer == now.detail
	}
	return false
}

// addAdmissions adds a line for each changed fact that lets callers in or refuses them. The needs get those that no detail explains.
func (c *comparison) addAdmissions(list *findings, s *sampled, old, now *access, gained, lost []*pair) {
	if c.before.Auth.RegistrationClosed != c.after.Auth.RegistrationClosed && !now.needs.total {
		// The samples have their accounts already, so no cell shows this.
		strangers := matches(now.needs.pairs, func(p *pair) bool { return p.caller.isStranger() })
		changed := either(c.after.Auth.RegistrationClosed, &lost, &gained)
		*changed = distinct.Append(*changed, strangers...)
	}
	needsChange, explained := old.needs.value != now.needs.value, []*pair(nil)
	for i := range now.details {
		was, is := &old.details[i], &now.details[i]
		concerned := func(p *pair) bool { return explains(was, is, p) }
		gains, losses := matches(gained, concerned), matches(lost, concerned)
		// Only "anybody" and "any credential" imply that more callers get in. After a total, addForgotten adds the details,
		// but only the old value of a balance's line names callers.
		namesGains := is.topic == topicNoBalance && gains != nil
		implied := (old.needs.total && !namesGains) || now.needs.total || (is.usual && (gains == nil || now.needs.anyCredential))
		if was.value == is.value || (needsChange && implied) {
			continue
		}
		list.addFact(s, was, is, gains, losses)
		explained = slices.Concat(explained, gains, losses)
	}
	unexplained := func(p *pair) bool { return !slices.Contains(explained, p) }
	gains, losses := matches(gained, unexplained), matches(lost, unexplained)
	beside := line{rank: rankNewRoute, kind: Still}
	switch {
	case !needsChange:
		list.addChange(line{section: sectionWho, topic: topicOthers, was: "refused", now: "admitted"}, "", gains, nil)
		list.addChange(line{section: sectionWho, topic: topicOthers, was: "admitted", now: "refused"}, "", nil, losses)
	case gains != nil || losses != nil:
		beside.rank = list.addFact(s, &old.needs, &now.needs, gains, losses)
	}
	if beside.rank != rankLetsAnybodyIn {
		list.addForgotten(s, old, now, beside, gained)
	}
}

// addFact adds the line of a changed fact, and returns its rank.
func (list *findings) addFact(s *sampled, old, now *fact, gains, losses []*pair) rank {
	l, remark := contrast(old, now), ""
	if l.topic == topicNeeds && now.pairs == nil {
		l.rank, l.gathers = rankRefusesAll, true
	}
	if l.topic == topicRoles && s.area.isNew && gains == nil { // a new route's preview stays short
		l.was = ""
	}
	if l.topic == topicNoBalance && losses != nil {
		remark = "A rule with cost = 0 is free."
	}
	if slices.ContainsFunc(gains, func(p *pair) bool { return p.caller.kind == visitor }) {
		l.rank, l.gathers, remark = rankLetsAnybodyIn, true, s.tokenAdvice()
		l.now += either(l.topic == topicNeeds, visitorLimitText(now.pairs), "")
	}
	return list.addChange(l, remark, gains, losses)
}

// addForgotten adds the facts without a line that the author of a change may not expect. beside has the rank of the changed needs.
func (list *findings) addForgotten(s *sampled, old, now *access, beside line, gained []*pair) {
	needsChange := beside.rank != rankNewRoute
	if !needsChange && !s.area.isNew {
		beside.rank = rankChanges
	}
	review := func(was, f fact) fact {
		hasLine := slices.ContainsFunc(*list, func(l *finding) bool {
			return !l.hidden && l.topic == f.topic && (f.topic == topicNeeds || l.detail == f.detail)
		})
		noEarlierCard := (needsChange && old.needs.total && (f.topic != topicIssuer || f.pairs != nil)) || (s.area.isNew && f.topic == topicNeeds)
		accountsStay := f.topic == topicAccounts && f.pairs != nil && (needsChange || s.area.isNew)
		stillRefused := f.topic == topicNoBalance && f.value != was.value
		letsIn := noEarlierCard && !now.needs.anyCredential && slices.ContainsFunc(gained, func(p *pair) bool { return explains(&was, &f, p) })
		f.usual = (f.usual && !letsIn) || hasLine || !(noEarlierCard || accountsStay || stillRefused)
		return f
	}
	shown := &access{needs: review(old.needs, now.needs), places: review(old.places, now.places)}
	for i := range now.details {
		shown.details = append(shown.details, review(old.details[i], now.details[i]))
	}
	list.addCard(shown, beside)
}

// matches returns the pairs that test accepts, or nil.
func matches(pairs []*pair, test func(*pair) bool) []*pair {
	found := slices.DeleteFunc(slices.Clone(pairs), func(p *pair) bool { return !test(p) })
	return either(len(found) > 0, found, nil)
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
	alone := traits // the only trait that changes, if there is one
	if len(changed) == 1 {
		alone = changed[0]
	}
	scopesSayAll := alone == byScopes && *now.needs == [traits]string{byScopes: now.needs[byScopes]}
	if alone == traits || alone == byClaims || scopesSayAll || now.anyCredential {
		for _, t := range changed {
			if now.needs[t] == "" && *now.needs != ([traits]string{}) && needNames[t] != "" { // words that go are easy to miss
				l.now += ", ANY " + needNames[t]
			}
		}
		return l
	}
	if t := alone; t == byIssuerClaims {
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
	if !slices.ContainsFunc(s.pairs, refused) || s.area.fell {
		return ""
	}
	return `The application's own Bearer tokens get 401. To pass them on, write credentials = ["x-api-key"].`
}
