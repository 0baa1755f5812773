package effects

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"sluice/authapi/base/distinct"
	"sluice/authapi/policy"
)

// This file gives the rows their headings and their order, and makes them Effects.

// placed is a row at the requests that share a heading.
type placed struct {
	Effect
	line
	area   int    // the index of the first
	places string // the part of the heading that names the requests
}

// placeRows returns the merged rows, and those about moved routes.
func (m *merger) placeRows(areas []*area) []placed {
	all := m.moves()
	for _, r := range m.rows {
		who := m.name(r.yes, r.no)
		slices.SortFunc(r.olds, func(a, b string) int { return cmp.Or(len(a)-len(b), cmp.Compare(a, b)) })
		for _, part := range m.partsOf(r) {
			e := Effect{Kind: r.kind, Callers: who.callers, Before: r.first.before.result(), After: r.first.after.result()}
			was := either(r.section == sectionWho, strings.Join(r.olds, "; or "), list(r.olds, "and"))
			e.Line = &Line{Section: sectionNames[r.section], Subject: r.subject(), Was: narrowed(was, r.yes), Now: narrowed(r.now, r.yes), Remark: r.remark}
			if r.named || r.hidden {
				e.Line.Subject = strings.TrimPrefix(e.Line.Subject+", for "+who.text, ", ")
			}
			places := m.heading(r, part, areas)
			e.Heading = strings.TrimPrefix(rankWords[r.rank]+": "+places, ": ")
			for _, a := range part {
				e.Requests, e.Shows = append(e.Requests, a.request(r.methods[a])), append(e.Shows, m.shownBy(r, a)...)
			}
			if r.isOnCard() && r.methodsAt(part[0]) != passingMethods(part[0]) {
				e.Line.Subject = strings.TrimSuffix(r.methodsAt(part[0])+", "+e.Line.Subject, ", ")
			}
			all = append(all, placed{e, r.line, part[0].index, places})
		}
	}
	return all
}

// ordered numbers the lines in the order of the text, and returns them in the order of their kinds.
func ordered(all []placed) []Effect {
	firstArea := map[string]int{}
	for _, p := range slices.Backward(slices.SortedFunc(slices.Values(all), func(a, b placed) int { return a.area - b.area })) {
		firstArea[p.Heading] = p.area
	}
	slices.SortStableFunc(all, func(a, b placed) int {
		return cmp.Or(
			cmp.Compare(a.rank, b.rank), firstArea[a.Heading]-firstArea[b.Heading], cmp.Compare(a.Heading, b.Heading), cmp.Compare(a.section, b.section),
			cmp.Compare(a.policy, b.policy), cmp.Compare(a.topic, b.topic), cmp.Compare(a.Line.Subject, b.Line.Subject), cmp.Compare(a.now, b.now),
		)
	})
	anyShown := slices.ContainsFunc(all, func(p placed) bool { return !p.hidden && p.Renames == nil && p.rank != rankTrial })
	list, said := make([]Effect, len(all)), map[string]bool{}
	for i, p := range slices.Backward(all) { // a remark stays at its last line, which is nearest to the question
		p.Text, p.Line.Order = p.sentence(), i+1
		switch remark := p.Line.Remark; {
		case p.hidden && anyShown:
			p.Line, p.Shows = nil, nil
		case said[remark]:
			p.Line.Remark = ""
		default:
			said[remark] = true
		}
		list[i] = p.Effect
	}
	slices.SortStableFunc(list, func(a, b Effect) int { return slices.Index(kinds, a.Kind) - slices.Index(kinds, b.Kind) })
	return list
}

// sentence returns the row's heading and line as one text.
func (e *Effect) sentence() string {
	l := e.Line
	text := strings.TrimSuffix(e.Heading, ":") + " | " + strings.Trim(l.Section+", "+l.Subject, ", ") + ": "
	if l.Was == "" {
		return text + l.Now + prefixed(". ", l.Remark)
	}
	return text + "now " + l.Now + " (was: " + l.Was + ")" + prefixed(". ", l.Remark)
}

// unplaced returns a row that is about no request.
func unplaced(l line, heading, subject, remark string, shows ...string) placed {
	e := Effect{Kind: l.kind, Heading: heading, Requests: []Request{}, Callers: []Caller{}, Shows: shows}
	e.Line = &Line{Section: sectionNames[l.section], Subject: subject, Now: l.now, Remark: remark}
	return placed{Effect: e, line: l, area: -1}
}

// moves returns the rows about routes that move, get another name, or go.
func (m *merger) moves() (rows []placed) {
	if m.before == nil {
		return nil
	}
	const advice = "If the application still serves an old path, keep a route for it."
	add := func(name, text, remark string, shows ...string) {
		rows = append(rows, unplaced(line{rank: rankMoves, kind: Changes, now: text}, "moves:", name, remark, shows...))
	}
	for _, old := range m.before.set.Routes() {
		switch now := m.later[old]; {
		case now == nil:
			add(old.Name, "removed from "+m.before.placeOf(old), advice, "routes."+old.Name)
		case now.Name != old.Name:
			add(old.Name, "now named "+now.Name, "")
			rows[len(rows)-1].Renames = []string{old.Name, now.Name}
		case !now.SamePlace(old):
			add(old.Name, "from "+m.before.placeOf(old)+" to "+m.after.placeOf(now), advice, below("routes."+old.Name, placeFields)...)
		}
	}
	return rows
}

