package effects

import (
	"iter"
	"math"
	"slices"
	"strings"

	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/requestlog"
	"sluice/limiter"
)

// This file compares prices as the settings write them. The made-up responses show only what those cannot.

// priced is what one policy of one version asks for a request.
type priced struct {
	*policy.Spending
	policy *policy.Policy
	quotes []quote
}

// priced returns nil for a basic limit.
func (v *version) priced(in *cell, s *policy.Spending) *priced {
	if s.Basic {
		return nil
	}
	return &priced{s, v.configured(s.Stored), in.quotes[s.Stored]}
}

// value is a part of a price.
type value struct {
	text  string
	usual bool // a card leaves it out
	// amounts has what callers pay, by what they pay for.
	amounts map[string]int64
}

func amount(n int64, text string) value { return value{text: text, amounts: map[string]int64{"": n}} }

// priceTopics are the keys of values.
var priceTopics = []topic{topicPrice, topicSurcharges, topicDefault, topicPerEvent, topicUnpriced, topicHold, topicRefund, topicBalance}

// values returns the price for a tag, which is "" for one that no row lists. p may be nil.
func (p *priced) values(tag string) map[topic]value {
	if p == nil {
		return nil
	}
	fixed, isBalance := amount(p.Cost, number(p.Cost)+" a request"), p.Rule.Algorithm == limiter.Balance
	fixed.usual = p.Cost == 1 && !isBalance // the limit says "requests"
	values := map[topic]value{topicPrice: fixed, topicRefund: p.refund()}
	if isBalance {
		values[topicBalance] = value{text: "one balance " + counterText(p.Spending)}
	}
	if !p.ReadsResponse {
		return values
	}
	values[topicHold], values[topicUnpriced] = p.hold(), p.unpriced()
	row := p.Prices.Untagged
	if p.Tagged && tag != "" {
		row = p.Prices.For(matching(tag))
	}
	if row.Finder == nil {
		q := p.quotes[slices.IndexFunc(p.quotes, func(q quote) bool { return q.response == response{tag: tag, usage: statesNothing} })]
		values[topicPrice] = amount(q.units, number(q.units)+" a request")
		return values
	}
	s := row.Source(p.policy.Cost)
	values[topicPrice], values[topicDefault] = fieldsValue(&s), amount(row.DefaultCost(p.Cost), number(row.DefaultCost(p.Cost)))
	if s.Tokens != nil {
		values[topicPrice], values[topicSurcharges] = sheetValue(s.Tokens), fieldsValue(&s)
	}
	values[topicPerEvent] = perEventValue(&s)
	return values
}

// perEventValue has its amount in millionths.
func perEventValue(s *price.Source) value {
	v := amount(s.PerEvent*1e6, number(s.PerEvent)+" for each event")
	v.usual = s.PerEvent == 0
	switch {
	case v.usual && s.Tokens != nil:
		v.text, v.amounts[""] = "a token of output for each event", s.Tokens.Output
	case v.usual:
		v.text, v.amounts[""] = "the default", math.MaxInt64
	}
	return v
}

func sheetValue(s *price.Sheet) value {
	text := "input " + number(s.Input)
	if s.CachedInput != s.Input {
		text += ", cached_input " + number(s.CachedInput)
	}
	if s.CacheWrite != s.Input {
		text += ", cache_write " + number(s.CacheWrite)
	}
	amounts := map[string]int64{"input": s.Input, "cached_input": s.CachedInput, "cache_write": s.CacheWrite, "output": s.Output}
	return value{text: text + ", output " + number(s.Output) + " for a million tokens", amounts: amounts}
}

// fieldsValue returns what a source reads from fields and headers.
func fieldsValue(s *price.Source) value {
	v := value{amounts: map[string]int64{}}
	var fields []string
	for i, field := range s.Fields {
		v.amounts[field] = 1e6
		if s.PerMillion != nil {
			v.amounts[field], field = s.PerMillion[i], field+" "+number(s.PerMillion[i])
		}
		fields = append(fields, field)
	}
	parts := []string{prefixed("what the response states in ", strings.Join(fields, " plus "))}
	if s.PerMillion != nil {
		parts[0] = strings.Join(fields, ", ") + " for a million"
	}
	if s.Header != "" {
		v.amounts[s.Header+":"], parts = 1e6, append(parts, "what the header "+s.Header+" states")
	}
	v.text = strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), "; or ")
	if v.text == "" {
		v.text, v.usual = "none", true
	}
	return v
}

func (p *priced) hold() value {
	v := value{text: number(p.Cost), amounts: map[string]int64{"": p.Cost, "KiB": p.policy.HoldPerKiB}}
	if p.policy.HoldPerKiB > 0 {
		v.text += ", and " + number(p.policy.HoldPerKiB) + " for each KiB of the body,"
	}
	v.text += " must be there at the start"
	return v
}

func (p *priced) refund() value {
	v := value{text: "none: failed requests pay too", usual: p.Rule.Algorithm != limiter.Balance && !p.ReadsResponse, amounts: map[string]int64{}}
	for _, status := range p.policy.Refund {
		v.text, v.usual, v.amounts[status] = "after "+list(p.policy.Refund, "or"), false, -1
	}
	return v
}

