package effects

import (
	"fmt"
	"slices"
	"strings"

	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/limiter"
)

// This file says how the two cells of a caller differ. In its texts, {s} and {are} agree with the callers' name.

// change is what a row says about its callers.
type change struct {
	kind  string
	about subject
	text  string
}

// subject decides for which callers a change can be true or false. A row says nothing about the others.
type subject int

const (
	admission subject = iota // all callers
	refusal                  // those who are admitted in some version
	status                   // all callers, but the row is only about refused ones
	terms                    // those who are admitted in some version, whatever their scopes and claims
	leftOut                  // those who are admitted now, likewise
)

func (s subject) concerns(p *pair) bool {
	switch was, is := p.before.admitted(), p.after.admitted(); s {
	case refusal, terms:
		return was || is
	case leftOut:
		return is
	}
	return true
}

// staysIn reports whether the caller is admitted in both versions.
func (p *pair) staysIn() bool { return p.before.admitted() && p.after.admitted() }

// changesOf returns the changes of each caller of a request.
func (c *comparison) changesOf(s *sampled) [][]change {
	all := make([][]change, len(s.pairs))
	closes, namesRoute := false, false
	for i := range s.pairs {
		if found, ok := c.changeOf(s, &s.pairs[i]); ok {
			all[i] = []change{found}
			closes = closes || found.about == refusal
			namesRoute = namesRoute || found.about != status
		}
	}
	if c.before == nil {
		return all
	}
	added := c.newlyCounting(s)
	for i := range s.pairs {
		p := &s.pairs[i]
		// Another name alone is worth a row only if no other row has it.
		if moved := routeChange(p.before.route, p.after.route); all[i] == nil && moved != "" && p.staysIn() {
			if !namesRoute || upstreamText(p.before.route) != upstreamText(p.after.route) {
				all[i] = []change{{Changes, terms, moved}}
			}
		}
		all[i] = append(all[i], c.stillOf(s, p, added, closes && all[i] == nil)...)
		if c.registersNow(s, p) {
			all[i] = append(all[i], change{Opens, terms, `now get{s} in, because auth.registration is "open" (was: only existing accounts)`})
		}
	}
	return all
}

// changeOf returns the change of a caller's admission, limits and prices.
func (c *comparison) changeOf(s *sampled, p *pair) (found change, ok bool) {
	was, is := p.before, p.after
	var moved string
	if was != nil && was.route != nil {
		moved = prefixed("; ", routeChange(was.route, is.route))
	}
	switch {
	case was == nil && s.area.undescribed():
		return change{Admits, admission, basicText(is)}, is.admitted()
	case was == nil:
		return change{Admits, admission, "get{s} in" + c.termsText(p)}, is.admitted()
	case !was.admitted() && is.admitted():
		text := fmt.Sprintf("now get{s} in (was: %d)%s%s%s", was.refusal.Status, c.termsText(p), moved, c.openingCure(s, p))
		return change{Opens, admission, text}, true
	case was.admitted() && !is.admitted():
		return change{Closes, refusal, fmt.Sprintf("now get{s} %d (was: admitted)%s%s", is.refusal.Status, reasonText(is), moved)}, true
	case !is.admitted():
		// An invalid token, or a path that leads nowhere, stays what it was.
		matters := was.refusal.Status != is.refusal.Status && p.caller.kind != otherService && (was.route != nil || is.route != nil)
		return change{Changes, status, fmt.Sprintf("stay{s} refused, now with %d (was: %d)%s", is.refusal.Status, was.refusal.Status, reasonText(is))}, matters
	}
	d := c.difference(was, is)
	if d.parts == nil {
		return change{}, false
	}
	text := "now " + strings.Join(d.parts, ", and ") + moved
	found = change{Changes, terms, strings.Replace(text, "now {are}", "{are} now", 1)}
	if d.opens {
		found.kind, found.text = Opens, found.text+c.handoverCure(p)
	} else if d.closes {
		found.kind = Closes
	}
	return found, true
}

// difference is how the terms of an admitted request change.
type difference struct {
	parts         []string
	opens, closes bool
}

func (d *difference) add(opens, closes bool, text string) {
	d.parts, d.opens, d.closes = addNew(d.parts, text), d.opens || opens, d.closes || closes
}

