package policy

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/limiter"
)

// maxPrices bounds the rows that a tag is compared with.
const maxPrices = 1000

// priceMistakes returns what is wrong with the policy's Prices.
func (p *Policy) priceMistakes() (wrong []web.FieldError) {
	_, err := price.Compile(p.Cost)
	switch {
	case len(p.Prices) == 0, err != nil: // CheckCharge reports err, and each row would repeat it
		return nil
	case len(p.Prices) > maxPrices:
		return []web.FieldError{{Field: "prices", Detail: fmt.Sprintf("has %d rows and may have %d", len(p.Prices), maxPrices)}}
	case p.countsBy(ByCheck, ByDescriptor):
		return []web.FieldError{{Field: "prices", Detail: countsNoRequests}}
	case p.Rule.Algorithm == limiter.Slots:
		return []web.FieldError{{Field: "prices", Detail: "must be left out: a request takes one slot whatever it costs"}}
	}
	for i := range p.Prices {
		if err := p.checkPrice(&p.Prices[i]); err != nil {
			wrong = append(wrong, web.FieldError{Field: fmt.Sprintf("prices[%d]", i), Detail: err.Error()})
		}
	}
	return wrong
}

// checkPrice returns what is wrong with one row of the policy's Prices.
func (p *Policy) checkPrice(row *price.Row) error {
	compiled, err := row.Compile(p.Cost)
	switch {
	case err != nil:
		return err
	case compiled.Finder != nil && len(row.Routes)+len(p.Routes) == 0:
		return errNeedsRoutes
	case row.Hold > 0 && row.Cost == nil && !p.awaitsAnswers():
		return errNeedlessHold
	}
	for _, name := range row.Routes {
		if !HasRoute(p, name) {
			return fmt.Errorf("the policy does not count the route %.80q: add it to the policy's routes", name)
		}
	}
	// A price may be out of reach for a small plan, but not for all plans.
	highest := slices.Max(append(slices.Collect(maps.Values(p.PlanLimits)), p.Rule.Limit))
	rule := withLimit(p.Rule, highest)
	needed := max(row.Hold, compiled.CostOr(0))
	if len(row.Tags) == 0 && highest > 0 && Never(rule, needed) {
		return fmt.Errorf("needs %d units and the policy admits at most %d at once, so no request could pass", needed, CapacityOf(rule))
	}
	return nil
}

var (
	errNeedsRoutes  = errors.New("a cost from the response needs routes: name those whose responses state it")
	errNeedlessHold = errors.New("hold is an advance on the cost that a response states, so it needs token_prices, cost_header or cost_fields")
)

// awaitsAnswers reports whether an answer can decide what a request costs.
func (p *Policy) awaitsAnswers() bool {
	return p.Cost.IsSet() || slices.ContainsFunc(p.Prices, func(r price.Row) bool { return r.Tokens != nil || len(r.Fields)+len(r.Tags) > 0 })
}

// checkUpstreams returns an error if the policy reads a cost from the answers of a route that cannot state it.
func (p *Policy) checkUpstreams(routes []route.Route) error {
	table := PriceTable(p)
	for i := range routes {
		r, name := &routes[i], RouteName(&routes[i])
		switch {
		case table == nil, !HasRoute(p, name):
		case !hasUpstream(r) && table.At(name).Untagged.Finder != nil:
			return fmt.Errorf("route %.80q has no upstream, so Sluice does not see the responses that state the cost", name)
		case r.CancelOnDisconnect && table.At(name).LacksPerEvent():
			return fmt.Errorf("route %.80q has cancel_on_disconnect, so its streams can end before they state their cost: "+
				"set cost_per_event in this policy", name)
		}
	}
	return nil
}

// RouteName returns the name by which policies refer to a route.
func RouteName(r *route.Route) string { return cmp.Or(r.Name, r.PathPrefix) }

func hasUpstream(r *route.Route) bool { return r.Upstream != "" || len(r.Upstreams) > 0 }

