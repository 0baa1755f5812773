package impact

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
)

// coverage is the result of [policy.Set.Coverage].
type coverage map[policy.Caller]policy.Payment

// paid reports whether a quota or a balance counts any caller.
func (v coverage) paid() bool {
	return slices.Contains(slices.Collect(maps.Values(v)), policy.Counted)
}

// routeChange is a route of the new settings. before is nil if the route is new, or if the previous settings are not known.
type routeChange struct {
	name          string
	before, after coverage
	// served is the coverage of the route that had the requests for this route's path, or nil.
	served coverage
}

func (c *Change) routes() (all []routeChange) {
	for _, r := range c.After.Routes() {
		change := routeChange{name: r.Name, after: c.After.Coverage(r)}
		if old := c.previous(r); old != nil {
			change.before = c.Before.Coverage(old)
			change.served = change.before
		} else if broader := c.servedBefore(r); broader != nil {
			change.served = c.Before.Coverage(broader)
		}
		all = append(all, change)
	}
	slices.SortStableFunc(all, func(a, b routeChange) int { return strings.Compare(a.name, b.name) })
	return all
}

// previous returns the route that had the same host and path, or else the same name, or nil.
func (c *Change) previous(r *route.CompiledRoute) *route.CompiledRoute {
	if c.Before == nil {
		return nil
	}
	for _, old := range c.Before.Routes() {
		if old.Place == r.Place {
			return old
		}
	}
	return c.Before.Route([]byte(r.Name))
}

// servedBefore returns the route that had the requests for the path of a new route, or nil.
func (c *Change) servedBefore(r *route.CompiledRoute) *route.CompiledRoute {
	if c.Before == nil {
		return nil
	}
	for _, old := range c.Before.Routes() {
		if old.Includes([]byte(r.Host()), []byte(r.Path)) {
			return old
		}
	}
	return nil
}

// accessNotes says how many customers a route now refuses, now admits, or no longer counts.
func (c *Change) accessNotes(n *counts, routes []routeChange) (notes []string) {
	refused, admitted, uncounted := tallies{}, tallies{}, tallies{}
	for who, count := range n.customers {
		var refusing, admitting, free []string
		for _, r := range routes {
			refuses, misses := c.access(who, r)
			if refuses {
				refusing = append(refusing, r.name)
			}
			if c.begunToAdmit(who, r) {
				admitting = append(admitting, r.name)
			}
			if misses {
				free = append(free, r.name)
			}
		}
		if len(refusing) > 0 {
			refused.add(routesText(refusing), who.kind, count)
		}
		if len(admitting) > 0 {
			admitted.add(routesText(admitting), who.kind, count)
		}
		if len(free) > 0 {
			uncounted.add(routesText(free), who.kind, count)
		}
	}
	for _, at := range slices.Sorted(maps.Keys(refused)) {
		notes = append(notes, n.phrase(refused[at], "is", "are")+" now refused at "+at)
	}
	for _, at := range slices.Sorted(maps.Keys(admitted)) {
		notes = append(notes, n.phrase(admitted[at], "is", "are")+" now admitted at "+at)
	}
	for _, at := range slices.Sorted(maps.Keys(uncounted)) {
		notes = append(notes, n.phrase(uncounted[at], "is", "are")+" now served uncounted at "+at)
	}
	return notes
}

// callerKinds returns the kinds of a customer's live requests.
func (who customer) callerKinds(set *policy.Set) []string {
	if who.kind == kindOwner {
		return []string{policy.OwnersKeys, policy.OwnersTokens}
	}
	return []string{who.callerIn(set)}
}

// begunToAdmit reports whether a route admits a customer, all of whose live requests for its path were refused before.
func (c *Change) begunToAdmit(who customer, r routeChange) bool {
	admits := func(v coverage, set *policy.Set) bool {
		for caller := range v {
			if caller.Plan == who.planIn(set) && slices.Contains(who.callerKinds(set), caller.Kind) {
				return true
			}
		}
		return false
	}
	return r.served != nil && !admits(r.served, c.Before) && admits(r.after, c.After)
}

// access reports whether a route begins to refuse a customer's live requests, and whether it stops counting them.
func (c *Change) access(who customer, r routeChange) (refused, uncounted bool) {
	kinds := who.callerKinds(cmp.Or(c.Before, c.After))
	before, oldPlan, plan := r.before, "", who.planIn(c.After)
	if c.Before != nil {
		oldPlan = who.planIn(c.Before)
	} else if c.losesPlan(cmp.Or(who.plan, who.inherited)) {
		before = r.after // the lost plan's terms are not known, so compare with those of all plans
	}
	for caller, was := range before {
		if !slices.Contains(kinds, caller.Kind) || oldPlan != "" && caller.Plan != oldPlan {
			continue
		}
		caller.Plan = plan
		if who.kind == kindOrganization {
			caller.Kind = who.callerIn(c.After)
		}
		payment, admitted := r.after[caller]
		refused = refused || !admitted
		uncounted = uncounted || was == policy.Counted && payment == policy.Uncounted
	}
	return refused, uncounted
}

