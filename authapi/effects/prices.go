package effects

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"sluice/authapi/policy"
	"sluice/authapi/requestlog"
	"sluice/limiter"
)

// This file compares and words prices.

// addPriceChange adds how the cost changes under a policy that counts the request in both versions.
func (d *difference) addPriceChange(was, is *cell, old, now *policy.Spending) {
	before, after := was.quotes[old.Stored], is.quotes[now.Stored]
	if before == nil && after == nil {
		text := fmt.Sprintf("spend{s} %s units of the limits for a request (was: %s)", number(now.Cost), number(old.Cost))
		if now.Rule.Algorithm == limiter.Balance {
			text = fmt.Sprintf("pay{s} %s from %q (was: %s)", number(now.Cost), now.Policy, number(old.Cost))
		} else if !now.Basic && now.Cost != is.limits[0].Cost {
			text = fmt.Sprintf("spend{s} %s of %q for a request (was: %s)", number(now.Cost), now.Policy, number(old.Cost))
		}
		if old.Cost != now.Cost {
			d.add(now.Cost < old.Cost, now.Cost > old.Cost, text)
		}
		return
	}
	before, after = orFixed(before, after, old.Cost), orFixed(after, before, now.Cost)
	cheaper, dearer := false, false
	for i := range after {
		cheaper, dearer = cheaper || after[i].units < before[i].units, dearer || after[i].units > before[i].units
	}
	if cheaper || dearer {
		d.add(cheaper, dearer, fmt.Sprintf("pay{s} from %q: %s", now.Policy, quotesText(before, after)))
	}
}

// orFixed returns quotes. If they are nil, it returns the responses of other at a fixed cost.
func orFixed(quotes, other []quote, cost int64) []quote {
	if quotes != nil {
		return quotes
	}
	for _, q := range other {
		quotes = append(quotes, quote{response: q.response, units: cost, basis: requestlog.BasisFixed})
	}
	return quotes
}

// firstPrice returns one of the prices that a request pays from a balance.
func firstPrice(c *cell, s *policy.Spending) string {
	if s.ReadsResponse {
		return "what the response states"
	}
	return number(s.Cost)
}

// quotesText words the prices of responses. If before is not nil, it has the same responses, and only changed prices are named.
func quotesText(before, after []quote) string {
	var tags []string
	for _, q := range after {
		tags = addNew(tags, q.tag)
	}
	// The tags have equally many responses, in the same order.
	n := len(after) / len(tags)
	textOf := func(i int) string {
		if before == nil {
			return tagText(nil, after[i*n:(i+1)*n])
		}
		return tagText(before[i*n:(i+1)*n], after[i*n:(i+1)*n])
	}
	var texts, unchanged []string
	var caveat string
	tagsByText, untagged := map[string][]string{}, textOf(0)
	for i := 1; i < len(tags); i++ {
		text := textOf(i)
		if text != untagged && text != "" && !strings.HasSuffix(tags[i], "*") {
			caveat = " (a tag without * must match exactly, without a date after it)"
		}
		switch text {
		case untagged:
		case "":
			unchanged = append(unchanged, strconv.Quote(tags[i]))
		default:
			texts, tagsByText[text] = addNew(texts, text), append(tagsByText[text], strconv.Quote(tags[i]))
		}
	}
	for i, text := range texts {
		texts[i] = "with the tag " + list(tagsByText[text], "or") + ": " + text
	}
	switch {
	case untagged != "" && unchanged != nil:
		texts = append(texts, "with "+map[bool]string{true: "any", false: "any other"}[texts == nil]+" tag but "+list(unchanged, "or")+": "+untagged)
	case untagged != "" && texts != nil:
		texts = append(texts, "with any other tag: "+untagged)
	case untagged != "":
		texts = append(texts, untagged)
	}
	return strings.Join(texts, " | ") + caveat
}

