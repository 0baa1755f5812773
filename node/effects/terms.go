package effects

import (
	"cmp"
	"slices"

	"sluice/authapi/policy"
	"sluice/limiter"
)

// This file compares the terms of admitted callers: which limits count them, and what the application gets. prices.go has what they pay.

// remarked is a line with advice.
type remarked struct {
	line
	remark string
}

// termLines returns the lines about limits, prices and the application.
func (c *comparison) termLines(s *sampled, people []*person) (found findings) {
	type alike struct {
		before, after *cell
		kind          kind
		plan          string
		read          [2]bool
	}
	known, added, passed := map[alike][]remarked{}, c.newlyCounting(people), callerSet{}
	for _, p := range people {
		if p.before.admitted() {
			passed[p.caller.admittedAs()] = true
		}
	}
	for _, p := range people {
		if !p.after.admitted() {
			continue
		}
		id := alike{p.before, p.after, p.caller.kind, p.caller.traits[byPlan], p.read}
		lines, ok := known[id]
		if !ok {
			lines = c.termsOf(s, p)
			known[id] = lines
		}
		for _, l := range lines {
			found.add(l.line, l.remark, &p.pair)
		}
		if c.before != nil && p.read[newVersion] {
			c.addUnpaid(&found, s, people, p, c.addSpared(&found, p, added), !passed[p.caller.admittedAs()] && !p.before.lacksBalance())
		}
	}
	for _, f := range found {
		f.named = f.rank == rankSpares || f.rank == rankFree || slices.ContainsFunc(people, f.isContradictedBy)
	}
	return found
}

// isContradictedBy reports whether a reader would take the line to hold for another caller, of whom it is false.
func (f *finding) isContradictedBy(p *person) bool {
	has := func(other *pair) bool { return other.caller.admittedAs() == p.caller.admittedAs() }
	if !f.concerns(p) || f.topic == topicToken || slices.Contains(f.pairs, &p.pair) || slices.ContainsFunc(f.pairs, has) {
		return false
	}
	// Most lines of a policy are read as being about those whom it counts.
	saysWhomItCounts := f.topic == topicCounted && f.kind != Opens
	return f.policy == "" || saysWhomItCounts || slices.ContainsFunc(p.after.limits, func(s policy.Spending) bool { return s.Policy == f.policy })
}

// termsOf returns the lines of one admitted caller.
func (c *comparison) termsOf(s *sampled, p *person) (lines []remarked) {
	if c.before == nil {
		return restyle(c.card(s, p), line{rank: rankCard, kind: Admits})
	}
	if p.before.admitted() {
		lines = c.difference(s, p)
	}
	switch {
	case !p.alwaysRead(): // the line about places says that they were or are visitors
		lines = slices.DeleteFunc(lines, func(l remarked) bool { return l.section != sectionPays && l.topic != topicToken })
	case c.isNewPlan(p.caller.traits[byPlan]) && p.before.admitted():
		lines = c.asNewPlan(p, lines)
	}
	if !s.area.isNew || !p.read[newVersion] {
		return lines
	}
	changed := slices.Clone(lines)
	for _, l := range restyle(c.card(s, p), line{rank: rankNewRoute, kind: Still}) {
		compared := slices.ContainsFunc(changed, func(other remarked) bool {
			return other.policy == l.policy && (l.policy != "" || other.topic == l.topic)
		})
		sold := slices.ContainsFunc(p.after.limits, func(s policy.Spending) bool { return s.Policy == l.policy && s.Sold })
		if !compared && l.topic != topicBalance && (l.section == sectionPays || sold || c.isNew(l.policy)) {
			l.remark = either(c.isNew(l.policy) || l.topic == topicUnpriced, l.remark, "")
			lines = append(lines, l)
		}
	}
	return lines
}

// restyle gives lines the rank and the kind of style.
func restyle(lines []remarked, style line) []remarked {
	for i := range lines {
		lines[i].rank, lines[i].kind = style.rank, style.kind
	}
	return lines
}

