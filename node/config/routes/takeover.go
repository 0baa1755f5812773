package routes

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"sluice/authapi/policy/route"
	"sluice/node/internal/finding"
)

// This file finds the requests that a change gives to another route, and says what stops working if that route is new.

// takeover is a new route, and the route that had its requests and still exists.
type takeover struct {
	to   *route.CompiledRoute // in the new settings
	from *route.CompiledRoute // in the previous settings
	kept int                  // the index of from in the new settings
	path string               // of a request that changes its route
}

// TakeoverFindings names the settings and methods that requests lose, because the change from w to next gives them to a new route.
// That is often intended, so only this change has the finding.
func (w Written) TakeoverFindings(next Written) (found []finding.Finding) {
	all := takeovers(w.Routes, next.Routes)
	for _, t := range all {
		r, above := &next.Routes[t.to.Index], &next.Routes[t.kept]
		var causes, cures []string
		parentHasFinding := slices.ContainsFunc(all, func(other takeover) bool { return other.to == t.to.Parent && other.from == t.from })
		if lost := w.lostSettings(t, next); lost != nil && !parentHasFinding {
			causes = append(causes, fmt.Sprintf("So the defaults replace these settings of %s: %s.", above.apiName(), strings.Join(lost, ", ")))
			cures = append(cures, "To keep them, "+r.keepingCure(above)+".")
		}
		method := http.MethodGet
		if stopped := t.stoppedMethods(&w.Routes[t.from.Index]); stopped != nil {
			method = stopped[0]
			causes = slices.Insert(causes, 0, fmt.Sprintf("It is refused, because %s has no rule for %s.", r.apiName(), strings.Join(stopped, ", ")))
			cures = append(cures, "If your application serves these methods there, add a rule for them to "+r.apiName()+".")
		} else if t.to.Requirement([]byte(method)).Rule == nil {
			method = r.Rules[0].Methods[0]
		}
		if causes != nil {
			moves := fmt.Sprintf("%s %s%s now goes to the route %s instead of %s. ", method, r.Host, t.path, r.apiName(), above.apiName())
			found = append(found, finding.New(Key(t.to.Index), moves+strings.Join(causes, " "), strings.Join(cures, " ")))
		}
	}
	return found
}

func takeovers(before, after []Entry) (all []takeover) {
	indexes := map[string]int{}
	for i, r := range API(after) {
		indexes[route.Place(&r)] = i
	}
	stillExists := func(_, from *route.CompiledRoute) bool {
		_, exists := indexes[from.Place]
		return exists
	}
	for _, m := range moves(after, before, stillExists) {
		all = append(all, takeover{to: m.own, from: m.other, kept: indexes[m.other.Place], path: m.path})
	}
	return all
}

// Handover is a request that goes to another route, because a change has moved or removed its own.
type Handover struct {
	From    string // the name of a route in the previous settings
	To      string // the name of a route in the new settings
	Key     string // of To
	Request string // a host, if From has one, and a path
}

// Handovers returns a request for each route that gives paths to another.
func Handovers(before, after []Entry) (all []Handover) {
	places := map[string]bool{}
	for _, r := range API(after) {
		places[route.Place(&r)] = true
	}
	hasLeft := func(from, to *route.CompiledRoute) bool { return !places[from.Place] && from.Name != to.Name }
	for _, m := range moves(before, after, hasLeft) {
		all = append(all, Handover{From: m.own.Name, To: m.other.Name, Key: Key(m.other.Index), Request: before[m.own.Index].Host + m.path})
	}
	return all
}

// move is a path that one version of the settings gives to the route own, and another version to a route with another host or path.
type move struct {
	own, other *route.CompiledRoute
	path       string
}

// moves returns the first move that counts for each route of own.
func moves(own, other []Entry, counts func(own, other *route.CompiledRoute) bool) (all []move) {
	ours, err := route.NewMatcher(API(own))
	if err != nil {
		return nil
	}
	theirs, err := route.NewMatcher(API(other))
	if err != nil {
		return nil
	}
	for _, r := range ours.Routes() {
		e := &own[r.Index]
		if !e.gateway() && below(e.Path, route.MetadataPath) { // Sluice itself serves these documents
			continue
		}
		// An exact route may have the path itself, so try one below it too.
		for _, path := range []string{e.Path, strings.TrimSuffix(e.Path, "/") + "/x"} {
			rival := theirs.Covering(e.Host, path)
			if rival != nil && rival.Place != r.Place && ours.Covering(e.Host, path) == r && counts(r, rival) {
				all = append(all, move{own: r, other: rival, path: path})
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
		case (name == "upstream" || name == "upstreams") && r.gateway():
		default:
			lost = append(lost, v.Key+" = "+v.Text)
		}
	}
	return lost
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
	return fmt.Sprintf("write parent = %q in %s", above.apiName(), r.apiName())
}

// stoppedMethods returns the methods that only the previous route admits. above is its entry.
func (t takeover) stoppedMethods(above *Entry) (stopped []string) {
	if t.to.Inherited.Rules {
		return nil
	}
	methods := []string{http.MethodGet, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete}
	for _, rule := range above.Rules {
		methods = append(methods, rule.Methods...)
	}
	for _, method := range methods {
		stops := t.from.Requirement([]byte(method)).Rule != nil && t.to.Requirement([]byte(method)).Rule == nil
		if stops && method != "*" && !slices.Contains(stopped, method) {
			stopped = append(stopped, method)
		}
	}
	return stopped
}