func routesText(names []string) string {
	if len(names) == 1 {
		return "the route " + names[0]
	}
	return "the routes " + list(names)
}

// uncountedNotes names the callers that pass a paid route without spending a quota or a balance, unless they did so before.
// That is often intended, so only the change that causes it has a note.
func (c *Change) uncountedNotes(routes []routeChange) (notes []string) {
	if c.Before == nil {
		return nil
	}
	groups := map[string][]policy.Caller{}
	at := map[string][]string{}
	for _, r := range routes {
		wasPaid := r.before.paid()
		if !wasPaid && !r.after.paid() {
			continue
		}
		var fresh []policy.Caller
		for caller, payment := range r.after {
			if payment == policy.Uncounted && !operatorsChoice(caller, r.after) && (!wasPaid || r.before[caller] != policy.Uncounted) {
				fresh = append(fresh, caller)
			}
		}
		if len(fresh) > 0 {
			free := widestGroups(fresh, r.after)
			who := fmt.Sprint(free)
			groups[who] = free
			at[who] = append(at[who], r.name)
		}
	}
	for _, who := range slices.Sorted(maps.Keys(at)) {
		notes = append(notes, c.freeNote(groups[who], routesText(at[who])))
	}
	return notes
}

// operatorsChoice reports whether a caller passes a route that is sold to owners only if an operator gives its organization a plan.
// No setting can keep such a caller out, so a warning would never end.
func operatorsChoice(caller policy.Caller, v coverage) bool {
	owned, ownerless := caller, caller
	owned.Kind, ownerless.Kind = policy.OwnersKeys, policy.OwnerlessKeys
	return (caller.Kind == policy.OwnerlessKeys || caller.Kind == policy.Users) && caller.Plan != policy.PlanNone &&
		v[owned] == policy.Counted && v[ownerless] != policy.Counted
}

// groupsOf returns the groups that contain a caller, the widest first. An empty field stands for all values.
func groupsOf(c policy.Caller) []policy.Caller {
	return []policy.Caller{
		{}, {Kind: c.Kind}, {Plan: c.Plan}, {Method: c.Method},
		{Kind: c.Kind, Plan: c.Plan}, {Kind: c.Kind, Method: c.Method}, {Plan: c.Plan, Method: c.Method}, c,
	}
}

// widestGroups returns for each caller a group in which no caller is counted. It prefers the group that has most of the callers.
func widestGroups(callers []policy.Caller, v coverage) (groups []policy.Caller) {
	counted := map[policy.Caller]bool{}
	for caller, payment := range v {
		for _, group := range groupsOf(caller) {
			counted[group] = counted[group] || payment == policy.Counted
		}
	}
	size := map[policy.Caller]int{}
	for _, caller := range callers {
		for _, group := range groupsOf(caller) {
			if !counted[group] {
				size[group]++
			}
		}
	}
	for _, caller := range callers {
		best := slices.MaxFunc(groupsOf(caller), func(a, b policy.Caller) int { return size[a] - size[b] })
		groups = append(groups, best)
	}
	slices.SortFunc(groups, func(a, b policy.Caller) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Plan, b.Plan), cmp.Compare(a.Method, b.Method))
	})
	return slices.Compact(groups)
}

// freeNote returns a sentence for each of the first groups, and then the cure.
func (c *Change) freeNote(groups []policy.Caller, routes string) string {
	const most = 6
	var sentences []string
	for _, group := range groups[:min(len(groups), most)] {
		sentences = append(sentences, c.freeSentence(group, routes))
	}
	if len(groups) > most {
		sentences = append(sentences, "So can some other callers")
	}
	return strings.Join(sentences, ". ") + ". If they should pay, add a quota or balance for them, or keep them out with the route's rules"
}

// freeSentence returns a text such as "Test keys can use the route app for free".
func (c *Change) freeSentence(group policy.Caller, routes string) string {
	who, verb := cmp.Or(group.Kind, "callers"), "use"
	if group.Method != "" {
		verb = "send " + group.Method + " requests to"
	}
	text := fmt.Sprintf("%s can %s %s for free", strings.ToUpper(who[:1])+who[1:], verb, routes)
	switch group.Plan {
	case "":
		return text
	case policy.PlanNone:
		return text + " if they have no plan"
	}
	return text + " if they have the plan " + c.After.PlanName(group.Plan)
}