// card returns the terms of an admitted caller. Only the card of the basic limits has those of credentials.
func (c *comparison) card(s *sampled, p *person) (lines []remarked) {
	is := p.after
	basic := remarked{line: line{section: sectionLimit, topic: topicBasic, now: noLimit}}
	hasBasic := len(is.limits) > 0 && is.limits[0].Basic
	if hasBasic {
		basic.now = limitText(&is.limits[0])
	}
	if s.area.undescribed() {
		return []remarked{basic}
	}
	if is.anonymous == hasBasic { // a visitor's limit, or a credential without one
		lines = append(lines, basic)
	}
	if cost := is.routeCost(); cost > 1 {
		lines = append(lines, remarked{line: line{section: sectionLimit, topic: topicRouteCost, now: number(cost)}})
	}
	for i := range is.limits {
		if l := &is.limits[i]; !l.Basic {
			lines = append(lines, c.policyCard(is, l)...)
		}
	}
	if c.after.sells() && !is.pays() {
		lines = append(lines, remarked{line: line{section: sectionPays, now: "nothing, because no quota or balance counts the request"}})
	}
	if is.route != nil {
		lines = append(lines, remarked{line: line{section: sectionApp, topic: topicUpstream, now: upstreamText(is.route)}})
	}
	if p.caller.kind == issuerToken {
		lines = append(lines, remarked{line: line{section: sectionApp, topic: topicToken, now: tokenText(is)}})
	}
	return lines
}

// policyCard returns the lines of a configured policy that counts a caller. One line has the limits of all plans, so only JSON has a
// line for each.
func (c *comparison) policyCard(is *cell, s *policy.Spending) (lines []remarked) {
	if !isBalance(*s) {
		l := line{section: sectionLimit, policy: s.Policy, topic: topicCounted, now: c.after.planLimitsText(s)}
		lines = append(lines, remarked{l, limitAdvice(s)})
		if len(c.after.configured(s.Stored).PlanLimits) > 0 && c.before == nil {
			l.now, l.hidden = limitText(s), true
			lines = append(lines, remarked{line: l})
		}
	}
	lines = append(lines, c.priceLines(nil, c.after.priced(is, s))...)
	lines[0].topic = topicCounted
	return lines
}

// difference returns how the terms change for a caller that both versions admit.
func (c *comparison) difference(s *sampled, p *person) (lines []remarked) {
	was, is := p.before, p.after
	for i := range was.limits {
		if old := &was.limits[i]; is.counterpart(old) == nil {
			lines = append(lines, remarked{line: c.lostLine(was, old)})
		}
	}
	for i := range is.limits {
		now := &is.limits[i]
		switch old := was.counterpart(now); {
		case old != nil:
			lines = append(lines, c.limitChange(old, now)...)
			lines = append(lines, c.priceLines(c.before.priced(was, old), c.after.priced(is, now))...)
		case now.Basic:
			l := line{rank: rankTighter, kind: Closes, section: sectionLimit, topic: topicBasic, was: noLimit, now: limitText(now)}
			lines = append(lines, remarked{line: l})
		default:
			gained := c.policyCard(is, now)
			first := &gained[0].line
			if !isBalance(*now) || !now.Tagged { // otherwise the first line may be about one tag
				first.was = either(isBalance(*now), "nothing", "not counted")
			}
			lines = append(lines, restyle(gained, rateLimit(*first, direction{closes: true}))...)
		}
	}
	if old, now := was.routeCost(), is.routeCost(); old != now && old > 0 && now > 0 {
		l := line{section: sectionLimit, topic: topicRouteCost, was: number(old), now: number(now)}
		lines = append(lines, remarked{line: rateLimit(l, change(old, now))})
	}
	return slices.Concat(lines, overriddenCosts(s, p), appChanges(p))
}

// overriddenCosts returns a line for each fixed price that stays, although the cost in the request's rule changes.
func overriddenCosts(s *sampled, p *person) (lines []remarked) {
	old, now := s.rule(oldVersion), s.rule(newVersion)
	if old.Cost == now.Cost || s.area.fell {
		return nil
	}
	for _, is := range p.after.limits {
		was := p.before.counterpart(&is)
		if is.Prices != nil && is.Prices.Untagged.Cost != nil && was != nil && was.Cost == is.Cost {
			l := rateLimit(line{}, change(old.Cost, now.Cost))
			l.kind, l.section, l.policy, l.topic = Still, sectionPays, is.Policy, topicPrice
			l.now = "still " + number(*is.Prices.Untagged.Cost) + " a request, from prices"
			lines = append(lines, remarked{line: l})
		}
	}
	return lines
}

// rateLimit rates a line about a limit, or about what callers pay. A hold only limits, because the cost replaces it.
func rateLimit(l line, d direction) line {
	if l.section == sectionPays && l.topic != topicHold {
		return l.rate(d, rankCheaper, rankCheaperInPart, rankCostsMore)
	}
	return l.rate(d, rankLooser, rankLooserInPart, rankTighter)
}

