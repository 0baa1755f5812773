package policy

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"sluice/authapi/policy/route"
	"sluice/authapi/web"
)

// A policy can count by values that the caller chooses: the host, a header, a segment of the path, or a parameter. Anybody can name another
// caller's value, so only a request that its route's rule permits spends such a limit. Anybody can also make up new values, so
// the limit is always a rate, and its buckets use the policy's part of the limiter's memory and never a customer's. A bucket's
// name is a keyed hash.

// Chosen reports whether d is a [route.Choice], or a misspelling that begins like one.
func (d Dimension) Chosen() bool { return route.Choice(d).Known() }

// Normal returns d in the form that all its spellings have in common.
func (d Dimension) Normal() Dimension { return Dimension(route.Choice(d).Normal()) }

// chosenDimensions returns those of the policy's dimensions that the caller chooses, in normal form and sorted.
func (p *Policy) chosenDimensions() (list []Dimension) {
	for _, d := range p.By {
		if d.Chosen() {
			list = append(list, d.Normal())
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// readsChoice reports whether p counts or selects by a value that the caller chooses.
func (p *Limit) readsChoice() bool { return p.byChoice || p.when != nil }

// strangersChoose reports whether a caller can get a new bucket of p without a new credential.
func (p *Limit) strangersChoose() bool { return p.byChoice || slices.Contains(p.by, ByAddress) }

// chosenMistake returns the first mistake of a policy that counts by a caller's choice. Its Detail is "" if there is none.
func (p *Policy) chosenMistake() web.FieldError {
	chosen := p.chosenDimensions()
	switch {
	case len(chosen) == 0:
	case windowless(p.Rule):
		return web.FieldError{Field: "by", Detail: fmt.Sprintf("a caller chooses %s, so a balance or slots cannot count by it: "+
			"count by owner, key or organization, or make the policy a rate", chosen[0])}
	case p.Rule.IsQuota(false):
		return web.FieldError{Field: "window", Detail: fmt.Sprintf("a caller chooses %s, so the policy must be a rate, and a week, month or year "+
			`is a quota: use "day" or a duration, or count by owner, key, user or organization`, chosen[0])}
	}
	return web.FieldError{}
}

// CheckChosen returns why the policy cannot count by d, which the caller chooses. It returns nil if it can.
func (p *Policy) CheckChosen(d Dimension, routes []*route.CompiledRoute) error {
	if err := route.Choice(d).Check(); err != nil {
		return err
	}
	if len(routes) == 0 {
		return errors.New("counts nothing: only requests to a route have this value, and there are no [[routes]]")
	}
	having, lacking := p.RoutesBySegment(d, routes)
	if len(having) == 0 && len(lacking) > 0 {
		_, name := route.Choice(d).Cut()
		return fmt.Errorf("no route of the policy has the segment {%s} in its path: write it there, as in \"/t/{%[1]s}\", or name another segment", name)
	}
	return nil
}

// RoutesBySegment returns the names of the policy's routes that have the segment d, and of those that lack it. Both are empty
// unless d is "path:NAME".
func (p *Policy) RoutesBySegment(d Dimension, routes []*route.CompiledRoute) (having, lacking []string) {
	kind, name := route.Choice(d).Cut()
	for _, r := range routes {
		switch {
		case kind != route.ChoicePath, !HasRoute(p, r.Name):
		case r.HasSegment(name):
			having = append(having, r.Name)
		default:
			lacking = append(lacking, r.Name)
		}
	}
	return having, lacking
}

// denyAmbiguous makes the request Denied if it has several values for a dimension of an enforced policy. Like every denied
// request, it still spends its caller's own rates. Take then returns the 400.
func (d *Decision) denyAmbiguous(group *policyGroup) {
	counting := group.routes[d.Route.Slot()].byChoice
	for _, p := range counting {
		d.noteAmbiguous(p, true)
	}
	// A second value can lead to another route, which then counts the request. The upstream is still that of the route as sent.
	if d.Sent != nil && d.Sent != d.Route {
		for _, p := range group.routes[d.Sent.Slot()].byChoice {
			d.noteAmbiguous(p, slices.Contains(counting, p))
		}
	}
	d.Denied = d.Denied || d.ambiguous != nil
}

// noteAmbiguous keeps the first problem with a value that p counts by. For counted, see [route.Chosen.Ambiguous].
func (d *Decision) noteAmbiguous(p *Limit, counted bool) {
	if d.ambiguous == nil && !d.Chosen.Assumed && d.covers(p) {
		_, d.ambiguous = d.reads(p, counted)
	}
}

// CountsByHeader reports whether a policy counts or selects by the header with this name, in any spelling.
func (set *Settings) CountsByHeader(name string) bool {
	return slices.ContainsFunc(set.policies.chosen, func(d Dimension) bool { return route.Choice(d).Reads(name) })
}

// CountsByChoice reports whether the policy with this name counts or selects by a value that the caller chooses.
func (set *Settings) CountsByChoice(policy string) bool {
	p := set.Configured(policy)
	return p != nil && p.readsChoice()
}

// KindValue is the kind of a Subject that is a value that callers choose.
const KindValue = "value"

// cutValue splits "host:VALUE", or a text such as "header:NAME=VALUE". ok is false for any other text.
func cutValue(text string) (d Dimension, value string, ok bool) {
	if host, found := strings.CutPrefix(text, route.ChoiceHost+":"); found {
		return route.ChoiceHost, host, true
	}
	name, value, found := strings.Cut(text, "=")
	d = Dimension(name)
	return d.Normal(), value, found && d.Chosen()
}

// NamesValue reports whether a text is "host:VALUE" or one such as "header:NAME=VALUE", and a policy depends on that.
func (set *Settings) NamesValue(text string) bool {
	d, _, ok := cutValue(text)
	return ok && slices.Contains(set.policies.chosen, d)
}

// ExplainValue returns the buckets of a text for which NamesValue is true. An empty value stands for the requests that have none.
// Of the values, only a host is part of the subject's ID. The others may be secrets, and resets are audited.
func (set *Settings) ExplainValue(limits Limits, text string) (Subject, error) {
	d, value, _ := cutValue(text)
	out := Subject{Kind: KindValue, ID: string(d)}
	if d == route.ChoiceHost {
		out.ID = text
	}
	needsMore := func(other Dimension) bool { return other != d && other != ByRoute }
	for _, p := range set.policies.configured {
		switch {
		case !slices.Contains(p.by, d):
		case slices.ContainsFunc(p.by, needsMore):
			out.Others = append(out.Others, p.Name)
		default:
			out.Buckets = append(out.Buckets, set.valueBuckets(limits, p, route.Choice(d), value)...)
		}
	}
	return out.named()
}

// valueBuckets returns the buckets in which p counts a value. Its routes may give a segment different normal forms.
func (set *Settings) valueBuckets(limits Limits, p *Limit, what route.Choice, value string) (list []SubjectBucket) {
	kind, name := what.Cut()
	for _, r := range set.Routes() {
		neverHasValue := kind == route.ChoicePath && value != "" && !r.HasSegment(name)
		if neverHasValue || !p.hasRoute(r.Name) {
			continue
		}
		c := p.charge(limits, &subjectParts{route: r.Name, at: r, chosen: r.Choosing(what, value)}, 1)
		b := SubjectBucket{Policy: p.Name, Rule: c.Rule, Bucket: c.Bucket, Hold: p.advance, Shadow: p.Shadow, Common: true}
		if slices.Contains(p.by, ByRoute) {
			b.Route = p.counterAt(r.Name)
		}
		if !slices.ContainsFunc(list, func(have SubjectBucket) bool { return have.Bucket == b.Bucket }) {
			list = append(list, b)
		}
	}
	return list
}
