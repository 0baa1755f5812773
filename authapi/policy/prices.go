package policy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/limiter"
)

// This part finds a request's prices at its admission. The request keeps them, even if the settings change while it runs.

// hasPrice reports whether p counts what a request's work costs, such as tokens or credits, and not requests. Fixed
// prices alone do not make it so: like a route's cost, they only give requests a weight.
func (p *Limit) hasPrice() bool {
	readsAnswers := p.prices != nil && p.prices.ReadsAnswers
	return readsAnswers || p.IsBalance()
}

// pricesOf returns p's prices at the request's route. It returns nil if p has none, or if the request buys nothing.
func (d *Decision) pricesOf(p *Limit) *price.List {
	switch {
	case p.prices == nil || !d.Serves || !d.sold || d.Denied || d.free():
		return nil
	case d.Route == nil:
		return p.prices.At("")
	}
	return p.prices.At(d.Route.Name)
}

// awaitsTag reports whether the tag of the request's answer will choose among the prices.
func (d *Decision) awaitsTag(prices *price.List) bool {
	return len(prices.Tagged) > 0 && d.Proxied && d.Sent != nil && (d.Sent.Tagger != nil || d.tagsByModel(prices))
}

// tagsByModel reports whether the model that the request's answer names can be its tag under these prices.
func (d *Decision) tagsByModel(prices *price.List) bool {
	return price.ByModel(prices) && d.Sent != nil && price.AllowsModel(d.Sent.Tagger)
}

// readsAnswer reports whether the request's answer will decide its cost under p.
func (d *Decision) readsAnswer(p *Limit) bool {
	prices := d.pricesOf(p)
	if prices == nil || !d.Proxied {
		return false
	}
	return prices.Untagged.Finder != nil || d.awaitsTag(prices)
}

// fixedPrice returns the request's fixed price under p, or otherwise if there is no such price. It knows the tag that
// a service states, but not the tag of an answer.
func (d *Decision) fixedPrice(p *Limit, otherwise int64) int64 {
	prices := d.pricesOf(p)
	switch {
	case prices == nil:
		return otherwise
	case d.beyondTrust(p): // with a tag, the service could choose what a bucket of other callers pays
		return prices.Untagged.CostOr(otherwise)
	}
	return prices.For(d.Tag).CostOr(otherwise)
}

// TagSetsPrice reports whether a tag selects a fixed price at r, under the policy with this stored name. r may be nil.
func (p *Payer) TagSetsPrice(stored string, r *route.CompiledRoute, tag string) bool {
	var name string
	if r != nil {
		name = r.Name
	}
	for _, l := range p.group.routes[r.Slot()].enforced {
		if l.Stored == stored && l.prices != nil {
			row := l.prices.At(name).For(tag)
			return len(row.Tags) > 0 && row.Cost != nil
		}
	}
	return false
}

// takesStated reports whether a service states the request's cost under p, now or when it settles a hold.
func (d *Decision) takesStated(p *Limit) bool {
	states := d.Stated > 0 || d.Hold != nil
	if !states || d.Denied || d.distrusts(p) {
		return false
	}
	return !d.priced || p.hasPrice()
}

// costsNothing reports whether the request has a fixed price of 0 under p, which nothing can raise.
func (d *Decision) costsNothing(p *Limit) bool {
	return p.prices != nil && d.fixedPrice(p, 1) == 0 && !d.readsAnswer(p) && !d.takesStated(p)
}

// coverResponse raises the advance c of a balance without a written hold to the most that a response can cost. A customer need never
// pay a debt, so parallel requests must not share a few credits. A balance that has less gives all of its credits to one request.
func (d *Decision) coverResponse(p *Limit, c *limiter.Charge) {
	prices := d.pricesOf(p)
	if prices.Highest > c.Cost && cmp.Or(prices.Untagged.Hold, p.advance) == 0 {
		c.Least, c.Cost = c.Cost, prices.Highest
	}
}

