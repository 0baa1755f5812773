package effects

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
)

// This file compares who gets in. The values of its lines are those of facts.go. Their direction comes from the callers whose admission
// changes, and each of those belongs to one line.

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
	if c.before.Auth.RegistrationClosed != c.after.Auth.RegistrationClosed && !now[0].total {
		// The samples have their accounts already, so no cell shows this.
		strangers := slices.DeleteFunc(slices.Clone(now[0].pairs), func(p *pair) bool { return !p.caller.isStranger() })
		changed := either(c.after.Auth.RegistrationClosed, &lost, &gained)
		*changed = addNew(*changed, strangers...)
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
		rated := list.addChange(l, remark, gains, losses)
		if i == 0 && (gains != nil || losses != nil) {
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
