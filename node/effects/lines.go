package effects

import (
	"cmp"
	"maps"
	"slices"

	"sluice/authapi/base/distinct"
)

// This file says what a line is, and merges equal lines: first their callers, and then their requests.

// rank is a line's place in the text. The worst comes last.
type rank int

const (
	rankCard rank = iota // a line of a table
	rankMoves
	rankTrial
	rankChanges
	rankNewRoute
	rankNewPlan
	rankTighter
	rankSpares
	rankLooserInPart
	rankLooser
	rankCostsMore
	rankRefuses
	rankRefusesAll
	rankCheaperInPart
	rankCheaper
	rankFree
	rankSwaps
	rankLetsIn
	rankLetsAnybodyIn
)

// section is a part of a card.
type section int

const (
	sectionNone section = iota
	sectionWho
	sectionLimit
	sectionPays
	sectionApp
)

// line is one statement about some callers of a request. Equal words merge lines, and show that a value has not changed. No other
// logic reads the words.
type line struct {
	rank    rank
	kind    string
	section section
	policy  string // the name of the policy that it is about, or ""
	topic   topic

	detail   string // tells the lines of one topic apart, such as an issuer or some tags
	was, now string // was is "" on a card
	hidden   bool   // only JSON has it
	gathers  bool   // it merges with lines that have another old value
}

// isOnCard reports whether the line has one heading with all others of its area, whatever their methods.
func (l *line) isOnCard() bool { return l.rank == rankCard || l.rank == rankNewRoute }

// direction is how a value changes for callers. Both fields are set if a part goes each way.
type direction struct{ opens, closes bool }

// change returns the direction of an amount that callers pay or must have.
func change(was, now int64) direction { return direction{opens: now < was, closes: now > was} }

func (d direction) or(other direction) direction {
	return direction{opens: d.opens || other.opens, closes: d.closes || other.closes}
}

// rate sets the line's kind and rank. The ranks are for a line that opens, that does both, and that closes.
func (l line) rate(d direction, opens, both, closes rank) line {
	switch {
	case d.opens && d.closes:
		l.kind, l.rank = Opens, both
	case d.opens:
		l.kind, l.rank = Opens, opens
	case d.closes:
		l.kind, l.rank = Closes, closes
	default:
		l.kind, l.rank = Changes, rankChanges
	}
	return l
}

// finding is a line at one request.
type finding struct {
	line
	pairs  []*pair
	remark string
	// named means that other callers differ, so that the text must name these.
	named bool
}

// concerns reports whether the line can be true or false of a caller. Only those who pass have terms.
func (f *finding) concerns(p *person) bool {
	return f.section == sectionWho || (p.after.admitted() && (f.was == "" || p.before.admitted()))
}

// findings is the lines of one request.
type findings []*finding

func (list *findings) add(l line, remark string, pairs ...*pair) *finding {
	i := slices.IndexFunc(*list, func(f *finding) bool { return f.line == l })
	if i < 0 {
		i, *list = len(*list), append(*list, &finding{line: l})
	}
	f := (*list)[i]
	f.pairs, f.remark = append(f.pairs, pairs...), cmp.Or(f.remark, remark)
	return f
}

