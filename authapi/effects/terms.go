package effects

import (
	"cmp"
	"slices"
	"strings"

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
		if c.before != nil && p.read[1] {
			c.addSpared(&found, people, p, added, !passed[p.caller.admittedAs()] && !p.before.lacksBalance())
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
		lines = c.difference(p)
	}
	switch {
	case !p.alwaysRead(): // the line about places says that they were or are visitors
		lines = slices.DeleteFunc(lines, func(l remarked) bool { return l.section != sectionPays && l.topic != topicToken })
	case c.isNewPlan(p.caller.traits[byPlan]) && p.before.admitted():
		lines = c.asNewPlan(p, lines)
	}
	if !s.area.isNew || !p.read[1] {
		return lines
	}
	changed := slices.Clone(lines)
	for _, l := range restyle(c.card(s, p), line{rank: rankNewRoute, kind: Still}) {
		compared := slices.ContainsFunc(changed, func(other remarked) bool { return other.policy == l.policy })
		sold := slices.ContainsFunc(p.after.limits, func(s policy.Spending) bool { return s.Policy == l.policy && s.Sold })
		if !compared && l.topic != topicBalance && (l.section == sectionPays || sold || c.isNew(l.policy)) {
			l.remark = either(c.isNew(l.policy), l.remark, "")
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
	if c.after.sells && !is.pays() {
		lines = append(lines, remarked{line: line{section: sectionPays, now: "nothing, because no quota or balance counts the request"}})
	}
	for _, l := range appLines(p, is) {
		if l.now != "" && l.topic != topicOwner && l.topic != topicMetadata {
			lines = append(lines, remarked{line: l})
		}
	}
	return lines
}

// policyCard returns the lines of a configured policy that counts a caller. One line has the limits of all plans, so only JSON has a
// line for each.
func (c *comparison) policyCard(is *cell, s *policy.Spending) (lines []remarked) {
	if s.Rule.Algorithm != limiter.Balance {
		l := line{section: sectionLimit, policy: s.Policy, topic: topicCounted, now: c.after.planLimitsText(s)}
		lines = append(lines, remarked{l, limitAdvice(s)})
		if own := limitText(s); own != l.now && c.before == nil {
			l.now, l.hidden = own, true
			lines = append(lines, remarked{line: l})
		}
	}
	lines = append(lines, c.priceLines(nil, c.after.priced(is, s))...)
	lines[0].topic = topicCounted
	return lines
}

// difference returns how the terms change for a caller that both versions admit.
func (c *comparison) difference(p *person) (lines []remarked) {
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
			gained[0].was = either(gained[0].detail == "", strings.ToLower(notCounted(now)), "")
			lines = append(lines, restyle(gained, rateLimit(gained[0].line, direction{closes: true}))...)
		}
	}
	if old, now := was.routeCost(), is.routeCost(); old != now && old > 0 && now > 0 {
		l := line{section: sectionLimit, topic: topicRouteCost, was: number(old), now: number(now)}
		lines = append(lines, remarked{line: rateLimit(l, direction{opens: now < old, closes: now > old})})
	}
	olds := appLines(p, was)
	for i, l := range appLines(p, is) {
		l.was = olds[i].now
		if l.was != l.now && l.was != "" && l.now != "" {
			l.kind, l.rank = Changes, rankChanges
			lines = append(lines, remarked{line: l})
		}
	}
	return lines
}

// rateLimit rates a line about a limit, or about what callers pay.
func rateLimit(l line, d direction) line {
	if l.section == sectionPays {
		return l.rate(d, rankCheaper, rankCheaperInPart, rankCostsMore)
	}
	return l.rate(d, rankLooser, rankLooserInPart, rankTighter)
}