// advance returns what p takes at admission. c has the route's cost, or what a service states in its place.
func (d *Decision) advance(p *Limit, c *limiter.Charge) int64 {
	switch {
	case d.distrusts(p): // with c.Cost, the service could empty a bucket that other callers need
		return d.fixedPrice(p, d.routeCost)
	case d.holds(p, c): // the settlement charges at least the fixed price, so a smaller hold would not cover it
		return max(d.Hold.Units, d.fixedPrice(p, 0))
	case p.prices == nil && !p.IsBalance():
		return c.Cost
	case d.readsAnswer(p):
		row := d.pricesOf(p).Untagged // the answer's tag is not known yet
		hold := cmp.Or(row.Hold, p.advance, row.CostOr(c.Cost))
		hold = max(hold, row.CostOr(0), 1)                 // it must cover a fixed price
		kib := d.BodyBytes/1024 + min(d.BodyBytes%1024, 1) // rounded up
		kib = min(kib, MaxCost/max(p.advancePerKiB, 1)+1)  // or a huge body could make the product overflow
		return min(hold+kib*p.advancePerKiB, MaxCost)
	case d.takesStated(p): // a stated cost can raise a fixed price, but not lower it
		return max(d.fixedPrice(p, c.Cost), d.Stated, 1)
	default:
		return d.fixedPrice(p, c.Cost)
	}
}

// This part finds the negative prices of cost_per_million that can make a response free.

// includingCounts returns the paths of the counts that include the tokens at a path. ok is false if that is not known.
func includingCounts(path string) (paths []string, ok bool) {
	object, name := "", path
	if i := strings.LastIndexByte(path, '.'); i >= 0 {
		object, name = path[:i+1], path[i+1:]
	}
	if whole, isDetail := strings.CutSuffix(object, "_tokens_details."); isDetail {
		paths, _ = includingCounts(whole + "_tokens")
		return append(paths, whole+"_tokens"), true
	}
	switch name {
	case "prompt_tokens", "input_tokens", "completion_tokens", "output_tokens":
		return []string{object + "total_tokens"}, true
	case "cache_read_input_tokens", "cache_creation_input_tokens": // Anthropic's input_tokens leaves them out
		return []string{object + "prompt_tokens", object + "total_tokens"}, true
	case "promptTokenCount", "toolUsePromptTokenCount", "candidatesTokenCount", "thoughtsTokenCount":
		return []string{object + "totalTokenCount"}, true
	case "cachedContentTokenCount":
		return []string{object + "promptTokenCount", object + "totalTokenCount"}, true
	}
	return nil, false
}

// discountNotes returns a warning for each field whose discount can exceed the price that it belongs to.
func discountNotes(s price.Source) (notes []string) {
	if len(s.PerMillion) != len(s.Fields) {
		return nil
	}
	priceOf := map[string]int64{}
	for i, field := range s.Fields {
		for path := range strings.SplitSeq(field, "|") {
			priceOf[path] += s.PerMillion[i]
		}
	}
	var lowest int64 // an unknown field may be a part of any other
	if positive := slices.DeleteFunc(slices.Clone(s.PerMillion), func(p int64) bool { return p <= 0 }); len(positive) > 0 {
		lowest = slices.Min(positive)
	}
	for i, field := range s.Fields {
		for path := range strings.SplitSeq(field, "|") {
			including, known := includingCounts(path)
			var paid int64
			if !known {
				paid = lowest
			}
			for _, whole := range including {
				paid += priceOf[whole]
			}
			if s.PerMillion[i] < 0 && paid+priceOf[path] < 0 {
				notes = append(notes, fmt.Sprintf("the discount of %d for %s can exceed the price of %d that it belongs to, and so make a whole response free: "+
					"write token_prices = { input = …, cached_input = …, output = … } in place of cost_fields and cost_per_million, or lower the discount",
					-s.PerMillion[i], path, max(paid, 0)))
				break
			}
		}
	}
	return notes
}
