package policy

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"sluice/authapi/policy/param"
	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/requestlog"
	"sluice/authapi/web"
)

// A policy's When selects requests by values that the caller chooses. Unlike such a value in By, it makes no new buckets, so it also
// suits quotas and balances.

// Bounds of one policy's When.
const (
	maxConditions      = 8
	maxConditionValues = 256
)

// conditions returns the policy's When. Those about the body come last, so that another can spare a request from being read.
func (p *Policy) conditions() (list []route.Condition) {
	for _, inBody := range []bool{false, true} {
		for _, what := range slices.Sorted(maps.Keys(p.When)) {
			if route.Choice(what).InBody() == inBody {
				list = append(list, route.NewCondition(route.Choice(what), p.When[what]))
			}
		}
	}
	return list
}

// whenText returns a text such as `json:model is "large" or "huge*"`.
func (p *Policy) whenText() string {
	var entries []string
	for _, what := range slices.Sorted(maps.Keys(p.When)) {
		var values []string
		for _, value := range p.When[what] {
			values = append(values, string(appendShown(nil, []byte(value))))
		}
		entries = append(entries, string(what)+" is "+strings.Join(values, " or "))
	}
	return strings.Join(entries, " and ")
}

// Choices returns the values that the policy counts or selects by, in normal form and sorted.
func (p *Policy) Choices() []Dimension {
	list := p.chosenDimensions()
	for what := range p.When {
		list = append(list, what.Normal())
	}
	slices.Sort(list)
	return slices.Compact(list)
}

func (p *Policy) whenProblem() string {
	switch {
	case len(p.When) > 0 && p.countsBy(ByCheck, ByDescriptor):
		return countsNoRequests
	case len(p.When) > maxConditions:
		return fmt.Sprintf("may have %d entries", maxConditions)
	}
	for _, what := range slices.Sorted(maps.Keys(p.When)) {
		if err := checkCondition(what, p.When[what]); err != nil {
			return fmt.Sprintf("%.80q: %v", what, err)
		}
	}
	return ""
}

func checkCondition(what Dimension, values []string) error {
	switch {
	case !what.Chosen():
		return errors.New(`want "host", "header:NAME", "path:NAME", "query:NAME" or "json:PATH" as the key, in quotes`)
	case len(values) == 0 || len(values) > maxConditionValues:
		return fmt.Errorf("want a text, or a list of 1 to %d", maxConditionValues)
	}
	for _, value := range values {
		switch {
		case len(value) >= param.MaxValue:
			return fmt.Errorf("want values of less than %d bytes", param.MaxValue)
		case strings.Contains(strings.TrimSuffix(value, "*"), "*"):
			return fmt.Errorf("a * can only end a value, so %.80q would select nothing: write a prefix, or list the values", value)
		case what == route.ChoiceHost && string(route.HostOnly([]byte(value))) != value:
			return fmt.Errorf("want a host without a port or a final dot, not %.80q", value)
		}
	}
	return route.Choice(what).Check()
}

// reads reports whether a request may meet p's conditions. If so, unclear is the problem with a value that p needs, or nil. For counted,
// see [route.Chosen.Ambiguous].
func (d *Decision) reads(p *Limit, counted bool) (meets bool, unclear *web.Problem) {
	for i := range p.when {
		holds, problem := d.Chosen.Meets(&p.when[i], d.Route, counted, !p.Shadow, &d.text)
		if problem == nil && !holds {
			return false, nil
		}
		unclear = cmp.Or(unclear, problem)
	}
	for _, by := range p.by {
		if unclear == nil {
			unclear = d.Chosen.Ambiguous(route.Choice(by), counted, !p.Shadow)
		}
	}
	return true, unclear
}

// meets reports whether a policy that depends on the caller's choices counts the request. In doubt, an enforced policy does.
func (d *Decision) meets(p *Limit) bool {
	switch {
	case d.Chosen.Assumed:
		return d.n < MaxCharges // policies that exclude each other may be more
	case p.when == nil && !p.Shadow: // denyAmbiguous has looked at its values
		return true
	}
	meets, unclear := d.reads(p, true)
	return meets && (unclear == nil || !p.Shadow)
}

