package effects

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// This file merges equal changes: first their callers, then their methods, then their areas.

// row is one change for one group of callers.
type row struct {
	change
	// yes are the callers that have the change, and no are those that it concerns and that do not have it.
	yes, no callerSet
	methods map[*area][]string
	first   *pair
}

// merger collects the rows.
type merger struct {
	*comparison
	rows    []*row
	similar map[rowKey][]*row
	passing map[*area]map[string]callerSet // for each method, the callers that are admitted in some version
}

type rowKey struct {
	change
	who  string // "" if rows with different callers can be joined
	area *area  // only in a table
}

func newMerger(c *comparison) *merger {
	return &merger{comparison: c, similar: map[rowKey][]*row{}, passing: map[*area]map[string]callerSet{}}
}

// joinsCallers reports whether a change can be about other callers at each route, because it is only about those who get in there.
func (s subject) joinsCallers() bool { return s == terms || s == leftOut }

// add adds the changes of one request.
func (m *merger) add(s *sampled) {
	changes, passing := m.changesOf(s), callerSet{}
	var distinct []change
	for i := range s.pairs {
		if p := &s.pairs[i]; p.before.admitted() || p.after.admitted() {
			passing[p.caller.admittedAs()] = true
		}
		distinct = addNew(distinct, changes[i]...)
	}
	if m.passing[s.area] == nil {
		m.passing[s.area] = map[string]callerSet{}
	}
	m.passing[s.area][s.method] = passing
	for _, ch := range distinct {
		r := &row{change: ch, yes: callerSet{}, no: callerSet{}}
		for i := range s.pairs {
			p := &s.pairs[i]
			who := holder{p.caller.class, p.caller.traits}
			if ch.about.joinsCallers() {
				who = p.caller.admittedAs()
			}
			switch {
			case slices.Contains(changes[i], ch):
				r.yes[who], r.first = true, cmp.Or(r.first, p)
			case ch.about.concerns(p):
				r.no[who] = true
			}
		}
		maps.DeleteFunc(r.no, func(who holder, _ bool) bool { return r.yes[who] })
		r = m.join(r, s.area)
		r.methods[s.area] = append(r.methods[s.area], s.method)
	}
}

// admittedAs returns the caller without the traits that only decide whether it gets in.
func (c *caller) admittedAs() holder {
	h := holder{c.class, c.traits}
	h.traits[byScopes], h.traits[byIssuerClaims], h.traits[byClaims] = "", "", ""
	return h
}

// join returns the row that r becomes a part of, which may be r itself.
func (m *merger) join(r *row, a *area) *row {
	key := rowKey{change: r.change}
	if !r.about.joinsCallers() {
		key.who = m.name(r).text
	}
	if m.before == nil {
		key.area = a
	}
	for _, other := range m.similar[key] {
		if key.who != "" {
			return other
		}
		if !r.yes.meets(other.no) && !r.no.meets(other.yes) {
			maps.Copy(other.yes, r.yes)
			maps.Copy(other.no, r.no)
			return other
		}
	}
	r.methods = map[*area][]string{}
	m.rows, m.similar[key] = append(m.rows, r), append(m.similar[key], r)
	return r
}

// concerns reports whether a row can be true or false at a request.
func (m *merger) concerns(r *row, a *area, method string) bool {
	passing, sampled := m.passing[a][method]
	switch {
	case !sampled:
		return false
	case r.about.joinsCallers():
		return r.yes.meets(passing)
	}
	return r.about != refusal || len(passing) > 0
}

// effects returns the merged rows in their order.
func (m *merger) effects(areas []*area) []Effect {
	type placed struct {
		Effect
		area int
	}
	var all []placed
	for _, r := range m.rows {
		who := m.name(r)
		for _, part := range m.partsOf(r) {
			e := Effect{Kind: r.kind, Callers: who.callers, Before: r.first.before.result(), After: r.first.after.result()}
			e.Text = m.where(r, part, areas) + ": " + who.sentence(r.text)
			for _, a := range part {
				e.Requests = append(e.Requests, a.request(r.methods[a]))
			}
			all = append(all, placed{e, part[0].index})
		}
	}
	slices.SortStableFunc(all, func(a, b placed) int {
		return cmp.Or(slices.Index(kinds, a.Kind)-slices.Index(kinds, b.Kind), a.area-b.area, strings.Compare(a.Text, b.Text))
	})
	list := make([]Effect, len(all))
	for i := range all {
		list[i] = all[i].Effect
	}
	return list
}