// PriceNotes returns warnings about valid settings that do not charge what they seem to.
func (p *Policy) PriceNotes(routes []route.Route) (notes []string) {
	table := PriceTable(p)
	if table == nil {
		return nil
	}
	routes = slices.DeleteFunc(slices.Clone(routes), func(r route.Route) bool { return !HasRoute(p, RouteName(&r)) })
	notes = sourceNotes(p.Cost)
	for i, row := range p.Prices {
		note := p.rowNote(i, table, routes)
		if note != "" {
			notes = append(notes, fmt.Sprintf("prices[%d] %s", i, note))
		}
		if !row.PricesAnswers() {
			continue
		}
		for _, note := range sourceNotes(row.Source(p.Cost)) {
			notes = append(notes, fmt.Sprintf("in prices[%d], %s", i, note))
		}
	}
	if hidden := p.hiddenOwnPrice(table, routes); hidden != "" {
		notes = append(notes, hidden+" never applies, because rows of prices replace it for all requests: "+
			"give those rows tags or routes, or remove it")
	}
	notes = append(notes, p.unpricedNotes(table, routes)...)
	for _, r := range routes {
		if higher := table.At(RouteName(&r)).AboveUntagged(); higher != nil {
			notes = append(notes, fmt.Sprintf("at the route %s, a model without a row costs less than %q, and the client chooses the model: "+
				"make the highest prices those without tags, and list the cheaper models in rows", RouteName(&r), higher.Tags[0]))
		}
		row := table.At(RouteName(&r)).Untagged
		if row.Finder == nil || len(row.Routes) > 0 {
			continue
		}
		pays := row.DefaultCost(cmp.Or(row.Hold, p.Hold))
		ignored := func(rule route.RouteRule) bool { return rule.Cost > 1 && rule.Cost < pays && rule.Overlaps(p.Methods) }
		i := slices.IndexFunc(r.Rules, ignored)
		if i >= 0 {
			notes = append(notes, fmt.Sprintf("the route %[1]s has a cost of %[2]d, but pays %[3]d if its response states no cost: "+
				"for a fixed price, add { routes = [%[1]q], cost = %[2]d } to prices", RouteName(&r), r.Rules[i].Cost, pays))
		}
	}
	return notes
}

// sourceNotes returns warnings about the prices of one table of the settings.
func sourceNotes(s price.Source) []string {
	if s.Tokens != nil && len(s.Fields) > 0 && len(s.PerMillion) == 0 {
		return []string{"the surcharges in cost_fields have no price, so each that a response counts costs one unit: set cost_per_million"}
	}
	return append(discountNotes(s), billedTwiceNotes(s.Fields, s.PerMillion)...)
}

// includedCounts has the endings of fields whose tokens another field includes, and the ending of that field. Audio tokens and cache
// writes are left out, because a positive price is the right way to write their surcharge.
var includedCounts = [][2]string{
	{"_details.cached_tokens", ""}, {"_details.reasoning_tokens", ""}, {"cachedContentTokenCount", "promptTokenCount"},
}

// billedTwiceNotes returns a warning for each field that seems to have its price from a price sheet, although another field includes it.
func billedTwiceNotes(fields []string, prices []int64) (notes []string) {
	priceOf := func(path string) (sum int64) {
		for i, field := range fields[:min(len(fields), len(prices))] {
			if slices.Contains(strings.Split(field, "|"), path) {
				sum += prices[i]
			}
		}
		return sum
	}
	for i, field := range fields[:min(len(fields), len(prices))] {
		for path := range strings.SplitSeq(field, "|") {
			k := slices.IndexFunc(includedCounts, func(ends [2]string) bool { return strings.HasSuffix(path, ends[0]) })
			if k < 0 {
				continue
			}
			whole := strings.TrimSuffix(path, includedCounts[k][0]) + includedCounts[k][1]
			paid := priceOf(whole) + priceOf(whole[:strings.LastIndex(whole, ".")+1]+"total_tokens")
			if own := prices[i]; own > 0 && own <= paid { // a higher price is a surcharge
				notes = append(notes, fmt.Sprintf("%s includes %s, so a million of those tokens cost %d and not %d: "+
					"write token_prices in place of cost_fields and cost_per_million, or write %d in place of %[4]d in cost_per_million", whole, path, paid+own, own, own-paid))
				break
			}
		}
	}
	return notes
}