// excludes reports whether no request meets the conditions of both policies.
func (p *Limit) excludes(other *Limit) bool {
	return slices.ContainsFunc(p.when, func(a route.Condition) bool {
		return slices.ContainsFunc(other.when, func(b route.Condition) bool { return a.Excludes(&b) })
	})
}

// mostAtOnce bounds how many of the policies count one request. Those that all exclude each other count as one.
func mostAtOnce(policies []*Limit) int {
	var groups [][]*Limit
	for _, p := range policies {
		i := slices.IndexFunc(groups, func(group []*Limit) bool {
			return !slices.ContainsFunc(group, func(other *Limit) bool { return !p.excludes(other) })
		})
		if i < 0 {
			i, groups = len(groups), append(groups, nil)
		}
		groups[i] = append(groups[i], p)
	}
	return len(groups)
}

// ReadsBody reports whether a policy of the route counts or selects by a value in the body.
func (set *Settings) ReadsBody(r *route.CompiledRoute) bool {
	return slices.ContainsFunc(set.policies.configured, func(p *Limit) bool { return p.readsBody && p.hasRoute(r.Name) })
}

// This part names the values that a request is counted by, for people who ask whose counter has refused it.

// shownValue bounds what is shown of a value, in bytes.
const shownValue = 64

// credentialHeaders can hold a secret at any route.
var credentialHeaders = []string{"authorization", "proxy-authorization", "cookie", "x-api-key"}

// Values returns the values that the enforced policies count the request by, as in `json:model="small" query:q="tide"`. The bytes are
// valid until the next decision.
func (d *Decision) Values() []byte { return d.values }

// ValuesAt returns the part of Values that belongs to the i-th enforced policy.
func (d *Decision) ValuesAt(i int) []byte {
	if !d.policies[i].byChoice {
		return nil
	}
	return d.values[d.valueSpans[i][0]:d.valueSpans[i][1]]
}

// noteValues adds the values of the policy that was added last.
func (d *Decision) noteValues() {
	i := d.n - 1
	p, earlier := d.policies[i], len(d.values)
	start := earlier + min(earlier, 1)
	for _, by := range p.by {
		if !by.Chosen() {
			continue
		}
		if len(d.values) > 0 {
			d.values = append(d.values, ' ')
		}
		d.values = append(append(d.values, by...), '=')
		d.text = d.Chosen.Append(d.text[:0], route.Choice(by), d.Route)
		if len(d.text) > 0 && (d.holdsCredential(route.Choice(by)) || requestlog.HoldsCode(d.text)) {
			// A bucket's name is a keyed hash, so nobody can try passwords against it.
			d.values = hex.AppendEncode(append(d.values, '#'), d.charges[i].Bucket[:4])
		} else {
			d.values = appendShown(d.values, d.text)
		}
	}
	d.valueSpans[i] = [2]int{start, len(d.values)}
}

// holdsCredential reports whether the request may have its credential in this place.
func (d *Decision) holdsCredential(what route.Choice) bool {
	kind, name := what.Cut()
	atRoute := func(r *route.CompiledRoute) bool {
		return r != nil && (slices.ContainsFunc(r.Places.Headers(), what.Reads) ||
			kind == route.ChoiceQuery && slices.ContainsFunc(r.Places.Parameters(), func(p string) bool { return strings.EqualFold(p, name) }))
	}
	return slices.ContainsFunc(credentialHeaders, what.Reads) || atRoute(d.Route) || atRoute(d.Sent)
}

// appendShown appends the beginning of a value in quotes. What a terminal would not print as it is becomes an escape.
func appendShown(b, value []byte) []byte {
	b = append(b, '"')
	for end := len(b) + shownValue; len(value) > 0; {
		if len(b) >= end {
			return append(b, `"...`...)
		}
		r, size := utf8.DecodeRune(value)
		switch value = value[size:]; {
		case r == '"':
			b = append(b, `\"`...)
		case r == '\\' || !strconv.IsPrint(r):
			var room [12]byte
			quoted := strconv.AppendQuoteRune(room[:0], r)
			b = append(b, quoted[1:len(quoted)-1]...)
		default:
			b = utf8.AppendRune(b, r)
		}
	}
	return append(b, '"')
}