// lostLine says that a limit or a balance no longer counts a caller.
func (c *comparison) lostLine(was *cell, old *policy.Spending) line {
	l := line{section: either(old.Sold, sectionPays, sectionLimit), policy: old.Policy, topic: topicCounted, now: notCounted(old)}
	switch {
	case old.Basic:
		l.section, l.policy, l.topic, l.was, l.now = sectionLimit, "", topicBasic, limitText(old), noLimit
	case old.Rule.Algorithm == limiter.Balance:
		l.was = c.before.priced(was, old).values("")[topicPrice].text
	default:
		l.was = c.before.planLimitsText(old)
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
	if l.was == l.now {
		l.was, l.now = l.was+algorithmText(old), l.now+algorithmText(now)
	}
	d := direction{
		opens:  admitsMore(now.Rule, old.Rule) || !countsTogether(now, old),
		closes: admitsMore(old.Rule, now.Rule) || !countsTogether(old, now),
	}
	if now.Rule.Algorithm == limiter.Balance || old.Rule.Algorithm == limiter.Balance {
		l.section, d = sectionPays, direction{opens: true, closes: true}
	}
	return []remarked{{rateLimit(l, d), limitAdvice(now)}}
}

// admitsMore reports whether a admits more than b, at once or in the long run.
func admitsMore(a, b limiter.Rule) bool {
	rate := func(r limiter.Rule) float64 { return float64(r.Limit) / float64(max(r.Length(), 1)) }
	return rate(a) > rate(b) || capacity(a) > capacity(b)
}

func capacity(r limiter.Rule) int64 {
	if r.Algorithm == limiter.TokenBucket && r.Limit > 0 {
		return r.Burst
	}
	return r.Limit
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

// appLines returns what the application gets. Each result has the same topics, and a value is "" if it does not apply.
func appLines(p *person, in *cell) []line {
	upstream, token := "", ""
	if in.route != nil {
		upstream = upstreamText(in.route)
	}
	if p.caller.kind == issuerToken {
		token = either(in.token, "passed on", "removed (see forward_token)")
	}
	return []line{
		{section: sectionApp, topic: topicUpstream, now: upstream},
		{section: sectionApp, topic: topicToken, now: token},
		{section: sectionApp, topic: topicOwner, now: cmp.Or(in.owner, "none")},
		{section: sectionApp, topic: topicMetadata, now: either(in.metadata, "passed on", "not passed on")},
	}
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
			if plansMatter := now.Sold || len(limits) > 0; !plansMatter || now.Rule.Algorithm == limiter.Balance {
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
	var old []string
	for _, p := range people {
		for _, l := range p.before.limits {
			old = addNew(old, l.Stored)
		}
	}
	for _, p := range people {
		for _, l := range p.after.limits {
			if !l.Basic && !slices.Contains(old, l.Stored) && (p.before.admitted() || c.isNew(l.Policy)) {
				added = addNew(added, l.Policy)
			}
		}
	}
	return added
}

// addSpared adds a line if the policies that count others leave out an admitted caller. added is the result of newlyCounting.
// arrives means that no such caller got in before.
func (c *comparison) addSpared(found *findings, people []*person, p *person, added []string, arrives bool) {
	counts := func(l policy.Spending) bool { return slices.Contains(added, l.Policy) }
	newPlan := c.isNewPlan(p.caller.traits[byPlan]) && p.before.admitted() && !p.before.pays()
	switch {
	case added != nil && !slices.ContainsFunc(p.after.limits, counts):
		l := line{rank: rankSpares, kind: Still, section: sectionLimit, topic: topicSpared, detail: list(added, "or"), now: sparedText(p.after)}
		found.add(l, "", &p.pair)
	case !p.after.pays() && (newPlan || (arrives && !p.after.anonymous)):
		var sold []string
		for _, other := range people {
			for _, l := range other.after.limits {
				if l.Sold && (arrives || other.caller.class == p.caller.class) {
					sold = addNew(sold, l.Policy)
				}
			}
		}
		if sold != nil {
			found.add(line{rank: rankFree, kind: Opens, section: sectionPays, now: "NOTHING, while others spend " + list(sold, "or")}, "", &p.pair)
		}
	}
}