// hiddenOwnPrice returns the policy's setting with prices that no request pays, or "". routes are the policy's.
func (p *Policy) hiddenOwnPrice(table *price.Table, routes []route.Route) string {
	setting, replaces := "cost_per_million", func(row *price.Price) bool { return row.Tokens != nil || len(row.PerMillion) > 0 }
	if p.Cost.Tokens != nil {
		setting, replaces = "token_prices", func(row *price.Price) bool { return row.Tokens != nil || len(row.Fields) > 0 }
	}
	inherits := func(row *price.Price) bool { return row.Cost == nil && !replaces(row) }
	pays := func(r route.Route) bool {
		prices := table.At(RouteName(&r))
		return inherits(prices.Untagged) || slices.ContainsFunc(prices.Tagged, inherits)
	}
	hasPrices := p.Cost.Tokens != nil || len(p.Cost.PerMillion) > 0
	if !hasPrices || len(routes) == 0 || slices.ContainsFunc(routes, pays) {
		return ""
	}
	return setting
}

// unpricedNotes returns warnings about answers that state no cost. routes are the policy's.
func (p *Policy) unpricedNotes(table *price.Table, routes []route.Route) (notes []string) {
	lacksPerEvent := false
	for _, r := range routes {
		prices := table.At(RouteName(&r))
		if hasUpstream(&r) && prices.LacksPerEvent() {
			lacksPerEvent = true
		}
		for _, note := range []string{p.usageNote(&r, prices), p.inputNote(&r, prices)} {
			if note != "" {
				notes = append(notes, note)
			}
		}
	}
	if lacksPerEvent {
		notes = append(notes, "cost_per_event is not set, so a stream that is interrupted pays the default cost; after a provider error, "+
			"which a customer may be able to provoke, it pays only what it has stated: if responses are streamed, set cost_per_event "+
			"to the price of one token of output, which token_prices does by itself")
	}
	return notes
}

// usageNote returns a warning if the route may serve OpenAI's chat streams without asking for their usage, or "".
func (p *Policy) usageNote(r *route.Route, prices *price.List) string {
	if r.IncludeUsage || r.IncludeUsageByPath || !prices.AllFields.HasFields() || PaidRule(p, r, http.MethodPost) < 0 {
		return ""
	}
	mayServeChat := route.EndsInCompletions([]byte(r.PathPrefix)) || (!r.Exact && price.ReadsUsage(prices.AllFields))
	if !mayServeChat {
		return ""
	}
	return fmt.Sprintf("chat streams at the route %s state no cost unless the client asks for their usage: remove include_usage = false from the route", RouteName(r))
}

// RulesOf returns a route's rules. A route without rules admits every method.
func RulesOf(r *route.Route) []route.RouteRule {
	if len(r.Rules) == 0 {
		return []route.RouteRule{{Methods: []string{"*"}}}
	}
	return r.Rules
}

// PaidRule returns the index in RulesOf of the rule for a method. It returns -1 if the policy charges nothing for such requests.
func PaidRule(p *Policy, r *route.Route, method string) int {
	rules, sent := RulesOf(r), route.Methods{Sent: []byte(method)}
	i := slices.IndexFunc(rules, func(rule route.RouteRule) bool { return sent.Among(rule.Methods) })
	if i < 0 || rules[i].Free || !sent.Among(p.Methods) {
		return -1
	}
	return i
}

// GetsTags reports whether the route's requests can have a tag under a policy's prices. At a route without an upstream, a service
// can state it.
func GetsTags(r *route.Route, table *price.Table) bool {
	return r.TagField != "" || r.TagHeader != "" || !hasUpstream(r) || price.ByModel(table.At(RouteName(r)))
}

// rowNote returns a warning about the i-th price, or "". routes are the policy's.
func (p *Policy) rowNote(i int, table *price.Table, routes []route.Route) string {
	row := &p.Prices[i]
	mayHaveTag := func(r route.Route) bool { return GetsTags(&r, table) && p.parents.Selects(row.Routes, RouteName(&r)) }
	first := slices.IndexFunc(p.Prices[:i], func(earlier price.Row) bool { return p.hides(&earlier, row) })
	setsNothing := row.Cost == nil && !row.PricesAnswers() && cmp.Or(row.Default, row.PerEvent, row.Hold) == 0
	switch {
	case first >= 0:
		return fmt.Sprintf("never applies, because prices[%d] matches first: put it before that row", first)
	case len(row.Tags) == 0 && setsNothing:
		return "has no price, so its requests pay the policy's price, or else the route's cost: add token_prices, cost or cost_per_million"
	case len(row.Tags) == 0: // the other warnings are about tags
		return p.lateFixedPriceNote(i, table, routes)
	case len(routes) > 0 && !slices.ContainsFunc(routes, mayHaveTag):
		return "has tags, but the gateway reads no tag at its routes: set tag_field or tag_header there"
	case row.Hold > 0:
		return "has a hold without effect, because the tag is not known at admission: set hold in the policy, or in a row without tags"
	}
	return ""
}