// idlePolicies returns the rows about new policies that count nobody. All requests must have been sampled.
func (m *merger) idlePolicies() (rows []placed) {
	for _, p := range m.after.Limits.Policies {
		if m.counting[cmp.Or(p.OriginalName, p.Name)] || policy.ForChecks(&p) || p.Shadow || (m.before != nil && !m.isNew(p.Name)) {
			continue
		}
		l := line{rank: rankSpares, kind: Still, section: sectionLimit, policy: p.Name}
		l.now = "NOBODY who gets in has all that its by, routes, methods and plans ask for"
		rows = append(rows, unplaced(l, "counts nobody:", p.Name, "", "limits.policies."+p.Name))
	}
	return rows
}

// hasAllMethods reports whether a row has each method of an area that it concerns.
func (m *merger) hasAllMethods(r *row, a *area) bool {
	return !slices.ContainsFunc(a.methods, func(method string) bool { return !slices.Contains(r.methods[a], method) && m.concerns(r, a, method) })
}

// partsOf groups the areas of a row by their methods. Where the row has every method that it concerns, those need no name.
func (m *merger) partsOf(r *row) (parts [][]*area) {
	areas := slices.SortedFunc(maps.Keys(r.methods), func(a, b *area) int { return a.index - b.index })
	needed, indexes := map[string]bool{}, map[string]int{}
	for _, a := range areas {
		if !m.hasAllMethods(r, a) {
			needed[r.methodsAt(a)] = true
		}
	}
	for _, a := range areas {
		key := either(needed[r.methodsAt(a)], r.methodsAt(a), "")
		i, known := indexes[key]
		if !known {
			i, parts = len(parts), append(parts, nil)
			indexes[key] = i
		}
		parts[i] = append(parts[i], a)
	}
	return parts
}

func (r *row) methodsAt(a *area) string { return methodsText(a.request(r.methods[a])) }

// request returns the requests of an area that have some of its methods.
func (a *area) request(methods []string) Request {
	r := Request{Host: a.Host, Path: a.Path, Exact: a.Exact, Methods: methods}
	if slices.Contains(methods, otherMethod) {
		r.Methods = []string{"*"}
		r.ExceptMethods = slices.DeleteFunc(slices.Clone(a.methods), func(method string) bool { return slices.Contains(methods, method) })
	}
	return r
}

// heading names the requests of a part of a row.
func (m *merger) heading(r *row, part, areas []*area) string {
	first := part[0]
	if m.before == nil {
		return cardHeading(first)
	}
	methods := either(r.isOnCard(), passingMethods(first), r.methodsAt(first))
	if slices.ContainsFunc(part[1:], func(a *area) bool { return r.methodsAt(a) != methods }) {
		methods = ""
	}
	elsewhere := func(a *area) bool {
		return !slices.Contains(part, a) && slices.ContainsFunc(a.methods, func(method string) bool { return m.concerns(r, a, method) })
	}
	places := "all routes"
	switch {
	case first.undescribed():
		places = "checks without a route"
	case len(part) < 3 || r.section == sectionWho || slices.ContainsFunc(areas, elsewhere):
		places = m.placesText(part)
	}
	if methods != "" {
		return methods + " at " + places
	}
	return places
}

// cardHeading names an area of a table, with the methods that get in.
func cardHeading(a *area) string {
	if a.undescribed() {
		return "basic limits"
	}
	name := "no route"
	if r := a.routes[onlyVersion]; r != nil {
		name = r.Name
	}
	return name + "  " + strings.TrimSpace(passingMethods(a)+" "+a.name())
}

// passingMethods names the methods with which somebody gets in under the new version.
func passingMethods(a *area) string {
	return methodsText(a.request(slices.DeleteFunc(slices.Clone(a.methods), func(method string) bool { return !slices.Contains(a.used, method) })))
}

// placesText names areas. One that is its route's own gets that name. The others are paths, with the route that they now fall to.
func (m *merger) placesText(part []*area) string {
	var ends []string
	names := map[string][]string{}
	for _, a := range part {
		was, is := a.routes[oldVersion], a.routes[newVersion]
		name, end := a.name(), ""
		switch own := is != nil && m.after.home[is].Area == a.Area; {
		case a.arrival:
			end = "a moved route"
		case own && len(part) > 1 && a.origin == nil:
			name = is.Name
		case own:
			name = is.Name + " (" + a.Host + a.Path + ")"
			if a.isNew && was != nil {
				name += ", which was part of " + was.Name
			}
		case is == nil && was != nil:
			end = "no route"
		case a.fell:
			end = "the route " + is.Name
		case is != nil && slices.Contains(part, m.after.home[is]):
			continue // it is a part of that route
		}
		ends, names[end] = distinct.Append(ends, end), distinct.Append(names[end], name)
	}
	var texts []string
	for _, end := range ends {
		text := list(names[end], "and")
		switch n := len(names[end]); {
		case end != "":
			text += ", which now " + either(n == 1, "falls", "fall") + " to " + end
		case n > 5:
			text = fmt.Sprintf("%d routes: %s", n, text)
		}
		texts = append(texts, text)
	}
	return strings.Join(texts, "; and ")
}