// lostLine says that a limit or a balance no longer counts a caller.
func (c *comparison) lostLine(was *cell, old *policy.Spending) line {
	l := line{section: sectionLimit, policy: old.Policy, topic: topicCounted, now: "not counted"}
	successor := c.after.configured(old.Stored)
	if successor != nil {
		l.policy = successor.Name
	}
	switch {
	case old.Basic:
		l.policy, l.topic, l.was, l.now = "", topicBasic, limitText(old), noLimit
	case isBalance(*old):
		l.section, l.was, l.now = sectionPays, c.before.priced(was, old).values("")[topicPrice].text, "NOTHING"
	default:
		l.section, l.was = either(old.Sold && policy.HasPrice(c.before.configured(old.Stored)), sectionPays, sectionLimit), c.before.planLimitsText(old)
		if successor != nil && successor.Shadow {
			l.now = trialWords
		}
	}
	return rateLimit(l, direction{opens: true})
}

// limitChange returns how a limit changes that counts the request in both versions.
func (c *comparison) limitChange(old, now *policy.Spending) []remarked {
	if old.Rule == now.Rule && countsTogether(old, now) && countsTogether(now, old) {
		return nil
	}
	l := line{section: sectionLimit, policy: now.Policy, topic: topicLimit, was: limitText(old), now: limitText(now)}
	if now.Basic {
		l.policy, l.topic = "", topicBasic
	}
	bursts := old.Rule.Algorithm == limiter.TokenBucket || now.Rule.Algorithm == limiter.TokenBucket
	if old.Rule != now.Rule && old.Rule.Limit == now.Rule.Limit && old.Rule.Length() == now.Rule.Length() && !bursts {
		l.was, l.now = l.was+algorithmText(old), l.now+algorithmText(now)
	}
	d := direction{
		opens:  admitsMore(now.Rule, old.Rule) || !countsTogether(now, old),
		closes: admitsMore(old.Rule, now.Rule) || !countsTogether(old, now),
	}
	if isBalance(*now) { // other credits pay the same price
		d = direction{opens: true, closes: true}
	}
	return []remarked{{rateLimit(l, d), limitAdvice(now)}}
}

// admitsMore reports whether a admits more than b, at once or in the long run.
func admitsMore(a, b limiter.Rule) bool {
	rate := func(r limiter.Rule) float64 { return float64(r.Limit) / float64(max(r.Length(), 1)) }
	return rate(a) > rate(b) || policy.CapacityOf(a) > policy.CapacityOf(b)
}

// countsTogether reports whether a gives one counter to all requests that have one counter under b.
func countsTogether(a, b *policy.Spending) bool {
	follows := func(d policy.Dimension) bool {
		ofKey := slices.Contains(b.By, policy.ByKey) && (d == policy.ByOwner || d == policy.ByOrganization)
		ofOwner := slices.Contains(b.By, policy.ByOwner) && d == policy.ByOrganization
		return ofKey || ofOwner || slices.Contains(b.By, d) || (a.Basic && b.Basic) // a caller has one basic limit, whatever it counts by
	}
	return (!a.OfRoute || b.OfRoute) && !slices.ContainsFunc(a.By, func(d policy.Dimension) bool { return !follows(d) })
}

// appChanges returns how what the application gets changes.
func appChanges(p *person) (lines []remarked) {
	was, is := p.before, p.after
	add := func(t topic, differs bool, text func(*cell) string) {
		if differs {
			lines = append(lines, remarked{line: line{rank: rankChanges, kind: Changes, section: sectionApp, topic: t, was: text(was), now: text(is)}})
		}
	}
	if was.route != nil && is.route != nil {
		strips := is.route.Upstreams != nil && was.route.Settings.StripPrefix != is.route.Settings.StripPrefix
		add(topicUpstream, strips || !slices.Equal(upstreamsOf(was.route), upstreamsOf(is.route)), func(in *cell) string { return upstreamText(in.route) })
	}
	add(topicToken, p.caller.kind == issuerToken && was.token != is.token, tokenText)
	add(topicOwner, was.owner != is.owner, func(in *cell) string { return cmp.Or(ownerWords[in.owner], "none") })
	add(topicMetadata, was.metadata != is.metadata, func(in *cell) string { return either(in.metadata, "passed on", "not passed on") })
	return lines
}

// isNew reports whether only the new version has the policy with this name.
func (c *comparison) isNew(name string) bool {
	p := c.after.named(name)
	return p != nil && c.before.configured(cmp.Or(p.OriginalName, name)) == nil
}

func (c *comparison) isNewPlan(stored string) bool {
	return stored != "" && c.before != nil && !c.before.set.HasPlan(stored)
}

