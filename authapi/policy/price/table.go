package price

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Row is the price of some of a policy's requests. What it leaves out comes from the policy.
type Row struct {
	Routes []string // names; empty for all
	Tags   []string // a * at the end makes a prefix; empty for all requests, also those without a tag
	// Cost is a fixed price, or nil. It takes the place of the route's cost, and of any cost that the answer states.
	Cost *int64
	// Tokens, Fields, PerMillion, Default and PerEvent are as in [Source]; see [Row.Source].
	Tokens     *Sheet
	Fields     []string
	PerMillion []int64
	Default    int64
	PerEvent   int64
	// Hold is the advance. In a row with Tags it has no effect, because the tag comes with the answer.
	Hold int64
}

// HasRoute reports whether the row is for the route with this name.
func (r *Row) HasRoute(name string) bool {
	return len(r.Routes) == 0 || slices.Contains(r.Routes, name)
}

// HasTag reports whether the row is for this tag, which is "" if the request has none.
func (r *Row) HasTag(tag string) bool {
	for _, pattern := range r.Tags {
		prefix, wildcard := strings.CutSuffix(pattern, "*")
		prefixFits := wildcard && tag != "" && strings.HasPrefix(tag, prefix) // even "*" needs a tag
		if tag == pattern || prefixFits {
			return true
		}
	}
	return len(r.Tags) == 0
}

// Price is a compiled Row. It is immutable. If it has neither a Cost nor a Finder, a request pays its route's cost.
type Price struct {
	Row
	Finder *Finder // nil unless the answer states the cost
}

// Compile returns the row's Price under a policy that reads costs from s.
func (r *Row) Compile(s Source) (*Price, error) {
	for _, tag := range r.Tags {
		if tag == "" || strings.Contains(strings.TrimSuffix(tag, "*"), "*") {
			return nil, fmt.Errorf(`tags: want a whole tag, or its beginning and a *, as in "small-*", not %.80q`, tag)
		}
	}
	switch {
	case r.Hold < 0 || r.Hold > maxCost:
		return nil, fmt.Errorf("want a hold of 0 to %d, not %d: %s", maxCost, r.Hold, CostUnit)
	case r.Cost == nil: // the price is not fixed
	case *r.Cost < 0 || *r.Cost > maxCost:
		return nil, fmt.Errorf("want a cost of 0 to %d, not %d: %s", maxCost, *r.Cost, CostUnit)
	case r.PricesAnswers() || r.Default != 0 || r.PerEvent != 0:
		return nil, errors.New("cost is a fixed price, so leave out token_prices, cost_fields, cost_per_million, cost_default and cost_per_event")
	default:
		return &Price{Row: *r}, nil
	}
	finder, err := Compile(r.Source(s))
	return &Price{Row: *r, Finder: finder}, err
}

// PricesAnswers reports whether the row itself says what to read from an answer, or what that costs.
func (r *Row) PricesAnswers() bool { return r.Tokens != nil || len(r.Fields)+len(r.PerMillion) > 0 }

// Source returns the policy's s with what the row replaces. A sheet and its surcharges are never mixed with other prices.
func (r *Row) Source(s Source) Source {
	if r.Tokens != nil || (s.Tokens != nil && len(r.Fields) > 0) {
		s.Tokens, s.Fields, s.PerMillion = r.Tokens, nil, nil
	}
	if len(r.Fields) > 0 {
		s.Fields = r.Fields
	}
	if len(r.PerMillion) > 0 {
		s.PerMillion = r.PerMillion
	}
	s.Default = cmp.Or(r.Default, s.Default)
	s.PerEvent = cmp.Or(r.PerEvent, s.PerEvent)
	return s
}

// CostOr returns the fixed price, or routeCost if there is none.
func (p *Price) CostOr(routeCost int64) int64 {
	if p.Cost == nil {
		return routeCost
	}
	return *p.Cost
}

// DefaultCost returns the cost of an answer that should have stated one. The advance counts only if no default cost is set.
func (p *Price) DefaultCost(advance int64) int64 { return cmp.Or(p.Finder.fallback, advance) }

// List holds a policy's prices at one route. It is immutable.
type List struct {
	Tagged   []*Price // the rows that come before Untagged
	Untagged *Price   // the first row without tags, or else the policy's own price
	// AllFields finds the fields of all these prices, because the tag may come after them.
	AllFields *Finder
	// Highest is the greatest default cost or fixed price among them. It is 0 unless one of them has a default cost.
	Highest int64
}

// ReadsCost reports whether one of the prices reads the cost from the answer.
func (l *List) ReadsCost() bool {
	return l.Untagged.Finder != nil || slices.ContainsFunc(l.Tagged, func(p *Price) bool { return p.Finder != nil })
}

// LacksDefault reports whether one of the prices reads the cost from the answer, and has no default cost.
func (l *List) LacksDefault() bool {
	lacks := func(p *Price) bool { return p.Finder != nil && p.Finder.fallback == 0 }
	return lacks(l.Untagged) || slices.ContainsFunc(l.Tagged, lacks)
}

// ByModel reports whether the policy has a [Sheet]. The model then chooses among its prices; see [AllowsModel].
func ByModel(l *List) bool { return l.AllFields.readsModel }

// For returns the price for a tag.
func (l *List) For(tag string) *Price {
	for _, p := range l.Tagged {
		if p.HasTag(tag) {
			return p
		}
	}
	return l.Untagged
}

// Misses reports whether a tag gets the price for other tags by what looks like a mistake: it is "", or it only begins with a listed
// tag. listed is the longest such tag.
func (l *List) Misses(tag string) (listed string, missed bool) {
	if l.For(tag) != l.Untagged {
		return "", false
	}
	for _, p := range l.Tagged {
		for _, pattern := range p.Tags {
			if len(pattern) > len(listed) && strings.HasPrefix(tag, pattern) {
				listed = pattern
			}
		}
	}
	return listed, tag == "" || listed != ""
}