// lateFixedPriceNote returns a warning if the i-th price is fixed for some routes, and an earlier row for all routes makes requests there
// wait for their tag. Otherwise it returns "". routes are the policy's.
func (p *Policy) lateFixedPriceNote(i int, table *price.Table, routes []route.Route) string {
	row := &p.Prices[i]
	// If the fixed price covers all routes, it is the price for other tags, and must come last.
	first := slices.IndexFunc(p.Prices[:i], func(earlier price.Row) bool { return len(earlier.Routes) == 0 && !p.hides(row, &earlier) })
	if row.Cost == nil || first < 0 {
		return ""
	}
	for _, r := range routes {
		name := RouteName(&r)
		forAllRoutes := func(tagged *price.Price) bool { return len(tagged.Routes) == 0 }
		if slices.Contains(row.Routes, name) && GetsTags(&r, table) && slices.ContainsFunc(table.At(name).Tagged, forAllRoutes) {
			return fmt.Sprintf("comes after prices[%d], which has tags and no routes, so a request at the route %s can reserve or pay another amount "+
				"than its fixed price: put it first, or give prices[%[1]d] the routes that it is for", first, name)
		}
	}
	return ""
}

// hides reports whether earlier matches every request that row matches.
func (p *Policy) hides(earlier, row *price.Row) bool {
	// An empty list stands for every name, so no other list covers it.
	covered := func(names []string, has func(string) bool) bool {
		return len(names) > 0 && !slices.ContainsFunc(names, func(name string) bool { return !has(name) })
	}
	coversRoutes := len(earlier.Routes) == 0 || covered(row.Routes, earlier.HasRoute) || covered(p.Routes, earlier.HasRoute)
	if slices.ContainsFunc(row.Routes, func(name string) bool { return p.parents[name] != "" }) { // the rows that name a child come first
		coversRoutes = len(earlier.Routes) > 0 && covered(row.Routes, earlier.HasRoute)
	}
	coversTags := len(earlier.Tags) == 0 || covered(row.Tags, earlier.HasTag)
	return coversRoutes && coversTags
}

// inputNote returns a warning if the route may serve streams that state their input tokens in a field without a price, or "".
func (p *Policy) inputNote(r *route.Route, prices *price.List) string {
	const plain, ofMessages, ofResponses = "usage.input_tokens", "message.usage.input_tokens", "response.usage.input_tokens"
	path := strings.TrimSuffix(r.PathPrefix, "/")
	var fields []string // one of them is enough, because the upstream may have only one format
	switch {
	case PaidRule(p, r, http.MethodPost) < 0:
		return ""
	case strings.HasSuffix(path, "/messages"):
		fields = []string{ofMessages}
	case strings.HasSuffix(path, "/responses"):
		fields = []string{ofResponses}
	case r.Exact, strings.HasSuffix(path, "/completions"), strings.HasSuffix(path, "/embeddings"):
		return ""
	default:
		path, fields = strings.TrimSuffix(path, "/v1")+"/v1/messages", []string{ofMessages, ofResponses}
	}
	missesInput := func(row *price.Price) bool {
		charges := func(field string) bool { return price.Charges(row.Finder, field) }
		return charges(plain) && !slices.ContainsFunc(fields, charges)
	}
	if !missesInput(prices.Untagged) && !slices.ContainsFunc(prices.Tagged, missesInput) {
		return ""
	}
	return fmt.Sprintf("at the route %s, a stream from POST %s may pay nothing for its input, which it states in %s: "+
		"write token_prices, which bills all formats alike, or in cost_fields write %q in place of %q", RouteName(r), path, fields[0], plain+"|"+strings.Join(fields, "|"), plain)
}