// asNewPlan turns the lines of a caller with a new plan into a card, because nobody had that plan before. It adds the limits that equal
// those without a plan.
func (c *comparison) asNewPlan(p *person, lines []remarked) []remarked {
	for i := range lines {
		if l := &lines[i]; l.topic == topicBasic || l.topic == topicLimit {
			l.rank, l.was = rankNewPlan, ""
		}
	}
	for i := range p.after.limits {
		now := &p.after.limits[i]
		if old := p.before.counterpart(now); old == nil || old.Rule != now.Rule {
			continue
		}
		l := line{rank: rankNewPlan, kind: Still, section: sectionLimit, topic: topicBasic, now: limitText(now)}
		if !now.Basic {
			limits := c.after.configured(now.Stored).PlanLimits
			_, hasOwn := limits[c.planName(p.caller.traits[byPlan])]
			if plansMatter := now.Sold || len(limits) > 0; !plansMatter || isBalance(*now) {
				continue
			}
			l.policy, l.topic = now.Policy, topicLimit
			l.now += either(hasOwn, "", ", as without a plan: it has no value in plan_limits")
		}
		lines = append(lines, remarked{line: l})
	}
	return lines
}

// newlyCounting returns the configured policies that begin to count callers of a request. At a request that was refused before, only
// new policies count, because the others' gaps are not new.
func (c *comparison) newlyCounting(people []*person) (added []string) {
	if c.before == nil {
		return nil
	}
	for _, p := range people {
		for _, l := range p.after.limits {
			counted := func(other *person) bool { return other.before.spends(l.Stored) }
			if !l.Basic && !slices.Contains(added, l.Policy) && (p.before.admitted() || c.isNew(l.Policy)) && !slices.ContainsFunc(people, counted) {
				added = append(added, l.Policy)
			}
		}
	}
	return added
}

// addSpared adds a line if the policies that count others leave out an admitted caller, and returns those policies. added is the result
// of newlyCounting. A limit does not make up for a balance.
func (c *comparison) addSpared(found *findings, p *person, added []string) []string {
	if slices.ContainsFunc(p.after.limits, func(l policy.Spending) bool { return slices.Contains(added, l.Policy) }) {
		paysOther := slices.ContainsFunc(p.after.limits, isBalance)
		added = slices.DeleteFunc(slices.Clone(added), func(name string) bool { return paysOther || c.after.named(name).Rule.Algorithm != limiter.Balance })
	}
	if len(added) > 0 {
		l := line{rank: rankSpares, kind: Still, section: sectionLimit, topic: topicSpared, detail: list(added, "or"), now: sparedText(p.after)}
		found.add(l, "", &p.pair)
	}
	return added
}

// addUnpaid adds a line if a caller or a route is new, and does not spend what others do. Each balance is judged by itself. spared are
// the policies that have a line already. arrives means that no such caller got in before.
func (c *comparison) addUnpaid(found *findings, s *sampled, people []*person, p *person, spared []string, arrives bool) {
	newPlan := c.isNewPlan(p.caller.traits[byPlan]) && p.before.admitted()
	isNew := newPlan || arrives || s.area.isNew
	if !isNew || p.after.anonymous || slices.ContainsFunc(p.after.limits, isBalance) || s.rule(newVersion).Cost == 0 {
		return
	}
	var byOthers, elsewhere []string
	for _, sold := range c.after.Limits.Policies {
		stored, balance := cmp.Or(sold.OriginalName, sold.Name), sold.Rule.Algorithm == limiter.Balance
		hasLine := p.before.spends(stored) || slices.Contains(spared, sold.Name)
		if hasLine || !policy.Sells(sold) || (!balance && (p.after.pays() || p.before.pays())) {
			continue
		}
		alike := func(other *person) bool {
			return other.after.spends(stored) && (arrives || (newPlan && other.caller.class == p.caller.class))
		}
		hasMethod := len(sold.Methods) == 0 || slices.Contains(sold.Methods, s.method)
		switch {
		case slices.ContainsFunc(people, alike):
			byOthers = append(byOthers, sold.Name)
		case balance && s.area.isNew && hasMethod && !c.after.parents.Selects(sold.Routes, p.after.route.Name):
			elsewhere = append(elsewhere, sold.Name)
		}
	}
	if byOthers != nil {
		found.add(line{rank: rankFree, kind: Opens, section: sectionPays, now: "NOTHING, while others spend " + list(byOthers, "or")}, "", &p.pair)
	}
	if elsewhere != nil {
		found.add(line{rank: rankFree, kind: Opens, section: sectionPays, now: "spends no " + list(elsewhere, "or") + ", unlike other routes"}, "", &p.pair)
	}
}