// LacksPerEvent reports whether some price reads the cost from the answer, and has no price for events.
func (l *List) LacksPerEvent() bool {
	lacks := func(p *Price) bool { return p.Finder != nil && !p.Finder.pricesEvents }
	return lacks(l.Untagged) || slices.ContainsFunc(l.Tagged, lacks)
}

// AboveUntagged returns a tagged price that is higher than the untagged one, or nil.
// It compares only sheets, and prices that read the same fields.
func (l *List) AboveUntagged() *Price {
	base := l.Untagged.Finder
	if base == nil {
		return nil
	}
	for _, p := range l.Tagged {
		var higher bool
		switch f := p.Finder; {
		case f == nil:
		case f.sheet != nil && base.sheet != nil:
			higher = costsMore(f.sheet.prices(), base.sheet.prices())
		case len(f.prices) > 0 && len(base.prices) > 0 && slices.EqualFunc(f.fields, base.fields, slices.Equal):
			higher = costsMore(f.prices, base.prices)
		}
		if higher {
			return p
		}
	}
	return nil
}

// costsMore reports whether some price is higher than its base, and none is lower. It skips discounts, which grow with the prices.
func costsMore(prices, base []int64) (more bool) {
	for i, p := range prices {
		if p < 0 || base[i] < 0 {
			continue
		}
		if p < base[i] {
			return false
		}
		more = more || p > base[i]
	}
	return more
}

// Table holds all prices of a policy. It is immutable.
type Table struct {
	// ReadsAnswers is true if some price has a Finder.
	ReadsAnswers bool

	byRoute map[string]*List // for the routes that rows name
	others  *List
	prices  []*Price // of the rows, and then the policy's own
	byModel bool     // some price has a Sheet
}

// NewTable returns the Table of a policy that reads costs from s, and has these rows. It returns nil if the policy has
// neither, or if [Row.Compile] fails.
func NewTable(s Source, rows []Row) *Table {
	t := &Table{byRoute: map[string]*List{}}
	var prices []*Price
	for _, row := range append(slices.Clone(rows), Row{}) { // the empty row gives the policy's own price
		p, err := row.Compile(s)
		if err != nil {
			return nil
		}
		prices = append(prices, p)
		t.ReadsAnswers = t.ReadsAnswers || p.Finder != nil
		t.byModel = t.byModel || HasSheet(p.Finder)
	}
	if len(rows) == 0 && !t.ReadsAnswers {
		return nil
	}
	t.prices, t.others = prices, t.newList(pricesAt(prices, "", nil))
	for _, row := range rows {
		for _, name := range row.Routes {
			if t.byRoute[name] == nil {
				t.byRoute[name] = t.newList(pricesAt(prices, name, nil))
			}
		}
	}
	return t
}

// WithParents returns a copy of the table in which a child has the rows that name it, and then its parent's prices. parents has the
// name of each child's parent. t may be nil.
func (t *Table) WithParents(parents map[string]string) *Table {
	if !t.DiffersByRoute() {
		return t
	}
	next := *t
	next.byRoute = maps.Clone(t.byRoute)
	for child := range parents {
		if t.byRoute[child] != nil {
			next.byRoute[child] = t.newList(pricesAt(t.prices, child, parents))
		}
	}
	for child := range parents {
		named := child
		for t.byRoute[named] == nil && parents[named] != "" {
			named = parents[named]
		}
		next.byRoute[child] = next.At(named)
	}
	return &next
}

// pricesAt returns those of all prices that apply at a route, in the order in which they are tried.
func pricesAt(all []*Price, route string, parents map[string]string) []*Price {
	parent, isChild := parents[route]
	own := slices.DeleteFunc(slices.Clone(all), func(p *Price) bool { return !p.HasRoute(route) || (isChild && len(p.Routes) == 0) })
	if isChild {
		return append(own, pricesAt(all, parent, parents)...)
	}
	return own
}

// newList returns the List of a route's prices. The last of them matches every request.
func (t *Table) newList(prices []*Price) *List {
	l := &List{AllFields: &Finder{readsModel: t.byModel}}
	seen := map[string]bool{}
	var fixed int64
	for _, p := range prices {
		fixed = max(fixed, p.CostOr(0))
		if p.Finder != nil {
			l.Highest = max(l.Highest, p.Finder.fallback)
			l.AllFields.pricesEvents = l.AllFields.pricesEvents || p.Finder.pricesEvents // for Prepare
			l.AllFields.sheet = cmp.Or(l.AllFields.sheet, p.Finder.sheet)                // all sheets read the same fields
			for _, path := range slices.Concat(p.Finder.fields...) {
				if !seen[path] {
					seen[path] = true
					l.AllFields.fields = append(l.AllFields.fields, []string{path})
				}
			}
		}
		if len(p.Tags) == 0 {
			l.Untagged = p
			break
		}
		l.Tagged = append(l.Tagged, p)
	}
	if l.Highest > 0 {
		l.Highest = max(l.Highest, fixed)
	}
	return l
}

// At returns the prices at a route. The name is "" for a request without a route.
func (t *Table) At(route string) *List { return cmp.Or(t.byRoute[route], t.others) }

// NamedRoutes returns the routes that rows name. t may be nil.
func (t *Table) NamedRoutes() (names []string) {
	if t == nil {
		return nil
	}
	for _, p := range t.prices {
		names = append(names, p.Routes...)
	}
	return names
}

// DiffersByRoute reports whether a row names a route. t may be nil.
func (t *Table) DiffersByRoute() bool { return t != nil && len(t.byRoute) > 0 }