// findings returns the lines of a request. Where one of them implies others, it hides those.
func (c *comparison) findings(s *sampled, people []*person) findings {
	list := append(c.whoLines(s, people), c.termLines(s, people)...)
	anybodyGetsIn := slices.ContainsFunc(list, func(f *finding) bool { return f.rank == rankLetsAnybodyIn })
	wasUsed := slices.ContainsFunc(s.pairs, func(p pair) bool { return p.before.admitted() })
	balanceGoes := slices.ContainsFunc(list, func(f *finding) bool { return f.topic == topicCounted && f.rank == rankCheaper })
	for _, f := range list {
		if balanceGoes && f.topic == topicNoBalance && f.rank == rankLetsIn { // one card has the cause and its effect
			f.rank = rankCheaper
		}
		losesPayment := f.rank >= rankCheaperInPart && f.rank <= rankFree
		switch {
		case anybodyGetsIn && losesPayment && f.topic == topicCounted:
			f.was, f.now, f.policy, f.gathers = f.policy, either(f.pairs[0].after.pays(), "not spent any more", "NOTHING"), "", true
		case anybodyGetsIn:
			f.hidden = f.hidden || (f.rank != rankLetsAnybodyIn && f.rank != rankSpares && !losesPayment)
		case !s.area.arrival:
		case f.rank == rankRefuses && f.topic == topicNeeds:
			f.now, f.gathers = "only those whom the moved route admits", true
		default: // its own earlier card says the rest, unless the path's callers gain something or pay more
			f.hidden = f.hidden || (!wasUsed && f.rank < rankSwaps) || (f.rank < rankCheaperInPart && f.rank != rankCostsMore)
		}
	}
	return list
}

// row is a line with its callers and requests.
type row struct {
	line
	olds []string // the old values of a line that gathers
	// yes are the callers that have the line, and no are those that it concerns and that do not have it.
	yes, no callerSet
	named   bool
	remark  string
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
	line
	area *area // only on a card
}

func newMerger(c *comparison) *merger {
	return &merger{comparison: c, similar: map[rowKey][]*row{}, passing: map[*area]map[string]callerSet{}}
}

// add adds the lines of one request.
func (m *merger) add(s *sampled) {
	passing := callerSet{}
	for i := range s.pairs {
		if p := &s.pairs[i]; p.before.admitted() || p.after.admitted() {
			passing[p.caller.admittedAs()] = true
		}
	}
	if m.passing[s.area] == nil {
		m.passing[s.area] = map[string]callerSet{}
	}
	m.passing[s.area][s.method] = passing
	people := m.people(s)
	for _, f := range m.findings(s, people) {
		r := m.join(newRow(s, f, people), s.area)
		r.named, r.remark = r.named || f.named, cmp.Or(r.remark, f.remark)
		r.olds, r.methods[s.area] = distinct.Append(r.olds, f.was), distinct.Append(r.methods[s.area], s.method)
	}
}

// newRow returns the row of a finding, without requests.
func newRow(s *sampled, f *finding, people []*person) *row {
	r := &row{line: f.line, yes: callerSet{}, no: callerSet{}, methods: map[*area][]string{}, first: f.pairs[0]}
	identify := either(f.section == sectionWho, (*caller).person, (*caller).admittedAs)
	if f.topic == topicPlaces {
		identify = func(c *caller) holder { return holder{c.class, c.traits} }
		for _, p := range s.pairs {
			r.no[identify(p.caller)] = true
		}
	}
	for _, p := range people {
		if f.concerns(p) {
			r.no[identify(p.caller)] = true
		}
	}
	for _, p := range f.pairs {
		r.yes[identify(p.caller)] = true
		delete(r.no, identify(p.caller))
	}
	return r
}

// join returns the row that r becomes a part of, which may be r itself. If a row names its callers, they must agree.
func (m *merger) join(r *row, a *area) *row {
	key := rowKey{line: r.line}
	if r.gathers {
		key.was = ""
	}
	if r.isOnCard() {
		key.area = a
	}
	wordsSayWho := r.gathers || (r.section == sectionWho && r.topic != topicOthers)
	for _, other := range m.similar[key] {
		if wordsSayWho || (!r.yes.meets(other.no) && !r.no.meets(other.yes)) {
			maps.Copy(other.yes, r.yes)
			maps.Copy(other.no, r.no)
			return other
		}
	}
	m.rows, m.similar[key] = append(m.rows, r), append(m.similar[key], r)
	return r
}

// concerns reports whether a row can be true or false at a request.
func (m *merger) concerns(r *row, a *area, method string) bool {
	passing := m.passing[a][method]
	if r.section == sectionWho {
		return len(passing) > 0
	}
	return r.yes.meets(passing)
}