// unpriced names the made-up responses that state their tokens, and yet pay the default or nothing.
func (p *priced) unpriced() value {
	var all, byDefault, free []response
	readsTokens := slices.ContainsFunc(p.quotes, func(q quote) bool { return q.usage == statesTokens && q.basis == requestlog.BasisStated })
	for _, q := range p.quotes {
		r := response{usage: q.usage, format: q.format, streamed: q.streamed}
		if !readsTokens || q.usage > statesIfAsked {
			continue
		}
		all = addNew(all, r)
		switch {
		case q.basis == requestlog.BasisDefault:
			byDefault = addNew(byDefault, r)
		case q.units == 0 && q.basis != requestlog.BasisFixed:
			free = addNew(free, r)
		}
	}
	if byDefault == nil && free == nil {
		return value{text: "none", usual: true}
	}
	parts := []string{prefixed("the default is paid by ", responsesText(byDefault, all)), prefixed("NOTHING is paid by ", responsesText(free, all))}
	return value{text: strings.Trim(strings.Join(parts, "; "), "; ")}
}

// priceLines returns how a price changes. If old is nil, it returns the lines of a card. now is nil for a basic limit.
func (c *comparison) priceLines(old, now *priced) (lines []remarked) {
	if now == nil {
		return nil
	}
	tags := []string{""}
	for _, p := range []*priced{now, old} {
		if p != nil && p.Tagged {
			for _, row := range p.Prices.Tagged {
				tags = addNew(tags, row.Tags...)
			}
		}
	}
	changes := map[topic][]line{} // by the index of a tag; the zero line for no change
	for _, tag := range tags {
		was, is := old.values(tag), now.values(tag)
		for _, t := range priceTopics {
			changes[t] = append(changes[t], priceLine(old, now, t, was[t], is[t]))
		}
	}
	for _, t := range priceTopics {
		lines = append(lines, byTag(tags, changes[t], now.Prices != nil && price.ByModel(now.Prices))...)
	}
	// A response can pay less although no price is lower, as when the gateway no longer asks for its usage.
	opens := slices.ContainsFunc(lines, func(l remarked) bool { return l.kind == Opens })
	for was, is := range bothQuotes(old, now) {
		if (is.units < was.units && !opens) || (is.units > was.units && lines == nil) {
			l := line{section: sectionPays, policy: now.Policy, topic: topicResponses, was: number(was.units), now: number(is.units)}
			l.detail = responsesText([]response{is.response}, nil)
			l.hidden = lines != nil || (was.basis != requestlog.BasisDefault && is.basis != requestlog.BasisDefault && is.units > 0)
			lines = append(lines, remarked{line: rateLimit(l, direction{opens: is.units < was.units, closes: is.units > was.units})})
			opens = is.units < was.units
		}
	}
	return lines
}

// priceLine returns the line of a part of a price, or the zero line if there is none. A value without a text does not apply.
func priceLine(old, now *priced, t topic, was, is value) line {
	l := line{section: sectionPays, policy: now.Policy, topic: t, was: was.text, now: is.text}
	switch {
	case is.text == "", was.text == is.text, was.text == "" && is.usual, t == topicBalance && old != nil:
		return line{}
	case t == topicPrice && countsRouteCost(now.Spending) && (old == nil || countsRouteCost(old.Spending)): // one line has that for all limits
		return line{}
	case old == nil:
		return l
	}
	var d direction
	for name, n := range was.amounts {
		d = d.or(direction{opens: is.amounts[name] < n, closes: is.amounts[name] > n})
	}
	for name, n := range is.amounts {
		d = d.or(direction{opens: n < was.amounts[name], closes: n > was.amounts[name]})
	}
	if t == topicUnpriced {
		for was, is := range bothQuotes(old, now) {
			d = d.or(direction{opens: is.units < was.units, closes: is.units > was.units})
		}
	}
	return rateLimit(l, d)
}

// bothQuotes yields the old and the new price of each made-up response. old may be nil.
func bothQuotes(old, now *priced) iter.Seq2[quote, quote] {
	return func(yield func(was, is quote) bool) {
		if old == nil {
			return
		}
		for i, q := range either(now.quotes != nil, now.quotes, old.quotes) { // both versions price the same responses, or none
			was, is := quote{response: q.response, units: old.Cost}, quote{response: q.response, units: now.Cost}
			if old.quotes != nil {
				was = old.quotes[i]
			}
			if !yield(was, either(now.quotes != nil, q, is)) {
				return
			}
		}
	}
}

// byTag merges the lines of one topic. They are in the order of tags, whose first stands for those that no row lists.
func byTag(tags []string, lines []line, byModel bool) (merged []remarked) {
	var distinct []line
	named := map[line][]string{}
	for i, l := range lines {
		if l != lines[0] {
			distinct, named[l] = addNew(distinct, l), append(named[l], tags[i])
		}
	}
	for _, l := range distinct {
		if l == (line{}) {
			continue
		}
		remark := ""
		if slices.ContainsFunc(named[l], func(tag string) bool { return !strings.HasSuffix(tag, "*") }) {
			remark = "A tag without * must match exactly, without a date after it."
		}
		l.detail = either(byModel, "model ", "tag ") + list(named[l], "or")
		merged = append(merged, remarked{l, remark})
	}
	if others := lines[0]; others != (line{}) {
		if distinct != nil {
			others.detail = either(byModel, "models", "tags") + " without a row"
		}
		merged = append(merged, remarked{line: others})
	}
	return merged
}