func (c *comparison) difference(was, is *cell) (d difference) {
	unread := !was.anonymous && is.anonymous
	if unread {
		d.add(true, false, "count{s} as visitors, because the route does not read their credential")
	}
	var lost []policy.Spending
	for _, old := range was.limits {
		if is.counterpart(&old) == nil {
			lost = append(lost, old)
		}
	}
	for _, old := range lost {
		switch {
		case old.Rule.Algorithm != limiter.Balance:
		case slices.ContainsFunc(is.limits, func(s policy.Spending) bool { return s.Rule.Algorithm == limiter.Balance }):
			d.add(true, false, fmt.Sprintf("pay{s} nothing from %q (was: %s)", old.Policy, firstPrice(was, &old)))
		default:
			d.add(true, false, fmt.Sprintf("pay{s} NOTHING (was: %s from %q)", firstPrice(was, &old), old.Policy))
		}
	}
	for i := range is.limits {
		now := &is.limits[i]
		if old := was.counterpart(now); old != nil {
			d.addLimitChange(old, now, is)
			d.addPriceChange(was, is, old, now)
		} else {
			d.add(false, true, c.spendingText(is, now, c.isNew(now.Stored)))
		}
	}
	for _, old := range lost {
		switch {
		case old.Rule.Algorithm == limiter.Balance, old.Basic && unread:
		case old.Basic && old.By[0] != policy.ByAddress:
			d.add(true, false, "skip{s} the basic limit")
		case old.Basic:
			d.add(true, false, fmt.Sprintf("skip{s} the limit for visitors (was: %s)", ruleText(old.Rule)))
		case c.before.variesByPlan(old.Stored):
			d.add(true, false, fmt.Sprintf("{are} NOT counted by %q", old.Policy))
		default:
			d.add(true, false, fmt.Sprintf("{are} NOT counted by %q (was: %s)", old.Policy, limitText(&old)))
		}
	}
	if unread {
		return d
	}
	if was.owner != is.owner {
		d.add(false, false, fmt.Sprintf("reach{es} the application with %s (was: %s)", ownerText(is.owner), ownerText(was.owner)))
	}
	if was.metadata != is.metadata {
		d.add(false, false, map[bool]string{true: "pass{es} the key's metadata on", false: "pass{es} no metadata on"}[is.metadata])
	}
	return d
}

// addLimitChange adds how a limit that counts the request in both versions has changed.
func (d *difference) addLimitChange(old, now *policy.Spending, is *cell) {
	sameCounter := slices.Equal(old.By, now.By) && old.OfRoute == now.OfRoute
	if old.Rule == now.Rule && sameCounter {
		return
	}
	was, text := limitText(old), limitText(now)
	if was == text {
		was, text = was+algorithmText(old.Rule), text+algorithmText(now.Rule)
	}
	looser := admitsMore(now.Rule, old.Rule) || !countsTogether(now, old)
	tighter := admitsMore(old.Rule, now.Rule) || !countsTogether(old, now)
	switch {
	case now.Rule.Algorithm == limiter.Balance || old.Rule.Algorithm == limiter.Balance:
		d.add(true, true, fmt.Sprintf("spend{s} %q as %s (was: %s)", now.Policy, text, was))
	case !now.Basic:
		d.add(looser, tighter, fmt.Sprintf("get{s} %s under %q (was: %s)%s", text, now.Policy, was, hiddenText(is, now)))
	case now.By[0] == policy.ByAddress:
		d.add(looser, tighter, fmt.Sprintf("get{s} %s (was: %s)", text, strings.TrimSuffix(was, sharedByRoutes)))
	case now.Rule.IsQuota(true):
		d.add(looser, tighter, fmt.Sprintf("get{s} a basic limit of %s (was: %s), so a customer with two keys gets %s; a policy by owner would count them together",
			text, ruleText(old.Rule), number(2*now.Rule.Limit)))
	default:
		d.add(looser, tighter, fmt.Sprintf("get{s} a basic limit of %s (was: %s)", text, strings.TrimSuffix(was, eachCaller)))
	}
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
		return ofKey || ofOwner || slices.Contains(b.By, d)
	}
	return (!a.OfRoute || b.OfRoute) && !slices.ContainsFunc(a.By, func(d policy.Dimension) bool { return !follows(d) })
}

// isNew reports whether only the new version has the policy with this stored name.
func (c *comparison) isNew(stored string) bool {
	return c.before == nil || c.before.configured(stored) == nil
}

func (v *version) variesByPlan(stored string) bool {
	p := v.configured(stored)
	return p != nil && len(p.PlanLimits) > 0
}

// newlyCounting returns the configured policies that begin to count callers of a request. At a request that was refused before, only
// new policies count, because the others' gaps are not new.
func (c *comparison) newlyCounting(s *sampled) (added []policy.Spending) {
	for _, p := range s.pairs {
		for _, l := range p.after.limits {
			known := func(other policy.Spending) bool { return other.Stored == l.Stored }
			counted := func(p pair) bool { return p.before.spends(l.Stored) != nil }
			if l.Basic || slices.ContainsFunc(added, known) || (!p.before.admitted() && !c.isNew(l.Stored)) {
				continue
			}
			if p.before.spends(l.Stored) == nil && !slices.ContainsFunc(s.pairs, counted) {
				added = append(added, l)
			}
		}
	}
	return added
}