// tagText is quotesText for the responses with one tag.
func tagText(before, after []quote) string {
	amounts := make([]string, len(after)) // "" for those that do not change
	for i := range after {
		switch amount := amountText(&after[i]); {
		case before == nil:
			amounts[i] = amount
		case before[i].units != after[i].units:
			amounts[i] = amount + " (was: " + number(before[i].units) + ")"
		}
	}
	if !slices.ContainsFunc(amounts, func(amount string) bool { return amount != amounts[0] }) {
		return amounts[0]
	}
	ofModel := func(q quote) bool { return q.usage == statesTokens && q.stated() }
	if !slices.ContainsFunc(after, ofModel) && !slices.ContainsFunc(before, ofModel) {
		if text := usagesText(after, amounts, statesFields, statesNothing); text != "" {
			return text
		}
	}
	if text := usagesText(after, amounts, statesTokens, statesCached, statesIfAsked, streamWithout); text != "" {
		return text + formatsCure(after)
	}
	return usagesText(after, amounts, statesFields, statesNothing)
}

// formatsCure returns advice if the same tokens cost more in one format than in another, and otherwise "".
func formatsCure(quotes []quote) string {
	var amounts []int64
	for _, q := range quotes {
		if q.usage == statesTokens && !q.hasSheet {
			amounts = addNew(amounts, q.units)
		}
	}
	if len(amounts) > 1 {
		return "; token_prices would bill all formats alike"
	}
	return ""
}

func amountText(q *quote) string {
	switch {
	case q.units == 0:
		return "NOTHING"
	case q.basis == requestlog.BasisDefault:
		return "the default of " + number(q.units)
	case q.basis == requestlog.BasisEvents && q.usage != streamWithout:
		return number(q.units) + " (only its events)"
	}
	return number(q.units)
}

// usagesText words the amounts of the responses with these usages. Responses with equal amounts are named together.
func usagesText(quotes []quote, amounts []string, usages ...usage) string {
	var parts []string
	for _, u := range usages {
		var distinct []string
		var all []response
		groups := map[string][]response{}
		for i, q := range quotes {
			if q.usage != u {
				continue
			}
			all = append(all, q.response)
			if amount := besideUsual(quotes, amounts, i); amount != "" {
				distinct, groups[amount] = addNew(distinct, amount), append(groups[amount], q.response)
			}
		}
		for _, amount := range distinct {
			parts = append(parts, amount+" "+responsesText(groups[amount], all, parts == nil))
		}
	}
	return strings.Join(parts, "; ")
}

// besideUsual returns what the i-th amount adds to that of the same response with the usual tokens, or "".
func besideUsual(quotes []quote, amounts []string, i int) string {
	q := &quotes[i]
	usual := slices.IndexFunc(quotes, func(other quote) bool { return other.response == response{q.tag, statesTokens, q.format, q.streamed} })
	switch {
	case q.usage == statesTokens || usual < 0 || amounts[usual] != amounts[i] || amounts[i] == "":
		return amounts[i]
	case q.usage == statesCached && q.stated():
		return "no more"
	}
	return ""
}

// responsesText names some of all responses with one usage. first means that no other response was named before.
func responsesText(some, all []response, first bool) string {
	const tokens = "for 1,000 input and 1,000 output tokens"
	switch u := some[0].usage; {
	case u == statesTokens && first:
		return tokens + formatsText(some, all)
	case u == statesTokens:
		return "for those tokens" + formatsText(some, all)
	case u == statesCached && first:
		return tokens + " and 10,000 cached ones" + formatsText(some, all)
	case u == statesCached:
		return "with 10,000 cached tokens on top" + formatsText(some, all)
	case u == statesIfAsked:
		return "for a chat stream whose client asks for no usage (see include_usage)"
	case u == streamWithout:
		return "for a stream of 10 events that states no usage"
	case u == statesFields:
		return "for a response with 1,000 in " + strings.ReplaceAll(strings.TrimSuffix(some[0].format, ":"), ":,", ",")
	}
	return "for a response that states no cost"
}

// formatsText names the formats of some responses, unless they are all.
func formatsText(some, all []response) string {
	if len(some) == len(all) {
		return ""
	}
	var names []string
	for _, r := range some {
		other := r
		other.streamed = !r.streamed
		switch {
		case slices.Contains(some, other):
			names = addNew(names, r.format)
		case r.streamed:
			names = append(names, "streamed "+r.format)
		default:
			names = append(names, "unstreamed "+r.format)
		}
	}
	return " in " + list(names, "or")
}