// partsOf groups the areas of a row by their methods. Those in which the row has every method that it concerns form one group.
func (m *merger) partsOf(r *row) (parts [][]*area) {
	indexes := map[string]int{}
	for _, a := range slices.SortedFunc(maps.Keys(r.methods), func(a, b *area) int { return a.index - b.index }) {
		var key string
		if slices.ContainsFunc(a.methods, func(method string) bool { return !slices.Contains(r.methods[a], method) && m.concerns(r, a, method) }) {
			key = methodsText(a.request(r.methods[a]))
		}
		i, known := indexes[key]
		if !known {
			i, parts = len(parts), append(parts, nil)
			indexes[key] = i
		}
		parts[i] = append(parts[i], a)
	}
	return parts
}

// request returns the requests of an area that have some of its methods.
func (a *area) request(methods []string) Request {
	r := Request{Host: a.Host, Path: a.Path, Exact: a.Exact, Methods: methods}
	if slices.Contains(methods, otherMethod) {
		r.Methods = []string{"*"}
		r.ExceptMethods = slices.DeleteFunc(slices.Clone(a.methods), func(method string) bool { return slices.Contains(methods, method) })
	}
	return r
}

func methodsText(r Request) string {
	if r.Methods[0] != "*" {
		return list(r.Methods, "and")
	}
	return "all methods" + prefixed(" but ", list(r.ExceptMethods, "and"))
}

// where names the requests of a part of a row.
func (m *merger) where(r *row, part, areas []*area) string {
	methods, own := methodsText(part[0].request(r.methods[part[0]])), map[*area]bool{}
	for _, a := range part {
		own[a] = true
		if methodsText(a.request(r.methods[a])) != methods {
			methods = "all methods"
		}
	}
	switch {
	case part[0].undescribed() && m.before == nil:
		return "basic limits"
	case part[0].undescribed():
		return "checks without a route"
	case m.before == nil:
		return withMethods(part[0].name(), methods)
	}
	// An area is named only if it differs from the narrowest named area around it.
	var named []*area
	var included, excepted []string
	everywhere := r.about.joinsCallers()
	for _, a := range areas {
		if !own[a] && !slices.ContainsFunc(a.methods, func(method string) bool { return m.concerns(r, a, method) }) {
			continue
		}
		everywhere = everywhere && own[a]
		inherited := false
		for _, outer := range slices.Backward(named) {
			if a.Within(outer.Area) {
				inherited = own[outer]
				break
			}
		}
		switch {
		case own[a] == inherited:
		case own[a]:
			named, included = append(named, a), append(included, a.name())
		default:
			named, excepted = append(named, a), append(excepted, a.name())
		}
	}
	if everywhere && (len(part) > 1 || included[0] == everyPath) && methods == "all methods" {
		return "all routes"
	}
	text := shortList(included)
	if excepted != nil {
		text += " except " + shortList(excepted)
	}
	return withMethods(text, methods)
}

const everyPath = "every path"

func withMethods(paths, methods string) string {
	if strings.HasPrefix(methods, "all methods") {
		return paths + ", " + methods
	}
	return methods + " " + strings.Replace(paths, everyPath, "at "+everyPath, 1)
}

func (a *area) name() string {
	switch {
	case a.Exact:
		return a.Host + a.Path + " (exact)"
	case a.Path == "/" && a.Host == "":
		return everyPath
	}
	return a.Host + a.Path
}

func shortList(names []string) string {
	const most = 10
	if len(names) > most {
		names = append(names[:most:most], number(int64(len(names)-most))+" more")
	}
	return list(names, "and")
}