// stillOf returns what a change leaves as it was for a caller, although its author may expect otherwise. added is the result of
// newlyCounting. spared means that others are now refused, and that nothing changes for this caller.
func (c *comparison) stillOf(s *sampled, p *pair, added []policy.Spending, spared bool) (list []change) {
	if !p.after.admitted() {
		if p.caller.kind != otherService || s.visitorBeside(p).before.admitted() || !s.visitorBeside(p).after.admitted() {
			return nil
		}
		return []change{{Still, admission, `get{s} 401; to pass such tokens on, let the route read only keys, with credentials = ["x-api-key"]`}}
	}
	if spared {
		list = append(list, change{Still, admission, "get{s} in"})
	}
	if paid := c.inheritedPayments(p); paid != "" {
		list = append(list, change{Still, leftOut, fmt.Sprintf("%s, as at the route %q", paid, p.before.route.Name)})
	}
	plan := p.caller.traits[byPlan]
	for _, now := range p.after.limits {
		if old := p.before.spends(now.Stored); c.isNewPlan(plan) && c.after.variesByPlan(now.Stored) && old != nil && old.Rule == now.Rule {
			list = append(list, change{Still, leftOut, fmt.Sprintf("get{s} %s under %q, as without a plan (see its plan_limits)", limitText(&now), now.Policy)})
		}
	}
	switch {
	case added != nil && !slices.ContainsFunc(added, func(l policy.Spending) bool { return p.after.spends(l.Stored) != nil }):
		list = append(list, change{Still, leftOut, c.uncountedText(p.after, added)})
	case p.before.admitted() && !p.before.pays() && !p.after.pays() && c.isNewPlan(plan):
		// Callers with a new plan are new, although they get what those without a plan have got.
		for _, other := range s.pairs {
			i := slices.IndexFunc(other.after.limits, func(l policy.Spending) bool { return l.Sold })
			if i >= 0 && other.caller.class == p.caller.class {
				return append(list, change{Opens, leftOut, fmt.Sprintf("pay{s} NOTHING, while others spend %q", other.after.limits[i].Policy)})
			}
		}
	}
	return list
}

// inheritedPayments words the quotas and balances that a caller keeps at a new route below its previous one, or returns "".
func (c *comparison) inheritedPayments(p *pair) string {
	was, is := p.before, p.after
	moved := p.staysIn() && was.route != nil && is.route != nil && was.route.Name != is.route.Name
	if !moved || slices.ContainsFunc(c.before.set.Routes(), is.route.SamePlace) {
		return ""
	}
	var parts []string
	for i := range is.limits {
		now := &is.limits[i]
		old := was.spends(now.Stored)
		if now.Sold && old != nil && old.Cost == now.Cost && slices.Equal(was.quotes[old.Stored], is.quotes[now.Stored]) {
			parts = append(parts, c.spendingText(is, now, false))
		}
	}
	return strings.Join(parts, ", and ")
}

// visitorBeside returns the cells of the visitor at the address of p's caller.
func (s *sampled) visitorBeside(p *pair) *pair {
	return &s.pairs[slices.IndexFunc(s.pairs, func(other pair) bool { return other.caller.address == p.caller.address })]
}

func (c *comparison) isNewPlan(stored string) bool {
	return stored != "" && c.before != nil && !c.before.set.HasPlan(stored)
}

// registersNow reports whether strangers can become this caller only since the change, and gain something by it.
func (c *comparison) registersNow(s *sampled, p *pair) bool {
	opens := c.before.Auth.RegistrationClosed && !c.after.Auth.RegistrationClosed
	return opens && p.caller.kind.ofAccount() && p.staysIn() && p.caller.traits[byPlan] == "" && !s.visitorBeside(p).after.admitted()
}

// routeChange says how the route of a request changes, or returns "". Either route may be nil.
func routeChange(was, is *route.CompiledRoute) string {
	var parts []string
	switch {
	case was == nil || is == nil:
		return ""
	case was.Name != is.Name:
		parts = append(parts, fmt.Sprintf("the route is now %q (was: %q)", is.Name, was.Name))
	}
	if from, to := upstreamText(was), upstreamText(is); from != to {
		parts = append(parts, fmt.Sprintf("requests now go to %s (was: %s)", to, from))
	}
	return strings.Join(parts, "; ")
}

// handoverCure says how a request keeps the guards of a route that no longer has its path.
func (c *comparison) handoverCure(p *pair) string {
	old := p.before.route
	if old == nil || p.after.route == nil || old.Name == p.after.route.Name || slices.ContainsFunc(c.after.set.Routes(), old.SamePlace) {
		return ""
	}
	return fmt.Sprintf("; if the application still serves this path, keep a route like %q for it", old.Name)
}

// openingCure says how to keep a caller out that may have been admitted by mistake.
func (c *comparison) openingCure(s *sampled, p *pair) string {
	audiences, r := c.after.set.Audiences(), p.after.route
	unbound := slices.ContainsFunc(audiences, func(a policy.Audience) bool {
		return a.Issuer == p.caller.issuer && a.Name == p.caller.audience && a.Routes == nil
	})
	if unbound && len(audiences) > 1 && r != nil {
		if rule := r.Requirement([]byte(s.method)).Rule; rule != nil && !rule.Anonymous && rule.Require == nil {
			return "; the issuer's routes, or require in the rule, can narrow that"
		}
	}
	return c.handoverCure(p)
}
