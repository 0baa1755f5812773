package routes

import (
	"fmt"
	"slices"
	"strings"

	"sluice/authapi/policy/route"
	"sluice/node/base/finding"
)

// This file finds the settings that requests lose because a change gives them to a new route. No row of effects shows those.

// takeover is a new route, and the route that had its requests and still exists.
type takeover struct {
	to   *route.CompiledRoute // in the new settings
	from *route.CompiledRoute // in the previous settings
	kept int                  // the index of from in the new settings
	path string               // of a request that changes its route
}

// TakeoverFindings names the settings that requests lose, because the change from w to next gives them to a new route.
// That is often intended, so only this change has the finding.
func (w Written) TakeoverFindings(next Written) (found []finding.Finding) {
	all := takeovers(w.Routes, next.Routes)
	for _, t := range all {
		r, above := &next.Routes[t.to.Index], &next.Routes[t.kept]
		parentHasFinding := slices.ContainsFunc(all, func(other takeover) bool { return other.to == t.to.Parent && other.from == t.from })
		if lost := w.lostSettings(t, next); lost != nil && !parentHasFinding {
			cause := fmt.Sprintf("%s%s now goes to the route %s, which has the defaults in place of these settings of %s: %s.",
				r.Host, t.path, r.apiName(), above.apiName(), strings.Join(lost, ", "))
			found = append(found, finding.New(Key(t.to.Index), cause, "To keep them, "+r.keepingCure(above)+"."))
		}
	}
	return found
}

// takeovers returns the first path that each route of after takes from a route that still exists.
func takeovers(before, after []Entry) (all []takeover) {
	next, err := route.NewMatcher(API(after))
	if err != nil {
		return nil
	}
	last, err := route.NewMatcher(API(before))
	if err != nil {
		return nil
	}
	indexes := map[string]int{}
	for _, r := range next.Routes() {
		indexes[r.Place] = r.Index
	}
	for _, r := range next.Routes() {
		e := &after[r.Index]
		if !e.gateway() && below(e.Path, route.MetadataPath) { // Sluice itself serves these documents
			continue
		}
		// An exact route may have the path itself, so try one below it too.
		for _, path := range []string{e.Path, strings.TrimSuffix(e.Path, "/") + "/x"} {
			from := last.Covering(e.Host, path)
			if from == nil || from.Place == r.Place || next.Covering(e.Host, path) != r {
				continue
			}
			if kept, exists := indexes[from.Place]; exists {
				all = append(all, takeover{to: r, from: from, kept: kept, path: path})
				break
			}
		}
	}
	return all
}

// lostSettings returns the settings that the route above writes in both versions, and that the new route omits and has with another value.
func (w Written) lostSettings(t takeover, next Written) (lost []string) {
	old, r := w.Routes[t.from.Index].withPlaces(), next.Routes[t.to.Index].withPlaces()
	has := r.fields()
	// A table such as cors is written or inherited as a whole.
	written := map[string]bool{"allowed_networks": true} // the check of guards reports the networks
	for _, v := range has {
		name, _, _ := strings.Cut(v.Key, ".")
		written[name] = written[name] || !next.Origins.Omitted(Key(t.to.Index)+"."+v.Key)
	}
	for _, v := range old.fields() {
		name, _, _ := strings.Cut(v.Key, ".")
		switch {
		case written[name], slices.Contains(ownFields, name), slices.Contains(has, v):
		case w.Origins.Omitted(Key(t.from.Index) + "." + v.Key), next.Origins.Omitted(Key(t.kept) + "." + v.Key):
		case strings.HasPrefix(name, "upstream") && r.hasOtherUpstream(&old): // such as the secret of that upstream
		case name == "anonymous_limit" && !r.admitsVisitors():
		case (name == "upstream" || name == "upstreams") && r.gateway():
		default:
			lost = append(lost, v.Key+" = "+v.Text)
		}
	}
	return lost
}

// admitsVisitors reports whether a request can pass without a credential.
func (r *Entry) admitsVisitors() bool {
	return slices.ContainsFunc(r.Rules, func(rule Rule) bool { return rule.Anonymous })
}

// hasOtherUpstream reports whether r names an upstream that other lacks.
func (r *Entry) hasOtherUpstream(other *Entry) bool {
	known := append([]string{"", other.Upstream}, other.Upstreams...)
	return slices.ContainsFunc(append([]string{r.Upstream}, r.Upstreams...), func(url string) bool { return !slices.Contains(known, url) })
}

// keepingCure says how r gets the settings of the route above it. A parent must be broader, and would give its secrets to another upstream.
func (r *Entry) keepingCure(above *Entry) string {
	child, parent := *r, *above
	child.Parent, parent.Parent = above.apiName(), ""
	if r.hasOtherUpstream(above) || route.FindParents(API([]Entry{child, parent}), func(int, error) {})[0] < 0 {
		return "copy them into " + r.apiName()
	}
	return fmt.Sprintf("copy them into %s, or write parent = %q there. A child also spends the quotas and balances of its parent, "+
		"unless its rules have cost = 0", r.apiName(), above.apiName())
}
