package effects

import (
	"cmp"
	"iter"
	"maps"
	"math"
	"slices"
	"strings"

	"sluice/authapi/base/distinct"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/traffic/requestlog"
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
	fixed := amount(p.Cost, number(p.Cost)+" a request")
	fixed.usual = p.Cost == 1 && !isBalance(*p.Spending) // the limit says "requests"
	values := map[topic]value{topicPrice: fixed, topicRefund: p.refund()}
	if isBalance(*p.Spending) {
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
	unstated := p.units(response{tag: tag, usage: statesNothing})
	if row.Finder == nil {
		values[topicPrice] = amount(unstated, number(unstated)+" a request")
		return values
	}
	s := row.Source(p.policy.Cost)
	values[topicPrice], values[topicDefault] = fieldsValue(&s), amount(unstated, number(unstated))
	if perKiB := p.policy.HoldPerKiB; s.Default == 0 && perKiB > 0 { // the hold is charged in place of the default
		values[topicDefault] = value{text: number(unstated) + perKiBText(perKiB), amounts: map[string]int64{"": unstated, "KiB": perKiB}}
	}
	if s.Tokens != nil {
		values[topicPrice], values[topicSurcharges] = sheetValue(s.Tokens), fieldsValue(&s)
	}
	values[topicPerEvent] = perEventValue(&s, unstated)
	return values
}

// units returns the price of a made-up response.
func (p *priced) units(r response) int64 {
	if !p.ReadsResponse {
		return p.Cost
	}
	return p.quotes[slices.IndexFunc(p.quotes, func(q quote) bool { return q.response == r })].units
}

// perEventValue has its amount in millionths. Events add at most the default.
func perEventValue(s *price.Source, byDefault int64) value {
	v := amount(s.PerEvent*1e6, number(s.PerEvent)+" for each event")
	v.usual = s.PerEvent == 0
	switch {
	case v.usual && s.Tokens != nil:
		v.text, v.amounts[""] = "a token of output for each event", s.Tokens.Output
	case v.usual:
		v.text, v.amounts[""] = "the default", math.MaxInt64
	}
	v.amounts[""] = min(v.amounts[""], min(byDefault, math.MaxInt64/1_000_000)*1e6)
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

func perKiBText(units int64) string { return ", and " + number(units) + " for each KiB of the body" }

func (p *priced) hold() value {
	text := number(p.Cost) + either(p.policy.HoldPerKiB > 0, perKiBText(p.policy.HoldPerKiB)+",", "") + " must be there at the start"
	return value{text: text, amounts: map[string]int64{"": p.Cost, "KiB": p.policy.HoldPerKiB}}
}

// refund has no amounts, because priceLine compares each status.
func (p *priced) refund() value {
	v := value{text: "none: failed requests pay too", usual: !isBalance(*p.Spending) && !p.ReadsResponse}
	if len(p.policy.Refund) > 0 {
		v.text, v.usual = "after "+list(p.policy.Refund, "or"), false
	}
	switch units := p.units(response{usage: statesError}); {
	case !p.ReadsResponse:
	case len(p.policy.Refund) == 0:
		v.text = "none: a failed request without usage pays " + number(units)
	case units > 0:
		v.text += "; another failed request without usage pays " + number(units)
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
		all = distinct.Append(all, r)
		switch {
		case q.basis == requestlog.BasisDefault:
			byDefault = distinct.Append(byDefault, r)
		case q.units == 0 && q.basis != requestlog.BasisFixed:
			free = distinct.Append(free, r)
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
				tags = distinct.Append(tags, row.Tags...)
			}
		}
	}
	changes := map[topic][]line{} // by the index of a tag; the zero line for no change
	for _, tag := range tags {
		was, is := old.values(tag), now.values(tag)
		for _, t := range priceTopics {
			changes[t] = append(changes[t], priceLine(old, now, tag, t, was[t], is[t]))
		}
	}
	for _, t := range priceTopics {
		lines = append(lines, byTag(tags, changes[t], now.Prices != nil && price.ByModel(now.Prices))...)
	}
	for i := range lines {
		if l := &lines[i]; l.topic == topicUnpriced && !now.unpriced().usual && !price.ByModel(now.Prices) {
			l.remark = cmp.Or(l.remark, "token_prices would bill all formats alike.")
		}
	}
	// A response can pay less although no price is lower, as when the gateway no longer asks for its usage.
	opens := slices.ContainsFunc(lines, func(l remarked) bool { return l.kind == Opens && l.topic != topicHold })
	for was, is := range bothQuotes(old, now) {
		if d := change(was.units, is.units); (d.opens && !opens) || (d.closes && lines == nil) {
			l := line{section: sectionPays, policy: now.Policy, topic: topicResponses, was: number(was.units), now: number(is.units)}
			l.detail = responsesText([]response{is.response}, nil)
			l.hidden = d.closes && was.basis != requestlog.BasisDefault && is.basis != requestlog.BasisDefault
			lines, opens = append(lines, remarked{line: rateLimit(l, d)}), d.opens
		}
	}
	return lines
}

// priceLine returns the line of a part of a tag's price, or the zero line if there is none. A value without a text does not apply.
func priceLine(old, now *priced, tag string, t topic, was, is value) line {
	isMoney := policy.HasPrice(now.policy) || (old != nil && policy.HasPrice(old.policy))
	l := line{section: either(isMoney, sectionPays, sectionLimit), policy: now.Policy, topic: t, was: was.text, now: is.text}
	switch {
	case is.text == "", was.text == is.text, was.text == "" && is.usual, t == topicBalance && old != nil:
		return line{}
	case t == topicPrice && countsRouteCost(now.Spending) && (old == nil || countsRouteCost(old.Spending)): // one line has that for all limits
		return line{}
	case old == nil:
		return l
	}
	// Amounts for other things, such as a fixed price and one for tokens, can only be compared by the responses.
	sameParts := maps.EqualFunc(was.amounts, is.amounts, func(int64, int64) bool { return true })
	var d direction
	switch {
	case t == topicRefund:
		paid, pays := old.units(response{usage: statesError}), now.units(response{usage: statesError})
		for status := firstError; status <= lastError; status++ {
			d = d.or(change(either(policy.Refunds(old.policy, status), 0, paid), either(policy.Refunds(now.policy, status), 0, pays)))
		}
	case t == topicUnpriced, !sameParts && (t == topicPrice || was.text == "") && t != topicHold:
		for was, is := range bothQuotes(old, now) {
			if is.tag == tag {
				d = d.or(change(was.units, is.units))
			}
		}
	default:
		for _, name := range slices.Concat(slices.Collect(maps.Keys(was.amounts)), slices.Collect(maps.Keys(is.amounts))) {
			d = d.or(change(was.amounts[name], is.amounts[name]))
		}
	}
	return rateLimit(l, d)
}

// bothQuotes yields the old and the new price of each made-up response but the error, which the refund's line has. old may be nil.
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
			if q.usage != statesError && !yield(was, either(now.quotes != nil, q, is)) {
				return
			}
		}
	}
}

// byTag merges the lines of one topic. They are in the order of tags, whose first stands for those that no row lists.
func byTag(tags []string, lines []line, byModel bool) (merged []remarked) {
	var different []line
	named := map[line][]string{}
	for i, l := range lines {
		if l != lines[0] {
			different, named[l] = distinct.Append(different, l), append(named[l], tags[i])
		}
	}
	for _, l := range different {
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
		if different != nil {
			others.detail = either(byModel, "models", "tags") + " without a row"
		}
		merged = append(merged, remarked{line: others})
	}
	return merged
}
